// Options and results that the SDK does not understand.

import assert from "node:assert/strict";
import { after, test } from "node:test";

import {
  MemoryInbox,
  Participant,
  PostgresInbox,
  withCommit,
  withOutput,
  type Commit,
  type Hook,
  type Task,
} from "@ticketrail/client";
import { runHandler, runStep, TestServer } from "@ticketrail/client/testing";

import { RUNNERS } from "./application.js";
import { during, until } from "./support.js";

const server = await TestServer.start();
after(() => server.stop());

function logging(hooks: Hook[] = []) {
  const warnings: string[] = [];
  const options = { addresses: server.address, env: {}, hooks, logger: { warn: (text: string) => warnings.push(text) } };
  return { warnings, options, client: server.client(options) };
}

test("each call warns once of an unknown option, and goes on", async () => {
  await server.apply("{ topics: { news: {} }, sagas: { order: { deadline: 1h, steps: [{ name: paid, signal: true }] } } }");
  const { client, warnings } = logging();
  const odd = { jobId: "o-1", absent: undefined } as object;
  const stopped = { ...odd, signal: AbortSignal.abort() };
  const outbox = client.outbox({ query: () => Promise.resolve([{ state: "open" }]) });
  const calls = [
    () => client.queue("odd").send(1, odd),
    () => client.queue("odd").sendMany([{ ...odd, body: 1 }]),
    () => client.topic("news").publish(1, odd),
    () => client.saga("order").start("1", 1, odd),
    () => client.saga("order").get("1", odd),
    () => client.commit({ ...odd, enqueue: [{ queue: "odd", body: 1 }] }),
    () => client.commit({ enqueue: [{ ...odd, queue: "odd", body: 1 }] }),
    () => client.schedule("odd").put({ ...odd, expression: "@every 1h", target: { queue: "odd", body: 1 } }),
    () => outbox.queue("odd").send(1, odd),
    () => client.queue("odd").work(() => undefined, stopped),
    () => new Participant(client, new MemoryInbox()).step("odd", () => undefined).run(stopped),
  ];
  for (const call of calls) {
    await call();
    await call();
    assert.match(warnings.splice(0).join("\n"), /^ticketrail: .* has no option jobId, and ignores it; .*$/, String(call));
  }
});

test("an unknown option that would change the result is refused", async () => {
  const { client, warnings } = logging();
  const [queue, handler, signal] = [client.queue("strict"), () => undefined, AbortSignal.abort()];
  const inbox = new PostgresInbox({ connect: () => assert.fail("it connected"), on: () => undefined });
  const participant = () => new Participant(client, inbox);
  const places: ((odd: object) => unknown)[] = [
    (odd) => queue.work(handler, { ...odd, signal }),
    (odd) => queue.workInTransaction(inbox, handler, { ...odd, signal }),
    (odd) => new Participant(client, inbox, odd),
    (odd) => participant().stepInTransaction("strict", handler, odd),
    (odd) => participant().undoInTransaction("strict", handler, odd),
    (odd) =>
      participant()
        .step("strict", handler)
        .run({ ...odd, signal }),
  ];
  const refuses = (call: () => unknown, message: RegExp) =>
    assert.rejects(async () => await call(), { name: "ConfigError", message });
  for (const place of places) {
    for (const odd of [
      { isolation: "serializable" },
      { isolationLevel: "serializable" },
      { readOnly: true },
      { transaction: true },
    ]) {
      await refuses(() => place(odd), new RegExp(`but got ${Object.keys(odd).join()}; `));
    }
  }
  await refuses(() => queue.send(1, { dedupID: "o-1" } as object), /write dedupId/);
  await refuses(() => queue.send(1, { transaction: {} } as object), /client.outbox/);
  assert.deepEqual(warnings, []);
  await queue.send(1, { dedup_id: "o-1", dedupId: "o-1", isolation: "serializable" } as object);
  assert.deepEqual([warnings.length, (await queue.counts()).ready], [2, 1]);
});

test("NestJS's own options cause no warning", async () => {
  const { options, warnings } = logging();
  const declarations = (["handler", "step", "undo"] as const).map((kind) => ({ kind, queue: `nest.${kind}`, handler: () => 0 }));
  await RUNNERS[1]![1]({ client: options, inbox: new MemoryInbox(), transaction: false, declarations }, () => Promise.resolve());
  assert.deepEqual(warnings, []);
});

test("a commit with changes outside its parts is refused", async () => {
  const change = { queue: "lost", body: 1 };
  const commit = { enqueue: [change] };
  for (const wrong of [
    { ...commit, send: [change] },
    { send: change },
    change,
    [commit],
    withCommit(commit),
    Promise.resolve(commit),
  ]) {
    await assert.rejects(logging().client.commit(wrong as Commit), { name: "ConfigError", message: /expected .*a commit/ });
    assert.equal((await runHandler(() => withCommit(wrong as Commit), {})).code, "COMMIT");
  }
});

test("a commit that is returned as data fails", async () => {
  const commit: Commit = { enqueue: [{ queue: "next", body: 1 }] };
  const cancel: Commit = { cancel: [{ definition: "order", id: "1" }] };
  for (const output of [commit, cancel, { ...withCommit(commit), output: 7 }, { ...commit, cooked: true }]) {
    const { code, text = "" } = await runHandler(() => output, {});
    assert.deepEqual([code, /withCommit/.test(text)], ["OUTPUT", true]);
  }
  const data = { publish: [{ topic: "news" }], start: ["now"], cancel: true, commit: "4f2a" };
  for (const output of [data, { draft: commit }, [commit]]) assert.deepEqual((await runHandler(() => output, {})).output, output);
  assert.deepEqual((await runHandler(() => withCommit({}, commit), {})).output, commit);
});

test("a step may return a response by accident, and an undo anything that JSON would change", async () => {
  assert.deepEqual(await runStep(() => new Response("sent"), {}), { verdict: "ack" });
  assert.deepEqual(await runStep(() => new Set([1]), {}, { undo: true }), { verdict: "ack" });
});

test("a hook's value never drops the commit, and replaces no output in silence", async () => {
  await server.apply("queues: { hooked: { outcome_retention: 1h } }");
  const hooks: [Hook["handle"], output: unknown, followUps: number, warning: RegExp][] = [
    [(_, next) => Promise.all([next(), Promise.resolve(1)]), "own", 1, /^$/],
    [(_, next) => next().then(() => new Map().set(1, 2)), "own", 1, /cannot be an output/],
    [(_, next) => next().then(() => [0].push(1)), "own", 1, /does not replace/],
    [(_, next) => next().then(() => "other"), "other", 1, /replaces the handler's output.* withOutput/],
    [(_, next) => next().then(() => withOutput(7)), 7, 1, /^$/],
    [(_, next) => next().then(() => withCommit({}, "meant")), "meant", 0, /drops the handler's commit/],
    [(_, next) => next().then(() => withCommit({ enqueue: [] }, "meant")), "meant", 0, /^$/],
  ];
  let handle: Hook["handle"];
  const { client, warnings } = logging([{ handle: (task, next) => handle?.(task, next) }]);
  const queue = client.queue<string>("hooked");
  await during(
    (signal) => queue.work((next) => withCommit({ enqueue: [{ queue: next, body: 1 }] }, "own"), { signal }),
    async () => {
      for (const [index, [hook, output, followUps, warning]] of hooks.entries()) {
        handle = hook;
        const next = client.queue(`hooked-${index}`);
        await next.send(0);
        assert.deepEqual(await queue.result(await queue.send(next.name)), { state: "acked", output });
        assert.equal((await next.counts()).ready, 1 + followUps);
        assert.match(warnings.splice(0).join(), warning);
      }
    },
  );
});

test("a header or a tag without a value is left out", async () => {
  const none = undefined as unknown as string;
  const queue = logging([{ send: ({ headers }, next) => ((headers.tenant = none), next()) }]).client.queue("bare");
  await queue.send(1, { tags: { seller: none, kind: "mug" }, headers: { user: none, empty: "" } });
  await assert.rejects(queue.send(1, { tags: { seller: {} as string } }), /the tag seller/);
  let got: Task | undefined;
  const task = await during(
    (signal) => queue.work((_, given) => void (got = given), { signal }),
    () => until("the message", () => got),
  );
  assert.deepEqual([{ ...task.tags }, { ...task.headers }], [{ kind: "mug" }, { empty: "" }]);
});

test("a message becomes ready at its time", async () => {
  const { client, warnings } = logging();
  const [queue, inAnHour] = [client.queue("timed"), new Date(Date.now() + 3_600_000)];
  await queue.send(1, { availableAt: inAnHour });
  await queue.send(2, { availableAt: new Date(0) });
  await queue.send(3, { availableAt: inAnHour, delayMs: 0 });
  assert.deepEqual(await queue.counts(), { ready: 2, delayed: 1, blocked: 0, leased: 0 });
  assert.match(warnings.join(), /ignores availableAt/);
  await assert.rejects(queue.send(4, { availableAt: new Date(NaN) }), /as availableAt/);
});
