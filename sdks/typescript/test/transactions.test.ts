// What becomes of each attribute of a transaction, with `pg`: in a marked handler, a step and an undo. The ORMs are in orms/.

import assert from "node:assert/strict";
import { after, describe, it } from "node:test";

import { installSchema, PostgresInbox, TaskError, type Hook, type Isolation } from "@ticketrail/client";
import { TestServer } from "@ticketrail/client/testing";
import pg from "pg";

import { RUNNERS, type Declaration, type Runner } from "./application.js";
import { startPostgres } from "./database.js";
import { during, QUIET, until } from "./support.js";

const [database, server] = await Promise.all([startPostgres(), TestServer.start()]);
const pool = new pg.Pool({ connectionString: database.url });
const strict = new pg.Pool({ connectionString: database.url, options: "-c default_transaction_isolation=serializable" });
const second = new pg.Pool({ connectionString: database.url.replace(/postgres$/, "second") });
after(() => Promise.all([server.stop(), pool.end(), strict.end(), second.end()]).finally(database.stop));
await installSchema(pool);
await pool.query("CREATE TABLE effects (name text)");
await pool.query("CREATE DATABASE second");
await pool.query(`CREATE ROLE visitor; CREATE SCHEMA tenant AUTHORIZATION visitor;
  SET LOCAL search_path TO tenant; ${PostgresInbox.schema};
  SET LOCAL ROLE visitor;
  CREATE TABLE pairs (n int UNIQUE INITIALLY DEFERRED);
  CREATE TABLE seats (name text);
  CREATE TABLE audit (name text, who text);
  CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS
    'BEGIN INSERT INTO audit VALUES (NEW.name, current_user); RETURN NULL; END';
  CREATE CONSTRAINT TRIGGER audit AFTER INSERT ON seats INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION audit()`);
const sender = server.client(QUIET);

type Work = (db: pg.PoolClient, queue: string) => Promise<unknown>;

async function scalar(db: pg.Pool | pg.PoolClient, sql: string, ...values: unknown[]): Promise<unknown> {
  return (await db.query<unknown[]>({ text: sql, values, rowMode: "array" })).rows[0]?.[0];
}

const write: Work = async (db, queue) => {
  await db.query("INSERT INTO effects VALUES ($1)", [queue]);
  await sender.outbox(db).queue(queue).send(1);
};

let serial = 0;

/** Runs `work` as a handler, a step and an undo. Each must have this outcome: its failure, or its effects and outbox rows. */
async function expectOf(run: Runner, expected: RegExp, work: Work, inbox = new PostgresInbox(pool), timeoutMs?: number) {
  const name = `t${++serial}`;
  const undone = `[{ name: a, queue: ${name}.first, undo: ${name}.undo }, { name: b, queue: ${name}.fails }]`;
  await server.apply(`sagas:
    ${name}-step: { deadline: 1h, steps: [{ name: a, queue: ${name}.step }] }
    ${name}-undo: { deadline: 1h, steps: ${undone} }`);
  const failures = new Map<string, string>();
  const hook: Hook = {
    async handle({ queue }, next) {
      const failure = await next().then(
        () => "",
        (error: TaskError) => `${error.code} ${error.message}`,
      );
      if (!failures.has(queue)) failures.set(queue, failure);
      if (failure)
        throw queue.endsWith(".fails") ? TaskError.noEffect("NO", "") : TaskError.retry("NO", "", { delayMs: 600_000 });
    },
  };
  const tested = (["handler", "step", "undo"] as const).map((kind): Declaration => {
    const queue = `${name}.${kind}`;
    return { kind, queue, handler: async (_, __, db) => void (await work(db, queue)) };
  });
  const declarations: Declaration[] = [
    ...tested,
    { kind: "step", queue: `${name}.first`, handler: () => undefined },
    { kind: "step", queue: `${name}.fails`, handler: () => Promise.reject(TaskError.noEffect("NO", "")) },
  ];
  const client = { ...QUIET, addresses: server.address, env: {}, hooks: [hook] };
  await run({ client, inbox, transaction: true, timeoutMs, declarations }, async () => {
    await sender.commit({
      enqueue: [{ queue: `${name}.handler`, body: 1 }],
      start: ["step", "undo"].map((kind) => ({ definition: `${name}-${kind}`, id: "1", input: 1 })),
    });
    await until("three outcomes", () => tested.every(({ queue }) => failures.has(queue)));
  });
  for (const { queue } of tested) {
    const effects = await scalar(pool, "SELECT count(*) FROM effects WHERE name = $1", queue);
    const rows = await scalar(pool, "SELECT count(*) FROM ticketrail_outbox WHERE queue = $1", `@queue ${queue}`);
    assert.match(`${String(effects)} ${String(rows)} ${failures.get(queue)}`.trim(), expected, queue);
  }
}

const [COMMITTED, failed] = [/^1 1$/, (text: string) => new RegExp(`^0 0 .*${text}`)];

const at =
  (level: Isolation): Work =>
  async (db, queue) => {
    assert.equal(await scalar(db, "SHOW transaction_isolation"), level);
    await write(db, queue);
  };

for (const [column, run] of RUNNERS) {
  describe(column, () => {
    it("has the isolation level of the pool, or of the option", async () => {
      await expectOf(run, COMMITTED, at("serializable"), new PostgresInbox(strict));
      await expectOf(run, COMMITTED, at("repeatable read"), new PostgresInbox(pool, { isolation: "repeatable read" }));
    });

    it("keeps a read-only transaction read-only, and takes that for no outage", async () => {
      await expectOf(run, failed("25006 .*read-only"), async (db, queue) => {
        await db.query("BEGIN READ ONLY");
        await db.query("COMMIT");
        await write(db, queue);
        await assert.rejects(db.query("SET TRANSACTION READ ONLY"), /write its record/);
        await db.query("BEGIN READ ONLY");
        await write(db, queue);
      });
    });

    it("keeps the timeout of a statement", async () => {
      await expectOf(run, failed("57014"), async (db, queue) => {
        await write(db, queue);
        await db.query("SET LOCAL statement_timeout = 1");
        await db.query("SELECT pg_sleep(60)");
      });
    });

    it("turns a nested transaction into a savepoint, unless it needs a stronger level", async () => {
      await expectOf(run, COMMITTED, async (db, queue) => {
        for (const end of ["ROLLBACK", "COMMIT"]) {
          await db.query("BEGIN ISOLATION LEVEL READ COMMITTED");
          await write(db, queue);
          await db.query(end);
        }
        for (const sql of ["BEGIN ISOLATION LEVEL REPEATABLE READ", "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE"]) {
          await assert.rejects(db.query(sql), /option isolation/);
        }
      });
    });

    it("keeps a handler's path and role for its deferred triggers, and not for the inbox", async () => {
      for (const role of ["NONE", "visitor"]) {
        await expectOf(run, COMMITTED, async (db, queue) => {
          await write(db, queue);
          await db.query(`SET LOCAL search_path TO tenant, public; SET LOCAL ROLE ${role}`);
          await db.query("INSERT INTO seats VALUES ($1)", [queue]);
        });
        const audited = "SELECT array_agg(who) FROM tenant.audit WHERE starts_with(name, $1)";
        assert.deepEqual(await scalar(pool, audited, `t${serial}.`), Array(3).fill(role === "NONE" ? "test" : role));
      }
      assert.equal(await scalar(pool, "SELECT count(*) FROM tenant.ticketrail_inbox"), "0");
    });

    it("leaves each record in the same inbox after a handler has set the path of its session", async (t) => {
      const single = new pg.Pool({ connectionString: database.url, max: 1 });
      t.after(() => single.end());
      for (const sql of ["SET search_path TO tenant, public", "RESET ALL; SET search_path TO tenant, public"]) {
        await expectOf(run, COMMITTED, (db, queue) => db.query(sql).then(() => write(db, queue)), new PostgresInbox(single));
        assert.equal(await scalar(single, "SHOW search_path"), '"$user", public');
      }
      assert.equal(await scalar(pool, "SELECT count(*) FROM tenant.ticketrail_inbox"), "0");
    });

    it("gives a connection back with the path that its pool has set", async (t) => {
      const single = new pg.Pool({ connectionString: database.url, max: 1, idleTimeoutMillis: 0 });
      t.after(() => single.end());
      await single.query("SET search_path TO public");
      for (const sql of ["SET search_path TO tenant", "SET search_path TO tenant; SET LOCAL search_path TO public"]) {
        await expectOf(run, COMMITTED, (db, queue) => write(db, queue).then(() => db.query(sql)), new PostgresInbox(single));
        assert.equal(await scalar(single, "SHOW search_path"), "public");
      }
      assert.equal(await scalar(pool, "SELECT count(*) FROM tenant.ticketrail_inbox"), "0");
    });

    it("refuses LOCK TABLE at REPEATABLE READ", async () => {
      const locking: Work = (db, queue) => db.query("LOCK TABLE tenant.pairs").then(() => write(db, queue));
      const inbox = new PostgresInbox(pool, { isolation: "repeatable read" });
      await expectOf(run, failed("25001 expected no LOCK TABLE"), locking, inbox);
      await expectOf(run, COMMITTED, locking);
    });

    it("takes a broken deferred constraint for the handler's failure", async () => {
      for (const path of ["public", "tenant"]) {
        await expectOf(run, failed("23505"), async (db, queue) => {
          await write(db, queue);
          await db.query(`SET LOCAL search_path TO ${path}`);
          await db.query("INSERT INTO tenant.pairs VALUES (1), (1)");
        });
      }
    });

    it("refuses the outbox in a second database that has none", async () => {
      await expectOf(run, failed("ticketrail_outbox.*installSchema"), async (db, queue) => {
        await write(db, queue);
        const other = await second.connect();
        await other.query("BEGIN");
        await sender
          .outbox(other)
          .queue(queue)
          .send(1)
          .finally(() => other.release(true));
      });
    });

    it("writes no row in a transaction that has ended", async () => {
      await expectOf(run, failed("expected an open transaction"), async (db, queue) => {
        await write(db, queue);
        await db.query("SELECT 1; ROLLBACK");
        await sender.outbox(db).queue(queue).send(1);
      });
    });
  });
}

describe("a serialization failure", () => {
  const run = RUNNERS[0]![1];

  it("runs the transaction again, even if the handler hides or wraps it", async () => {
    const runs = new Map<string, number>();
    const work: Work = async (db, queue) => {
      const count = runs.set(queue, (runs.get(queue) ?? 0) + 1).get(queue) ?? 0;
      await write(db, queue);
      if (count > 2) return;
      await db.query("DO 'BEGIN RAISE serialization_failure; END'").catch(() => {
        if (count === 2) throw TaskError.permanent("SOLD_OUT", "");
      });
    };
    await expectOf(run, COMMITTED, work);
    assert.deepEqual([...runs.values()], [3, 3, 3]);
  });

  it("does not come from the inbox itself", async () => {
    const [queue, count] = [sender.queue("unrelated"), 8];
    await queue.sendMany(Array.from({ length: count }, (_, body) => ({ body })));
    let runs = 0;
    const overlap = async () => {
      runs++;
      await until("all handlers", () => runs >= count);
    };
    await during(
      (signal) => queue.workInTransaction(new PostgresInbox(strict), overlap, { signal, concurrency: count }),
      () => until("all acks", async () => Object.values(await queue.counts()).every((left) => left === 0)),
    );
    assert.equal(runs, count);
  });

  it("is a failure after twenty runs", async () => {
    let runs = 0;
    await expectOf(run, failed("40001"), (db) => (runs++, db.query("DO 'BEGIN RAISE serialization_failure; END'")));
    assert.equal(runs, 60);
  });
});

it("an install hides no inbox, and only warns while older tables are in use", async (t) => {
  await pool.query("CREATE DATABASE older");
  const connectionString = database.url.replace(/postgres$/, "older");
  const own = new pg.Pool({ connectionString, statement_timeout: 1_000, options: "-c search_path=app,public" });
  const writer = new pg.Client({ connectionString });
  await writer.connect();
  try {
    const warn = t.mock.method(console, "warn", () => undefined);
    await installSchema(writer);
    assert.equal(warn.mock.callCount(), 0);
    await writer.query(
      "DROP INDEX ticketrail_inbox_age; DROP TRIGGER ticketrail_outbox_order ON ticketrail_outbox; CREATE SCHEMA app",
    );
    await writer.query("BEGIN; DELETE FROM ticketrail_inbox; DELETE FROM ticketrail_outbox");
    // As with an ORM, no notice of PostgreSQL comes through this.
    await installSchema({ query: (text, values) => own.query(text, values) });
    assert.match(
      warn.mock.calls.map((call) => String(call.arguments[0])).join(),
      /inbox is pruned without an index.*outbox is not upgraded/,
    );
    await writer.query("COMMIT");
    await installSchema(own);
    const homes = "SELECT array_agg(relnamespace::regnamespace::text) FROM pg_class WHERE relname = ANY ($1)";
    assert.deepEqual(await scalar(own, homes, ["ticketrail_inbox", "ticketrail_inbox_age"]), ["public", "public"]);
  } finally {
    await Promise.all([own.end(), writer.end()]);
  }
});

it("an unknown isolation level is refused", () => {
  assert.throws(() => new PostgresInbox(pool, { isolation: "snapshot" as Isolation }), /as isolation, but got snapshot/);
});

it("the inboxes of a pool share one listener", () => {
  const own = new pg.Pool({ connectionString: database.url });
  for (let n = 0; n < 12; n++) new PostgresInbox(own).withOrm((run) => run(undefined));
  assert.equal(own.listenerCount("error"), 1);
});
