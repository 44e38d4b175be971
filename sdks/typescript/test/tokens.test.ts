// A token provider that hangs, is late or changes its keys.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setTimeout as hold } from "node:timers/promises";

import { Code, type HandlerContext } from "@connectrpc/connect";
import { Client, type ClientOptions, type TokenRequest } from "@ticketrail/client";

import * as wire from "../src/wire.js";
import { refusal, SENT, standIn } from "./stand-in.js";
import { during, until } from "./support.js";

const { enqueue, receive, settle } = wire.QueueService.method;
const CODES: Record<string, Code> = { DRAINING: Code.Unavailable, PERMISSION_DENIED: Code.PermissionDenied };

async function scene(t: TestContext, options: ClientOptions = {}) {
  // A node denies the receive during which a token is revoked.
  const state = { token: "old", denials: 0 };
  const [seen, reasons] = [[] as string[], new Map<string, string>()];
  const guarded = <T>({ method, requestHeader }: HandlerContext, reply: T): T => {
    const token = requestHeader.get("authorization")?.replace("Bearer ", "") ?? "";
    const isDenied = reasons.has(token) && method.name === "Receive" && state.denials-- > 0;
    const reason = isDenied ? "PERMISSION_DENIED" : reasons.get(token);
    seen.push(`${method.name} ${token} ${reason ?? "OK"}`);
    if (reason === undefined) return reply;
    const error = refusal(CODES[reason] ?? Code.Unauthenticated, reason);
    if (reason === "DRAINING" || token === "unpublished") error.metadata.set("ticketrail-outage", "keys");
    throw error;
  };
  const deliveries = [{ message: { body: Buffer.from("1") }, leaseToken: Buffer.from("a"), leaseRemaining: { seconds: 600n } }];
  const { address } = await standIn(t, (router) => {
    router.rpc(enqueue, (_, context) => guarded(context, SENT));
    router.rpc(settle, (_, context) => guarded(context, { results: [{}] }));
    router.rpc(receive, (_, context) => hold(50, guarded(context, { deliveries: deliveries.splice(0) })));
  });
  const tokenProvider = () => {
    seen.push(`asked for ${state.token}`);
    return state.token === "hang" ? new Promise<string>(() => undefined) : state.token;
  };
  const logger = { warn: (text: string) => seen.push(text) };
  const queue = new Client({ env: {}, addresses: address, tokenProvider, logger, ...options }).queue("q");
  const count = (text: string) => seen.filter((line) => line.includes(text)).length;
  const work = (meanwhile: () => Promise<unknown>, handler: () => unknown = () => undefined) =>
    during((signal) => queue.work(handler, { signal }), meanwhile);
  return { state, reasons, queue, count, work, saw: (text: string, times = 1) => until(text, () => count(text) >= times) };
}

test("a provider that hangs holds up no call, and runs once for a client and its workers", async (t) => {
  const { state, queue, count, work, saw } = await scene(t);
  await work(async () => {
    await saw("Settle old OK");
    state.token = "hang";
    await saw("asked for hang");
    await queue.send(1);
    await saw("Receive old OK", count("Receive old OK") + 2);
  });
  assert.equal(count("asked for hang"), 1);
});

test("a refusal by a proxy renews the token", async (t) => {
  const { state, reasons, queue } = await scene(t);
  await queue.send(1);
  reasons.set("old", "");
  state.token = "new";
  await queue.send(1);
});

test("the token that a worker last used serves while keys are missing", async (t) => {
  const { state, reasons, queue, work, saw } = await scene(t);
  await work(async () => {
    await saw("Settle old OK");
    reasons.set("new", "DRAINING");
    state.token = "new";
    await saw("Receive new DRAINING");
    await queue.send(1);
    reasons.clear();
    await saw("Receive new OK");
  });
});

test("a worker waits out a late token", async (t) => {
  const { state, reasons, work, saw } = await scene(t);
  state.denials = 1;
  const expire = () => void reasons.set("old", "UNAUTHENTICATED");
  await work(async () => {
    await Promise.all([saw("Settle old UNAUTHENTICATED", 2), saw("waits for a new one")]);
    state.token = "new";
    await Promise.all([saw("Settle new OK"), saw("accepted again")]);
  }, expire);
});

test("a wrong token at the start ends the worker", async (t) => {
  const { reasons, queue } = await scene(t);
  for (const reason of ["UNAUTHENTICATED", "PERMISSION_DENIED"]) {
    reasons.set("old", reason);
    await assert.rejects(
      queue.work(() => undefined),
      { reason },
    );
  }
});

test("the previous token settles if the new one is refused", async (t) => {
  const { state, reasons, work, saw } = await scene(t);
  reasons.set("new", "UNAUTHENTICATED");
  const replace = () => {
    state.token = "new";
    return saw("Receive new UNAUTHENTICATED");
  };
  await work(() => saw("Settle old OK"), replace);
});

test("the previous token serves while a key is unpublished and the provider hangs", async (t) => {
  const { state, reasons, queue, count } = await scene(t);
  const sendUntil = (text: string, times: number) => until(text, () => queue.send(1).then(() => count(text) >= times));
  await queue.send(1);
  reasons.set("unpublished", "UNAUTHENTICATED");
  state.token = "unpublished";
  await sendUntil("Enqueue unpublished", 1);
  state.token = "hang";
  await sendUntil("Enqueue unpublished", 2);
});

test("a provider hears which token was refused, from a call and from a worker", async (t) => {
  let cached = "old";
  const next = ["new", "last"];
  const tokenProvider = ({ refused }: TokenRequest) => (cached = refused === cached ? (next.shift() ?? cached) : cached);
  const { reasons, queue, work, saw } = await scene(t, { tokenProvider });
  reasons.set("old", "PERMISSION_DENIED");
  await assert.rejects(queue.send(1), { reason: "PERMISSION_DENIED" });
  reasons.set("old", "UNAUTHENTICATED");
  await queue.send(1);
  await work(async () => {
    await saw("Settle new OK");
    reasons.set("new", "UNAUTHENTICATED");
    await saw("Receive last OK");
  });
  reasons.set("last", "UNAUTHENTICATED");
  await assert.rejects(queue.send(1), { reason: "UNAUTHENTICATED" });
});
