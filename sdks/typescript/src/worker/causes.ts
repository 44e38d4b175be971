// What an error's chain of causes says about a failure.

import { textOf } from "../errors.js";
import { TaskError } from "./task.js";

const MAX_CAUSES = 16;
/** The most characters of a text that leave room for its root cause. */
const OUTER_TEXT_MAX = 300;
const MILDEST_FIRST: readonly unknown[] = ["retry", "unavailable", "permanent", "noEffect"];

interface Thrown {
  name?: unknown;
  code?: unknown;
  kind?: unknown;
  cause?: unknown;
  errors?: unknown;
}

function fieldsOf(error: unknown): Thrown {
  return error ?? {};
}

function causesOf(error: unknown): unknown[] {
  const { name, errors, cause } = fieldsOf(error);
  if (name === "AggregateError" && Array.isArray(errors)) return errors;
  return cause === undefined ? [] : [cause];
}

/** The error, its cause, and so on. Of a group, it follows the first member. */
export function chainOf(error: unknown): unknown[] {
  const chain = [error];
  for (let [cause] = causesOf(error); cause !== undefined && chain.length < MAX_CAUSES; [cause] = causesOf(cause)) {
    chain.push(cause);
  }
  return chain;
}

/**
 * The outermost `TaskError`, even from another copy of this package. A group gets the mildest verdict of its members, because a
 * permanent one says that nothing took effect.
 */
export function verdictIn(error: unknown, depth = 0): TaskError | undefined {
  if (error instanceof TaskError) return error;
  const { name, kind } = fieldsOf(error);
  if (name === "TaskError" && MILDEST_FIRST.includes(kind)) return adopted(error as TaskError);
  if (depth === MAX_CAUSES) return undefined;
  const verdicts = causesOf(error).map((cause) => verdictIn(cause, depth + 1));
  if (verdicts.includes(undefined)) return undefined;
  return verdicts.sort((a, b) => MILDEST_FIRST.indexOf(a?.kind) - MILDEST_FIRST.indexOf(b?.kind))[0];
}

function adopted({ kind, code, message, delayMs, dependency, cause, stack }: TaskError): TaskError {
  const options = { delayMs, dependency, cause };
  const error = kind === "unavailable" ? TaskError.unavailable(message, options) : TaskError[kind](code, message, options);
  return Object.assign(error, { stack });
}

/** The first `code` in the chain, as Node.js and most drivers set it, or else the error's name. */
export function codeOf(error: unknown): string {
  const code = chainOf(error).find((cause) => typeof fieldsOf(cause).code === "string");
  const found = code === undefined ? fieldsOf(error).name : fieldsOf(code).code;
  return typeof found === "string" ? found : "Error";
}

export function textWithCauses(error: unknown): string {
  const texts: string[] = [];
  for (const text of chainOf(error).map(textOf)) if (!texts.some((known) => known.includes(text))) texts.push(text);
  const root = texts.pop() ?? "";
  return texts.length === 0 ? root : `${texts.join(": ").slice(0, OUTER_TEXT_MAX)}: ${root}`;
}
