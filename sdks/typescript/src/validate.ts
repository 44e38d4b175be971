// Checks a body with a Standard Schema. A result that the schema has accepted is never replaced by that of another run.

import { isDeepStrictEqual } from "node:util";
import { promiseHooks } from "node:v8";

import type { StandardSchema } from "./body.js";
import { declaredAt, declaredAtIfComplete, declaredBy, formOf, mayHideBigint, type Declared } from "./declared.js";
import { textOf } from "./errors.js";
import { keepsDigits, type Places } from "./json.js";
import { partsOf, readNumbers, roundedIn, type Reading } from "./numbers.js";
import { EXACT_INTEGERS } from "./zod-json.js";

/** A schema has thrown its cause instead of judging the body, as when a refinement cannot reach a database. */
export class SchemaFailure extends Error {}

type Validated<T> = Awaited<ReturnType<StandardSchema<T>["~standard"]["validate"]>>;
type Issue = NonNullable<Validated<unknown>["issues"]>[number];

/** Unlikely to be a fallback. */
const SMALL_INTEGER = 1_234_567;

const PATHS: Places<string> = { top: "", inside: (path, _, key) => path + JSON.stringify(key) };

export function check<T>(schema: StandardSchema<T>, value: unknown): T | Promise<T> {
  return then(attempt(schema, value), (outcome) => valid(outcome));
}

/** Each number has the form that its declared type takes. */
export function checkJson<T>(schema: StandardSchema<T>, text: string): T | Promise<T> {
  const top = declaredBy(schema);
  const reading = read(text, top ?? []);
  const mayHide = reading.movable.length > 0 && mayHideBigint(top ?? []);
  return then(attempt(schema, reading.value), (outcome) => {
    if (outcome.issues && !top) return checkAgain(schema, text, outcome.issues);
    if (outcome.issues && top) {
      const narrower = readNumbers(text, { top, inside: declaredAtIfComplete }, formOf);
      const isOther = narrower.movable.length === 0 && !isDeepStrictEqual(narrower.value, read(text, top).value);
      if (isOther) return then(attempt(schema, narrower.value), (second) => valid(second, narrower));
    }
    const result = valid(outcome, reading);
    return mayHide ? requireExactOrUnread(schema, read(text, top ?? []), result) : result;
  });
}

function read(text: string, top: Declared): Reading {
  try {
    return readNumbers(text, { top, inside: declaredAt }, formOf);
  } catch {
    // Only now, since the functions of a branch that cannot match still run, and expect their own types.
    return readNumbers(text, { top, inside: declaredAtIfComplete }, formOf);
  }
}

/** A movable integer that the result lacks is unread if a small one in its place gives the same result. */
async function requireExactOrUnread<T>(schema: StandardSchema<T>, { value, movable }: Reading, result: T): Promise<T> {
  const parts = partsOf(result);
  const missing = new Set<unknown>(movable.filter((integer) => !parts.has(integer) && !parts.has(String(integer))));
  if (missing.size === 0) return result;
  const probe = { value };
  for (const part of partsOf(probe)) {
    if (typeof part !== "object" || part === null) continue;
    for (const [key, inner] of Object.entries(part)) if (missing.has(inner)) Reflect.set(part, key, SMALL_INTEGER);
  }
  // A schema that fails for a number has taken the bigint as one.
  const probed = await Promise.resolve(probe.value)
    .then((body) => attempt(schema, body))
    .catch(() => undefined);
  if (!probed || probed.issues || isDeepStrictEqual(probed.value, result)) return result;
  throw new Error(`${[...missing].join(" or ")} would be rounded or replaced; declare its field as a bigint`);
}

/** A schema that cannot be read shows a type only by rejecting a number. There it gets a bigint, and never a rounded value. */
async function checkAgain<T>(schema: StandardSchema<T>, text: string, issues: readonly Issue[]): Promise<T> {
  const rejected = new Set(issues.map((issue) => pathOf(issue).reduce((path, key) => PATHS.inside(path, {}, key), PATHS.top)));
  let hasChanged = false;
  const reading = readNumbers(text, PATHS, (path, token) => {
    if (!rejected.has(path) || !keepsDigits(token)) return "untyped";
    hasChanged = true;
    return "bigint";
  });
  if (!hasChanged) return valid<T>({ issues });
  const outcome = await attempt(schema, reading.value);
  return outcome.issues ? valid<T>({ issues }) : valid(outcome, reading);
}

function then<A, B>(value: A | Promise<A>, next: (value: A) => B | Promise<B>): B | Promise<B> {
  return value instanceof Promise ? value.then(next) : next(value);
}

function attempt<T>(schema: StandardSchema<T>, value: unknown): Validated<T> | Promise<Validated<T>> {
  const fail = (cause: unknown): never => {
    throw new SchemaFailure(textOf(cause), { cause });
  };
  try {
    const result = validate(schema, value);
    return result instanceof Promise ? result.catch(fail) : result;
  } catch (cause) {
    return fail(cause);
  }
}

interface Zod<T> {
  safeParseAsync(value: unknown, parameters: object): Promise<{ data: T; error?: { issues: readonly Issue[] } }>;
}

/** Zod's `validate` first calls an async refinement without awaiting it. If that rejected, it would end the process. */
function validate<T>(schema: StandardSchema<T>, value: unknown): Validated<T> | Promise<Validated<T>> {
  const standard = schema["~standard"];
  if ((standard as { vendor?: unknown }).vendor !== "zod" || !("safeParseAsync" in schema)) return standard.validate(value);
  // An async run of Zod 3 tries every branch of a union, even after one has matched. So it must be the second choice there.
  if (!("_zod" in schema)) return handlingPromises(() => standard.validate(value));
  const parsing = (schema as Zod<T>).safeParseAsync(value, EXACT_INTEGERS);
  return parsing.then(({ data, error }) => (error ? { issues: error.issues } : { value: data }));
}

/** Marks the promises that `run` makes as handled. Whoever awaits one still gets its rejection. */
function handlingPromises<T>(run: () => T): T {
  const made: Promise<unknown>[] = [];
  const stop = promiseHooks.onInit((promise) => void made.push(promise)) as () => void;
  try {
    return run();
  } finally {
    stop();
    for (const promise of made) promise.catch(() => undefined);
  }
}

function valid<T>(outcome: Validated<T>, reading?: Reading): T {
  const rounded = outcome.issues ? reading?.withheld[0] : reading && roundedIn(outcome.value, reading);
  if (!outcome.issues && rounded === undefined) return outcome.value;
  const issues = Array.from(outcome.issues ?? [], (issue) => {
    const place = pathOf(issue).join(".");
    return place === "" ? issue.message : `${place}: ${issue.message}`;
  });
  throw new Error([...(rounded === undefined ? [] : [`${rounded} would be rounded`]), ...issues].join("; "));
}

function pathOf({ path = [] }: Issue): string[] {
  return Array.from(path, (part) => String(typeof part === "object" ? part.key : part));
}
