// Options and results that the SDK does not understand.

import assert from "node:assert/strict";
import { after, test } from "node:test";

import {
  Client,
  MemoryInbox,
  Participant,
  PostgresInbox,
  TaskError,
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

test("each call refuses an unknown option", async () => {
  const { client } = logging();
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
  for (const call of calls) await refuses(call, / has no option jobId; its options are /);
  await refuses(() => client.queue("odd").send(1, "o-1" as never), /but got a string/);
  await assert.rejects(client.queue("odd").counts(), { reason: "QUEUE_NOT_FOUND" });
});

const unused = { connect: () => assert.fail("it connected"), on: () => undefined };
const refuses = (call: () => unknown, message: RegExp) =>
  assert.rejects(async () => await call(), { name: "ConfigError", message });

test("an option that asks for another transaction is refused", async () => {
  const { client } = logging();
  const [queue, handler, signal] = [client.queue("strict"), () => undefined, AbortSignal.abort()];
  const inbox = new PostgresInbox(unused);
  const inTransaction: ((odd: object, on: typeof inbox) => unknown)[] = [
    (odd, on) => queue.workInTransaction(on, handler, { ...odd, signal }),
    (odd, on) => new Participant(client, on, odd).stepInTransaction("strict", handler),
    (odd, on) => new Participant(client, on).stepInTransaction("strict", handler, odd),
    (odd, on) => new Participant(client, on).undoInTransaction("strict", handler, odd),
    (odd, on) => new Participant(client, on).stepInTransaction("strict", handler).run({ ...odd, signal }),
  ];
  const inNone: ((odd: object) => unknown)[] = [
    (odd) => queue.work(handler, { ...odd, signal }),
    (odd) => new Participant(client, inbox, odd).step("strict", handler),
    (odd) => new Participant(client, inbox).undo("strict", handler, odd),
    (odd) => new Participant(client, inbox).step("strict", handler).run({ ...odd, signal }),
  ];
  for (const odd of [{ isolation: "serializable" }, { readOnly: true }, { accessMode: "read only" }, { transaction: true }]) {
    const message = new RegExp(`has no option ${Object.keys(odd).join()}; `);
    for (const place of inTransaction) await refuses(() => place(odd, inbox), message);
    for (const place of inNone) await refuses(() => place(odd), message);
  }
  await refuses(() => new PostgresInbox(unused, { isolationLevel: "serializable" } as object), /has no option isolationLevel/);
});

test("a client refuses every unknown option", () => {
  for (const name of ["getToken", "ca_file", "isolationLevel", "readOnly"]) {
    const message = new RegExp(`^a client has no option ${name}; its options are .*tokenProvider`);
    assert.throws(() => server.client({ [name]: () => "secret" }), { name: "ConfigError", message });
    server.client({ [name]: undefined });
  }
  assert.throws(() => new Client(server.address as never), { name: "ConfigError", message: /but got a string/ });
});

test("a duplicate says what became of the first message", async () => {
  await server.apply("queues: { twice: { outcome_retention: 1h } }");
  const { client } = logging();
  const [queue, message] = [client.queue("twice"), { body: 1, dedupId: "o-1" }];
  const sent = await queue.send(1, message);
  const ready = { state: "ready", isDead: false, deadLetterQueue: "", deadLetterReason: "" };
  assert.deepEqual([sent.first, (await queue.send(1, message)).first], [undefined, ready]);
  await during(
    (signal) => queue.work(() => TaskError.permanent("NO", "no"), { signal }),
    () => queue.result(sent),
  );
  const first = { state: "deadLettered", isDead: true, deadLetterQueue: "twice.dlq", deadLetterReason: "rejected" };
  const { enqueued } = await client.commit({ enqueue: [{ ...message, queue: "twice" }] });
  for (const again of [await queue.send(1, message), ...(await queue.sendMany([message])), ...enqueued]) {
    assert.deepEqual(again, { id: sent.id, duplicate: true, first });
  }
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
    await assert.rejects(logging().client.commit(wrong as Commit), { name: "ConfigError", message: /a commit/ });
    assert.equal((await runHandler(() => withCommit(wrong as Commit), {})).code, "COMMIT");
  }
});

test("a commit that is returned as data fails", async () => {
  const commit: Commit = { enqueue: [{ queue: "next", body: 1 }] };
  const odd = { enqueue: [{ queue: "next", body: 1, note: "" }] };
  const cancel: Commit = { cancel: [{ definition: "order", id: "1" }] };
  for (const output of [commit, cancel, { ...withCommit(commit), output: 7 }, { ...withCommit(odd) }, { ...commit, total: 7 }]) {
    const { code, text = "" } = await runHandler(() => output, {});
    assert.deepEqual([code, /withCommit/.test(text)], ["OUTPUT", true]);
  }
  const data = { publish: [{ topic: "news" }], start: ["now"], cancel: true, commit: "4f2a" };
  for (const output of [data, { draft: commit }, [commit]]) assert.deepEqual((await runHandler(() => output, {})).output, output);
  assert.deepEqual((await runHandler(() => withCommit({}, commit), {})).output, commit);
});

test("a handler may return a response by accident, and an undo anything that JSON would change", async () => {
  for (const run of [runHandler, runStep]) assert.deepEqual(await run(() => new Response("sent"), {}), { verdict: "ack" });
  assert.deepEqual(await runStep(() => new Set([1]), {}, { undo: true }), { verdict: "ack" });
});

test("a hook's value changes the handler's result only if it is marked", async () => {
  await server.apply("queues: { hooked: { outcome_retention: 1h } }");
  const hooks: [Hook["handle"], output: unknown, followUps: number, warning: RegExp][] = [
    [(_, next) => Promise.all([next(), Promise.resolve(1)]), "own", 1, /^$/],
    [(_, next) => next().then(() => "OK"), "own", 1, /is ignored.* withOutput/],
    [(_, next) => next().then(() => new Map().set(1, 2)), "own", 1, /^$/],
    [(_, next) => next().then(() => [0].push(1)), "own", 1, /^$/],
    [(_, next) => next().then(() => ({ rows: [] })), "own", 1, /^$/],
    [(_, next) => next().then(() => withOutput(7)), 7, 1, /^$/],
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
      handle = (_, next) => next().then(() => withCommit({}, "meant"));
      assert.match(JSON.stringify(await queue.result(await queue.send("dropped"))), /"COMMIT".*would drop the handler's commit/);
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
  const { client } = logging();
  const [queue, inAnHour] = [client.queue("timed"), new Date(Date.now() + 3_600_000)];
  await queue.send(1, { availableAt: inAnHour });
  await queue.send(2, { availableAt: new Date(0) });
  await refuses(() => queue.send(3, { availableAt: inAnHour, delayMs: 0 }), /but got both/);
  assert.deepEqual(await queue.counts(), { ready: 1, delayed: 1, blocked: 0, leased: 0 });
  await assert.rejects(queue.send(4, { availableAt: new Date(NaN) }), /as availableAt/);
});
