// How an attempt ended, read from the server's status or the transport's error.

import { fromBinary } from "@bufbuild/protobuf";
import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";
import { DurationSchema } from "@bufbuild/protobuf/wkt";
import { Code, type ConnectError } from "@connectrpc/connect";

import { RefusedError } from "../errors.js";
import { toMs } from "../time.js";
import type { ItemError } from "../wire.js";

/** An attempt that got no verdict from a server. */
export class NoAnswer extends Error {
  constructor(
    message: string,
    /** Whether the request may have reached a server. */
    readonly wasSent: boolean,
  ) {
    super(message);
  }
}

/** With these reasons, a node says that it did nothing, and that another one may serve. */
export const NOT_SERVING = new Set(["NOT_LEADER", "NO_QUORUM", "DRAINING", "NOT_INITIALIZED", "UPGRADING", "WRONG_CLUSTER"]);

const REFUSING = new Set([
  Code.InvalidArgument,
  Code.NotFound,
  Code.AlreadyExists,
  Code.PermissionDenied,
  Code.ResourceExhausted,
  Code.FailedPrecondition,
  Code.Unimplemented,
  Code.Unauthenticated,
]);

/** gRPC has no code for a message that is too large. */
const TOO_LARGE_CODES = new Set([Code.Unknown, Code.ResourceExhausted, Code.OutOfRange]);
const TOO_LARGE_TEXT = /^HTTP 413$|too large|larger than|exceeds maximum size/i;

/** A proxy has refused a request for its size. Unlike the server's `INVALID`, that says nothing about an earlier attempt. */
export class TooLarge extends RefusedError {
  /** The refusal in a reply without a reason, if it is this one. */
  static of({ code, details, rawMessage }: ConnectError, bytes: number): TooLarge | undefined {
    if (details.length > 0 || !TOO_LARGE_CODES.has(code) || !TOO_LARGE_TEXT.test(rawMessage)) return undefined;
    const expected = "expected a request within the size limit of the server and its proxies";
    return new TooLarge(`${expected}, but one of ${bytes} bytes is too large: ${rawMessage}`, { reason: "INVALID" });
  }
}

/** Whether the error is a refusal for a full queue, key or topic. */
export function lacksRoom(error: unknown): boolean {
  return error instanceof RefusedError && (error.reason === "QUEUE_FULL" || error.reason === "TOPIC_FULL");
}

/** Whether one settlement or extension may have caused this refusal of a whole call. */
export function mayBlameItem(error: unknown): boolean {
  return error instanceof RefusedError && ["INVALID", "UPGRADING", "DISK_LOW", "PERMISSION_DENIED"].includes(error.reason);
}

/** Whether the error is a reply. One that the transport made has no metadata, whatever its code. */
export function isReply(error: ConnectError): boolean {
  return error.metadata.keys().next().done !== true;
}

function detailsOf(error: ConnectError): { reason: string; metadata: Record<string, string>; retryAfterMs: number | undefined } {
  let reason = "";
  let retryAfterMs;
  const metadata: Record<string, string> = {};
  for (const detail of error.details) {
    if (!("type" in detail)) continue;
    if (detail.type === "google.rpc.ErrorInfo" && text(detail.value, 2) === "ticketrail") {
      reason = text(detail.value, 1);
      for (const entry of fields(detail.value, 3)) metadata[text(entry, 1)] = text(entry, 2);
    } else if (detail.type === "google.rpc.RetryInfo") {
      for (const delay of fields(detail.value, 1)) retryAfterMs = toMs(fromBinary(DurationSchema, delay));
    }
  }
  return { reason, metadata, retryAfterMs };
}

/** Whether a sealed cluster has answered. To a repeated request, that answer is no refusal. */
export function isSealed(error: ConnectError): boolean {
  return "sealed" in detailsOf(error).metadata;
}

/** The refusal in a reply; `undefined` if the reply leaves the outcome unknown. */
export function refusalOf(error: ConnectError): RefusedError | undefined {
  const { reason, metadata, retryAfterMs } = detailsOf(error);
  if (!REFUSING.has(error.code) && !(error.code === Code.Unavailable && NOT_SERVING.has(reason))) return undefined;
  const message = error.rawMessage || `expected a server that accepts this call, but it answered ${Code[error.code]}`;
  return new RefusedError(message, { reason, metadata, retryAfterMs });
}

/** The refusal of one item of a list. */
export function itemRefusal({ message, reason, metadata, retryAfter }: ItemError): RefusedError {
  return new RefusedError(message, { reason, metadata, retryAfterMs: toMs(retryAfter) });
}

/** The values of a string or message field. Two small messages of google.rpc are not worth a dependency. */
function fields(message: Uint8Array, number: number): Uint8Array[] {
  const reader = new BinaryReader(message);
  const found = [];
  while (reader.pos < reader.len) {
    const [field, type] = reader.tag();
    if (field === number && type === WireType.LengthDelimited) found.push(reader.bytes());
    else reader.skip(type, field);
  }
  return found;
}

function text(message: Uint8Array, number: number): string {
  return new TextDecoder().decode(fields(message, number)[0]);
}
