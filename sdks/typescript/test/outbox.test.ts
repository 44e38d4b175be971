// The outbox and processed markers with `pg`. The ORMs are in orms/.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";

import {
  installSchema,
  Outbox,
  Participant,
  PostgresInbox,
  progressOf,
  TaskError,
  type Database,
  type Queryable,
  type Task,
} from "@ticketrail/client";
import { TestServer } from "@ticketrail/client/testing";
import pg from "pg";

import { AFTER_HANDLER } from "../src/saga/after-handler.js";
import { startPostgres } from "./database.js";
import { during, until } from "./support.js";

const database = await startPostgres();
const pool = new pg.Pool({ connectionString: database.url });
await Promise.all([installSchema(pool), installSchema(pool), installSchema(pool)]);
const server = await TestServer.start({ databaseUrl: database.url });
after(() => Promise.all([server.stop(), pool.end()]).finally(database.stop));
const warnings: string[] = [];
const client = server.client({ logger: { warn: (text) => warnings.push(text) } });

async function inTransaction(end: "COMMIT" | "ROLLBACK", work: (db: pg.PoolClient) => Promise<unknown>): Promise<void> {
  const db = await pool.connect();
  await db.query("BEGIN");
  await work(db).finally(() => db.query(end).finally(() => db.release()));
}

async function rows(queue: string): Promise<number | null> {
  return (await pool.query("SELECT FROM ticketrail_outbox WHERE queue = $1", [`@queue ${queue}`])).rowCount;
}

test("the schemas are those of the Rust SDK", () => {
  assert.equal(Outbox.schema, readFileSync("../../crates/client/src/outbox/schema.sql", "utf8"));
  assert.equal(PostgresInbox.schema, readFileSync("../../crates/client/src/saga/inbox/postgres.sql", "utf8"));
  assert.equal(AFTER_HANDLER, readFileSync("../../crates/client/src/saga/inbox/after-handler.sql", "utf8"));
});

test("the test server's relay forwards what was committed", async () => {
  await inTransaction("ROLLBACK", (db) => client.outbox(db).queue("mail").send("never"));
  await inTransaction("COMMIT", (db) => client.outbox(db).queue("mail").send("later", { delayMs: 3_600_000 }));
  await server.advance(0);
  assert.deepEqual(await client.queue("mail").counts(), { ready: 0, delayed: 1, blocked: 0, leased: 0 });
});

test("a call keeps its place among the statements of its transaction", async () => {
  const db = await pool.connect();
  const sent: string[] = [];
  let last: Promise<unknown> = Promise.resolve();
  const query = (text: string, values: unknown[] = []) => {
    sent.push(text);
    return (last = last.then(() => db.query(text, values)));
  };
  const send = (queue: string) => client.outbox({ query }).queue(queue).send(1);
  const work = [query("BEGIN"), send("kept"), query("SAVEPOINT s"), send("cut"), query("ROLLBACK TO s"), query("COMMIT")];
  const late = assert.rejects(send("cut"), /expected an open transaction.*await/);
  await Promise.all([...work, late]).finally(() => db.release());
  assert.deepEqual([sent.length, await rows("kept"), await rows("cut")], [7, 1, 0]);
});

test("the extended protocol writes no row outside a transaction either", async (t) => {
  const db = await pool.connect();
  t.after(() => db.release(true));
  const extended: Queryable = { query: (text, values) => db.query(Object.assign({ text, values }, { queryMode: "extended" })) };
  const send = () => client.outbox(extended).queue("extended").send(1);
  await assert.rejects(send(), /extended protocol/);
  await db.query("BEGIN");
  await assert.rejects(send(), /write first/);
  await db.query("CREATE TABLE written ()");
  await send();
  await db.query("COMMIT");
  await assert.rejects(send(), /extended protocol/);
  assert.equal(await rows("extended"), 1);
});

test("a group is written as it is", async () => {
  const group = String.raw`'); \ $1 ? é🧀`;
  await inTransaction("COMMIT", (db) => client.outbox(db).queue("quoted").send(1, { group }));
  const written = await pool.query("SELECT aggregate, type FROM ticketrail_outbox WHERE queue = '@queue quoted'");
  assert.deepEqual(written.rows, [{ aggregate: group, type: "send" }]);
});

test("an argument that is no string is named", async () => {
  const outbox = client.outbox(pool);
  const number = JSON.parse("7") as string;
  const calls = {
    id: () => outbox.saga("order").start(number, {}),
    step: () => outbox.saga("order").signal("o", number),
    queue: () => outbox.queue(number).send(1),
    group: () => outbox.queue("q").send(1, { group: number }),
  };
  for (const [name, call] of Object.entries(calls)) await assert.rejects(call(), new RegExp(`${name}: expected a string`));
});

test("a missing table says how to create it", async (t) => {
  const bare = new pg.Pool({ connectionString: database.url, options: "-c search_path=none" });
  t.after(() => bare.end());
  await assert.rejects(client.outbox(bare).queue("bare").send(1), /ticketrail_outbox.*installSchema/);
  const logged: string[] = [];
  const queue = server.client({ logger: { warn: (text) => logged.push(text) } }).queue("bare");
  await queue.send(1);
  const held = await during(
    (signal) => queue.workInTransaction(new PostgresInbox(bare), () => undefined, { signal }),
    () => until("the hold", () => logged.find((text) => text.includes("is held"))),
  );
  assert.match(held, /ticketrail_inbox.*installSchema/);
});

test("a pool is refused, and so is what is no database", async () => {
  await assert.rejects(client.outbox(pool).queue("pool").send(1), /expected an open transaction/);
  assert.equal(await rows("pool"), 0);
  for (const other of [undefined, {}]) assert.throws(() => client.outbox(other as Database), /expected a transaction of pg/);
});

test("the outbox refuses what the server refuses", async () => {
  await server.apply("sagas: { order: { deadline: 1h, steps: [{ name: paid, signal: true }] } }");
  const tags = Object.fromEntries(Array.from({ length: 65 }, (_, n) => [n, ""]));
  const calls: ((to: Pick<Outbox, "queue" | "saga"> | typeof client) => Promise<unknown>)[] = [
    (to) => to.queue("dot.").send(1),
    (to) => to.queue("q").send(1, { tags }),
    (to) => to.queue("q").send(1, { headers: { "": "x" } }),
    (to) => to.queue("q").send(1, { type: "é".repeat(129) }),
    (to) => to.queue("q").send(1, { group: "line\nbreak" }),
    (to) => to.queue("q").send(1, { dedupId: "\u0085" }),
    (to) => to.queue("q").send(1, { availableAt: new Date(Date.now() + 400 * 86_400_000) }),
    (to) => to.saga("order").start("", {}),
    (to) => to.saga("order").start("o", {}, { searchKeys: [""] }),
    (to) => to.saga("order").start("o", {}, { searchKeys: ["x".repeat(257)] }),
    (to) => to.saga("order").start("o", {}, { searchKeys: ["a", "b", "c", "d"] }),
    (to) => to.saga("order").start("o", {}, { deadline: new Date(Date.now() + 400 * 86_400_000) }),
  ];
  await inTransaction("ROLLBACK", async (db) => {
    for (const call of calls)
      for (const to of [client, client.outbox(db)]) await assert.rejects(call(to), { reason: "INVALID" }, String(call));
    await client
      .outbox(db, { maxBodyBytes: 2 << 20 })
      .queue("large")
      .send(new Uint8Array(2 << 20));
  });
});

test("a worker deletes old markers in batches, and refuses direct calls in a transaction", async () => {
  await pool.query(`INSERT INTO ticketrail_inbox (key, state, changed_at)
    SELECT '|old ' || n, 'done', now() - interval '2 hours' FROM generate_series(1, 10001) AS n
    UNION ALL VALUES ('a step', 'done', now() - interval '2 hours')`);
  const keys = async () => (await pool.query<{ key: string }>("SELECT key FROM ticketrail_inbox ORDER BY key LIMIT 3")).rows;
  const queue = client.queue("marked");
  const { id } = await queue.send(1);
  const [direct, ended] = [client.queue("direct"), Promise.withResolvers<void>()];
  let later: Promise<unknown> | undefined;
  const handler = async () => {
    await assert.rejects(direct.send(1), { name: "ConfigError", message: /^a direct send inside a transaction/ });
    later = ended.promise.then(() => direct.send(2));
  };
  await during(
    (signal) => queue.workInTransaction(new PostgresInbox(pool, { keepMarkersMs: 3_600_000 }), handler, { signal }),
    () =>
      until(
        "the step and the new marker",
        async () => (await keys()).map(({ key }) => key.replace(/\d+$/, "")).join() === `a step,|default|marked|${id}|`,
      ),
  );
  ended.resolve();
  await later;
  assert.deepEqual([(await direct.counts()).ready, warnings], [1, []]);
});

test("a handler, a step and an undo in a transaction get no earlier progress", async () => {
  const step = "{ name: a, queue: pages.do, undo: pages.undo }";
  await server.apply(`sagas: { pages: { deadline: 1h, steps: [${step}, { name: b, signal: true }] } }`);
  const seen = new Map<string, unknown>();
  const resume = (task: Task) => {
    if (task.receiveCount > 1) return void seen.set(task.queue, progressOf(task).earlier());
    progressOf(task).report(3);
    throw TaskError.retry("PAGE", "page 3 failed", { delayMs: 0 });
  };
  const inbox = new PostgresInbox(pool);
  const participant = new Participant(client, inbox)
    .stepInTransaction("pages.do", (_, { task }) => resume(task))
    .undoInTransaction("pages.undo", (_, { task }) => resume(task));
  const work = async (signal: AbortSignal) => {
    await Promise.all([
      participant.run({ signal }),
      client.queue("pages.marked").workInTransaction(inbox, (_, task) => resume(task), { signal }),
      client.queue("pages.plain").work((_, task) => resume(task), { signal }),
    ]);
  };
  await during(work, async () => {
    await Promise.all([
      client.queue("pages.marked").send(1),
      client.queue("pages.plain").send(1),
      client.saga("pages").start("1", 1),
    ]);
    await until("the step", () => seen.has("pages.do"));
    await client.saga("pages").cancel("1");
    await until("all second attempts", () => seen.size === 4);
  });
  const none = { "pages.marked": undefined, "pages.do": undefined, "pages.undo": undefined };
  assert.deepEqual(Object.fromEntries(seen), { ...none, "pages.plain": 3 });
});
