import { decoderOf, type DecodeOptions } from "../body.js";
import { Client } from "../client.js";
import { ConfigError } from "../errors.js";
import { checkOptions, DECODE, PARTICIPANT, WORKER } from "../options.js";
import { inRange, TIMER_MAX_MS } from "../time.js";
import type { Decoder, Job, Result } from "../worker/job.js";
import { runWorker, type Source } from "../worker/run.js";
import { TaskError, type WorkerOptions } from "../worker/task.js";
import type { Call } from "./call.js";
import { Contract } from "./contract.js";
import type { MemoryInbox } from "./memory.js";
import { PostgresInbox } from "./postgres.js";
import { whilePruning } from "./pruning.js";

/** Carries out a step, or undoes it. It gets the saga's input; what it returns is the step's output. */
export type StepHandler<T> = (input: T, call: Call) => unknown;

/** As {@link StepHandler}, with the inbox's transaction: a connection, or that of an ORM. Do not commit, release or keep it. */
export type TransactionHandler<T, Db> = (input: T, call: Call, db: Db) => unknown;

/** The options of an undo. */
export interface UndoOptions<T> extends DecodeOptions<T> {
  /**
   * Finds out whether a call that did not end took effect, by looking at the other side under `call.forwardKey`. After a no, it
   * is asked again once the participant's timeout is over.
   */
  ask?: ((call: Call) => boolean | Promise<boolean>) | undefined;
}

/** The options of a participant. */
export interface ParticipantOptions {
  /** No call takes effect later than this after it began. Default 60 s. */
  timeoutMs?: number | undefined;
}

type Handle = (job: Job, contract: Contract) => Promise<Result>;

/**
 * A worker for the steps of sagas. It records each step in an inbox, so that a step that is done does not run again, and none
 * runs after its undo. All workers of a step and of its undo must share one inbox.
 */
export class Participant<Db = never> {
  readonly #client: Client;
  readonly #inbox: MemoryInbox | PostgresInbox<Db>;
  readonly #timeoutMs: number;
  readonly #queues = new Map<string, { step?: Handle; undo?: Handle }>();
  /** The queues whose handlers hold a connection. */
  readonly #inTransaction = { step: new Set<string>(), undo: new Set<string>() };

  /** A participant without steps. It can have up to 16 queues, and prefers those of undos and later steps. */
  constructor(client: Client, inbox: MemoryInbox | PostgresInbox<Db>, options: ParticipantOptions = {}) {
    checkOptions("a participant", options, PARTICIPANT);
    this.#client = client;
    this.#inbox = inbox;
    this.#timeoutMs = inRange("timeoutMs", options.timeoutMs, 1, TIMER_MAX_MS) ?? 60_000;
  }

  /** Carries out the steps that come from this queue. */
  step<T = unknown>(queue: string, handler: StepHandler<T>, options: DecodeOptions<T> = {}): this {
    const decode = this.#decoderOf("step", options);
    return this.#add(queue, "step", (job, contract) =>
      contract.step(this.#inbox, (call) => job.handle(decode, (input) => handler(input, call))),
    );
  }

  /** Undoes the steps that come from this queue. The handler must succeed if there is nothing left to undo. */
  undo<T = unknown>(queue: string, handler: StepHandler<T>, options: UndoOptions<T> = {}): this {
    const decode = this.#decoderOf("undo", options);
    return this.#add(queue, "undo", async (job, contract) => {
      const call = await contract.beginUndo(this.#inbox, options.ask);
      return call
        ? contract.undo(this.#inbox, () => job.handle(decode, (input) => handler(input, call)))
        : contract.endUndo(this.#inbox);
    });
  }

  /** As {@link step}, but the handler's changes in the database and the record commit together. So it is never in doubt. */
  stepInTransaction<T = unknown>(queue: string, handler: TransactionHandler<T, Db>, options: DecodeOptions<T> = {}): this {
    const inbox = this.#postgres();
    const decode = this.#decoderOf("step", options);
    this.#inTransaction.step.add(queue);
    return this.#add(queue, "step", (job, contract) =>
      inbox.transactFor(job, this.#timeoutMs, (transaction, leftMs) => {
        const handle = (call: Call) => transaction.guarded((db) => job.handle(decode, (input) => handler(input, call, db)));
        return contract.step(transaction, handle, { leftMs, onLate: () => transaction.abandon() });
      }),
    );
  }

  /** As {@link undo}, but the handler's changes in the database and the record commit together. */
  undoInTransaction<T = unknown>(queue: string, handler: TransactionHandler<T, Db>, options: UndoOptions<T> = {}): this {
    const inbox = this.#postgres();
    const decode = this.#decoderOf("undo", options);
    this.#inTransaction.undo.add(queue);
    return this.#add(queue, "undo", async (job, contract) => {
      // Calls must stay refused even if the handler fails. So this is a transaction of its own.
      const call = await contract.beginUndo(inbox, options.ask, { inTransaction: true });
      if (!call) return contract.endUndo(inbox);
      return inbox.transactFor(job, this.#timeoutMs, async (transaction, leftMs) => {
        // Two workers may have come this far.
        if (!(await contract.isUndoing(transaction))) return contract.endUndo(transaction);
        const handle = () => transaction.guarded((db) => job.handle(decode, (input) => handler(input, call, db)));
        return contract.undo(transaction, handle, { leftMs, onLate: () => transaction.abandon() });
      });
    });
  }

  /** Works until `options.signal` is aborted and it has stopped gracefully. It rejects if the server refuses it. */
  async run(options: WorkerOptions = {}): Promise<void> {
    if (this.#queues.size === 0) throw new ConfigError("expected a participant with a step or an undo, but it has none");
    const [core, inbox] = [Client.coreOf(this.#client), this.#inbox];
    checkOptions("a participant's run", options, WORKER);
    const run = () => runWorker(core, this.#source(), options, (job) => this.#work(job));
    return inbox instanceof PostgresInbox
      ? whilePruning(inbox.pruning("sagas"), (text) => core.warn(text), options.signal, run)
      : run();
  }

  #source(): Source {
    const usesTransactions = this.#inTransaction.step.size + this.#inTransaction.undo.size > 0;
    return {
      queues: [...this.#queues.keys()],
      // An inbox in memory may have forgotten an undo.
      answersChecks: this.#inbox instanceof PostgresInbox,
      connections: usesTransactions ? this.#postgres().connections : undefined,
      needsConnection: ({ queue, saga }) => this.#inTransaction[saga?.undo ? "undo" : "step"].has(queue),
    };
  }

  async #work(job: Job): Promise<Result> {
    const { queue, saga } = job.task;
    if (!saga) {
      const text = `expected a message of a saga on ${queue}, but it belongs to none; send it to another queue`;
      throw TaskError.permanent("NO_SAGA", text);
    }
    const handle = this.#queues.get(queue)?.[saga.undo ? "undo" : "step"];
    const contract = new Contract(job, saga, this.#timeoutMs);
    if (handle) return job.isCheck ? contract.check(this.#inbox) : handle(job, contract);
    const what = saga.undo ? "an undo" : "a step";
    throw TaskError.permanent("NO_HANDLER", `expected a handler for ${what} on ${queue}, but this worker has none`);
  }

  #decoderOf<T>(direction: "step" | "undo", options: DecodeOptions<T>): Decoder<T> {
    checkOptions(direction, options, DECODE, direction === "undo" ? ["ask"] : []);
    return decoderOf(options.decode, Client.coreOf(this.#client).rpc.codec);
  }

  #add(queue: string, direction: "step" | "undo", handle: Handle): this {
    const handlers = this.#queues.get(queue);
    if (handlers?.[direction]) throw new ConfigError(`expected one handler for each ${direction}, but ${queue} has two`);
    this.#queues.set(queue, { ...handlers, [direction]: handle });
    return this;
  }

  #postgres(): PostgresInbox<Db> {
    if (this.#inbox instanceof PostgresInbox) return this.#inbox;
    throw new ConfigError("expected a PostgresInbox for a handler in a transaction, but the participant has another inbox");
  }
}
