// The outbox and processed markers with `pg`. The ORMs are in orms/.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";

import { installSchema, Outbox, PostgresInbox, type Database, type Queryable } from "@ticketrail/client";
import { TestServer } from "@ticketrail/client/testing";
import pg from "pg";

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
});

test("the test server's relay forwards what was committed", async () => {
  await inTransaction("ROLLBACK", (db) => client.outbox(db).queue("mail").send("never"));
  await inTransaction("COMMIT", (db) => client.outbox(db).queue("mail").send("later", { delayMs: 3_600_000 }));
  await server.advance(0);
  assert.deepEqual(await client.queue("mail").counts(), { ready: 0, delayed: 1, blocked: 0, leased: 0 });
});

test("a rollback in the middle of a call leaves no row", async () => {
  const db = await pool.connect();
  await db.query("BEGIN");
  const interrupted: Queryable = { query: (text, values) => db.query(text, values).finally(() => db.query("ROLLBACK")) };
  await assert.rejects(client.outbox(interrupted).queue("cut").send(1), /expected an open transaction/);
  db.release();
  assert.equal(await rows("cut"), 0);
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

test("a worker deletes old markers in batches, and warns once of direct calls", async () => {
  await pool.query(`INSERT INTO ticketrail_inbox (key, state, changed_at)
    SELECT '|old ' || n, 'done', now() - interval '2 hours' FROM generate_series(1, 10001) AS n
    UNION ALL VALUES ('a step', 'done', now() - interval '2 hours')`);
  const keys = async () => (await pool.query<{ key: string }>("SELECT key FROM ticketrail_inbox ORDER BY key LIMIT 3")).rows;
  const queue = client.queue("marked");
  const { id } = await queue.send(1);
  assert.deepEqual(warnings, []);
  const handler = async () => void (await Promise.all([client.queue("direct").send(1), client.queue("direct").send(2)]));
  await during(
    (signal) => queue.workInTransaction(new PostgresInbox(pool, { keepMarkersMs: 3_600_000 }), handler, { signal }),
    () =>
      until(
        "the step and the new marker",
        async () => (await keys()).map(({ key }) => key.replace(/\d+$/, "")).join() === `a step,|default|marked|${id}|`,
      ),
  );
  assert.equal(warnings.length, 1);
  assert.match(warnings.join(), /a direct call inside a transaction takes effect even if the transaction rolls back/);
});
