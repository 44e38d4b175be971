import { ConfigError, textOf } from "./errors.js";
import { parse, stringify } from "./json.js";
import { refuseLazy } from "./lazy.js";
import { check, checkJson } from "./validate.js";

/** Turns values into bodies and back, in place of JSON. Give it to a client as `codec`. */
export interface Codec {
  /** The content type of what `encode` returns. */
  readonly contentType: string;
  /** Encodes a body, an input or an output. */
  encode(value: unknown): Uint8Array;
  /** Decodes one. */
  decode(body: Uint8Array): unknown;
}

/** What the SDK uses of a [Standard Schema](https://standardschema.dev), as Zod, Valibot and ArkType make them. */
export interface StandardSchema<T> {
  /** The schema's standard properties. */
  readonly "~standard": {
    readonly validate: (value: unknown) => Validated<T> | Promise<Validated<T>>;
  };
}

type Validated<T> = { readonly value: T; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/**
 * The formats that need no code of yours.
 *
 * - `json`: parsed as JSON, and not checked against `T`. An integer whose digits a number would change is a `bigint`. A body
 *   with the content type `text/…` stays text.
 * - `text`: the text itself, or the content of a JSON string.
 * - `bytes`: a `Uint8Array`.
 */
export type Format<T> = "json" | (string extends T ? "text" : never) | (Uint8Array extends T ? "bytes" : never);

/** How a body is decoded: a format, a schema that checks its JSON, or a function. */
export type Decode<T> = Format<T> | StandardSchema<T> | ((body: Uint8Array, contentType: string) => T | Promise<T>);

/** The option of a handler that says how its body is decoded. */
export interface DecodeOptions<T> {
  /** Default: the client's codec, or `json`. A body that cannot be decoded is dead-lettered with the code `DECODE`. */
  decode?: Decode<T> | undefined;
}

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true });

/** @internal Bytes as they are, anything else as JSON. Bytes are copied, so that each attempt sends the same. */
export function encode(value: unknown, contentType?: string, codec?: Codec): { body: Uint8Array; contentType: string } {
  if (value instanceof ArrayBuffer) value = new Uint8Array(value);
  if (ArrayBuffer.isView(value)) {
    return { body: new Uint8Array(value.buffer, value.byteOffset, value.byteLength).slice(), contentType: contentType ?? "" };
  }
  try {
    refuseLazy(value);
  } catch (cause) {
    throw new ConfigError(`expected data to send, but ${textOf(cause)}`, { cause });
  }
  if (codec) return { body: codec.encode(value), contentType: contentType ?? codec.contentType };
  if (typeof value === "string" && contentType?.startsWith("text/")) return { body: encoder.encode(value), contentType };
  let json;
  try {
    json = stringify(value);
  } catch (cause) {
    throw new ConfigError(`expected a value that can be written as JSON, but ${textOf(cause)}`, { cause });
  }
  if (json === undefined) throw new ConfigError(`expected a value that can be written as JSON, but got ${typeof value}`);
  return { body: encoder.encode(json), contentType: contentType ?? "application/json" };
}

/** @internal An output is optional. */
export function encodeOutput(value: unknown, codec?: Codec): Uint8Array {
  return value === undefined ? new Uint8Array() : encode(value, undefined, codec).body;
}

/** @internal */
export function decodeAs(format: Format<unknown>, body: Uint8Array, contentType: string): unknown {
  if (format === "bytes") return body;
  const text = decoder.decode(body);
  if (contentType.startsWith("text/")) return text;
  if (format === "json") return parse(text);
  try {
    return text.trimStart().startsWith('"') ? JSON.parse(text) : text;
  } catch {
    return text;
  }
}

/** @internal The output of a step; `undefined` if it has none. */
export function decodeOutput(output: Uint8Array | undefined, format?: Format<unknown>, codec?: Codec): unknown {
  if (!output?.length) return undefined;
  return codec && format === undefined ? codec.decode(output) : decodeAs(format ?? "json", output, "");
}

/** @internal The function that a `decode` option stands for. It returns a promise only if the user's code does. */
export function decoderOf<T>(
  option: Decode<T> | undefined,
  codec?: Codec,
): (body: Uint8Array, contentType: string) => T | Promise<T> {
  if (codec && option === undefined) return (body) => codec.decode(body) as T;
  const decode = (option ?? "json") as Decode<unknown>;
  if (typeof decode === "string") {
    if (["json", "text", "bytes"].includes(decode)) return (body, type) => decodeAs(decode, body, type) as T;
  } else if ("~standard" in decode) {
    // Some schemas are functions too, so this comes first.
    const schema = decode as StandardSchema<T>;
    return (body, type) => {
      if (codec) return check(schema, codec.decode(body));
      return type.startsWith("text/") ? check(schema, decoder.decode(body)) : checkJson(schema, decoder.decode(body));
    };
  } else if (typeof decode === "function") {
    return decode as (body: Uint8Array, contentType: string) => T;
  }
  throw new ConfigError(`expected json, text, bytes, a schema or a function as decode, but got ${JSON.stringify(decode)}`);
}
