import { decodeOutput, type Format } from "./body.js";
import { distinct } from "./id.js";
import { CALL, CANCEL, checkOptions, LOOK, SIGNAL, START } from "./options.js";
import { pollUntil } from "./poll.js";
import {
  addHeaders,
  callOptions,
  cancelledOf,
  cancelRequest,
  phaseOf,
  signalRequest,
  startedOf,
  startRequest,
  unreadable,
} from "./requests.js";
import type { Options, Rpc } from "./rpc/rpc.js";
import type { CallOptions } from "./settings.js";
import { toDuration } from "./time.js";
import { SagaService, type GetSagaResponse } from "./wire.js";
import type { Core } from "./worker/core.js";

/** The phase of a saga. `unknown` is one that only a newer SDK knows. */
export type SagaPhase = "running" | "compensating" | "completed" | "compensated" | "unknown";

/** What a start has beside its input. */
export interface StartOptions {
  /** Headers for every message of the saga. */
  headers?: Readonly<Record<string, string>> | undefined;
  /** The priority of its messages, 0 to 9; 9 is the highest. Default 4. */
  priority?: number | undefined;
  /** Up to three keys by which the saga can be found, such as a customer number. */
  searchKeys?: readonly string[] | undefined;
  /** Its deadline, in place of the definition's; at most 366 days ahead. */
  deadline?: Date | undefined;
  /** Default: `application/json`, and none for bytes. With `text/…`, a string is sent as it is. */
  contentType?: string | undefined;
}

/** How a signalled step ends. */
export interface SignalOptions {
  /** The step's output. */
  output?: unknown;
  /** Fails the step instead. */
  failure?: { code: string; text?: string | undefined } | undefined;
}

/** What a cancel has beside the saga's id. */
export interface CancelOptions {
  /** Shown in the saga's timeline; at most 512 bytes. */
  reason?: string | undefined;
}

/** What a look at a saga returns. */
export interface LookOptions {
  /** Whether it has the outputs of the steps. They need the permission `read`; without them, `view` is enough. Default true. */
  withOutputs?: boolean | undefined;
}

/** The options of {@link Saga.wait}. */
export interface WaitOptions extends LookOptions {
  /** How long to wait; it may be `Infinity`. Default 60 s. */
  timeoutMs?: number | undefined;
  /** Cancels the wait, but not the saga. */
  signal?: AbortSignal | undefined;
}

/** A saga that has started. */
export interface Started {
  /** Whether it had started before. */
  readonly alreadyStarted: boolean;
  /** `compensated` if it was cancelled before it could start, or has failed at once. */
  readonly phase: SagaPhase;
}

/** The result of a saga's cancel. */
export interface Cancelled {
  /** Whether no saga with this id has started. A later start does nothing. */
  readonly neverStarted: boolean;
  /** `running` if the saga is marked after a restore. It is then stuck, and nothing is undone until an operator decides. */
  readonly phase: SagaPhase;
}

/** What has made a saga compensate. */
export interface SagaFailure {
  /** The step that failed; empty if the saga was cancelled, or its deadline passed. */
  readonly step: string;
  /** The code of the step's failure. Without a step: `cancelled` or `deadline`. */
  readonly code: string;
  /** The text of the step's failure, or the reason of the cancel. */
  readonly text: string;
}

/** Where a saga is. */
export interface SagaInfo {
  /** Its id. */
  readonly id: string;
  /** Its phase. */
  readonly phase: SagaPhase;
  /** Its status, in the words of its definition. */
  readonly status: string;
  /** Why it is being undone, or was. */
  readonly failure?: SagaFailure | undefined;
  /** The outputs of its steps, by step. Steps without one are left out. */
  readonly outputs: ReadonlyMap<string, Uint8Array>;
  /** The decoded output of a step; `undefined` if it has none. */
  output<T = unknown>(step: string, format?: Format<T>): T | undefined;
}

/** The sagas of one definition, with inputs of the type `Input`. Get them from `client.saga(definition)`. */
export class Saga<Input = unknown> {
  /** The name of the definition. */
  readonly definition: string;
  readonly #core: Core;
  readonly #rpc: Rpc;

  /** @internal */
  constructor(core: Core, definition: string) {
    this.#core = core;
    this.#rpc = core.rpc;
    this.definition = definition;
  }

  /** Starts a saga. A second start with the same id and input changes nothing; one with another input is refused. */
  async start(id: string, input: Input, options: StartOptions & CallOptions = {}): Promise<Started> {
    checkOptions("start", options, START, CALL);
    const request = startRequest(this.#key(id), input, options, this.#rpc.codec);
    const alone = (left: Options) => this.#rpc.write(SagaService.method.startSaga, request, startedOf, left);
    return this.#core.send("start", this.definition, 1, (headers) => {
      addHeaders(request, headers);
      return this.#core.sharing.starts.send(this.definition, request, options, alone);
    });
  }

  /** Ends a step that waits for a signal: as done, or as failed with `options.failure`. */
  async signal(id: string, step: string, options: SignalOptions & CallOptions = {}): Promise<void> {
    checkOptions("signal", options, SIGNAL, CALL);
    checkOptions("a signal's failure", options.failure, ["code", "text"]);
    const request = signalRequest(this.#key(id), step, options, this.#rpc.codec);
    await this.#core.send("signal", this.definition, 1, () =>
      this.#rpc.write(SagaService.method.completeStep, request, () => undefined, callOptions(options)),
    );
  }

  /**
   * Cancels a saga, even one that has not started yet. Refused with `TOO_LATE` once its pivot has begun. After a restore, a marked saga
   * becomes stuck instead of being undone; the result's `phase` tells the two apart.
   */
  async cancel(id: string, options: CancelOptions & CallOptions = {}): Promise<Cancelled> {
    checkOptions("cancel", options, CANCEL, CALL);
    const request = cancelRequest(this.#key(id), options);
    return this.#core.send("cancel", this.definition, 1, () =>
      this.#rpc.write(SagaService.method.cancelSaga, request, cancelledOf, callOptions(options)),
    );
  }

  /** Shows where a saga is now. */
  async get(id: string, options: LookOptions & CallOptions = {}): Promise<SagaInfo> {
    checkOptions("get", options, LOOK, CALL);
    return this.#look(id, 0, options);
  }

  /** Waits until a saga is completed or compensated. Resolves to `undefined` if the time is over first; the saga goes on. */
  async wait(id: string, options: WaitOptions = {}): Promise<SagaInfo | undefined> {
    checkOptions("wait", options, LOOK, CALL);
    const { timeoutMs = 60_000, signal, withOutputs } = options;
    return pollUntil(timeoutMs, async (waitMs) => {
      const saga = await this.#look(id, waitMs, { signal, withOutputs });
      return saga.phase === "completed" || saga.phase === "compensated" ? saga : undefined;
    });
  }

  #look(id: string, waitMs: number, options: LookOptions & CallOptions): Promise<SagaInfo> {
    const withPayloads = options.withOutputs ?? true;
    const request = (left: number) => ({ saga: this.#key(id), withPayloads, wait: left ? toDuration(left) : undefined });
    const read = ({ saga }: GetSagaResponse): SagaInfo => {
      if (!saga) throw unreadable("a saga");
      const outputs = new Map(saga.steps.filter((step) => step.output.length > 0).map((step) => [step.name, step.output]));
      const output = <T>(step: string, format?: Format<T>) =>
        decodeOutput(outputs.get(step), format, this.#rpc.codec) as T | undefined;
      const failure = saga.failure && { step: saga.failure.step, code: saga.failure.code, text: saga.failure.text };
      return { id, phase: phaseOf(saga.phase), status: saga.status, failure, outputs, output };
    };
    return this.#rpc.call({ method: SagaService.method.getSaga, request, read }, { ...callOptions(options), waitMs });
  }

  #key(id: string) {
    return { namespace: this.#rpc.settings.namespace, definition: this.definition, id: distinct("id", id) };
  }
}
