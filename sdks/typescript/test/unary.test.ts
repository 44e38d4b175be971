// Against a bare HTTP/2 server, for the replies that a proxy or a broken link can make of a node's.

import assert from "node:assert/strict";
import { getEventListeners, once } from "node:events";
import { constants, createServer, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo } from "node:net";
import { test, type TestContext } from "node:test";

import { Code, ConnectError } from "@connectrpc/connect";

import { Connection } from "../src/rpc/connection.js";
import { isReply } from "../src/rpc/status.js";
import { encodeRequest, type Request } from "../src/rpc/unary.js";
import { QueueService } from "../src/wire.js";
import { until } from "./support.js";

type Answer = (stream: ServerHttp2Stream) => void;

const method = QueueService.method.enqueue;
const GRPC = { ":status": 200, "content-type": "application/grpc" };
const MESSAGE = [0, 0, 0, 0, 2, 7, 8];

async function call(t: TestContext, answer: Answer, request: Partial<Request> = {}) {
  const server = createServer({ maxSessionMemory: 100 }).listen(0, "127.0.0.1");
  server.on("stream", (stream: ServerHttp2Stream) => answer(stream.on("error", () => undefined)));
  server.on("session", (session) => t.after(() => session.destroy()));
  t.after(() => server.close());
  await once(server, "listening");
  const connection = new Connection(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, undefined, 30_000);
  await connection.ready;
  const body = encodeRequest(method.input, {});
  return connection.call({ method, body, metadata: undefined, timeoutMs: 30_000, signal: undefined, ...request });
}

function replies(bytes: ArrayLike<number>, trailers: Record<string, string> = { "grpc-status": "0" }): Answer {
  return (stream) => {
    stream.resume().respond(GRPC, { waitForTrailers: true });
    stream.on("wantTrailers", () => stream.sendTrailers(trailers)).end(new Uint8Array(bytes));
  };
}

test("a reply of many frames arrives whole, and leaves no listener on the signal", async (t) => {
  const { signal } = new AbortController();
  const message = Uint8Array.from({ length: 0x30000 }, (_, at) => at % 251);
  const reply = await call(t, replies([0, 0, 3, 0, 0, ...message]), { signal });
  assert.deepEqual(reply.message, message);
  assert.deepEqual(getEventListeners(signal, "abort"), []);
});

test("a broken reply is neither a success nor a refusal", async (t) => {
  const cases: [Answer, RegExp][] = [
    [replies([]), /one uncompressed message/],
    [replies(MESSAGE.slice(0, -1)), /one uncompressed message/],
    [replies([...MESSAGE, ...MESSAGE]), /one uncompressed message/],
    [replies([1, ...MESSAGE.slice(1)]), /one uncompressed message/],
    [replies(MESSAGE, {}), /missing status/],
    [replies(new Uint8Array(17 << 20)), /at most 16777216 bytes/],
    [(stream) => stream.respond({ "content-type": "text/html" }, { endStream: true }), /text\/html/],
    [(stream) => stream.close(constants.NGHTTP2_CANCEL), /without a reply/],
    [(stream) => stream.close(constants.NGHTTP2_ENHANCE_YOUR_CALM), /ENHANCE_YOUR_CALM/],
    [(stream) => stream.session?.destroy(), /without a reply|ECONNRESET/],
  ];
  for (const [answer, message] of cases) {
    await assert.rejects(call(t, answer), (error) => {
      assert.match(String(error), message);
      return !isReply(ConnectError.from(error));
    });
  }
});

test("a status counts wherever it stands, even before the request was read", async (t) => {
  const body = encodeRequest(method.input, { queue: "q".repeat(4 << 20) });
  const cases: [Answer, Code][] = [
    [replies(MESSAGE, { "grpc-status": "5" }), Code.NotFound],
    [(stream) => stream.respond({ ...GRPC, "grpc-status": "7" }, { endStream: true }), Code.PermissionDenied],
    [(stream) => stream.pause().respond({ ":status": 401 }, { endStream: true }), Code.Unauthenticated],
  ];
  for (const [answer, code] of cases) {
    await assert.rejects(call(t, answer, { body }), (error: ConnectError) => error.code === code && isReply(error));
  }
});

test("the server hears of a call that was cancelled or timed out", async (t) => {
  const codes: number[] = [];
  const hang: Answer = (stream) => stream.resume().on("close", () => codes.push(stream.rstCode));
  await assert.rejects(call(t, hang, { timeoutMs: 500 }), { code: Code.DeadlineExceeded });
  const controller = new AbortController();
  const abort: Answer = (stream) => hang(stream.on("end", () => controller.abort()));
  await assert.rejects(call(t, abort, { signal: controller.signal }), /cancelled/);
  await until("both streams are closed", () => codes.length === 2);
  assert.deepEqual(codes, [constants.NGHTTP2_CANCEL, constants.NGHTTP2_CANCEL]);
});
