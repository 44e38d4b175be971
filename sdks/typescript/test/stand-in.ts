import { once } from "node:events";
import { createServer, type Http2Session, type IncomingHttpHeaders } from "node:http2";
import type { AddressInfo } from "node:net";
import type { TestContext } from "node:test";

import { create } from "@bufbuild/protobuf";
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { Code, ConnectError, type ConnectRouter, type HandlerContext } from "@connectrpc/connect";
import { connectNodeAdapter } from "@connectrpc/connect-node";
import { Client } from "@ticketrail/client";

import * as wire from "../src/wire.js";
import { QUIET } from "./support.js";

export const SENT = create(wire.EnqueueResponseSchema, {
  results: [{ outcome: { case: "enqueued", value: { messageId: "m" } } }],
});

export interface StandIn {
  address: string;
  requests: IncomingHttpHeaders[];
  close(): void;
  client: Client;
}

/** A server with these routes. With `cluster`, it shows that id to a probe. `requests` has the headers of all that it was sent. */
export async function standIn(
  t: TestContext,
  routes: (router: ConnectRouter) => void,
  cluster?: string,
  port = 0,
): Promise<StandIn> {
  const requests: IncomingHttpHeaders[] = [];
  const handle = connectNodeAdapter({ routes });
  const server = createServer((request, response) => {
    requests.push(request.headers);
    if (cluster === undefined || request.url !== "/grpc.health.v1.Health/Check") return handle(request, response);
    response.writeHead(200, { "content-type": "application/grpc", "ticketrail-cluster": cluster });
    response.addTrailers({ "grpc-status": "0" });
    response.end(new Uint8Array(5));
  }).listen(port, "127.0.0.1");
  const sessions = new Set<Http2Session>();
  server.on("session", (session) => sessions.add(session));
  await once(server, "listening");
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const close = () => {
    server.close();
    for (const session of sessions) session.destroy();
  };
  t.after(close);
  return { address, requests, close, client: new Client({ ...QUIET, env: {}, addresses: address }) };
}

export function refusal(code: Code, reason: string): ConnectError {
  const info = new BinaryWriter().tag(1, WireType.LengthDelimited).string(reason);
  const error = new ConnectError(reason, code);
  error.details = [{ type: "google.rpc.ErrorInfo", value: info.tag(2, WireType.LengthDelimited).string("ticketrail").finish() }];
  return error;
}

export async function hang({ signal }: HandlerContext): Promise<never> {
  if (!signal.aborted) await once(signal, "abort");
  throw new ConnectError("given up", Code.Canceled);
}
