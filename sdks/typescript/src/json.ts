// JSON.stringify and JSON.parse change some values without an error. These do not.

import { refuseLazy } from "./lazy.js";

/** A value that JSON.stringify would write as something else. */
export class LossyValueError extends TypeError {}

const PLAIN = new Set(["Object", "Array", "Number", "String", "Boolean"]);
/** A float is printed with at most this many significant digits. */
const FLOAT_DIGITS = 17;

export function stringify(value: unknown): string | undefined {
  return JSON.stringify(value, function (this: Record<string, unknown>, key: string, written: unknown) {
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
  const isLost = !PLAIN.has(tag) && (tag === "Error" || ArrayBuffer.isView(written) || !hasFields(written));
  return isLost ? `a value of the type ${tag}` : undefined;
}

function hasFields(value: object): boolean {
  return Object.keys(value).length > 0;
}

function tagOf(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

export function parse(text: string): unknown {
  const value: unknown = JSON.parse(text);
  if (!/\d[\d.]{15}/.test(text)) return value;
  for (const [token] of text.matchAll(/"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]{15,}/g)) {
    if (token.startsWith('"') || fitsNumber(token)) continue;
    throw new RangeError(`${token} would lose digits as a number; send it as a string, or decode the body yourself`);
  }
  return value;
}

function fitsNumber(token: string): boolean {
  if (/^-?\d+$/.test(token)) return String(Number(token)) === token;
  return token.replace(/e.*|[-.]/gi, "").replace(/^0+|0+$/g, "").length <= FLOAT_DIGITS;
}
