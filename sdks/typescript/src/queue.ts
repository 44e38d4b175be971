import { decoderOf, type DecodeOptions } from "./body.js";
import type { RefusedError } from "./errors.js";
import { callOptions, newMessage, orThrow, sentOf } from "./requests.js";
import type { CallOptions } from "./settings.js";
import { inRange, TIMER_MAX_MS } from "./time.js";
import { QueueService } from "./wire.js";
import type { Core } from "./worker/core.js";
import { plainWork } from "./worker/job.js";
import { runWorker } from "./worker/run.js";
import type { Handler, WorkerOptions } from "./worker/task.js";

/** What a message has beside its body. */
export interface MessageOptions {
  /** The message becomes ready after this time. */
  delayMs?: number | undefined;
  /** The messages of a group are delivered one at a time, in order. */
  group?: string | undefined;
  /** While the queue remembers this id, another message with it is not added. */
  dedupId?: string | undefined;
  /** 0 to 9; 9 is the highest. Default 4. */
  priority?: number | undefined;
  /** The message expires this long after it becomes ready. */
  ttlMs?: number | undefined;
  /** Its type, such as `order.placed`. */
  type?: string | undefined;
  /** Tags, which `rail msg peek` can filter by. */
  tags?: Readonly<Record<string, string>> | undefined;
  /** Headers for the handler. */
  headers?: Readonly<Record<string, string>> | undefined;
  /** Default: `application/json`, and none for bytes. With `text/…`, a string is sent as it is. */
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
}

/** The options of {@link Queue.work}. */
export interface WorkOptions<T> extends WorkerOptions, DecodeOptions<T> {
  /** After this time a handler is told to stop, and its message is retried with the code `TIMEOUT`. Default: none. */
  timeoutMs?: number | undefined;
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
    const { rpc } = this.#core;
    const request = { namespace: rpc.settings.namespace, queue: this.name, messages: [newMessage(body, options, rpc.codec)] };
    return rpc.write(QueueService.method.enqueue, request, ({ results }) => orThrow(sentOf(results[0])), callOptions(options));
  }

  /**
   * Sends up to 1,000 messages, of 4 MiB together, in one call. Each has its own result: one that is refused does not affect the
   * others, and does not reject the promise. To send all or none, use `client.commit`.
   */
  async sendMany(messages: readonly NewMessage<Body>[], options: CallOptions = {}): Promise<(Sent | RefusedError)[]> {
    if (messages.length === 0) return [];
    const { rpc } = this.#core;
    const encoded = messages.map((message) => newMessage(message.body, message, this.#core.rpc.codec));
    return rpc.write(
      QueueService.method.enqueue,
      { namespace: rpc.settings.namespace, queue: this.name, messages: encoded },
      ({ results }) => encoded.map((_, index) => sentOf(results[index])),
      callOptions(options),
    );
  }

  /**
   * Calls the handler for each message, until `options.signal` is aborted and the worker has stopped gracefully. It outlasts an
   * unavailable cluster, but rejects if the server refuses it, as for a wrong token.
   */
  async work<T = Body>(handler: Handler<T>, options: WorkOptions<T> = {}): Promise<void> {
    const timeoutMs = inRange("timeoutMs", options.timeoutMs, 1, TIMER_MAX_MS);
    return runWorker(
      this.#core,
      [this.name],
      options,
      plainWork(handler, decoderOf(options.decode, this.#core.rpc.codec), timeoutMs),
    );
  }
}
