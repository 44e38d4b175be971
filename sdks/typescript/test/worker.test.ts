import assert from "node:assert/strict";
import { execFile, execFileSync } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import { promisify } from "node:util";

import { MemoryInbox, Participant, TaskError, withCommit, type Call, type Task } from "@ticketrail/client";
import { TestServer } from "@ticketrail/client/testing";
import { build } from "esbuild";

import { during, QUIET, until } from "./support.js";

const server = await TestServer.start();
after(() => server.stop());
const client = server.client(QUIET);

describe("with a real server", { concurrency: true }, () => {
  for (const format of ["esm", "cjs"] as const) {
    it(`a minified ${format} bundle keeps its lease while it blocks, and exits by itself`, async (t) => {
      const folder = await mkdtemp(join(tmpdir(), "ticketrail-bundle-"));
      t.after(() => rm(folder, { recursive: true }));
      const outfile = join(folder, format === "esm" ? "worker.mjs" : "worker.cjs");
      const options = { bundle: true, minify: true, platform: "node", tsconfigRaw: {} } as const;
      await build({ ...options, format, outfile, entryPoints: ["test/blocking-worker.ts"] });
      const { stdout, stderr } = await promisify(execFile)(process.execPath, [outfile, server.address, format], {
        timeout: 120_000,
      });
      assert.deepEqual([stdout, stderr], ["delivery 1\n", ""]);
      const { id } = await client.queue(format).send("once", { dedupId: "once" });
      await assert.rejects(server.rail(["msg", "get", id, "-o", "json"]), /MESSAGE_NOT_FOUND|finished/);
    });
  }

  it("a handler gets what was sent, and the header of an event", async () => {
    await server.apply("queues: { copies: {} }\ntopics: { news: { subscriptions: { copies: {} } } }");
    const event = { type: "placed", id: "e-1", aggregateId: "o-1", version: 3, tags: { a: "b" }, headers: { c: "d" } };
    assert.deepEqual(await client.topic("news").publish({ n: 1 }, event), { copies: 1, duplicate: false });
    let got: [unknown, Task] | undefined;
    const [body, task] = await during(
      (signal) => client.queue("copies").work((...given) => void (got = given), { signal }),
      () => until("a delivery", () => got),
    );
    assert.deepEqual(
      [body, task.type, task.group, task.tags, task.headers],
      [{ n: 1 }, "placed", "o-1", event.tags, event.headers],
    );
    assert.deepEqual(task.event, { topic: "news", id: "e-1", version: 3, sequence: 0, replayed: false });
    assert.equal(task.remainingMs(), Infinity);
  });

  it("a signal can fail its step", async () => {
    await server.apply("sagas: { gate: { deadline: 10m, steps: [{ name: a, signal: true }, { name: b, signal: true }] } }");
    const saga = client.saga("gate");
    const key = { definition: "gate", id: "g" };
    const { started } = await client.commit({ start: [{ ...key, input: {} }], signal: [{ ...key, step: "a", output: 7 }] });
    assert.deepEqual(started, [{ alreadyStarted: false, phase: "running" }]);
    assert.equal((await saga.get("g")).output("a"), 7);
    assert.equal((await saga.get("g", { withOutputs: false })).outputs.size, 0);
    await saga.signal("g", "b", { failure: { code: "NO" } });
    assert.equal((await saga.wait("g"))?.phase, "compensated");
  });

  it("what cannot be sent fails at once", async () => {
    const queue = client.queue("unsent");
    await assert.rejects(queue.send(Symbol()), { name: "ConfigError" });
    await assert.rejects(queue.send(1, { priority: 1.5 }), { name: "ConfigError" });
    // The encoder turns other values into strings, but fails on this one.
    const wrong = { type: Object.create(null) as string };
    await assert.rejects(queue.send(1, wrong), { name: "ConfigError", message: /values of the right types/ });
    await assert.rejects(queue.send(new Uint8Array(17 << 20)), { name: "RefusedError", reason: "INVALID" });
    await assert.rejects(queue.send(1, { group: "g".repeat(300) }), { name: "RefusedError", reason: "INVALID" });
    await assert.rejects(queue.work(String, { concurrency: 0 }), /expected concurrency from 1 to 5000, but got 0/);
    await assert.rejects(client.queue("no name").work(String), { name: "RefusedError", reason: "INVALID" });
    await assert.rejects(
      client.commit({ publish: [{ topic: "none", body: 1 }] }),
      (error: { metadata: Record<string, string> }) => {
        assert.deepEqual([error.metadata.part, error.metadata.index], ["publish", "0"]);
        return true;
      },
    );
  });

  for (const size of [2_000_000, 20_000_000]) {
    it(`a commit of ${size} bytes is logged and dead-lettered at once`, async () => {
      const name = `commits-${size}`;
      const warnings: string[] = [];
      const queue = server.client({ logger: { warn: (text) => warnings.push(text) } }).queue(name);
      const { id } = await queue.send(1);
      const handler = () => withCommit({ enqueue: [{ queue: name, body: new Uint8Array(size) }] });
      const show = async () =>
        JSON.parse(await server.rail(["queue", "show", name, "-o", "json"])) as {
          dead_letters: number;
          stats: { failed: number };
        };
      await during(
        (signal) => queue.work(handler, { signal }),
        () => until("a dead letter", async () => ((await show()).dead_letters > 0 ? true : undefined)),
      );
      // The server counts the dead letters after it has read the queue's counters, so those are read again.
      assert.equal((await show()).stats.failed, 1);
      assert.match(warnings.join("\n"), new RegExp(`message_id=${id} on ${name} failed with COMMIT: .*at most`));
    });
  }

  it("a message is held even if its handler names no valid dependency", async () => {
    await client.queue("held").send(1);
    let count = 0;
    const handler = (_: unknown, task: Task) => {
      count = task.failures === 0 ? task.receiveCount : -1;
      if (count === 1) throw TaskError.unavailable("down", { dependency: "no name" });
    };
    await during(
      (signal) => client.queue("held").work(handler, { signal, leaseMs: 600_000 }),
      () => until("a second delivery without a failure", () => count === 2),
    );
  });

  it("a worker stops in bounded time when its server is gone", async (t) => {
    const doomed = await TestServer.start();
    t.after(() => doomed.stop());
    const warnings: string[] = [];
    const queue = doomed.client({ logger: { warn: (text) => warnings.push(text) } }).queue("q");
    await queue.send(1);
    const stop = new AbortController();
    await queue.work(() => doomed.stop().then(() => stop.abort()), { signal: stop.signal, drainMs: 0 });
    assert.match(warnings.join("\n"), /stopped with 1 messages unsettled/);
  });
});

it("a timeout is settled while its handler blocks the event loop", async () => {
  const queue = client.queue("blocks");
  const { id } = await queue.send(1);
  const history = () => execFileSync(process.env.TICKETRAIL_TEST_RAIL_BIN ?? "rail", ["msg", "get", id], { env }).toString();
  const env = { PATH: process.env.PATH, TICKETRAIL_ADDR: server.address };
  const stop = new AbortController();
  let seen = "";
  const handler = () => {
    for (const deadline = performance.now() + 60_000; !seen.includes("TIMEOUT") && performance.now() < deadline;)
      seen = history();
    stop.abort();
  };
  await queue.work(handler, { signal: stop.signal, concurrency: 1, timeoutMs: 100 });
  assert.match(seen, /TIMEOUT/);
});

it("steps that were delivered together have their limits before the first one blocks the event loop", async () => {
  await server.apply("sagas: { blocks: { deadline: 15m, steps: [{ name: s, queue: blocks.do }] } }");
  for (const id of ["1", "2"]) await client.saga("blocks").start(id, {});
  const env = { PATH: process.env.PATH, TICKETRAIL_ADDR: server.address };
  const history = (id: string) => execFileSync(process.env.TICKETRAIL_TEST_RAIL_BIN ?? "rail", ["msg", "get", id], { env });
  const stop = new AbortController();
  let seen = "";
  let first: Call | undefined;
  const handler = (_: unknown, call: Call) => {
    first ??= { ...call };
    for (const deadline = performance.now() + 60_000; !seen.includes("TIMEOUT") && performance.now() < deadline;)
      seen = history(call.task.id).toString();
    stop.abort();
  };
  await new Participant(client, new MemoryInbox(), { timeoutMs: 500 }).step("blocks.do", handler).run({ signal: stop.signal });
  assert.match(seen, /TIMEOUT/);
  assert.ok(first?.signal instanceof AbortSignal && first.signal === first.task.signal);
});

it("a server that cannot start says why", async () => {
  await assert.rejects(
    TestServer.start({ program: join(tmpdir(), "ticketrail-missing", "rail") }),
    /ENOENT.*TICKETRAIL_TEST_RAIL_BIN/,
  );
});
