// JSON.stringify and JSON.parse change some values without an error. These do not.

import { AsyncLocalStorage } from "node:async_hooks";
import { randomUUID } from "node:crypto";

import { refuseLazy } from "./lazy.js";

/** TypeScript 6 declares neither of these. */
const json = JSON as JSON & {
  rawJSON(text: string): object;
  parse(text: string, reviver: (this: object, key: string, value: unknown, context: { source: string }) => unknown): unknown;
};

/** A value that JSON.stringify would write as something else. */
export class LossyValueError extends TypeError {}

const PLAIN = new Set(["Object", "Array", "Number", "String", "Boolean"]);
/** In `parseWith`, a number's text passes through a string that begins with this. A reviver fails on a deep body. */
const BIGINT = `bigint-${randomUUID()}:`;
const STRING_OR_LONG_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]{15,}/g;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
/** Any other number has the value with which it is written again. */
const LONG_OR_EXPONENT = /[\d.]{16}|\d[eE][+-]?\d+\s*(?:[,\]}]|$)/;

// A program may give BigInt a `toJSON`, which is meant for its own bigints. These tell them from untyped integers of a body.
const parsedIn = new WeakMap<object, Set<bigint>>();
const parsedInJob = new AsyncLocalStorage<Set<bigint>>();

function hasBigintToJson(): boolean {
  return "toJSON" in BigInt.prototype;
}

/** Runs a job. An untyped integer that it parses is written as a number again, even if it is copied to another object. */
export function rememberingIntegers<T>(job: () => T): T {
  return hasBigintToJson() ? parsedInJob.run(new Set(), job) : job();
}

function isParsed(value: unknown, holder: object): boolean {
  return typeof value === "bigint" && [parsedIn.get(holder), parsedInJob.getStore()].some((parsed) => parsed?.has(value));
}

export function stringify(value: unknown): string | undefined {
  const isPatched = hasBigintToJson();
  return JSON.stringify(value, function (this: Record<string, unknown>, key: string, written: unknown) {
    if (isPatched && isParsed(this[key], this)) written = this[key];
    if (typeof written === "bigint") return json.rawJSON(String(written));
    refuseLazy(written);
    const lost = typeof written === "string" ? undefined : lossOf(written, this[key]);
    if (lost === undefined) return written;
    throw new LossyValueError(`JSON cannot hold ${lost}${key === "" ? "" : ` at ${JSON.stringify(key)}`}`);
  });
}

/** `written` is what `toJSON` has made of `given`, if it has that. */
function lossOf(written: unknown, given: unknown): string | undefined {
  if (typeof written === "number") return Number.isFinite(written) ? undefined : String(written);
  if (written === null) return given !== null && tagOf(given) === "Date" ? "an invalid Date" : undefined;
  if (typeof written !== "object") return undefined;
  const tag = tagOf(written);
  if (tag === "Object" && hidesData(written)) return `an instance of ${written.constructor.name}, whose data is all private`;
  const isLost = !PLAIN.has(tag) && (tag === "Error" || ArrayBuffer.isView(written) || !hasFields(written));
  return isLost ? `a value of the type ${tag}` : undefined;
}

/** Whether it would be written as `{}`, although its class has getters or private fields. */
function hidesData(value: object): boolean {
  const prototype = Object.getPrototypeOf(value) as object | null;
  if (prototype === null || prototype === Object.prototype || hasFields(value)) return false;
  for (let type = prototype; Object.getPrototypeOf(type) !== null; type = Object.getPrototypeOf(type) as object) {
    const hasGetter = Object.values(Object.getOwnPropertyDescriptors(type)).some((property) => "get" in property);
    if (hasGetter || String(type.constructor).includes("this.#")) return true;
  }
  return false;
}

function hasFields(value: object): boolean {
  return Object.keys(value).length > 0;
}

function tagOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

/** An integer is a number only if that is written with the same digits again. JavaScript's own large numbers are. */
export function keepsDigits(token: string): boolean {
  return !/^-?\d+$/.test(token) || String(Number(token)) === token;
}

/** A fraction becomes a number. So does an integer that keeps its digits, and any other becomes a bigint. */
export function parse(text: string): unknown {
  const value: unknown = JSON.parse(text);
  if (!/\d{16}/.test(text) || text.matchAll(STRING_OR_LONG_NUMBER).every(([token]) => keepsDigits(token))) return value;
  return json.parse(text, function (this: object, _: string, read: unknown, { source }: { source: string }) {
    const isChanged = typeof read === "number" && !Number.isSafeInteger(read) && !keepsDigits(source);
    return isChanged ? exactInteger(source, this) : read;
  });
}

function isMarked(read: unknown): read is string {
  return typeof read === "string" && read.startsWith(BIGINT);
}

/** An untyped integer in `holder`. It is written as a number again. */
export function exactInteger(token: string, holder: object): bigint {
  const integer = BigInt(token);
  parsedInJob.getStore()?.add(integer);
  parsedIn.set(holder, (parsedIn.get(holder) ?? new Set<bigint>()).add(integer));
  return integer;
}

/** What a caller knows of each place in a value. */
export interface Places<P> {
  top: P;
  /** The place of `holder[key]`, given that of `holder`. */
  inside(place: P, holder: Record<string, unknown>, key: string): P;
}

/** Parses JSON, with what `read` makes of each number and its text. */
export function parseWith<P>(
  text: string,
  places: Places<P>,
  read: (number: number, token: string, place: P, holder: object) => unknown,
): unknown {
  const root: Record<string, unknown> = { value: JSON.parse(text) };
  if (LONG_OR_EXPONENT.test(text)) {
    const mark = (token: string) => (token.startsWith('"') || !LONG_OR_EXPONENT.test(token) ? token : `"${BIGINT}${token}"`);
    root.value = JSON.parse(text.replace(STRING_OR_NUMBER, mark));
  }
  // A list, since a body may be nested deeper than the stack allows.
  const holders: [Record<string, unknown>, P][] = [[root, places.top]];
  for (const [holder, outer] of holders) {
    for (const [key, part] of Object.entries(holder)) {
      const token = typeof part === "number" ? String(part) : isMarked(part) ? part.slice(BIGINT.length) : undefined;
      if (token === undefined && (typeof part !== "object" || part === null)) continue;
      const place = holder === root ? outer : places.inside(outer, holder, key);
      if (token === undefined) holders.push([part as Record<string, unknown>, place]);
      else holder[key] = read(typeof part === "number" ? part : Number(token), token, place, holder);
    }
  }
  return root.value;
}
