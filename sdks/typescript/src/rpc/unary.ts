// One unary gRPC call on an HTTP/2 stream. ADR 0061 says why this is not Connect's transport.

import { constants, type ClientHttp2Stream, type IncomingHttpHeaders, type OutgoingHttpHeaders } from "node:http2";

import { create, toBinary, type DescMessage, type MessageInitShape } from "@bufbuild/protobuf";
import { Code, ConnectError } from "@connectrpc/connect";
// These are outside Connect's semantic versioning, so package.json names its exact version.
import { encodeEnvelope } from "@connectrpc/connect/protocol";
import { validateResponse, validateTrailer } from "@connectrpc/connect/protocol-grpc";

import { offAbort, onAbort } from "../abort.js";
import { ConfigError, RefusedError, textOf } from "../errors.js";
import { timers } from "../time.js";

/** The largest request and reply. */
const MESSAGE_MAX = 16 << 20;
/** A message follows one byte of flags and four of its length. */
const PREFIX = 5;

export interface Request {
  method: { name: string; parent: { typeName: string } };
  /** From {@link encodeRequest}. */
  body: Uint8Array;
  metadata: Record<string, string> | undefined;
  timeoutMs: number;
  signal: AbortSignal | undefined;
}

export interface Reply {
  headers: IncomingHttpHeaders;
  message: Uint8Array;
}

export function encodeRequest<I extends DescMessage>(schema: I, message: MessageInitShape<I>): Uint8Array {
  let bytes;
  try {
    bytes = toBinary(schema, create(schema, message));
  } catch (error) {
    throw new ConfigError(`expected values of the right types, but ${textOf(error)}`);
  }
  if (bytes.length <= MESSAGE_MAX) return encodeEnvelope(0, bytes);
  throw new RefusedError(`expected a request of at most ${MESSAGE_MAX} bytes, but it is larger`, { reason: "INVALID" });
}

export function withToken(token: string | undefined, metadata?: Record<string, string>): Request["metadata"] {
  return token === undefined ? metadata : { ...metadata, authorization: `Bearer ${token}` };
}

export function requestHeaders({ method, metadata, timeoutMs }: Request): OutgoingHttpHeaders {
  return {
    ...metadata,
    ":method": "POST",
    ":path": `/${method.parent.typeName}/${method.name}`,
    "content-type": "application/grpc+proto",
    "grpc-timeout": `${timeoutMs}m`,
    "user-agent": "ticketrail-typescript",
    te: "trailers",
  };
}

/** Sends the request, and waits for its reply. A status from the other side rejects as a `ConnectError` with metadata. */
export async function exchange(stream: ClientHttp2Stream, { body, timeoutMs, signal }: Request): Promise<Reply> {
  let headers: IncomingHttpHeaders = {};
  let trailers: IncomingHttpHeaders = {};
  const chunks: Uint8Array[] = [];
  let length = 0;
  await new Promise<void>((resolve, reject) => {
    const end = () => {
      timers.clearTimeout(timer);
      offAbort(signal, cancel);
      resolve();
    };
    const fail = (error: Error) => {
      reject(error);
      end();
      stream.close(constants.NGHTTP2_CANCEL);
    };
    const cancel = () => fail(new Error("the call was cancelled"));
    const timer = timers.setTimeout(() => fail(new ConnectError("the operation timed out", Code.DeadlineExceeded)), timeoutMs);
    onAbort(signal, cancel);
    stream.on("error", fail).on("close", end);
    stream.on("response", (received) => (headers = received));
    stream.on("trailers", (received: IncomingHttpHeaders) => (trailers = received));
    stream.on("data", (chunk: Uint8Array) => {
      length += chunk.length;
      if (length <= PREFIX + MESSAGE_MAX) chunks.push(chunk);
      else fail(new Error(`expected a reply of at most ${MESSAGE_MAX} bytes, but it is larger`));
    });
    stream.on("end", () => {
      // Without a response, the stream has broken, and its error may still come.
      if (headers[":status"] === undefined) return;
      end();
      // A server may refuse a request before it has read all of it.
      if (stream.writableLength > 0) stream.close(constants.NGHTTP2_CANCEL);
    });
    stream.end(body);
  });
  checkStatus(headers, trailers);
  return { headers, message: onlyMessage(chunks, length) };
}

function checkStatus(headers: IncomingHttpHeaders, trailers: IncomingHttpHeaders): void {
  const status = Number(headers[":status"]);
  if (status === 200 && trailers["grpc-status"] === "0") return;
  if (Number.isNaN(status)) throw new Error("the stream was closed without a reply");
  const metadata = metadataOf(headers);
  const { headerError } = validateResponse(status, metadata);
  if (headerError) throw headerError;
  validateTrailer(metadataOf(trailers), metadata);
}

function metadataOf(headers: IncomingHttpHeaders): Headers {
  const metadata = new Headers();
  for (const [name, value] of Object.entries(headers)) if (!name.startsWith(":")) metadata.set(name, String(value));
  return metadata;
}

function onlyMessage(chunks: Uint8Array[], length: number): Uint8Array {
  // Not a Buffer: bodies are views of it, and must not share memory with other replies.
  const bytes = new Uint8Array(length);
  let at = 0;
  for (const chunk of chunks) {
    bytes.set(chunk, at);
    at += chunk.length;
  }
  const isWhole = length >= PREFIX && bytes[0] === 0 && new DataView(bytes.buffer).getUint32(1) === length - PREFIX;
  if (isWhole) return bytes.subarray(PREFIX);
  throw new Error(`expected one uncompressed message in the reply, but its ${length} bytes are something else`);
}
