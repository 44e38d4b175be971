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

/** As {@link distinct}, for an id that may be left out. The server would take an empty one for none. */
export function optionalId(name: string, id: string | undefined): string | undefined {
  return distinct(name, notEmpty(name, id));
}

/** Refuses what a template, a form or a database leaves in place of a missing value. */
export function notEmpty(name: string, text: string | null | undefined): string | undefined {
  if (text === "" || text === null)
    throw new ConfigError(`${name} is ${text === "" ? "empty" : "null"}; give it a value, or leave it unset`);
  return text;
}

function problemOf(id: unknown): string | undefined {
  if (typeof id === "string") return LONE_SURROGATE.test(id) ? "has half of a surrogate pair" : undefined;
  if (typeof id === "number") return Math.abs(id) <= Number.MAX_SAFE_INTEGER ? undefined : `is the inexact number ${id}`;
  if (typeof id === "function") return "is a function";
  if (typeof id !== "object" || id === null) return undefined;
  const { toString } = id as { toString?: unknown };
  return typeof toString !== "function" || PLAIN_OBJECT.test(String(toString.call(id))) ? "is an object" : undefined;
}
