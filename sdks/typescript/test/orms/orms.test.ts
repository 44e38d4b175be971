// The outbox and the inbox with the real drivers and ORMs. `tasks test-shop` runs this.

import assert from "node:assert/strict";
import { after, before, describe, it, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";

import {
  installSchema,
  Participant,
  PostgresInbox,
  TaskError,
  withCommit,
  type Database,
  type MarkedHandler,
  type MessageResult,
  type WorkOptions,
} from "@ticketrail/client";
import { TestServer } from "@ticketrail/client/testing";
import createKnex, { type Knex } from "knex";
import { CompiledQuery, Kysely, PostgresDialect, type DatabaseConnection } from "kysely";
import pg from "pg";

import { url, withDrizzle, withKnex, withKysely, withPg, withPrisma, withTypeOrm, type Orm } from "./orms.js";

const pool = new pg.Pool({ connectionString: url });
await pool.query("CREATE TABLE effects (id serial PRIMARY KEY, name text NOT NULL)");
await pool.query("CREATE DATABASE second");
const secondUrl = Object.assign(new URL(url ?? ""), { pathname: "/second" }).href;
const server = await TestServer.start({ databaseUrl: url });
after(() => server.stop().finally(() => pool.end()));
const client = server.client({ logger: { warn: () => undefined } });

async function count(from: string, value: string): Promise<number> {
  return Number((await pool.query(`SELECT count(*) FROM ${from} = $1`, [value])).rows[0].count);
}

const effects = (name: string) => count("effects WHERE name", name);
const rows = (queue: string) => count("ticketrail_outbox WHERE queue", `@queue ${queue}`);

async function until(holds: () => boolean | Promise<boolean>): Promise<void> {
  for (const deadline = Date.now() + 60_000; !(await holds()); await sleep(20))
    assert.ok(Date.now() < deadline, "the time is over");
}

async function during<T>(work: (signal: AbortSignal) => Promise<void>, meanwhile: () => Promise<T>): Promise<T> {
  const stop = new AbortController();
  return (await Promise.all([meanwhile().finally(() => stop.abort()), work(stop.signal)]))[0];
}

/** Has a handler in a transaction work on one message with one attempt, and returns the result. */
async function handled<Tx extends Database>(
  orm: Pick<Orm<Tx>, "inbox">,
  name: string,
  handler: MarkedHandler<unknown, Tx>,
  options?: WorkOptions<unknown>,
) {
  await server.apply(`queues: { ${name}: { outcome_retention: 1h, max_attempts: 1 } }`);
  const queue = client.queue(name);
  const sent = await queue.send({});
  const work = (signal: AbortSignal) => queue.workInTransaction(orm.inbox, handler, { ...options, signal });
  return during(work, () => queue.result(sent));
}

function failureOf(result: MessageResult | undefined): string {
  return result?.state === "deadLettered" ? `${result.code} ${result.text}` : "";
}

function suite<Tx extends Database>(name: string, open: (url?: string) => Orm<Tx> | Promise<Orm<Tx>>): void {
  let orm: Orm<Tx>;
  describe(name, () => {
    before(async () => installSchema((orm = await open()).root));
    after(() => orm.close());

    it("sends if the transaction commits", async () => {
      // A driver must not take the group for a time, or for a parameter.
      const [queue, group, body] = [`${name}.commit`, "2027-01-01T00:00:00.000Z", Uint8Array.of(0, 255, 63, 36, 49)];
      await orm.transaction((tx) => client.outbox(tx).queue(queue).send(body, { group }));
      const got: unknown[] = [];
      await during(
        (signal) =>
          client
            .queue<Uint8Array>(queue)
            .work((bytes, task) => void got.push([...bytes], task.group), { decode: "bytes", signal }),
        () => until(() => got.length > 0),
      );
      assert.deepEqual(got, [[...body], group]);
      assert.equal(await count(`ticketrail_outbox WHERE aggregate = '${group}' AND queue`, `@queue ${queue}`), 1);
    });

    it("sends nothing if it rolls back, also while the call is under way", async () => {
      const queue = `${name}.rollback`;
      let late: Promise<unknown> | undefined;
      const failing = orm.transaction(async (tx) => {
        await client.outbox(tx).queue(queue).send(1);
        late = client
          .outbox(tx)
          .queue(queue)
          .send(2)
          .catch(() => undefined);
        throw new Error("a late check");
      });
      await assert.rejects(failing, /a late check/);
      await late;
      assert.equal(await rows(queue), 0);
    });

    it("refuses what is no open transaction", async () => {
      const queue = `${name}.closed`;
      const ended: Database[] = [];
      await orm.transaction((tx) => Promise.resolve(void ended.push(tx)));
      for (const db of [orm.root, ...ended])
        await assert.rejects(client.outbox(db).queue(queue).send(1), /expected an open transaction.*await/);
      assert.equal(await rows(queue), 0);
    });

    it("writes no row after a ROLLBACK or a COMMIT in SQL", async () => {
      const queue = `${name}.raw`;
      for (const end of ["ROLLBACK", "COMMIT"]) {
        const sending = orm.transaction(async (tx) => {
          await orm.write(tx, queue);
          await orm.run(tx, end);
          await client.outbox(tx).queue(queue).send(1);
        });
        await assert.rejects(sending, /expected an open transaction/);
      }
      assert.equal(await rows(queue), 0);
    });

    it("keeps the ORM's isolation level, and runs again after a conflict", async () => {
      const [queue, numbers] = [client.queue(`${name}.seats`), ["0", "1", "2", "3"]];
      await server.apply(`
        queues: { ${queue.name}: { outcome_retention: 1h, max_attempts: 1 } }
        sagas: { ${name}-seats: { deadline: 10m, steps: [{ name: a, queue: ${name}.seat, retry: { max_attempts: 1 } }] } }`);
      // Under READ COMMITTED, all that come at once get the last seat.
      const sell = (seat: string) => async (_: unknown, __: unknown, tx: Tx) => {
        const isFree = `NOT EXISTS (SELECT FROM effects WHERE name = '${seat}')`;
        await orm.run(tx, `INSERT INTO effects (name) SELECT '${seat}' WHERE ${isFree}`);
        await orm.run(tx, "INSERT INTO effects (name) SELECT current_setting('transaction_isolation') FROM pg_sleep(0.05)");
      };
      const [inbox, sagas, before] = [orm.inboxIn("serializable"), client.saga(`${name}-seats`), await effects("serializable")];
      const participant = new Participant(client, inbox).stepInTransaction(`${name}.seat`, sell(`${name}.step`));
      const [sent] = await Promise.all([
        Promise.all(numbers.map((n) => queue.send(n))),
        ...numbers.map((n) => sagas.start(n, n)),
      ]);
      const ended = await during(
        async (signal) =>
          void (await Promise.all([queue.workInTransaction(inbox, sell(queue.name), { signal }), participant.run({ signal })])),
        () =>
          Promise.all([
            ...sent.map((one) => queue.result(one).then((result) => result?.state)),
            ...numbers.map((n) => sagas.wait(n).then((saga) => saga?.phase)),
          ]),
      );
      assert.deepEqual(new Set(ended), new Set(["acked", "completed"]));
      assert.deepEqual(
        [await effects(queue.name), await effects(`${name}.step`), await effects("serializable")],
        [1, 1, before + 8],
      );
      await orm.transaction((tx) => client.outbox(tx).queue(`${name}.strict`).send(1, { group: "g" }), "serializable");
      assert.equal(await rows(`${name}.strict`), 1);
    });

    it("refuses a nested transaction that needs a stronger level", async () => {
      const { nest } = orm;
      if (!nest) {
        const nesting = (_: unknown, __: unknown, tx: Tx) => (tx as unknown as Kysely<unknown>).transaction();
        return assert.match(failureOf(await handled(orm, `${name}.nested`, nesting)), /not supported/);
      }
      for (const [inbox, expected] of [
        [orm.inbox, 1],
        [orm.inboxIn("serializable"), 3],
      ] as const) {
        const [queue, refusals] = [`${name}.nested-${expected}`, [] as unknown[]];
        const write = async (tx: Tx) => void (await orm.write(tx, queue));
        const strictly = async (tx: Tx) =>
          void (await nest(tx, write, "serializable").then(undefined, (error) => refusals.push(error)));
        const result = await handled({ ...orm, inbox }, queue, async (_, __, tx) => {
          await write(tx);
          await strictly(tx);
          await nest(tx, strictly);
        });
        assert.deepEqual([failureOf(result), await effects(queue), refusals.length], ["", expected, 3 - expected]);
        for (const error of refusals) assert.match(String(error), /but got serializable/);
      }
      // The application's own transactions are as before.
      await orm.transaction(async (tx) => void (await orm.run(tx, "SELECT 1")), "serializable");
    });

    it("keeps the ORM's transaction read-only", async () => {
      const [reading, queue] = [{ ...orm, inbox: orm.inboxIn("readOnly") }, `${name}.reads`];
      assert.equal((await handled(reading, queue, (_, __, tx) => orm.run(tx, "SELECT 1").then(() => undefined)))?.state, "acked");
      assert.match(
        failureOf(await handled(reading, queue, async (_, __, tx) => void (await orm.write(tx, queue)))),
        /^25006 .*read-only/,
      );
      const refused = await orm
        .transaction((tx) => client.outbox(tx).queue(queue).send(1), "readOnly")
        .catch((error: unknown) => error);
      assert.match(inspect(refused, { depth: 9 }), /read-only/);
    });

    it("keeps the timeout of a statement", async () => {
      const queue = `${name}.slow`;
      const result = await handled(orm, queue, async (_, __, tx) => {
        await client.outbox(tx).queue(queue).send(1);
        await orm.run(tx, "SET LOCAL statement_timeout = 20");
        await orm.run(tx, "SELECT pg_sleep(60)");
      });
      assert.deepEqual([/statement timeout/.test(failureOf(result)), await rows(queue)], [true, 0]);
    });

    it("refuses an ORM on a second database", async (t) => {
      const [other, queue] = [await open(secondUrl), `${name}.second`];
      t.after(() => other.close());
      await assert.rejects(
        other.transaction((tx) => client.outbox(tx).queue(queue).send(1)),
        /ticketrail_outbox.*installSchema/,
      );
      // Knex's own inbox is in the first database, and hands it a connection.
      const inbox = name === "knex" ? other.inbox : new PostgresInbox(pool).withOrm<Tx>((run) => other.transaction(run));
      assert.match(
        failureOf(await handled({ ...other, inbox }, queue, () => assert.fail("it ran"))),
        /^ROLLED_BACK .*(one pool|for second)/,
      );
    });

    it("stays on its side of a savepoint", async () => {
      const [inside, before] = [`${name}.inside`, `${name}.before`];
      await orm.transaction(async (tx) => {
        await Promise.all([client.outbox(tx).queue(before).send(1), orm.run(tx, "SAVEPOINT s")]);
        await Promise.all([client.outbox(tx).queue(inside).send(1), orm.run(tx, "ROLLBACK TO s")]);
      });
      assert.deepEqual([await rows(before), await rows(inside)], [1, 0]);
    });

    it("keeps the body out of its errors", async () => {
      const faults = {
        "SET LOCAL search_path = none": /ticketrail_outbox.*installSchema/,
        "SET TRANSACTION READ ONLY": /read-only/,
      };
      for (const [sql, expected] of Object.entries(faults)) {
        const failing = orm.transaction(async (tx) => {
          await orm.run(tx, sql);
          await client.outbox(tx).queue("q").send("x".repeat(99));
        });
        const shown = inspect(await failing.catch((error: unknown) => error), { depth: 9 });
        assert.match(shown, expected);
        assert.doesNotMatch(shown, /xxxxxx|eHh4eHh4|78 ?78 ?78/);
      }
    });

    it("tells a handler that has caught an error of the database", async () => {
      const queue = `${name}.caught`;
      const result = await handled(orm, queue, async (_, __, tx) => {
        await orm.write(tx, queue);
        await orm.run(tx, "SELECT 1 / 0").catch(() => undefined);
      });
      assert.match(failureOf(result), /^ROLLED_BACK an earlier statement.*savepoint.*division by zero/);
      assert.equal(await effects(queue), 0);
    });

    it("commits a handler's changes and its outbox with the marker", async () => {
      const queue = `${name}.marked`;
      const result = await handled(orm, queue, async (_, __, tx) => {
        await orm.write(tx, queue);
        await client.outbox(tx).queue(`${queue}.next`).send(1);
        return { seenOutside: await effects(queue) };
      });
      assert.deepEqual(result, { state: "acked", output: { seenOutside: 0 } });
      const marked = "effects JOIN ticketrail_inbox inbox ON key LIKE '%|' || name || '|%' WHERE name";
      assert.deepEqual([await count(marked, queue), await rows(`${queue}.next`)], [1, 1]);
    });

    it("rolls them back if the marker cannot be written", async () => {
      const queue = `${name}.unmarked`;
      const result = await handled(orm, queue, async (_, __, tx) => {
        await orm.write(tx, queue);
        return withCommit({ enqueue: [{ queue, body: "x".repeat(1 << 20) }] });
      });
      assert.deepEqual([result?.state === "deadLettered" && result.code, await effects(queue)], ["COMMIT", 0]);
    });

    it("keeps the verdict of a handler that fails, and none of its changes", async () => {
      const queue = `${name}.fails`;
      const result = await handled(orm, queue, async (_, __, tx) => {
        await orm.write(tx, queue);
        throw TaskError.permanent("NO", "never");
      });
      assert.deepEqual([result, await effects(queue)], [{ state: "deadLettered", code: "NO", text: "never" }, 0]);
    });

    it("lets no handler write after its timeout", async () => {
      const queue = `${name}.late`;
      let wasRefused = false;
      const handler: MarkedHandler<unknown, Tx> = async (_, task, tx) => {
        await until(() => task.signal.aborted);
        await orm.write(tx, queue).then(undefined, () => (wasRefused = true));
      };
      const result = await handled(orm, queue, handler, { timeoutMs: 1_000 });
      assert.deepEqual([result?.state === "deadLettered" && result.code, wasRefused, await effects(queue)], ["TIMEOUT", true, 0]);
    });

    it("holds a message whose connection is lost", async () => {
      const queue = `${name}.lost`;
      const result = await handled(orm, queue, async (_, task, tx) => {
        await orm.write(tx, queue);
        if (task.receiveCount > 1) return;
        await pool.query("SELECT pg_terminate_backend(pid, 60000) FROM pg_locks WHERE relation = 'effects'::regclass");
        await orm.write(tx, queue);
      });
      assert.deepEqual([result?.state, await effects(queue)], ["acked", 1]);
    });

    it("gives each of many steps and undos its own transaction", async () => {
      const steps = `[{ name: a, queue: ${name}.do, undo: ${name}.undo }, { name: b, queue: ${name}.end }]`;
      await server.apply(`sagas: { ${name}: { deadline: 10m, steps: ${steps} } }`);
      const participant = new Participant(client, orm.inbox)
        .stepInTransaction(`${name}.do`, async (_, __, tx) => void (await orm.write(tx, `${name}.do`)))
        .undoInTransaction(`${name}.undo`, async (_, __, tx) => void (await orm.write(tx, `${name}.undo`)))
        .stepInTransaction(`${name}.end`, async (n: number, _, tx) => {
          await orm.write(tx, `${name}.end`);
          if (n % 2 === 1) throw TaskError.noEffect("ODD", "");
        });
      const [sagas, numbers] = [client.saga(name), [...Array(12).keys()]];
      await Promise.all(numbers.map((n) => sagas.start(String(n), n)));
      await during(
        (signal) => participant.run({ signal }),
        () => Promise.all(numbers.map((n) => sagas.wait(String(n)))),
      );
      assert.deepEqual(await Promise.all(["do", "undo", "end"].map((kind) => effects(`${name}.${kind}`))), [12, 6, 6]);
    });
  });
}

suite("pg", withPg);
suite("typeorm", withTypeOrm);
suite("drizzle", withDrizzle);
suite("kysely", withKysely);
suite("knex", withKnex);
suite("prisma", withPrisma);

it("Prisma's own timeout rolls a handler back", async (t) => {
  const orm = withPrisma(url, 500);
  t.after(() => orm.close());
  const result = await handled(orm, "prisma.expires", async (_, __, tx) => {
    await orm.write(tx, "prisma.expires");
    await until(() =>
      orm.run(tx, "SELECT 1").then(
        () => false,
        () => true,
      ),
    );
  });
  assert.deepEqual([/expired|already closed/.test(failureOf(result)), await effects("prisma.expires")], [true, 0]);
});

it("a transaction of Prisma's own engine, which uses the extended protocol, is told from none", async (t) => {
  const db = await pool.connect();
  t.after(() => db.release(true));
  const tx = {
    [Symbol.for("prisma.client.transaction.id")]: "1",
    $queryRawUnsafe: (text: string) => db.query(Object.assign({ text }, { queryMode: "extended" })),
  };
  await db.query("BEGIN");
  await client.outbox(tx).queue("engine").send(1);
  await db.query("COMMIT");
  await assert.rejects(client.outbox(tx).queue("engine").send(1), /expected an open transaction/);
  assert.equal(await rows("engine"), 1);
});

it("a handler that rolls back Knex's transaction is not marked as done", async (t) => {
  const orm = withKnex();
  t.after(() => orm.close());
  const result = await handled(orm, "knex.own", async (_, __, tx) => void (await tx.rollback()));
  assert.equal(result?.state === "deadLettered" && result.code, "ROLLED_BACK");
});

/** A Knex of its own beside the inbox's pool. `first` runs in its transaction before the handler. */
function knexWith(t: TestContext, config: Knex.Config, first = "SELECT", own = pool): Orm<Knex.Transaction> {
  const [orm, knex] = [withKnex(), createKnex({ client: "pg", ...config })];
  t.after(() => Promise.all([orm.close(), knex.destroy()]));
  const inbox = new PostgresInbox(own).withOrm<Knex.Transaction>((run, connection) =>
    knex.transaction((tx) => tx.raw(first).then(() => run(tx)), { connection }),
  );
  return { ...orm, inbox };
}

it("a handler has Knex's searchPath unless withOrm sets one, and still finds the outbox", async (t) => {
  await pool.query(`CREATE SCHEMA "Tenant"; CREATE TABLE "Tenant".effects (name text)`);
  for (const [queue, config, first] of [
    ["knex.path", { connection: url, searchPath: ["Tenant"] }, undefined],
    ["knex.bare", { searchPath: "Tenant" }, undefined],
    ["knex.tenant", { connection: url, searchPath: "public" }, `SET LOCAL search_path TO "Tenant", public`],
  ] as const) {
    const orm = knexWith(t, config, first);
    const result = await handled(orm, queue, async (_, __, tx) => {
      await orm.write(tx, queue);
      await client.outbox(tx).queue(`${queue}.next`).send(1);
    });
    const written = [await count(`"Tenant".effects WHERE name`, queue), await effects(queue), await rows(`${queue}.next`)];
    assert.deepEqual([failureOf(result), ...written], ["", 1, 0, 1], queue);
  }
});

it("what Kysely's connect hooks set is honoured or refused", async (t) => {
  await pool.query(`CREATE SCHEMA kysely; SET LOCAL search_path TO kysely; ${PostgresInbox.schema}`);
  let serial = 0;
  for (const hook of ["onCreateConnection", "onReserveConnection"]) {
    for (const [setting, expected, isolation] of [
      ["default_transaction_isolation TO serializable", /^serializable$/],
      ["default_transaction_isolation TO 'repeatable read'", /^repeatable read$/],
      ["default_transaction_isolation TO 'repeatable read'", /^read committed$/, "read committed"],
      ["search_path TO none, public", /^read committed$/],
      ["default_transaction_read_only TO on", /^25006 /],
      ["search_path TO kysely, public", /^ROLLED_BACK .*set the search_path on the pool/],
    ] as const) {
      const own = new pg.Pool({ connectionString: url });
      t.after(() => own.end());
      const set = (connection: DatabaseConnection) => connection.executeQuery(CompiledQuery.raw(`SET ${setting}`));
      const db = new Kysely<object>({ dialect: new PostgresDialect({ pool: own, [hook]: set }) });
      const inbox = new PostgresInbox(own, { isolation }).withOrm<Kysely<object>>((run) => db.transaction().execute(run));
      const write = "INSERT INTO effects (name) VALUES ('hooked') RETURNING current_setting('transaction_isolation') AS level";
      let level = "";
      // The application may have used the connection already.
      if (setting.startsWith("search_path")) await db.executeQuery(CompiledQuery.raw("SELECT 1"));
      const result = await handled({ inbox }, `kysely.hook-${++serial}`, async (_, __, tx) => {
        level = ((await tx.executeQuery(CompiledQuery.raw(write))).rows[0] as { level: string }).level;
      });
      assert.match(failureOf(result) || level, expected, `${hook}: ${setting}`);
    }
  }
});

it("a Knex on a second database is refused, however it is set up", async (t) => {
  for (const [index, connection] of [{ connectionString: secondUrl }, () => ({ connectionString: secondUrl })].entries()) {
    const result = await handled(knexWith(t, { connection }), `knex.other-${index}`, () => assert.fail("it ran"));
    assert.match(failureOf(result), /^ROLLED_BACK .*set up for second/);
  }
});

it("a handler has the settings of Knex's connections, and else those of the inbox's pool", async (t) => {
  await pool.query("CREATE ROLE clerk");
  const own = new pg.Pool({ connectionString: url, options: "-c statement_timeout=50s -c lock_timeout=40s" });
  t.after(() => own.end());
  let connections = 0;
  const afterCreate = (db: pg.Client, done: () => void) => (
    connections++,
    db.query("SET statement_timeout = '30s'; SET ROLE clerk", done)
  );
  const options = "-c default_transaction_isolation=serializable -c default_transaction_read_only=on";
  const connection = { connectionString: url, options };
  const orm = knexWith(t, { connection, pool: { afterCreate } }, undefined, own);
  const names = ["transaction_isolation", "transaction_read_only", "statement_timeout", "lock_timeout", "role"];
  const sql = `SELECT ARRAY[${names.map((name) => `current_setting('${name}')`).join()}] AS all`;
  for (const queue of ["knex.first", "knex.again"]) {
    const result = await handled(orm, queue, async (_, __, tx) => (await tx.raw(sql)).rows[0].all);
    assert.deepEqual(result, { state: "acked", output: ["serializable", "on", "30s", "40s", "none"] });
  }
  assert.equal(connections, 1);
  assert.deepEqual((await own.query(sql)).rows[0].all.slice(0, 3), ["read committed", "off", "50s"]);
});

const PATH_AND_LEVEL = "SELECT ARRAY[current_schema()::text, current_setting('transaction_isolation')] AS all";
const SERIALIZABLE = "-c default_transaction_isolation=serializable";

it("a handler has what Knex's connectionPool opens with, and not what a request has set there", async (t) => {
  await pool.query("CREATE SCHEMA opened; CREATE SCHEMA request");
  const web = new pg.Pool({ connectionString: url, max: 1, options: `${SERIALIZABLE} -c search_path=opened` });
  const orm = knexWith(t, { connectionPool: web } as Knex.Config);
  t.after(() => web.end());
  await web.query("SET search_path TO request");
  const result = await handled(orm, "knex.shared", async (_, __, tx) => (await tx.raw(PATH_AND_LEVEL)).rows[0].all);
  assert.deepEqual(result, { state: "acked", output: ["opened", "serializable"] });
  assert.deepEqual((await web.query(PATH_AND_LEVEL)).rows[0].all, ["request", "serializable"]);
});

it("a handler has what the connect hooks of Knex's connectionPool set, or is refused", async (t) => {
  await pool.query("CREATE SCHEMA hooked");
  const SET = "SET search_path TO hooked; SET default_transaction_isolation TO serializable";
  const hook = (db: pg.ClientBase, done?: (error?: Error) => void) => db.query(SET).then(() => done?.(), done);
  const config = { connectionString: url, max: 1 };
  const pools = [{ onConnect: hook }, { verify: hook }, {}].map((hooks) => new pg.Pool({ ...config, ...hooks }));
  pools[2].on("connect", hook);
  const other = createKnex({ client: "pg", connection: url, pool: { min: 0, max: 1, afterCreate: hook } });
  t.after(() => Promise.all([other.destroy(), ...pools.map((web) => web.end())]));
  const seenWith = (queue: string, connectionPool: unknown) =>
    handled(
      knexWith(t, { connectionPool } as Knex.Config),
      queue,
      async (_, __, tx) => (await tx.raw(PATH_AND_LEVEL)).rows[0].all,
    );

  const unknown = { connect: () => pools[0].connect() };
  assert.match(failureOf(await seenWith("knex.unknown", unknown)), /^ROLLED_BACK .*set to serializable; give both one pool/);
  // What a request leaves behind does not count.
  await Promise.all([other.raw("SET search_path TO public"), ...pools.map((web) => web.query("SET search_path TO public"))]);
  for (const [index, web] of [...pools, other.client.pool].entries()) {
    assert.deepEqual(await seenWith(`knex.hooked-${index}`, web), { state: "acked", output: ["hooked", "serializable"] });
  }
  await pools[0].query("RESET ALL");
  assert.deepEqual(await seenWith("knex.unset", unknown), { state: "acked", output: ["public", "read committed"] });
});

it("a wrapped transaction has Knex's settings, and a hidden one runs with a warning", async (t) => {
  await pool.query("CREATE SCHEMA wrapped");
  const knex = createKnex({ client: "pg", connection: { connectionString: url, options: SERIALIZABLE }, searchPath: "wrapped" });
  const [orm, warn] = [withKnex(), t.mock.method(console, "warn", () => undefined)];
  t.after(() => Promise.all([orm.close(), knex.destroy()]));
  const seenWith = async <Unit>(queue: string, wrap: (tx: Knex.Transaction) => Unit, open: (unit: Unit) => Knex.Transaction) => {
    const inbox = new PostgresInbox(pool).withOrm<Unit>((run, connection) =>
      knex.transaction((tx) => run(wrap(tx)), { connection }),
    );
    const wrapping = { ...orm, inbox } as unknown as typeof orm;
    const result = await handled(
      wrapping,
      queue,
      async (_, __, unit) => (await open(unit as Unit).raw(PATH_AND_LEVEL)).rows[0].all,
    );
    return [result?.state === "acked" && result.output, warn.mock.callCount()];
  };
  const wrapped = await seenWith(
    "knex.wrapped",
    (tx) => ({ knex, orders: { tx } }),
    ({ orders }) => orders.tx,
  );
  assert.deepEqual(wrapped, [["wrapped", "serializable"], 0]);
  const hidden = await seenWith(
    "knex.hidden",
    (tx) => () => tx,
    (get) => get(),
  );
  assert.deepEqual(hidden, [["public", "read committed"], 1]);
});

it("a nested transaction of Knex or Drizzle that is read-only cannot write, and the handler then can", async (t) => {
  const check = async <Tx extends Database>(orm: Orm<Tx>, queue: string) => {
    t.after(() => orm.close());
    const write = async (tx: Tx) => void (await orm.write(tx, queue));
    let refusal: unknown;
    const result = await handled(orm, queue, async (_, __, tx) => {
      await orm.nest?.(tx, write, "readOnly").then(undefined, (error) => (refusal = error));
      await orm.nest?.(tx, async (inner) => void (await orm.run(inner, "SELECT 1")), "readOnly");
      await write(tx);
    });
    assert.deepEqual([failureOf(result), await effects(queue)], ["", 1]);
    assert.match(inspect(refusal), /read-only transaction/);
  };
  await check(withKnex(), "knex.reading");
  await check(withDrizzle(), "drizzle.reading");
});

it("a send beside Drizzle's nested transactions has the fate of an insert", async (t) => {
  const orm = withDrizzle();
  t.after(() => orm.close());
  const fail = () => Promise.reject(new Error("sold out"));
  const send = (tx: Database, queue: string) => client.outbox(tx).queue(queue).send({});
  await orm.transaction(async (tx) => {
    await tx
      .transaction((inner) => Promise.all([orm.write(inner, "inner").execute().then(fail), send(inner, "inner")]))
      .catch(String);
    const failing = () => tx.transaction((inner) => orm.write(inner, "inner").then(fail)).catch(String);
    await Promise.all([orm.write(tx, "outer").execute(), send(tx, "outer"), failing()]);
  });
  assert.deepEqual([await effects("inner"), await rows("inner"), await effects("outer"), await rows("outer")], [0, 0, 1, 1]);
});

it("a query that has not run is refused", async (t) => {
  const [kysely, drizzle] = [withKysely(), withDrizzle()];
  t.after(() => Promise.all([kysely.close(), drizzle.close()]));
  const result = await handled(kysely, "lazy", (_, __, tx) => tx.insertInto("effects").values({ name: "lazy" }));
  assert.equal(result?.state === "deadLettered" && result.code, "OUTPUT");
  const sending = drizzle.transaction((tx) => client.outbox(tx).queue("lazy").send(tx.execute("SELECT 1")));
  await assert.rejects(sending, /has not run/);
});
