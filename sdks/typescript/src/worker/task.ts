import { checkOptions } from "../options.js";

/** Handles one message. To return acks it, with the return value as its output; to throw retries it. See {@link TaskError}. */
export type Handler<T> = (body: T, task: Task) => unknown;

/** What a handler gets beside the decoded body. */
export interface Task {
  /** The message's id. */
  readonly id: string;
  /** The queue that it came from. */
  readonly queue: string;
  /** The body as it was sent. */
  readonly body: Uint8Array;
  /** The body's media type; empty if it has none. */
  readonly contentType: string;
  /** The type of the message or event; empty if it has none. */
  readonly type: string;
  /** The message's tags. */
  readonly tags: Readonly<Record<string, string>>;
  /** The message's headers. */
  readonly headers: Readonly<Record<string, string>>;
  /** Its group, or the aggregate id of an event; empty if it has none. */
  readonly group: string;
  /** 0 to 9; 9 is the highest. */
  readonly priority: number;
  /** When it was added to the queue. */
  readonly enqueuedAt: Date;
  /** How often it was leased, this lease included. Pass it to your own database as a fencing token. */
  readonly receiveCount: number;
  /** The failures counted in the queue's current failure window. */
  readonly failures: number;
  /** Present if the message is the copy of an event. */
  readonly event: EventHeader | undefined;
  /** Present if the message is a step of a saga, or an undo. */
  readonly saga: SagaStep | undefined;
  /** Aborted when the handler should stop: its time is over, its lease is lost, or the worker's drain time is over. */
  readonly signal: AbortSignal;
  /** The time until the handler's timeout; `Infinity` if it has none. */
  remainingMs(): number;
}

/** What the copy of an event says of the event. */
export interface EventHeader {
  /** The topic that it was published to. */
  readonly topic: string;
  /** The publisher's id of the event; empty if it has none. */
  readonly id: string;
  /** The version of the aggregate; 0 if it has none. */
  readonly version: number;
  /** Its sequence number in the topic; 0 if the topic has no retention. */
  readonly sequence: number;
  /** Whether this copy was made by a replay. */
  readonly replayed: boolean;
}

/** The identity of a saga. */
export interface SagaKey {
  /** Its namespace. */
  readonly namespace: string;
  /** The name of its definition. */
  readonly definition: string;
  /** The id that it was started with. */
  readonly id: string;
}

/** The step of a saga that a message carries out or undoes. */
export interface SagaStep extends SagaKey {
  /** The name of the step; `reserve[3]` for the step of an item. */
  readonly step: string;
  /** Whether the step is to be undone. */
  readonly undo: boolean;
  /** The same for each attempt, and different for a step and its undo. */
  readonly idempotencyKey: string;
  /** The outputs of the steps before this one, by step. */
  readonly outputs: ReadonlyMap<string, Uint8Array>;
}

/**
 * What a worker does, for a health check.
 *
 * - `disconnected`: its receives fail, and it keeps trying.
 * - `stalled`: the event loop was blocked, all handlers are past their timeout, or one hangs with a lease that a limit counts.
 */
export type WorkerState = "working" | "disconnected" | "stalled" | "draining" | "stopped";

/** The options of any worker. */
export interface WorkerOptions {
  /** Stops the worker gracefully. {@link stopSignal} makes one for SIGINT and SIGTERM. */
  signal?: AbortSignal | undefined;
  /** How many handlers run at a time, 1 to 5,000. Default 8. */
  concurrency?: number | undefined;
  /** How many handlers that are past their timeout do not count towards the concurrency, 0 to 5,000. Default 0. */
  maxOverdue?: number | undefined;
  /** The lease, 1 s to 12 h: how long a message waits if this process dies. Default: the queue's. */
  leaseMs?: number | undefined;
  /** How long running handlers may go on once the worker is asked to stop. Default 20 s. */
  drainMs?: number | undefined;
  /** The worker's name in the history of messages. Default: the host's name and the process id. */
  name?: string | undefined;
  /** Is called with the worker's state at its start, and with each change. */
  onState?: ((state: WorkerState) => void) | undefined;
}

/** Throw this from a handler to say what becomes of its message. Any other error is a retry. */
export class TaskError extends Error {
  override readonly name = "TaskError";
  /** What becomes of the message. */
  readonly kind: "retry" | "permanent" | "noEffect" | "unavailable";
  /** A short code to group failures by. */
  readonly code: string;
  /** The time until the next attempt, if the handler has named one. */
  readonly delayMs: number | undefined;
  /** The dependency that is unavailable, if the handler has named one. */
  readonly dependency: string | undefined;

  private constructor(
    kind: TaskError["kind"],
    code: string,
    text: string,
    options: { delayMs?: number | undefined; dependency?: string | undefined; cause?: unknown } = {},
  ) {
    super(text, options);
    checkOptions("a TaskError", options, ["delayMs", "dependency", "cause"]);
    this.kind = kind;
    this.code = code;
    this.delayMs = options.delayMs;
    this.dependency = options.dependency;
  }

  /** Another attempt may succeed, after `delayMs` or the queue's backoff. One failure is counted. */
  static retry(code: string, text: string, options?: { delayMs?: number | undefined; cause?: unknown }): TaskError {
    return new TaskError("retry", code, text, options);
  }

  /** No attempt can succeed: the message is dead-lettered. In a saga the step fails, and this attempt must have had no effect. */
  static permanent(code: string, text: string, options?: { cause?: unknown }): TaskError {
    return new TaskError("permanent", code, text, options);
  }

  /**
   * A permanent failure of a step, which asserts that no attempt under its idempotency key had an effect, or can have one.
   */
  static noEffect(code: string, text: string, options?: { cause?: unknown }): TaskError {
    return new TaskError("noEffect", code, text, options);
  }

  /**
   * A dependency is down: the message is held, for at least `delayMs`, and so is its key if the queue has keys. The breaker hears
   * of it. No failure is counted.
   */
  static unavailable(
    text: string,
    options?: { dependency?: string | undefined; delayMs?: number | undefined; cause?: unknown },
  ): TaskError {
    return new TaskError("unavailable", "UNAVAILABLE", text, options);
  }
}

/** A signal that the first SIGINT or SIGTERM aborts. A second one ends the process as usual. */
export function stopSignal(): AbortSignal {
  const controller = new AbortController();
  const stop = () => {
    process.off("SIGINT", stop).off("SIGTERM", stop);
    controller.abort();
  };
  process.on("SIGINT", stop).on("SIGTERM", stop);
  return controller.signal;
}
