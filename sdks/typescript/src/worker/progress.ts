import { decodeOutput, encode, type Codec, type Format } from "../body.js";
import { textOf } from "../errors.js";
import { TaskError, type Task } from "./task.js";
import { PROGRESS_MAX } from "./verdict.js";

/** How far the work on a message has come. */
export interface Progress {
  /**
   * Reports a value of at most 1 KiB, encoded like an output. The worker sends the latest one within about a second, and with a
   * failure or a release.
   *
   * @throws TaskError with the code `PROGRESS` if the value cannot be encoded, or is too large.
   */
  report(progress: unknown): void;
  /**
   * The last value that an earlier attempt has reported. What that reported just before a crash may be missing. A handler in the
   * inbox's transaction gets none, because the writes of its earlier attempts were rolled back.
   */
  earlier<T = unknown>(format?: Format<T>): T | undefined;
}

/** Where a task keeps its progress. It is no member of `Task`, because programs implement that interface in their tests. */
export const PROGRESS = Symbol.for("ticketrail.progress");

export type TaskWithProgress = Task & { readonly [PROGRESS]?: Progress };

/** The progress of a handler's task. */
export function progressOf(task: Task): Progress {
  const progress = (task as TaskWithProgress)[PROGRESS];
  if (!progress) throw new TypeError("expected the task of a worker, runHandler or runStep, but this one has no progress");
  return progress;
}

/** An empty progress is refused too, because the server would keep the one before. */
export function encodeProgress(progress: unknown, codec: Codec | undefined): Uint8Array {
  let body;
  try {
    ({ body } = encode(progress, undefined, codec));
  } catch (cause) {
    throw TaskError.retry("PROGRESS", textOf(cause), { cause });
  }
  if (body.length > 0 && body.length <= PROGRESS_MAX) return new Uint8Array(body);
  throw TaskError.retry("PROGRESS", `expected a progress of 1 to ${PROGRESS_MAX} bytes, but it has ${body.length}`);
}

export function decodeProgress<T>(progress: Uint8Array, format: Format<T> | undefined, codec: Codec | undefined): T | undefined {
  try {
    return decodeOutput(progress, format, codec) as T | undefined;
  } catch (cause) {
    throw TaskError.retry("DECODE", `expected the earlier progress as ${format ?? "json"}, but ${textOf(cause)}`, { cause });
  }
}
