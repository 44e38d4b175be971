import assert from "node:assert/strict";
import { after, describe, it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { Participant, PostgresInbox, type TransactionHandler } from "@ticketrail/client";
import { TestServer } from "@ticketrail/client/testing";
import pg from "pg";

import { beginUndo, orAssumed, orPruned, type State } from "../src/saga/record.js";
import { startPostgres } from "./database.js";
import { during, QUIET, until } from "./support.js";

const [database, server] = await Promise.all([startPostgres("LATIN1"), TestServer.start()]);
const pool = new pg.Pool({ connectionString: database.url });
after(() => pool.end().finally(database.stop));
await pool.query("CREATE TABLE effects (id text)");
after(() => server.stop());
const client = server.client(QUIET);
const inbox = new PostgresInbox(pool);
await Promise.all([inbox.createTable(), inbox.createTable(), inbox.createTable()]);

/** Runs a saga of one step with one attempt. Returns its phase, and its timeline. */
async function runSaga(name: string, id: string, timeoutMs: number, handler: TransactionHandler<unknown, pg.PoolClient>) {
  await server.apply(`sagas: { ${name}: { deadline: 10m, steps: [{ name: s, queue: ${name}, retry: { max_attempts: 1 } }] } }`);
  await client.saga(name).start(id, {});
  const saga = await during(
    (signal) => new Participant(client, inbox, { timeoutMs }).stepInTransaction(name, handler).run({ signal }),
    () => client.saga(name).wait(id),
  );
  return { phase: saga?.phase, timeline: await server.rail(["saga", "show", name, id]) };
}

async function column(sql: string): Promise<unknown[]> {
  return (await pool.query({ text: sql, rowMode: "array" })).rows.flat() as unknown[];
}

describe("an inbox in PostgreSQL", { concurrency: true }, () => {
  it("escapes a key only if the database's encoding lacks one of its characters", async () => {
    for (const id of ["é", "é🧀"]) assert.equal((await runSaga("keys", id, 60_000, () => undefined)).phase, "completed");
    const keys = await column("SELECT key FROM ticketrail_inbox WHERE key LIKE '%|keys|s|do|%' ORDER BY length(key)");
    assert.deepEqual(keys, ["default|keys|s|do|é", String.raw`\default|keys|s|do|\u{e9}\u{1f9c0}`]);
  });

  it("counts a swallowed error of a statement as the handler's failure", async () => {
    const { timeline } = await runSaga("swallows", "1", 60_000, async (_, __, db) => {
      await db.query("INSERT INTO effects VALUES ('swallows')");
      await db.query("SELECT 1 / 0").catch(() => undefined);
    });
    assert.match(timeline, /ROLLED_BACK.*an earlier statement/s);
    assert.deepEqual(await column("SELECT id FROM effects WHERE id = 'swallows'"), []);
  });

  it("rolls back a busy handler at its timeout", async () => {
    let wasCut = false;
    const { timeline } = await runSaga("late", "1", 2_000, async (_, __, db) => {
      while (!wasCut)
        await db.query("INSERT INTO effects VALUES ('late')").then(
          () => sleep(20),
          () => (wasCut = true),
        );
    });
    assert.match(timeline, /TIMEOUT/);
    assert.deepEqual([wasCut, await column("SELECT id FROM effects WHERE id = 'late'")], [true, []]);
  });

  it("cancels a running statement at the timeout", async () => {
    const { timeline } = await runSaga("sleeps", "1", 2_000, (_, __, db) => db.query("SELECT pg_sleep(600)"));
    assert.match(timeline, /TIMEOUT/);
    const sleeping = "SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
    await until("the end of the statement", async () => (await column(sleeping)).length === 0);
  });

  it("ends the connection of a handler that outlasts the drain", async () => {
    await server.apply("sagas: { deaf: { deadline: 10m, steps: [{ name: s, queue: deaf }] } }");
    await client.saga("deaf").start("1", {});
    const own = new pg.Pool(pool.options);
    let hasBegun = false;
    const participant = new Participant(client, new PostgresInbox(own), { timeoutMs: 600_000 });
    participant.stepInTransaction("deaf", async (_, __, db) => {
      await db.query("INSERT INTO effects VALUES ('deaf')");
      hasBegun = true;
      await new Promise(() => undefined);
    });
    await during(
      (signal) => participant.run({ signal, drainMs: 0 }),
      () => until("the handler", () => hasBegun),
    );
    await until("the end of the connection", () => own.totalCount === 0);
    await own.end();
    assert.deepEqual(await column("SELECT id FROM effects WHERE id = 'deaf'"), []);
  });
});

it("workers leave a connection of their pool, and lease only what can start", async (t) => {
  const small = new pg.Pool({ connectionString: database.url, max: 3 });
  t.after(() => small.end());
  const [first, second] = [client.queue("first"), client.queue("second")];
  for (const queue of [first, second]) await queue.sendMany(Array.from({ length: 8 }, (_, body) => ({ body })));
  let [begun, mayEnd] = [0, false];
  const handler = async () => {
    await small.query("SELECT");
    begun++;
    await until("the count", () => mayEnd);
  };
  const workOn = (queue: typeof first) => (signal: AbortSignal) =>
    queue.workInTransaction(new PostgresInbox(small), handler, { signal });
  await during(workOn(first), async () => {
    await until("two handlers", () => begun >= 2);
    await during(workOn(second), async () => {
      assert.deepEqual([(await first.counts()).leased, (await second.counts()).leased], [2, 0]);
      mayEnd = true;
      await until("all handlers", () => begun === 16);
    });
  });
});

it("an inbox forgets old steps, and those that did not end much later", async () => {
  await pool.query(`INSERT INTO ticketrail_inbox (key, state, changed_at) VALUES
    ('old a', 'done', now() - interval '31 days'), ('old b', 'done', now() - interval '29 days'),
    ('old c', 'begun', now() - interval '31 days'), ('old d', 'begun', now() - interval '401 days'),
    ('old |d|s|saga|1', 'done', now() - interval '31 days'), ('old |d|s|undo@7|1', 'done', now() - interval '31 days'),
    ('|marker', 'done', now() - interval '31 days')`);
  assert.equal(await inbox.forget(30 * 86_400_000), 2);
  assert.deepEqual(await column("SELECT key FROM ticketrail_inbox WHERE key LIKE 'old %' ORDER BY key"), ["old b", "old c"]);
});

it("only a record that is missing or has failed gives way to an assumed state", () => {
  const result = Uint8Array.of(7);
  const undo = (state?: State) =>
    beginUndo(1)(orAssumed(state && { state, epoch: 4, changedAt: 0 }, { name: "done", result }, 0), 0)[1];
  assert.deepEqual(undo(), { is: "call", epoch: 1, result });
  assert.deepEqual(undo({ name: "failed" }), { is: "call", epoch: 5, result });
  assert.deepEqual(undo({ name: "undone" }), { is: "nothing" });
});

it("an undo without a record is in doubt only if that may have been pruned", () => {
  const undo = (startedAt: number, now: number) => beginUndo(1)(orPruned(undefined, startedAt, now), now)[1].is;
  const days400 = 400 * 86_400_000;
  assert.deepEqual([undo(0, days400 + 1), undo(0, days400)], ["inDoubt", "nothing"]);
});
