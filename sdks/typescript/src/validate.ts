// Checks a body with a Standard Schema. Such a schema cannot be asked for a field's type, so it is tried with each form of a number.

import { types } from "node:util";

import type { StandardSchema } from "./body.js";
import { textOf } from "./errors.js";
import { parse, roundedIn, type Rounded } from "./json.js";

/** A schema has thrown its cause instead of judging the body, as when a refinement cannot reach a database. */
export class SchemaFailure extends Error {}

type Validated<T> = Awaited<ReturnType<StandardSchema<T>["~standard"]["validate"]>>;
type Issue = NonNullable<Validated<unknown>["issues"]>[number];

/** What a schema has said, or thrown. */
type Outcome<T> = Validated<T> | { readonly issues: readonly Issue[]; readonly failure: SchemaFailure };

export function check<T>(schema: StandardSchema<T>, value: unknown): T | Promise<T> {
  const outcome = attempt(schema, value);
  return outcome instanceof Promise ? outcome.then(valid) : valid(outcome);
}

/** A field that the schema leaves a number is one, as without a schema. An integer type gets the exact value, or refuses. */
export function checkJson<T>(schema: StandardSchema<T>, text: string): T | Promise<T> {
  const value = parse(text);
  const rounded = roundedIn(text);
  return rounded.length === 0 ? check(schema, value) : checkRounded(schema, text, rounded);
}

async function checkRounded<T>(schema: StandardSchema<T>, text: string, rounded: Rounded[]): Promise<T> {
  const attemptWith = (closer: Rounded[]) => attempt(schema, withCloser(parse(text), closer));
  const integers = rounded.filter(({ closer }) => typeof closer === "bigint");
  const fractions = rounded.filter(({ closer }) => typeof closer === "number");

  // Numbers come first. Where the schema rejects one, it gets the bigint.
  let outcome = await attemptWith([]);
  const exact = new Set(integers.filter(isRejectedIn(outcome)));
  if (exact.size > 0) outcome = await attemptWith([...exact]);
  let value = valid(outcome);

  // It also gets the bigint where it has converted the number, except for the fields that then reject it.
  const isKept = isKeptIn(value);
  let converted = integers.filter((one) => !exact.has(one) && !isKept(one));
  for (let round = 0; round < 2 && converted.length > 0; round++) {
    outcome = await attemptWith([...exact, ...converted]);
    if (!outcome.issues) {
      value = outcome.value;
      for (const one of converted) exact.add(one);
    }
    const isRejected = isRejectedIn(outcome);
    converted = converted.filter((one) => !exact.has(one) && !isRejected(one));
  }

  const [leaves, isStillKept] = [leavesOf(value), isKeptIn(value)];
  let wrong = rounded.find((one) => !exact.has(one) && leaves.has(BigInt(one.number)) && !isStillKept(one));
  if (wrong && "failure" in outcome) throw outcome.failure;
  // A fraction that is rounded to a whole number must not pass for an integer.
  if (!wrong && fractions.length > 0) {
    const probed = await attemptWith([...exact, ...fractions]);
    if (!("failure" in probed)) wrong = fractions.find(isRejectedIn(probed));
  }
  return wrong ? valid({ issues: [{ path: wrong.path, message: `${wrong.text} would be rounded` }] }) : value;
}

function withCloser(value: unknown, numbers: Rounded[]): unknown {
  const root = { value };
  for (const { path, closer } of numbers) {
    const keys = ["value", ...path];
    const last = keys.pop() ?? "";
    (at(root, keys) as Record<string, unknown>)[last] = closer;
  }
  return root.value;
}

function at(value: unknown, path: readonly string[]): unknown {
  return path.reduce((part, key) => (part as Record<string, unknown> | null | undefined)?.[key], value);
}

/** Whether an issue is about a number, or about something that holds it. */
function isRejectedIn({ issues = [] }: Outcome<unknown>): (one: Rounded) => boolean {
  const places = new Set(issues.map((issue) => JSON.stringify(pathOf(issue))));
  return ({ path }) => [...path, ""].some((_, length) => places.has(JSON.stringify(path.slice(0, length))));
}

/** Whether a schema's result still has a number: in its place, or moved to another. */
function isKeptIn(result: unknown): (one: Rounded) => boolean {
  const leaves = leavesOf(result);
  return ({ path, number }) => {
    const there = at(result, path);
    return there === undefined ? leaves.has(number) && !leaves.has(BigInt(number)) : there === number;
  };
}

function leavesOf(value: unknown): Set<unknown> {
  const found = new Set([value]);
  for (const part of found) {
    if (typeof part !== "object" || part === null || ArrayBuffer.isView(part)) continue;
    for (const inner of types.isMap(part) || types.isSet(part) ? part : Object.values(part)) found.add(inner);
  }
  return found;
}

function attempt<T>(schema: StandardSchema<T>, value: unknown): Outcome<T> | Promise<Outcome<T>> {
  const failed = (cause: unknown) => ({ issues: [{ message: "" }], failure: new SchemaFailure(textOf(cause), { cause }) });
  try {
    const result = validate(schema, value);
    return result instanceof Promise ? result.catch(failed) : result;
  } catch (cause) {
    return failed(cause);
  }
}

interface Zod<T> {
  safeParseAsync(value: unknown): Promise<{ data: T; error?: { issues: readonly Issue[] } }>;
}

/** Zod's `validate` first calls an async refinement without awaiting it. If that rejected, it would end the process. */
function validate<T>(schema: StandardSchema<T>, value: unknown): Validated<T> | Promise<Validated<T>> {
  const standard = schema["~standard"];
  if ((standard as { vendor?: unknown }).vendor !== "zod" || !("safeParseAsync" in schema)) return standard.validate(value);
  return (schema as Zod<T>).safeParseAsync(value).then(({ data, error }) => (error ? { issues: error.issues } : { value: data }));
}

function valid<T>(outcome: Outcome<T>): T {
  if (!outcome.issues) return outcome.value;
  if ("failure" in outcome) throw outcome.failure;
  const issues = outcome.issues.map((issue) => {
    const place = pathOf(issue).join(".");
    return place === "" ? issue.message : `${place}: ${issue.message}`;
  });
  throw new Error(issues.join("; "));
}

function pathOf({ path = [] }: Issue): string[] {
  return Array.from(path, (part) => String(typeof part === "object" ? part.key : part));
}
