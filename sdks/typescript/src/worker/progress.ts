import { decodeOutput, encode, type Codec, type Format } from "../body.js";
import { textOf } from "../errors.js";
import { TaskError } from "./task.js";
import { PROGRESS_MAX } from "./verdict.js";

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
