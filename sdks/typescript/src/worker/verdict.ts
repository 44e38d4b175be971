import { DELAY_MAX_MS } from "../time.js";
import { codeOf, textWithCauses } from "./causes.js";
import { TaskError } from "./task.js";

export const CODE_MAX = 256;
export const TEXT_MAX = 512;
export const OUTPUT_MAX = 64 << 10;
export const PROGRESS_MAX = 1 << 10;
export const STACK_TRACE_MAX = 4 << 10;

/** What a handler has failed with, within the server's limits. */
export interface Failure {
  kind: TaskError["kind"];
  code: string;
  text: string;
  delayMs?: number | undefined;
  dependency?: string | undefined;
  stackTrace?: string | undefined;
}

/** What becomes of a message, as plain data that can be passed to a thread. `commit` is an encoded `CommitRequest`. */
export type Verdict = { kind: "ack"; output?: Uint8Array; commit?: Uint8Array } | { kind: "release" } | Failure;

/** Cuts a text to at most `max` bytes of UTF-8, between characters. */
export function cut(text: string, max: number): string {
  return text.length * 3 <= max ? text : text.slice(0, new TextEncoder().encodeInto(text, new Uint8Array(max)).read);
}

/**
 * The failure of a handler whose work is done, but whose result cannot be sent. It does not run again. A step that is rejected
 * would count as one without an effect, so it waits for an operator or for its deadline.
 */
export function afterWork(code: string, text: string, isInSaga: boolean): TaskError {
  return isInSaga ? TaskError.retry(code, text, { delayMs: 365 * 24 * 3_600_000 }) : TaskError.permanent(code, text);
}

export function failureOf(error: unknown): Failure {
  const failure = { code: cut(codeOf(error), CODE_MAX), text: cut(textWithCauses(error), TEXT_MAX) };
  if (!(error instanceof TaskError)) return { kind: "retry", ...failure };
  const { kind, dependency, delayMs = NaN } = error;
  return { kind, ...failure, dependency, delayMs: delayMs >= 0 ? Math.min(delayMs, DELAY_MAX_MS) : undefined };
}
