// Reads a body for a schema: each number in the form that its declared type takes.

import { types } from "node:util";

import { exactInteger, keepsDigits, parseWith, type Places } from "./json.js";

/**
 * - `untyped`: as without a schema.
 * - `movable`: the same, for a field that a function may move to any type. It fails the body if it is rounded in the result.
 * - `double`: the nearest number.
 * - `unrounded`: for a number that may be an id. An integer that a double would write with other digits fails the body.
 * - `integer`: the same. A fraction that would pass for an integer by being rounded is NaN, which the schema rejects.
 * - `bigint`: the exact value, and NaN for such a fraction.
 * - `bigintIfUnrounded`: the same, for a bigint that later becomes a number. It fails the body where `unrounded` does.
 * - `bigintIfLarge`: for a function that makes a bigint, and may expect a number. It gets a bigint only beyond 2^53.
 */
export type Form = "untyped" | "movable" | "double" | "integer" | "bigint" | "bigintIfUnrounded" | "bigintIfLarge" | "unrounded";

/** A parsed body, and what has become of its numbers. */
export interface Reading {
  value: unknown;
  /** The texts of those that are NaN in it. */
  withheld: string[];
  /** The `movable` ones that are bigints. */
  movable: bigint[];
  /** The texts of the integers that a double has changed, by the values that must not be in the result. */
  rounded: Map<bigint | number | string, string>;
}

export function readNumbers<P>(text: string, places: Places<P>, formAt: (place: P, token: string) => Form): Reading {
  const [withheld, rounded, given] = [[] as string[], new Map<bigint | number | string, string>(), new Set<unknown>()];
  const movable: bigint[] = [];
  const value = parseWith(text, places, (number, written, place, holder) => {
    const declared = formAt(place, written);
    const form = declared === "movable" ? "untyped" : declared;
    const token = declared === "movable" ? written.replace(/\.0+$/, "") : written;
    const read = form === "untyped" && !keepsDigits(token) ? exactInteger(token, holder) : inForm(form, number, token);
    if (declared === "movable" && typeof read === "bigint") {
      movable.push(read);
      for (const wrong of [number, String(number), ...(isLarge(number) ? [BigInt(number)] : [])]) rounded.set(wrong, token);
    }
    if (typeof read === "bigint" || isLarge(number)) given.add(read);
    if (Number.isNaN(read)) withheld.push(token);
    const isDouble = typeof read === "number" ? isLarge(read) : form === "bigintIfUnrounded";
    if (isDouble && integerIn(token) !== BigInt(number)) {
      rounded.set(BigInt(number), token);
      if (form !== "double") rounded.set(String(BigInt(number)), token);
    }
    return read;
  });
  if (rounded.size > 0) for (const [digits] of text.matchAll(/-?\d{16,}/g)) given.add(digits);
  for (const integer of rounded.keys()) if (given.has(integer)) rounded.delete(integer);
  return { value, withheld, movable, rounded };
}

/** The text of a number that is rounded in a result where it must be exact, as by `z.number().transform(BigInt)`. */
export function roundedIn(result: unknown, { rounded }: Reading): string | undefined {
  const parts = partsOf(rounded.size > 0 ? result : undefined);
  return [...rounded].find(([wrong]) => parts.has(wrong))?.[1];
}

/** A value, and all that it holds. */
export function partsOf(value: unknown): Set<unknown> {
  const parts = new Set([value]);
  for (const part of parts) {
    if (typeof part !== "object" || part === null || ArrayBuffer.isView(part)) continue;
    for (const inner of types.isMap(part) || types.isSet(part) ? part : Object.values(part)) parts.add(inner);
  }
  return parts;
}

function inForm(form: Form, number: number, token: string): number | bigint {
  if (form === "untyped" || form === "double") return number;
  if (form === "bigintIfLarge") return isLarge(number) ? (integerIn(token) ?? number) : number;
  const exact = integerIn(token);
  if (exact === undefined) return form !== "unrounded" && Number.isInteger(number) ? NaN : number;
  if (form === "bigint") return exact;
  // That a double holds it is not enough: 2 ** 60 is 1152921504606846976, and is written as 1152921504606847000.
  if (!Number.isSafeInteger(number) && !(keepsDigits(token) && exact === integerIn(String(number)))) {
    // A schema with a fallback would hide a NaN.
    throw new Error(`${token} would be rounded; declare its field as a bigint, or as a plain number`);
  }
  return form === "bigintIfUnrounded" ? exact : number;
}

function isLarge(number: number): boolean {
  return Number.isInteger(number) && !Number.isSafeInteger(number);
}

/** The value of a JSON number, if that is whole, as for `7.0` and `1e23`. An exponent cannot go beyond the range of a double. */
function integerIn(token: string): bigint | undefined {
  if (/^-?\d+$/.test(token)) return BigInt(token);
  if (!Number.isFinite(Number(token))) return undefined;
  const [, minus = "", whole = "", fraction = "", exponent = "0"] = /^(-?)(\d+)\.?(\d*)(?:e(.*))?$/i.exec(token) ?? [];
  const [digits, point] = [whole + fraction, Math.max(whole.length + Number(exponent), 0)];
  if (!/[1-9]/.test(digits)) return 0n;
  return /[1-9]/.test(digits.slice(point)) ? undefined : BigInt(minus + digits.slice(0, point).padEnd(point, "0"));
}
