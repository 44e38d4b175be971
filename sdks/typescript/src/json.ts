// JSON.stringify and JSON.parse change some values without an error. These do not.

import { AsyncLocalStorage } from "node:async_hooks";
import { randomUUID } from "node:crypto";

import { refuseLazy } from "./lazy.js";

/** A value that JSON.stringify would write as something else. */
export class LossyValueError extends TypeError {}

const PLAIN = new Set(["Object", "Array", "Number", "String", "Boolean"]);
/** Node.js 20 has neither `JSON.rawJSON` nor a number's source text. So a bigint passes through a string that begins with this. */
const BIGINT = `bigint-${randomUUID()}:`;
const QUOTED_BIGINT = new RegExp(`"${BIGINT}(-?\\d+)"`, "g");
const STRING_OR_LONG_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]{15,}/g;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

// A program may give BigInt a `toJSON`, which is meant for its own bigints. These tell them from those that `parse` has made.
const parsedIn = new WeakMap<object, Set<bigint>>();
const parsedInJob = new AsyncLocalStorage<Set<bigint>>();

function hasBigintToJson(): boolean {
  return "toJSON" in BigInt.prototype;
}

/** Runs a job. An integer that it parses is written as a number again, even if it is copied to another object. */
export function rememberingIntegers<T>(job: () => T): T {
  return hasBigintToJson() ? parsedInJob.run(new Set(), job) : job();
}

function isParsed(value: unknown, holder: object): boolean {
  return typeof value === "bigint" && [parsedIn.get(holder), parsedInJob.getStore()].some((parsed) => parsed?.has(value));
}

export function stringify(value: unknown): string | undefined {
  let hasBigint = false;
  const isPatched = hasBigintToJson();
  const json = JSON.stringify(value, function (this: Record<string, unknown>, key: string, written: unknown) {
    if (isPatched && isParsed(this[key], this)) written = this[key];
    if (typeof written === "bigint") {
      hasBigint = true;
      return `${BIGINT}${written}`;
    }
    refuseLazy(written);
    const lost = typeof written === "string" ? undefined : lossOf(written, this[key]);
    if (lost === undefined) return written;
    throw new LossyValueError(`JSON cannot hold ${lost}${key === "" ? "" : ` at ${JSON.stringify(key)}`}`);
  });
  return hasBigint ? json.replace(QUOTED_BIGINT, "$1") : json;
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
function isNumber(token: string): boolean {
  return !/^-?\d+$/.test(token) || String(Number(token)) === token;
}

/** A fraction becomes a number. So does an integer that keeps its digits, and any other becomes a bigint. */
export function parse(text: string): unknown {
  const value: unknown = JSON.parse(text);
  if (!/\d{16}/.test(text)) return value;
  const marked = text.replace(STRING_OR_LONG_NUMBER, (token) => (isNumber(token) ? token : `"${BIGINT}${token}"`));
  if (marked.length === text.length) return value;
  return JSON.parse(marked, function (this: object, _, read: unknown) {
    if (typeof read !== "string" || !read.startsWith(BIGINT)) return read;
    const integer = BigInt(read.slice(BIGINT.length));
    parsedInJob.getStore()?.add(integer);
    parsedIn.set(this, (parsedIn.get(this) ?? new Set<bigint>()).add(integer));
    return integer;
  });
}

/** A number that `parse` makes a whole number of another value: 2 ** 60 is written as 1152921504606847000, which is 24 more. */
export interface Rounded {
  path: string[];
  text: string;
  number: number;
  /** For an integer, its exact value. For a fraction, a number on its side of `number`. */
  closer: bigint | number;
}

/** Finds those numbers in valid JSON. */
export function roundedIn(text: string): Rounded[] {
  if (!/[\d.]{16}|\d[eE][+-]?\d+\s*(?:[,\]}]|$)/.test(text)) return [];
  const marked = text.replace(STRING_OR_NUMBER, (token) => (closerTo(token) === undefined ? token : `"${BIGINT}${token}"`));
  const found: Rounded[] = [];
  const search = (value: unknown, path: string[]): void => {
    if (typeof value === "string" && value.startsWith(BIGINT)) {
      const token = value.slice(BIGINT.length);
      found.push({ path, text: token, number: Number(token), closer: closerTo(token) ?? NaN });
    } else if (typeof value === "object" && value !== null) {
      for (const [key, part] of Object.entries(value)) search(part, [...path, key]);
    }
  };
  if (marked.length > text.length) search(JSON.parse(marked), []);
  return found;
}

function closerTo(token: string): bigint | number | undefined {
  const number = Number(token);
  if (!Number.isInteger(number) || !isNumber(token)) return undefined;
  const [, minus = "", whole = "", fraction = "", exponent = "0"] = /^(-?)(\d+)\.?(\d*)(?:e(.*))?$/i.exec(token) ?? [];
  const [digits, point] = [whole + fraction, Math.max(whole.length + Number(exponent), 0)];
  if (!/[1-9]/.test(digits)) return undefined;
  const truncated = BigInt(`${minus}0${digits.slice(0, point).padEnd(point, "0")}`);
  const isSame = truncated === BigInt(number);
  if (!/[1-9]/.test(digits.slice(point))) return isSame ? undefined : truncated;
  const step = Math.max(Math.abs(number) * Number.EPSILON, Number.MIN_VALUE);
  return isSame === (minus === "") ? number + step : number - step;
}
