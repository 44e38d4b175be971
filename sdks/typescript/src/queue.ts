import { decoderOf, type DecodeOptions } from "./body.js";
import type { RefusedError } from "./errors.js";
import { cancelMessage, rescheduleMessage, waitForResult } from "./message.js";
import type { MessageRef, MessageResult, ResultOptions } from "./message.js";
import { CALL, checkOptions, DECODE, MESSAGE, RESULT, WORKER } from "./options.js";
import { addHeaders, callOptions, newMessage, orThrow, sentOf, unreadable } from "./requests.js";
import type { Options } from "./rpc/rpc.js";
import { markedWork } from "./saga/markers.js";
import type { PostgresInbox } from "./saga/postgres.js";
import { whilePruning } from "./saga/pruning.js";
import type { CallOptions } from "./settings.js";
import { inRange, TIMER_MAX_MS } from "./time.js";
import { AdminService, QueueService, type EnqueueResponse, type NewMessage as WireMessage } from "./wire.js";
import type { Core } from "./worker/core.js";
import { plainWork } from "./worker/job.js";
import { runWorker } from "./worker/run.js";
import type { Handler, Task, WorkerOptions } from "./worker/task.js";

/** What a message has beside its body. */
export interface MessageOptions {
  /** The message becomes ready after this time. */
  delayMs?: number | undefined;
  /** Or it becomes ready at this time, at most 366 days ahead. A past time means now. */
  availableAt?: Date | undefined;
  /** The messages of a group are delivered one at a time, in order. */
  group?: string | undefined;
  /** While the queue remembers this id, another message with it is not added. */
  dedupId?: string | undefined;
  /** 0 to 9; 9 is the highest. Default 4. */
  priority?: number | undefined;
  /** The message expires this long after it becomes ready. */
  ttlMs?: number | undefined;
  /** It is dead-lettered after this many failures, at most 100; 0 means no limit. Default: the queue's. */
  maxAttempts?: number | undefined;
  /** The base of its exponential backoff, at most a day. Default: the queue's. */
  backoffBaseMs?: number | undefined;
  /** Its longest backoff, from the base to a day. Default: the queue's. */
  backoffCapMs?: number | undefined;
  /** Its type, such as `order.placed`. */
  type?: string | undefined;
  /** Tags, which `rail msg peek` can filter by. */
  tags?: Readonly<Record<string, string>> | undefined;
  /** Headers for the handler. */
  headers?: Readonly<Record<string, string>> | undefined;
  /** Default: the codec's or `application/json`, and none for bytes. With `text/…` and no codec, a string is sent as it is. */
  contentType?: string | undefined;
}

/** A message with its options. */
export interface NewMessage<T = unknown> extends MessageOptions {
  /** Bytes are sent as they are, anything else as JSON. */
  body: T;
}

/** A message that is in its queue. */
export interface Sent {
  /** The message's id. */
  readonly id: string;
  /** Whether the queue remembered the dedup id, and added nothing. `id` is then that of the first message. */
  readonly duplicate: boolean;
  /** What became of the first message, if this one is a duplicate. */
  readonly first?: First;
}

/** What became of the first message with a dedup id. */
export interface First {
  /** Its state, or how it ended. `unknown` is a state of a newer server. */
  readonly state: "delayed" | "ready" | "blocked" | "leased" | "acked" | "deadLettered" | "expired" | "dropped" | "unknown";
  /** Whether the work will not be done: it is a dead letter, has expired or was dropped. Cancel a dead letter to free its dedup id. */
  readonly isDead: boolean;
  /** Where a dead letter is now; otherwise empty. */
  readonly deadLetterQueue: string;
  /** Why it is a dead letter: `attempts`, `rejected`, `expired`, `group` or `held`; otherwise empty. */
  readonly deadLetterReason: string;
}

/** The options of {@link Queue.work}. */
export interface WorkOptions<T> extends WorkerOptions, DecodeOptions<T> {
  /** After this time a handler is told to stop, and its message is retried with the code `TIMEOUT`. Default: none. */
  timeoutMs?: number | undefined;
}

/** As {@link Handler}, with the transaction of the message's processed marker. Do not commit, release or keep it. */
export type MarkedHandler<T, Db> = (body: T, task: Task, db: Db) => unknown;

/** How many messages a queue has in each state. */
export interface QueueCounts {
  /** Those that wait for a worker. */
  readonly ready: number;
  /** Those that wait for their time. */
  readonly delayed: number;
  /** Those that wait for an earlier message of their group. */
  readonly blocked: number;
  /** Those that a worker has. */
  readonly leased: number;
}

/** A queue with bodies of the type `Body`. Get one from `client.queue(name)`. */
export class Queue<Body = unknown> {
  /** The queue's name. */
  readonly name: string;
  readonly #core: Core;

  /** @internal */
  constructor(core: Core, name: string) {
    this.#core = core;
    this.name = name;
  }

  /** Sends a message: bytes as they are, anything else as JSON. If the queue is full, it waits for room until its deadline. */
  async send(body: Body, options: MessageOptions & CallOptions = {}): Promise<Sent> {
    checkOptions("send", options, MESSAGE, CALL);
    const message = newMessage(body, options, this.#core.rpc.codec);
    const alone = (left: Options) => this.#enqueue([message], ({ results }) => orThrow(sentOf(results[0])), left);
    return this.#core.send("send", this.name, 1, (headers) => {
      addHeaders(message, headers);
      return this.#core.sharing.messages.send(this.name, message, options, alone);
    });
  }

  /**
   * Sends up to 1,000 messages, of 4 MiB together, in one call. Each has its own result: one that is refused does not affect the
   * others, and does not reject the promise. To send all or none, use `client.commit`.
   */
  async sendMany(messages: readonly NewMessage<Body>[], options: CallOptions = {}): Promise<(Sent | RefusedError)[]> {
    checkOptions("sendMany", options, CALL);
    for (const message of messages) checkOptions("a message", message, MESSAGE);
    if (messages.length === 0) return [];
    const encoded = messages.map((message) => newMessage(message.body, message, this.#core.rpc.codec));
    return this.#core.send("send", this.name, encoded.length, (headers) => {
      for (const message of encoded) addHeaders(message, headers);
      return this.#enqueue(encoded, ({ results }) => encoded.map((_, index) => sentOf(results[index])), callOptions(options));
    });
  }

  /**
   * Waits until a message is acked or dead-lettered. Resolves to `undefined` if the time is over first. The queue needs an
   * `outcome_retention`. Refused with `MESSAGE_NOT_FOUND` if the message has ended otherwise, as by a cancel.
   */
  async result<T = unknown>(message: MessageRef, options: ResultOptions<T> = {}): Promise<MessageResult<T> | undefined> {
    checkOptions("result", options, RESULT);
    return waitForResult(this.#core.rpc, this.name, message, options);
  }

  /** Deletes a message, and says whether there was one. Refused with `TOO_LATE` if a worker has it. */
  async cancel(message: MessageRef, options: CallOptions = {}): Promise<boolean> {
    checkOptions("cancel", options, CALL);
    return cancelMessage(this.#core.rpc, this.name, message, options);
  }

  /** Makes a message ready `delayMs` from now. Refused with `TOO_LATE` if a worker has it, or with `MESSAGE_NOT_FOUND`. */
  async reschedule(message: MessageRef, delayMs: number, options: CallOptions = {}): Promise<void> {
    checkOptions("reschedule", options, CALL);
    return rescheduleMessage(this.#core.rpc, this.name, message, delayMs, options);
  }

  /** Counts its messages. */
  async counts(options: CallOptions = {}): Promise<QueueCounts> {
    checkOptions("counts", options, CALL);
    const { rpc } = this.#core;
    const request = () => ({ namespace: rpc.settings.namespace, queue: this.name });
    const stats = await rpc.call(
      { method: AdminService.method.getQueue, request, read: ({ queue }) => queue?.stats },
      callOptions(options),
    );
    if (!stats) throw unreadable("a queue's counts");
    const { ready, delayed, blocked, leased } = stats;
    return { ready: Number(ready), delayed: Number(delayed), blocked: Number(blocked), leased: Number(leased) };
  }

  /**
   * Calls the handler for each message, until `options.signal` is aborted and the worker has stopped gracefully. It outlasts an
   * unavailable cluster, but rejects if the server refuses it, as for a wrong token.
   */
  async work<T = Body>(handler: Handler<T>, options: WorkOptions<T> = {}): Promise<void> {
    checkOptions("a worker", options, WORKER, DECODE, ["timeoutMs"]);
    const timeoutMs = inRange("timeoutMs", options.timeoutMs, 1, TIMER_MAX_MS);
    return runWorker(
      this.#core,
      { queues: [this.name] },
      options,
      plainWork(handler, decoderOf(options.decode, this.#core.rpc.codec), timeoutMs),
    );
  }

  /**
   * As {@link Queue.work}, but the handler's changes in the database and the marker that its message is done commit together. A
   * message that comes again is acked with its first output and commit, and the handler does not run. `timeoutMs` is 60 s by
   * default. The worker deletes old markers when it starts, and then every hour.
   */
  async workInTransaction<Db, T = Body>(
    inbox: PostgresInbox<Db>,
    handler: MarkedHandler<T, Db>,
    options: WorkOptions<T> = {},
  ): Promise<void> {
    checkOptions("a worker", options, WORKER, DECODE, ["timeoutMs"]);
    const timeoutMs = inRange("timeoutMs", options.timeoutMs, 1, TIMER_MAX_MS) ?? 60_000;
    const work = markedWork(inbox, handler, decoderOf(options.decode, this.#core.rpc.codec), timeoutMs);
    const run = () => runWorker(this.#core, { queues: [this.name], connections: inbox.connections }, options, work);
    await whilePruning(inbox.pruning("markers"), (text) => this.#core.warn(text), options.signal, run);
  }

  #enqueue<T>(messages: WireMessage[], read: (reply: EnqueueResponse) => T, options: Options): Promise<T> {
    const { rpc } = this.#core;
    const request = { namespace: rpc.settings.namespace, queue: this.name, messages };
    return rpc.write(QueueService.method.enqueue, request, read, options);
  }
}
