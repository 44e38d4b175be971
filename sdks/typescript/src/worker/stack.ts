// The stack trace that goes with a failure.

import { textOf } from "../errors.js";
import { chainOf } from "./causes.js";
import { cut, STACK_TRACE_MAX, TEXT_MAX } from "./verdict.js";

const CAUSED_BY = "\nCaused by: ";
const FRAME = /^\s+at /;

/** The error and its causes, each with its frames. The root cause gets its room first, and each error keeps its top frames. */
export function stackTraceOf(error: unknown): string {
  const parts = [];
  let room = STACK_TRACE_MAX;
  for (const cause of chainOf(error).reverse()) {
    const lines = [];
    room -= CAUSED_BY.length;
    for (const line of linesOf(cause)) {
      room -= Buffer.byteLength(line) + 1;
      if (room < 0) break;
      lines.push(line);
    }
    if (lines.length > 0) parts.unshift(lines.join("\n"));
  }
  return parts.join(CAUSED_BY);
}

/** Each line is cut, so that a long text leaves room for the frames. */
function linesOf(error: unknown): string[] {
  const { name, stack } = (error ?? {}) as { name?: unknown; stack?: unknown };
  const text = textOf(error);
  // A text may have lines that look like frames, as when it quotes another stack.
  const frames =
    typeof stack === "string"
      ? stack
          .replace(text, "")
          .split("\n")
          .filter((line) => FRAME.test(line))
      : [];
  return [typeof name === "string" ? `${name}: ${text}` : text, ...frames].map((line) => cut(line, TEXT_MAX));
}
