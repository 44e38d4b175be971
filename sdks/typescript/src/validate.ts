// Checks a body with a Standard Schema. A result that the schema has accepted is never replaced by that of another run.

import { promiseHooks } from "node:v8";

import type { StandardSchema } from "./body.js";
import { declaredAt, declaredBy, formOf } from "./declared.js";
import { textOf } from "./errors.js";
import { keepsDigits, type Places } from "./json.js";
import { readNumbers, roundedIn, type Reading } from "./numbers.js";
import { EXACT_INTEGERS } from "./zod-json.js";

/** A schema has thrown its cause instead of judging the body, as when a refinement cannot reach a database. */
export class SchemaFailure extends Error {}

type Validated<T> = Awaited<ReturnType<StandardSchema<T>["~standard"]["validate"]>>;
type Issue = NonNullable<Validated<unknown>["issues"]>[number];

const PATHS: Places<string> = { top: "", inside: (path, _, key) => path + JSON.stringify(key) };

export function check<T>(schema: StandardSchema<T>, value: unknown): T | Promise<T> {
  return then(attempt(schema, value), (outcome) => valid(outcome));
}

/** Each number has the form that its declared type takes. */
export function checkJson<T>(schema: StandardSchema<T>, text: string): T | Promise<T> {
  const top = declaredBy(schema);
  const reading = readNumbers(text, { top: top ?? [], inside: declaredAt }, formOf);
  return then(attempt(schema, reading.value), (outcome) =>
    outcome.issues && !top ? checkAgain(schema, text, outcome.issues) : valid(outcome, reading),
  );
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
