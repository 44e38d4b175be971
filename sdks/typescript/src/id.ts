import { ConfigError } from "./errors.js";

/** Half of a surrogate pair. UTF-8 has the same replacement character for each. */
const LONE_SURROGATE = /\p{Surrogate}/u;
/** The text of an object that has none of its own. */
const PLAIN_OBJECT = /\[object \w+]/;

/**
 * Refuses an id that would arrive as the same text as other ids, so that the server would take two orders for one. Untyped code
 * may pass a number, or an object with a `toString` of its own, which are sent as their text.
 */
export function distinct<T extends string | undefined>(name: string, id: T): T {
  const problem = problemOf(id);
  if (problem) throw new ConfigError(`expected a string for ${name}, but it ${problem}`);
  return id;
}

function problemOf(id: unknown): string | undefined {
  if (typeof id === "string") return LONE_SURROGATE.test(id) ? "has half of a surrogate pair" : undefined;
  if (typeof id === "number") return Math.abs(id) <= Number.MAX_SAFE_INTEGER ? undefined : `is the inexact number ${id}`;
  if (typeof id === "function") return "is a function";
  if (typeof id !== "object" || id === null) return undefined;
  const { toString } = id as { toString?: unknown };
  return typeof toString !== "function" || PLAIN_OBJECT.test(String(toString.call(id))) ? "is an object" : undefined;
}
