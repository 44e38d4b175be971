import { once } from "node:events";
import { Agent, request, type IncomingMessage } from "node:http";
import { createServer } from "node:http2";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";

import { createEndpointHandler, service, type Context, type LoggerTransport } from "@restatedev/restate-sdk";

import { IN_FLIGHT, STEPS, TIMEOUT_MS, type RunSaga } from "./measure.js";

const bench = service({
  name: "bench",
  handlers: {
    async saga(context: Context) {
      for (const step of STEPS) await context.run(step, () => {});
    },
  },
});

// The default logger prints lines for every invocation, which would slow Restate down.
const logger: LoggerTransport = ({ level }, ...message: unknown[]) => {
  if (["warn", "error"].includes(level)) console.error(...message);
};

// Restate's client library calls `fetch`, which costs more processor time than `node:http`.
const agent = new Agent({ keepAlive: true, maxFreeSockets: IN_FLIGHT });

async function post(url: URL, body: unknown, headers: Record<string, string> = {}): Promise<void> {
  const response = await new Promise<IncomingMessage>((resolve, reject) => {
    const options = { method: "POST", agent, timeout: TIMEOUT_MS, headers: { "content-type": "application/json", ...headers } };
    const call = request(url, options, resolve).on("error", reject);
    call.on("timeout", () => call.destroy(new Error(`expected an answer from ${url.href}, but got none in ${TIMEOUT_MS} ms`)));
    call.end(JSON.stringify(body));
  });
  const answer = await text(response);
  if (response.statusCode !== 200 && response.statusCode !== 201) {
    throw new Error(`expected success from ${url.href}, but got ${response.statusCode}: ${answer}`);
  }
}

/** Serves a handler of three durable steps until the process exits, and registers it with Restate. */
export async function restate(ingressUrl: string, adminUrl: string): Promise<RunSaga> {
  const endpoint = createServer(createEndpointHandler({ services: [bench], logger })).listen(0, "127.0.0.1");
  await once(endpoint, "listening");
  const { port } = endpoint.address() as AddressInfo;
  await post(new URL("/deployments", adminUrl), { uri: `http://127.0.0.1:${port}`, force: true });

  // With an idempotency key, Restate runs a saga once and keeps its result, as Ticketrail does for a saga's id.
  const url = new URL("/bench/saga", ingressUrl);
  return (id) => post(url, {}, { "idempotency-key": id });
}
