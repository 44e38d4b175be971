// Against stand-ins for nodes, for the answers that a real cluster gives only when it is in trouble.

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";

import { create } from "@bufbuild/protobuf";
import { Code, ConnectError, type ConnectRouter, type HandlerContext } from "@connectrpc/connect";
import { Client, TaskError } from "@ticketrail/client";

import { ATTEMPT_MS } from "../src/rpc/rpc.js";
import * as wire from "../src/wire.js";
import { hang, refusal, SENT, standIn, type StandIn } from "./stand-in.js";
import { during, QUIET, until } from "./support.js";

const { enqueue, receive, settle } = wire.QueueService.method;
const { getCluster } = wire.ClusterService.method;

/** Delivers each body once, with itself as the lease token. */
function deliver(router: ConnectRouter, bodies: string[], leaseSeconds = 600n) {
  router.rpc(receive, ({ wait }, context) => {
    if (bodies.length === 0 && wait?.seconds) return hang(context);
    const deliveries = bodies.splice(0).map((body) => Buffer.from(body));
    return {
      deliveries: deliveries.map((body) => ({ message: { body }, leaseToken: body, leaseRemaining: { seconds: leaseSeconds } })),
    };
  });
}

test("after an attempt in doubt, only the state machine's refusal is certain", async (t) => {
  const errors: ConnectError[] = [];
  const { client } = await standIn(t, (router) => router.rpc(enqueue, () => Promise.reject(errors.shift() ?? new Error("none"))));
  const doubt = new ConnectError("lost", Code.Unavailable);
  const denied = refusal(Code.PermissionDenied, "PERMISSION_DENIED");
  const cases: [ConnectError[], string][] = [
    [[doubt, denied], "unknown"],
    [[doubt, refusal(Code.FailedPrecondition, "QUEUE_CLOSED")], "refused"],
    [[refusal(Code.Unavailable, "NO_QUORUM"), denied], "refused"],
    [[refusal(Code.Unavailable, "UPGRADING")], "unavailable"],
  ];
  for (const [answers, kind] of cases) {
    errors.push(...answers);
    await assert.rejects(client.queue("q").send(1), { kind });
    assert.equal(errors.length, 0);
  }
});

test("a cancelled write is unknown only once it was sent", async (t) => {
  const stop = new AbortController();
  const { client } = await standIn(t, (router) =>
    router.rpc(enqueue, (_, context) => {
      stop.abort();
      return hang(context);
    }),
  );
  await assert.rejects(client.queue("q").send(1, { signal: stop.signal }), { kind: "unknown" });
  await assert.rejects(client.queue("q").send(1, { signal: stop.signal }), { name: "AbortError" });
});

test("calls follow the leader, and avoid it once it is gone", async (t) => {
  const calls: string[] = [];
  const answer = (name: string, context: HandlerContext) => {
    calls.push(name);
    context.responseHeader.set("ticketrail-leader", leader.address);
    context.responseHeader.set("ticketrail-cluster", "0a");
    return SENT;
  };
  const leader: StandIn = await standIn(t, (router) => router.rpc(enqueue, (_, c) => answer("leader", c)), "0a");
  const { client } = await standIn(t, (router) => router.rpc(enqueue, (_, c) => answer("follower", c)));
  const send = () => client.queue("q").send(1);
  await until("a call to the leader", () => send().then(() => calls.includes("leader")));
  await send();
  leader.close();
  await send().then(send).then(send);
  assert.deepEqual(calls.slice(-6), ["follower", "leader", "leader", "follower", "follower", "follower"]);
});

for (const asked of ["the new leader", "a follower"]) {
  test(`a call leaves a silent leader once ${asked} says that it is replaced`, async (t) => {
    const ids: (wire.RequestId | undefined)[] = [];
    const tokens: (string | null)[] = [];
    const node = (id: bigint, named?: string) =>
      standIn(
        t,
        (router) => {
          router.rpc(enqueue, ({ requestId }, context) => {
            ids.push(requestId);
            // A follower forwards the call, if that comes before the new leader has shown its id.
            return id === 1n ? hang(context) : SENT;
          });
          router.rpc(getCluster, (_, { requestHeader, responseHeader }) => {
            tokens.push(requestHeader.get("authorization"));
            if (named) responseHeader.set("ticketrail-leader", named);
            responseHeader.set("ticketrail-cluster", "0a");
            return { leaderId: 2n, answeredBy: id };
          });
        },
        "0a",
      );
    const [silent, leader] = [await node(1n), await node(2n)];
    const other = asked === "a follower" ? await node(3n, leader.address) : leader;
    const client = new Client({ ...QUIET, env: {}, addresses: [silent.address, other.address], token: "shop" });
    // The first attempt's own timeout would leave no time for a second.
    await client.queue("q").send(1, { timeoutMs: ATTEMPT_MS });
    assert.deepEqual([ids.length, ids[1]?.token, ids[1]?.repeat], [2, ids[0]?.token, true]);
    assert.equal(tokens[0], "Bearer shop");
  });
}

test("calls stay with a slow leader while no other node leads", async (t) => {
  let [attempts, questions] = [0, 0];
  const slow = await standIn(t, (router) =>
    router.rpc(enqueue, async () => {
      attempts++;
      await until("a question after each kind of answer", () => questions > 3);
      return SENT;
    }),
  );
  const follower = await standIn(t, (router) =>
    router.rpc(getCluster, (_, { responseHeader }) => {
      if (++questions === 1) throw new ConnectError("lost", Code.Unavailable);
      if (questions === 2) return { leaderId: 0n, answeredBy: 2n };
      responseHeader.set("ticketrail-leader", slow.address);
      responseHeader.set("ticketrail-cluster", "0a");
      return { leaderId: 1n, answeredBy: 2n };
    }),
  );
  const client = new Client({ ...QUIET, env: {}, addresses: [slow.address, follower.address] });
  // Sends to one queue would share calls.
  await Promise.all(Array.from({ length: 30 }, (_, index) => client.queue(`q${index}`).send(1)));
  assert.equal(attempts, 30);
  assert.ok(questions < 30, `expected the calls to share their questions, but there were ${questions}`);
});

test("a wait asks the node to hold its read, and ends at its timeout or its signal", async (t) => {
  const areHeld: boolean[] = [];
  const stop = new AbortController();
  const { client } = await standIn(t, (router) =>
    router.rpc(wire.SagaService.method.getSaga, ({ wait }, context) => {
      if (areHeld.push((wait?.seconds ?? 0n) > 0n) < 3) return { saga: { phase: wire.SagaPhase.RUNNING } };
      stop.abort();
      return hang(context);
    }),
  );
  assert.equal(await client.saga("order").wait("a", { timeoutMs: 0 }), undefined);
  await assert.rejects(client.saga("order").wait("a", { timeoutMs: Infinity, signal: stop.signal }), { name: "AbortError" });
  assert.deepEqual(areHeld, [false, true, true]);
});

test("a refused settlement does not sink its batch, and a rate-limited one is sent again", async (t) => {
  const settled: string[] = [];
  let isLimited = true;
  const { client } = await standIn(t, (router) => {
    deliver(router, ["limited", "misnamed", "plain"]);
    router.rpc(settle, ({ settlements }) => {
      if (settlements.some(({ verdict }) => verdict.case === "unavailable" && verdict.value.dependency !== "")) {
        throw refusal(Code.InvalidArgument, "INVALID");
      }
      const results = settlements.map(({ leaseToken, verdict }) => {
        const name = Buffer.from(leaseToken).toString();
        if (name === "limited" && isLimited) {
          isLimited = false;
          return { outcome: { case: "error" as const, value: { reason: "RATE_LIMITED" } } };
        }
        settled.push(`${name} ${verdict.case}`);
        return { outcome: { case: "acked" as const, value: create(wire.AckedSchema) } };
      });
      return { results };
    });
  });
  const handler = (body: string) =>
    body === "misnamed" ? Promise.reject(TaskError.unavailable("down", { dependency: "?" })) : undefined;
  await during(
    (signal) => client.queue("q").work(handler, { decode: "text", signal }),
    () => until("three settlements", () => settled.length === 3),
  );
  assert.deepEqual(settled.sort(), ["limited ack", "misnamed unavailable", "plain ack"]);
});

test("a lease that is over only by the local clock stops the handler, and is released", async (t) => {
  const settled: string[] = [];
  const begun = new Set<string>();
  const { client } = await standIn(t, (router) => {
    deliver(router, ["succeeds", "fails"], 2n);
    router.rpc(wire.QueueService.method.extend, () => Promise.reject(refusal(Code.Unavailable, "NO_QUORUM")));
    router.rpc(settle, ({ settlements }) => {
      settled.push(...settlements.map(({ leaseToken, verdict }) => `${Buffer.from(leaseToken).toString()} ${verdict.case}`));
      return { results: [] };
    });
  });
  const handler = async (body: string, { signal }: { signal: AbortSignal }) => {
    begun.add(body);
    await once(signal, "abort");
    if (body === "fails") throw new Error("interrupted");
  };
  await during(
    (signal) => client.queue("q").work(handler, { decode: "text", signal }),
    () => until("two settlements", () => settled.length === 2),
  );
  assert.deepEqual([begun.size, settled.sort()], [2, ["fails release", "succeeds release"]]);
});

test("the error for an unreachable cluster names every address", async (t) => {
  const nodes = [await standIn(t, () => undefined), await standIn(t, () => undefined)];
  for (const node of nodes) node.close();
  const addresses = nodes.map((node) => node.address);
  const sending = new Client({ addresses, ...QUIET }).queue("orders").send("espresso", { timeoutMs: 300 });
  await assert.rejects(sending, (error: Error) => {
    assert.equal(error.name, "UnavailableError");
    for (const address of addresses) assert.ok(error.message.includes(address), error.message);
    return true;
  });
});
