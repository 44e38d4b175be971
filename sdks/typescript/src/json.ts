// JSON.stringify and JSON.parse change some values without an error. These do not.

import { randomUUID } from "node:crypto";

import { refuseLazy } from "./lazy.js";

/** A value that JSON.stringify would write as something else. */
export class LossyValueError extends TypeError {}

const PLAIN = new Set(["Object", "Array", "Number", "String", "Boolean"]);
/** Node.js 20 has neither `JSON.rawJSON` nor a number's source text. So a bigint passes through a string that begins with this. */
const BIGINT = `bigint-${randomUUID()}:`;
const QUOTED_BIGINT = new RegExp(`"${BIGINT}(-?\\d+)"`, "g");
const STRING_OR_LONG_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]{15,}/g;

export function stringify(value: unknown): string | undefined {
  let hasBigint = false;
  const json = JSON.stringify(value, function (this: Record<string, unknown>, key: string, written: unknown) {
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

/** Whether the integer, read as a number, is written with the same digits again. JavaScript's own large numbers are. */
export function keepsDigits(integer: string): boolean {
  return String(Number(integer)) === integer;
}

/** Whether the number also has that very value: 2 ** 60 is written as 1152921504606847000, which is 24 more. */
export function keepsValue(integer: string): boolean {
  return keepsDigits(integer) && BigInt(Number(integer)) === BigInt(integer);
}

/** Whether a text may have an integer beyond 2^53. */
export function hasLongDigits(text: string): boolean {
  return /\d{16}/.test(text);
}

/** A fraction becomes a number. So does an integer that `fitsNumber`, and any other becomes a bigint. */
export function parse(text: string, fitsNumber = keepsDigits): unknown {
  const value: unknown = JSON.parse(text);
  if (!hasLongDigits(text)) return value;
  const marked = text.replace(STRING_OR_LONG_NUMBER, (token) =>
    /^-?\d+$/.test(token) && !fitsNumber(token) ? `"${BIGINT}${token}"` : token,
  );
  if (marked.length === text.length) return value;
  return JSON.parse(marked, (_, read: unknown) =>
    typeof read === "string" && read.startsWith(BIGINT) ? BigInt(read.slice(BIGINT.length)) : read,
  );
}
