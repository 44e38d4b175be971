// The test server, and tests that skip time with it.

import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { describe, it, type TestContext } from "node:test";

import type * as sdk from "@ticketrail/client";
import { MemoryInbox, Participant, progressOf, TaskError, type Task } from "@ticketrail/client";
import { TestServer } from "@ticketrail/client/testing";

import { during, QUIET, until } from "./support.js";

const DAY_MS = 86_400_000;

async function started(t: TestContext): Promise<TestServer> {
  const server = await TestServer.start();
  t.after(() => server.stop());
  return server;
}

describe("a test server", { concurrency: true }, () => {
  it("skips the rests after holds, and the wait of an undo in doubt", async (t) => {
    const server = await started(t);
    await server.apply("sagas: { order: { deadline: 15m, steps: [{ name: pay, queue: charge, undo: refund }] } }");
    const client = server.client(QUIET);
    const undos: boolean[] = [];
    let holds = 0;
    const down = () => Promise.reject(TaskError.unavailable("the gateway is down"));
    const participant = new Participant(client, new MemoryInbox())
      .step("charge", down)
      .undo("refund", (_, call) => void undos.push(call.inDoubt));
    const mail = () => (++holds <= 10 ? down() : undefined);
    await Promise.all([client.saga("order").start("1", {}), client.queue("mail").send({})]);
    const work = (signal: AbortSignal) =>
      Promise.all([participant.run({ signal, concurrency: 1 }), client.queue("mail").work(mail, { signal, concurrency: 1 })]);
    await during(
      async (signal) => void (await work(signal)),
      // Not before `during` has started the workers.
      () => Promise.resolve().then(() => server.advance(3_600_000, { patienceMs: 60_000 })),
    );
    assert.deepEqual([undos, holds, (await client.saga("order").get("1")).phase], [[true], 11, "compensated"]);
  });

  it("skips the backoffs of twenty retries", async (t) => {
    const server = await started(t);
    await server.apply("[queues.flaky]\noutcome_retention = '7d'\n");
    const queue = server.client(QUIET).queue("flaky");
    const sent = await queue.send({}, { maxAttempts: 21, backoffBaseMs: 600_000, backoffCapMs: 3_600_000 });
    let attempts = 0;
    const handler = (_: unknown, task: Task) => {
      progressOf(task).report((progressOf(task).earlier<number>() ?? 0) + 1);
      if (++attempts <= 20) throw TaskError.retry("DOWN", "not yet");
      return progressOf(task).earlier();
    };
    const result = await during(
      (signal) => queue.work(handler, { signal }),
      async () => {
        await until("the first attempt", () => attempts > 0);
        await server.advance(DAY_MS, { patienceMs: 60_000 });
        return queue.result(sent);
      },
    );
    assert.deepEqual(result, { state: "acked", output: 20 });
  });

  it("waits for workers that are still starting, also those of another copy of the package", async (t) => {
    const [server, other] = await Promise.all([started(t), started(t)]);
    await server.apply("sagas: { a: { deadline: 15m, steps: [{ name: s, queue: a.do }] } }");
    const copy = createRequire(import.meta.url)("../lib/cjs/index.js") as typeof sdk;
    // No worker of this client can receive before it has its token.
    const { promise: token, resolve: giveToken } = Promise.withResolvers<string>();
    const client = new copy.Client({ env: {}, addresses: server.address, tokenProvider: () => token });
    await server.client().saga("a").start("1", {});
    await during(
      (signal) => new copy.Participant(client, new copy.MemoryInbox()).step("a.do", () => undefined).run({ signal }),
      async () => {
        await new Promise((resolve) => setImmediate(resolve));
        const advanced = server.advance(15 * 60_000, { patienceMs: 60_000 });
        for (let round = 0; round < 3; round++) await other.advance(60_000);
        giveToken("any");
        await advanced;
      },
    );
    assert.equal((await server.client().saga("a").get("1")).phase, "completed");
  });

  it("runs tomorrow's schedules", async (t) => {
    const server = await started(t);
    await server.apply(
      '{"topics": {"news": {}}, "sagas": {"count": {"deadline": "7d", "steps": [{"name": "a", "signal": true}]}}}',
    );
    const client = server.client();
    const tomorrow = new Date(Date.now() + DAY_MS);
    const expression = `0 ${tomorrow.getUTCHours()} ${tomorrow.getUTCDate()} * *`;
    const targets = { a: { queue: "reports", body: 1 }, b: { topic: "news", body: 2 }, c: { saga: "count", input: 3 } };
    for (const [name, target] of Object.entries(targets)) await client.schedule(name).put({ expression, target });
    const [planned] = (await client.schedule("a").get()).nextRuns;
    assert.equal(planned?.getTime(), new Date(tomorrow).setUTCMinutes(0, 0, 0));

    assert.ok((await server.advance(DAY_MS)).getTime() >= Number(planned));
    assert.deepEqual(
      (await client.schedules()).map(({ name, started }) => `${name} ${started}`),
      ["a 1", "b 1", "c 1"],
    );
    assert.equal((await client.queue("reports").counts()).ready, 1);
    await assert.rejects(client.schedule("c").trigger(), { reason: "RUN_UNFINISHED" });
    await client.schedule("c").put({ expression, target: targets.c, overlap: "allow" });
    assert.equal((await client.saga("count").get((await client.schedule("c").trigger()).id)).phase, "running");
  });

  it("takes the file of a single saga, and reaches its deadline", async (t) => {
    const server = await started(t);
    await server.applyFile("examples/shop/shop.yaml");
    const sagas = server.client().saga("order");
    await sagas.start("o-1", {});
    await sagas.start("o-2", {}, { deadline: new Date(Date.now() + DAY_MS) });
    await server.advance(15 * 60_000);
    assert.deepEqual([(await sagas.get("o-1")).failure?.code, (await sagas.get("o-2")).failure], ["deadline", undefined]);
  });
});
