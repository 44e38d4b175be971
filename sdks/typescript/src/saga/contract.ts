// The contract of participants. It keeps a late worker from charging after its undo.

import { create, fromBinary, toBinary } from "@bufbuild/protobuf";

import { textOf } from "../errors.js";
import { now } from "../time.js";
import { CommitRequestSchema, SettlementSchema } from "../wire.js";
import type { Job, Result } from "../worker/job.js";
import { TaskError, type SagaStep } from "../worker/task.js";
import { afterWork, OUTPUT_MAX } from "../worker/verdict.js";
import { callOf, keyOf, type Attempt, type Call } from "./call.js";
import { changeOwn } from "./owner.js";
import * as record from "./record.js";
import type { State, Store, Transition } from "./record.js";

/** The most that an inbox keeps of an output and its commit. */
const RESULT_MAX = 1 << 20;
/** The same for an undo: as much as a request to the server. */
const UNDO_RESULT_MAX = 16 << 20;
/** The shortest time until an undo in doubt is tried again. */
const LEAST_MS = 100;
/** Made once, because a stack trace for each step is costly. */
const LATE = TaskError.retry("TIMEOUT", "expected the handler to end within the participant's timeout, but it did not");

const NOTHING: Result = { output: new Uint8Array() };

/** How a handler in the inbox's transaction is limited. */
export interface Limit {
  /** The time that earlier runs of the transaction have left. */
  leftMs: number;
  onLate: () => void;
}

/** One delivery of a step or an undo, under the contract. */
export class Contract {
  /** The start in its keys, once the inbox has said that they are not plain. */
  #origin: number | undefined;

  constructor(
    private readonly job: Job,
    private readonly saga: SagaStep,
    private readonly timeoutMs: number,
  ) {}

  get #key(): string {
    return keyOf(this.saga, "do", this.#origin);
  }

  /** Carries out the step: at most one call takes effect, and none after the undo. */
  async step(store: Store, handle: (call: Call) => Promise<Result>, limit?: Limit): Promise<Result> {
    const { task, host } = this.job;
    // The timeout counts from before the record: an undo takes the call for over when this time has passed since.
    const deadline = now() + (limit?.leftMs ?? this.timeoutMs);
    const begun = await this.#changeOwn(store, record.begin(task.receiveCount));
    if (begun.is === "before") return decodeResult(begun.result);
    if (begun.is === "undone") {
      throw TaskError.permanent(
        "STEP_UNDONE",
        `expected a step to carry out, but ${this.saga.step} is undone, or is being undone`,
      );
    }
    // Steps that were delivered together all get here before the first handler begins.
    this.job.limit(deadline, LATE);
    await Promise.resolve();
    let result;
    try {
      result = await this.job.limited(deadline, LATE, () => handle(this.#callOf(begun)), limit?.onLate);
    } catch (error) {
      if (error instanceof TaskError && (error.kind === "permanent" || error.kind === "noEffect")) {
        // Without this record, an undo takes the call for one that did not end. That is safe.
        await store.change(this.#key, record.fail(begun.epoch)).catch((cause: unknown) => {
          host.warn(`the failure of ${this.#key} is not recorded: ${textOf(cause)}`);
        });
      }
      throw error;
    }
    const first = await store.change(this.#key, record.succeed(encodeResult(result)));
    if (first) return decodeResult(first);
    host.warn(`${this.#key} took effect while its step was undone: is the participant's timeout too short?`);
    throw TaskError.retry("STEP_UNDONE", "expected to end before the undo, but the step is undone");
  }

  /** Tells a restored saga whether the step is still done. The saga has its result already, so the ack carries nothing. */
  async check(store: Store): Promise<Result> {
    const { startedAt } = this.job.sagaTimes;
    const state = await this.#changeOwn(store, (found, time) => record.check(record.orPruned(found, startedAt, time), time));
    if (state === "done") return NOTHING;
    const expected = `expected ${this.saga.step} to be done`;
    throw state === "undoing" || state === "undone"
      ? TaskError.permanent("STEP_UNDONE", `${expected}, but it is undone, or is being undone`)
      : TaskError.permanent("NO_RECORD", `${expected}, but the inbox has no record of that`);
  }

  /** Bars all further calls, and finds out whether there is something to undo. It throws if that cannot be known yet. */
  async beginUndo(
    store: Store,
    ask: ((call: Call) => boolean | Promise<boolean>) | undefined,
    { inTransaction = false } = {},
  ): Promise<Call | undefined> {
    const { startedAt, skipped = 0, stepUnknown } = this.job.sagaTimes;
    const assumed = this.#assumedState();
    const begin = record.beginUndo(this.job.task.receiveCount);
    const toUndo = await this.#changeOwn(store, (found, time) =>
      begin(record.orPruned(record.orAssumed(found, assumed, time), startedAt, time), time + skipped),
    );
    if (toUndo.is === "nothing") return undefined;
    const { epoch } = toUndo;
    if (toUndo.is === "call") return this.#callOf({ epoch, ownOutput: decodeResult(toUndo.result).output });
    const call = this.#callOf({ epoch, inDoubt: true });
    // No call has begun for as long as calls have been refused, and each call ends within the timeout.
    const leftMs = Math.ceil(this.timeoutMs - toUndo.refusedForMs);
    if (ask) {
      const hadEffect: unknown = this.job.unlessStopped(await this.job.limited(now() + this.timeoutMs, LATE, () => ask(call)));
      if (now() > this.job.deadline) throw LATE;
      // Taken for a no, a forgotten `return` would skip the undo.
      if (typeof hadEffect !== "boolean") throw TaskError.retry("ASK", `expected true or false, but got ${typeof hadEffect}`);
      if (hadEffect) return { ...call, inDoubt: false };
    }
    if (leftMs > 0) {
      const text = `expected the call to have ended, but it may still take effect for ${leftMs} ms`;
      throw TaskError.retry("CALL_OPEN", text, { delayMs: Math.max(leftMs, LEAST_MS) });
    }
    if (ask) return undefined;
    // Such a handler counts on the inbox to know, and would undo what may never have happened.
    if (inTransaction && stepUnknown) {
      throw TaskError.permanent(
        "NO_RECORD",
        `expected a record of how ${this.saga.step} ended, but it gave no answer and its undo comes from a migration; ` +
          "check whether it took effect, undo that by hand, and complete the undo",
      );
    }
    return call;
  }

  /** Whether there is still something to undo. In a transaction, this locks the record. */
  isUndoing(store: Store): Promise<boolean> {
    return store.change(this.#key, record.isUndoing);
  }

  /** Runs the handler of the undo, and ends the undo with its result. */
  async undo(store: Store, handle: () => Promise<Result>, limit?: Limit): Promise<Result> {
    const deadline = now() + (limit?.leftMs ?? this.timeoutMs);
    return this.endUndo(store, await this.job.limited(deadline, LATE, handle, limit?.onLate));
  }

  /** Stores the undo's result unless an earlier attempt has, and then that there is nothing more to undo. Gives the stored one. */
  async endUndo(store: Store, result = NOTHING): Promise<Result> {
    const encoded = encodeResult(result, true, UNDO_RESULT_MAX);
    const first = await store.change(keyOf(this.saga, "undo", this.#origin), record.succeed(encoded));
    await store.change(this.#key, record.endUndo);
    return decodeResult(first ?? new Uint8Array());
  }

  /** What the saga knows of a step whose undo a migration has added or moved; `undefined` for any other undo. */
  #assumedState(): State | undefined {
    const { newUndo, stepUnknown } = this.job.sagaTimes;
    if (!newUndo) return undefined;
    if (stepUnknown) return { name: "begun", repeated: true };
    return { name: "done", result: encodeResult({ output: this.saga.outputs.get(this.saga.step) ?? NOTHING.output }) };
  }

  /** Finds this saga's keys, and changes the record of its step. */
  async #changeOwn<T>(store: Store, transition: Transition<T>): Promise<T> {
    const { told, origin } = await changeOwn(store, this.saga, this.job.sagaTimes, transition);
    this.#origin = origin;
    // A handler may take its key from the task as well.
    Object.assign(this.saga, { idempotencyKey: keyOf(this.saga, this.saga.undo ? "undo" : "do", origin) });
    return told;
  }

  #callOf({ epoch, inDoubt, ownOutput }: Attempt): Call {
    return callOf(this.job.task, this.saga, { epoch, inDoubt, ownOutput, origin: this.#origin }, this.job.host.codec);
  }
}

/** A result as the inbox keeps it: a commit whose first settlement is the ack. So a repeat tells the saga the same. */
export function encodeResult({ output, commit }: Result, isInSaga = true, limit = RESULT_MAX): Uint8Array {
  const request = commit ? fromBinary(CommitRequestSchema, commit) : create(CommitRequestSchema);
  request.settle.unshift(create(SettlementSchema, { verdict: { case: "ack", value: { output } } }));
  const result = toBinary(CommitRequestSchema, request);
  if (output.length <= OUTPUT_MAX && result.length <= limit) return result;
  const expected = `expected an output of at most ${OUTPUT_MAX} bytes, and ${limit} with its commit`;
  const code = output.length > OUTPUT_MAX ? "OUTPUT" : "COMMIT";
  throw afterWork(code, `${expected}, but they have ${output.length} and ${result.length}`, isInSaga);
}

export function decodeResult(result: Uint8Array): Result {
  try {
    const request = fromBinary(CommitRequestSchema, result);
    const ack = request.settle.shift()?.verdict;
    if (ack?.case !== "ack") throw new Error("it has no output");
    // Every commit names its namespace.
    const commit = request.namespace === "" ? undefined : toBinary(CommitRequestSchema, request);
    return { output: new Uint8Array(ack.value.output), commit };
  } catch (cause) {
    throw TaskError.retry("INBOX", `expected a result that this version can read, but ${textOf(cause)}`, { cause });
  }
}
