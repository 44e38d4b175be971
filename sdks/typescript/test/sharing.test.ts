// Shared calls against a stand-in, for what the conformance cases cannot force.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { getEventListeners } from "node:events";
import { test, type TestContext } from "node:test";

import type { MessageInitShape } from "@bufbuild/protobuf";
import { Code, ConnectError, type HandlerContext } from "@connectrpc/connect";
import { Client } from "@ticketrail/client";

import * as wire from "../src/wire.js";
import { hang, refusal, standIn } from "./stand-in.js";
import { QUIET, until } from "./support.js";

type Response = MessageInitShape<typeof wire.EnqueueResponseSchema>;
/** Answers one call. */
type Answer = (names: string[], context: HandlerContext) => Response | Promise<Response>;

const FULL = { outcome: { case: "error" as const, value: { reason: "QUEUE_FULL", retryAfter: { nanos: 1 } } } };
const enqueued = (messageId: string) => ({ outcome: { case: "enqueued" as const, value: { messageId } } });
const accept = (names: string[]): Response => ({ position: {}, results: names.map(enqueued) });
const lose: Answer = () => Promise.reject(new ConnectError("lost", Code.Unavailable));

/**
 * A queue with four calls in flight, which are answered only when the test ends. Further calls get `answers` in turn, and are then
 * accepted. A message's type is its name, and becomes its id.
 */
async function busyQueue(t: TestContext, ...answers: Answer[]) {
  const calls: { names: string[]; id: wire.RequestId | undefined }[] = [];
  const { promise: released, resolve: release } = Promise.withResolvers<void>();
  let held = 0;
  let holding: Promise<unknown>[] = [];
  t.after(async () => {
    release();
    await Promise.all(holding);
  });
  const { client } = await standIn(t, (router) =>
    router.rpc(wire.QueueService.method.enqueue, async ({ messages, requestId }, context) => {
      const names = messages.map(({ type }) => type);
      if (names[0] === "held") {
        held++;
        return released.then(() => accept(names));
      }
      calls.push({ names, id: requestId });
      return (answers.shift() ?? accept)(names, context);
    }),
  );
  const send = (type: string, { bytes = 1, ...options }: { signal?: AbortSignal; timeoutMs?: number; bytes?: number } = {}) =>
    client
      .queue("q")
      .send(new Uint8Array(bytes), { ...options, type })
      .then(({ id }) => id);
  holding = Array.from({ length: 4 }, () => send("held", { timeoutMs: 120_000 }));
  await until("four calls in flight", () => held >= 4);
  return { client, send, calls, names: () => calls.map(({ names }) => names.join()).sort() };
}

test("items go in one call after the longest wait, even with fake timers", async (t) => {
  const { send, names } = await busyQueue(t);
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const sending = Promise.all([send("a"), send("b")]);
  t.mock.timers.reset();
  assert.deepEqual([await sending, names()], [["a", "b"], ["a,b"]]);
});

test("a call is full at 100 messages", async (t) => {
  const { send, calls } = await busyQueue(t);
  const all = Array.from({ length: 201 }, (_, index) => String(index));
  assert.deepEqual(await Promise.all(all.map((name) => send(name))), all);
  assert.deepEqual(calls.map(({ names }) => names.length).sort(), [1, 100, 100]);
});

test("a large item goes alone", async (t) => {
  const { send, names } = await busyQueue(t);
  await Promise.all([send("a"), send("large", { bytes: (32 << 10) + 1 }), send("b", { bytes: 32 << 10 })]);
  assert.deepEqual(names(), ["a,b", "large"]);
});

test("an item that leaves while it gathers is never sent", async (t) => {
  const { send, names } = await busyQueue(t);
  const stop = new AbortController();
  const ends = Promise.all([
    assert.rejects(send("cancelled", { signal: stop.signal }), { name: "AbortError" }),
    assert.rejects(send("late", { timeoutMs: 100 }), { kind: "unavailable" }),
    send("a"),
  ]);
  stop.abort();
  // The event loop is blocked until the deadline has passed.
  for (const deadline = performance.now() + 100; performance.now() <= deadline;);
  await ends;
  assert.deepEqual(names(), ["a"]);
});

test("an item that leaves after its call has begun is unknown, and stays in the repeat", async (t) => {
  const stop = new AbortController();
  const { send, calls, names } = await busyQueue(t, (all, context) => {
    stop.abort();
    return lose(all, context);
  });
  const [, id] = await Promise.all([assert.rejects(send("a", { signal: stop.signal }), { kind: "unknown" }), send("b")]);
  assert.deepEqual([id, names()], ["b", ["a,b", "a,b"]]);
  assert.deepEqual([calls[1]?.id?.token, calls[0]?.id?.repeat, calls[1]?.id?.repeat], [calls[0]?.id?.token, false, true]);
});

test("a shared call is cancelled once all its callers have left", async (t) => {
  const stop = new AbortController();
  let isCancelled = false;
  const { send, names } = await busyQueue(t, (_, context) => {
    stop.abort();
    return hang(context).finally(() => (isCancelled = true));
  });
  await Promise.all(["a", "b"].map((name) => assert.rejects(send(name, { signal: stop.signal }), { kind: "unknown" })));
  await until("the end of the call", () => isCancelled);
  await send("c");
  assert.deepEqual(names(), ["a,b", "c"]);
});

test("after a failure that is retried, items gather again", async (t) => {
  const { send, calls } = await busyQueue(t, () => Promise.reject(refusal(Code.Unavailable, "NO_QUORUM")));
  // Without a random part, their backoffs end together.
  t.mock.method(Math, "random", () => 0);
  const all = Array.from({ length: 100 }, (_, index) => String(index));
  assert.deepEqual(await Promise.all(all.map((name) => send(name))), all);
  const again = calls.slice(1);
  assert.deepEqual(again.flatMap(({ names }) => names).sort(), all.toSorted());
  assert.ok(again.length < all.length, "expected a shared call, but each went alone");
  assert.ok(again.every(({ id }) => id?.token.join() !== calls[0]?.id?.token.join()));
});

test("after a call that is refused for good, each item goes alone under a new id", async (t) => {
  const { send, calls, names } = await busyQueue(t, () => Promise.reject(refusal(Code.InvalidArgument, "INVALID")));
  assert.deepEqual(await Promise.all([send("a"), send("b")]), ["a", "b"]);
  assert.deepEqual(names(), ["a", "a,b", "b"]);
  assert.equal(new Set(calls.map(({ id }) => id?.token.join())).size, 3);
});

test("doubt and then a refusal of the whole call is unknown, and nothing is sent again", async (t) => {
  const { send, names } = await busyQueue(t, lose, () => Promise.reject(refusal(Code.FailedPrecondition, "QUEUE_CLOSED")));
  await Promise.all(["a", "b"].map((name) => assert.rejects(send(name), { kind: "unknown" })));
  assert.deepEqual(names(), ["a,b", "a,b"]);
});

test("INVALID proves that an attempt in doubt had no effect", async (t) => {
  const { send, names } = await busyQueue(t, lose, () => Promise.reject(refusal(Code.InvalidArgument, "INVALID")));
  assert.deepEqual(await Promise.all([send("a"), send("b")]), ["a", "b"]);
  assert.deepEqual(names(), ["a", "a,b", "a,b", "b"]);
});

test("a refusal for size is certain unless an attempt is in doubt", async (t) => {
  const large: Answer = () => Promise.reject(new ConnectError("HTTP 413", Code.Unknown));
  const { send } = await busyQueue(t, large, accept, accept, large, large, lose, large);
  assert.deepEqual(await Promise.all([send("a"), send("b")]), ["a", "b"]);
  await assert.rejects(send("c"), { kind: "refused", message: /too large/ });
  await assert.rejects(send("d"), { kind: "unknown" });
});

test("a call is full at 256 KiB, and says how many items it has", async (t) => {
  const counts: string[] = [];
  const count: Answer = (names, { requestHeader }) => {
    counts.push(`${names.length} ${requestHeader.get("ticketrail-shared")}`);
    return accept(names);
  };
  const { send } = await busyQueue(t, count, count);
  await Promise.all(Array.from({ length: 10 }, () => send("a", { bytes: 30 << 10 })));
  assert.deepEqual(counts.sort(), ["2 2", "8 8"]);
});

test("sends that wait for room are not in flight, and add one listener to their signal", async (t) => {
  const attempts = new Map<string, number>();
  const { client } = await standIn(t, (router) =>
    router.rpc(wire.QueueService.method.enqueue, ({ messages }) => ({
      results: messages.map(({ type }) => {
        attempts.set(type, (attempts.get(type) ?? 0) + 1);
        return type ? FULL : enqueued(`one of ${messages.length}`);
      }),
    })),
  );
  const [queue, stop, types] = [client.queue("q"), new AbortController(), ["a", "b", "c", "d"]];
  t.after(() => stop.abort());
  const waiting = Promise.allSettled(types.map((type) => queue.send(1, { type, signal: stop.signal })));
  await until("the retries", () => types.every((type) => (attempts.get(type) ?? 0) > 1));
  for (const { id } of await Promise.all([queue.send(1), queue.send(2)])) assert.equal(id, "one of 1");
  assert.equal(getEventListeners(stop.signal, "abort").length, 1);
  stop.abort();
  await waiting;
  assert.equal(getEventListeners(stop.signal, "abort").length, 0);
});

test("after doubt, only an answer that the server keeps lets an item go alone", async (t) => {
  const early: Answer = () => ({ results: [FULL, FULL] });
  const full: Answer = () => ({ position: {}, results: [FULL, FULL] });
  const { send, calls, names } = await busyQueue(t, lose, early, full, () => ({ position: {}, results: [enqueued("a"), FULL] }));
  assert.deepEqual(await Promise.all([send("a"), send("b")]), ["a", "b"]);
  assert.deepEqual(names(), ["a,b", "a,b", "a,b", "a,b", "b"]);
  assert.deepEqual(
    calls.map(({ id }) => id?.token.join() === calls[0]?.id?.token.join()),
    [true, true, true, true, false],
  );
});

test("an answer that lacks a result is unknown for all", async (t) => {
  const { send, names } = await busyQueue(t, () => accept(["b"]));
  await Promise.all(["a", "b"].map((name) => assert.rejects(send(name), { kind: "unknown" })));
  assert.deepEqual(names(), ["a,b"]);
});

test("closing the client sends what has gathered", async (t) => {
  const { client, send, names } = await busyQueue(t);
  const before = [send("a"), send("b")];
  client.close();
  assert.deepEqual(await Promise.all([...before, send("c")]), ["a", "b", "c"]);
  assert.deepEqual([...new Set(names())], ["a,b", "c"]);
});

test("a shared call has the async storage of no caller, and its items then go alone in their own", async (t) => {
  const storage = new AsyncLocalStorage<number>();
  const { address } = await standIn(t, (router) => router.rpc(wire.QueueService.method.enqueue, () => accept(["m"])));
  const seen: (number | undefined)[] = [];
  // Each call asks for a token while there is none. Those that begin together share one question.
  const tokenProvider = () => {
    seen.push(storage.getStore());
    throw new Error("no token");
  };
  const queue = new Client({ ...QUIET, env: {}, addresses: address, tokenProvider }).queue("q");
  const sends = [1, 2, 3, 4, 5].map((caller) => storage.run(caller, () => queue.send(caller)));
  await Promise.all(sends.map((sending) => assert.rejects(sending, { name: "ConfigError" })));
  assert.deepEqual(seen, [1, undefined, 5]);
});
