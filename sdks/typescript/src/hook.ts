import { ConfigError } from "./errors.js";
import { isThenable } from "./lazy.js";
import type { Task } from "./worker/task.js";

/** What a call does. */
export type Operation = "send" | "publish" | "start" | "signal" | "cancel" | "commit";

/** A call, as a hook sees it. */
export interface Outgoing {
  /** What it does. */
  readonly operation: Operation;
  /** The queue, the topic or the saga's definition; empty for a commit. */
  readonly destination: string;
  /** How many messages, events and changes of sagas it has. */
  readonly count: number;
  /** How it reaches the cluster: by a call, as a row of the outbox, or with the ack of the handler that has returned it. */
  readonly via: "direct" | "outbox" | "ack";
  /** Headers to add to each of its messages, events and starts. It begins empty, and the caller's own headers stay. */
  readonly headers: Record<string, string>;
}

/** Code that runs around the sends and the handlers of a client. Give it to the client in `hooks`. */
export interface Hook {
  /**
   * Runs around a call, with all its retries. It must call `next` once, or throw. It cannot hide the call's failure. If it throws
   * after a direct call has taken effect, that is only logged.
   */
  send?(outgoing: Outgoing, next: () => Promise<void>): void | Promise<void>;
  /**
   * Runs around a handler, outside the inbox's transaction. It settles the message as a handler does, by returning or throwing.
   * Once the handler has succeeded, its result stays: only `withOutput(…)` replaces the output, and `withCommit(…)` the commit too.
   * If it returns without calling `next`, the message is acked.
   */
  handle?(task: Task, next: () => Promise<void>): unknown;
}

/** @internal A call before its hooks. */
export type Planned = Omit<Outgoing, "headers">;

const ignore = () => undefined;

/**
 * @internal Makes a call within the hooks. It gets the headers that they have added. If the call cannot be undone, `onLateError`
 * gets the error of a hook that fails after it, and the call succeeds.
 */
export function aroundSend<T>(
  hooks: readonly Hook[],
  planned: Planned,
  call: (headers: Readonly<Record<string, string>>) => Promise<T>,
  onLateError?: (error: unknown) => void,
): Promise<T> {
  const outgoing = { ...planned, headers: {} };
  const from = async (index: number): Promise<T> => {
    const hook = hooks[index];
    if (!hook) return call(outgoing.headers);
    if (!hook.send) return from(index + 1);
    let inner: Promise<T> | undefined;
    let isOver = false;
    try {
      await hook.send(outgoing, () => {
        if (inner || isOver) throw new ConfigError("expected a hook that calls next once and before it returns, but it did not");
        return observed((inner = from(index + 1)));
      });
    } catch (error) {
      // The call's own failure says whether it took effect.
      await inner;
      if (!inner || !onLateError) throw error;
      onLateError(error);
    } finally {
      isOver = true;
    }
    if (!inner) throw new ConfigError("expected a hook that calls next or throws, but it did neither");
    return inner;
  };
  return from(0);
}

/** @internal Runs a handler within the hooks. `resultOf` encodes what a hook returns, given the result of its `next`. */
export function aroundHandler<R>(
  hooks: readonly Hook[],
  task: Task,
  handle: () => Promise<R>,
  resultOf: (returned: unknown, inner: R | undefined) => Promise<R>,
): Promise<R> {
  const from = async (index: number): Promise<R> => {
    const hook = hooks[index];
    if (!hook) return handle();
    if (!hook.handle) return from(index + 1);
    let inner: Promise<R> | undefined;
    let hasFailed = false;
    let isOver = false;
    const next = () => {
      if (isOver) throw new ConfigError("expected a hook that calls next before it returns, but it did so later");
      hasFailed = false;
      inner = from(index + 1);
      inner.catch(() => (hasFailed = !isOver));
      return observed(inner);
    };
    let returned;
    try {
      returned = hook.handle(task, next);
      if (isThenable(returned)) returned = await returned;
    } finally {
      isOver = true;
      // A handler keeps its slot until it returns.
      await inner?.catch(ignore);
    }
    // A failure that comes after the hook has returned is none that it has chosen to hide.
    const result = hasFailed ? undefined : await inner;
    return returned === undefined && result !== undefined ? result : resultOf(returned, result);
  };
  return from(0);
}

/** The promise for a hook. If the hook drops it, its rejection does not end the process. */
function observed(inner: Promise<unknown>): Promise<void> {
  const done = inner.then(ignore);
  done.catch(ignore);
  return done;
}
