// The tools that change a schema leave the outbox and the inbox alone, if they are set up as the manual says.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { it, type TestContext } from "node:test";
import { promisify } from "node:util";

import { installSchema, Outbox, PostgresInbox } from "@ticketrail/client";
import createKnex, { type Knex } from "knex";
import { Kysely, PostgresDialect } from "kysely";
import { Migrator } from "kysely/migration";
import pg from "pg";
import { DataSource, EntitySchema } from "typeorm";

import { url } from "./orms.js";

const ROW = "INSERT INTO ticketrail_outbox (queue, aggregate, body) VALUES ('orders', 'o-1', '')";

/** Runs a tool twice on a new database, with a row in each table the second time. */
async function survive(t: TestContext, name: string, migrate: (url: string, pool: pg.Pool) => Promise<unknown>): Promise<void> {
  const admin = new pg.Pool({ connectionString: url });
  await admin.query(`CREATE DATABASE ${name}`).finally(() => admin.end());
  const own = Object.assign(new URL(url ?? ""), { pathname: `/${name}` }).href;
  const pool = new pg.Pool({ connectionString: own });
  t.after(() => pool.end());
  await migrate(own, pool);
  await pool.query(`${ROW}; INSERT INTO ticketrail_inbox (key, state) VALUES ('a', 'done')`);
  await migrate(own, pool);
  await pool.query(`${ROW}; ${ROW}`);
  const { rows } = await pool.query(`SELECT (SELECT count(*)::int FROM ticketrail_outbox) AS outbox,
    (SELECT count(*)::int FROM ticketrail_inbox) AS inbox, num_nonnulls(to_regclass('orders'), to_regclass('ticketrail_outbox_home'),
    to_regclass('ticketrail_outbox_renumbered'), to_regclass('ticketrail_inbox_age')) AS parts`);
  assert.deepEqual(rows, [{ outbox: 3, inbox: 1, parts: 4 }]);
}

/** For a tool that compares the database with a model. Nothing repairs what it drops. */
function installingOnce(push: (url: string) => Promise<unknown>): (url: string, pool: pg.Pool) => Promise<void> {
  let isInstalled = false;
  return async (own, pool) => {
    if (!isInstalled) await installSchema(pool);
    isInstalled = true;
    await push(own);
  };
}

it("TypeORM's synchronize drops nothing", (t) => {
  const entities = [new EntitySchema({ name: "orders", columns: { id: { type: String, primary: true } } })];
  const push = async (own: string) =>
    (await new DataSource({ type: "postgres", url: own, entities, synchronize: true }).initialize()).destroy();
  return survive(t, "typeorm", installingOnce(push));
});

async function drizzleKit(own: string, ...args: string[]): Promise<void> {
  const options = { env: { ...process.env, DATABASE_URL: own } };
  const { stdout, stderr } = await promisify(execFile)("node_modules/.bin/drizzle-kit", args, options);
  assert.doesNotMatch(stdout + stderr, /DROP|error/i);
}

it("drizzle-kit push drops nothing", (t) => {
  const push = (own: string) => drizzleKit(own, "push", "--force", "--verbose");
  return survive(t, "drizzle", installingOnce(push));
});

it("drizzle-kit generate and migrate work after installSchema", (t) => {
  const migrate = (own: string) => drizzleKit(own, "generate").then(() => drizzleKit(own, "migrate"));
  return survive(t, "generated", installingOnce(migrate));
});

it("Prisma's migration commands find the database", async () => {
  // Prisma names its database before it calls the schema engine, which it would otherwise download.
  const env = { ...process.env, CHECKPOINT_DISABLE: "1", PRISMA_SCHEMA_ENGINE_BINARY: "/bin/false" };
  const { stdout } = await promisify(execFile)("node_modules/.bin/prisma", ["migrate", "status"], { env }).catch(
    (error) => error,
  );
  assert.match(stdout, new RegExp(`PostgreSQL database .* at "${new URL(url ?? "").host}"`));
});

it("a migration of Knex installs the tables", (t) => {
  const up = async (knex: Knex) => {
    await knex.raw("CREATE TABLE orders ()");
    await knex.raw(PostgresInbox.schema);
    await knex.raw(Outbox.schema);
  };
  const migrationSource = {
    getMigrations: () => Promise.resolve(["first"]),
    getMigrationName: String,
    getMigration: () => Promise.resolve({ up, down: () => Promise.resolve() }),
  };
  return survive(t, "knex", (connection) => {
    const knex = createKnex({ client: "pg", connection });
    return knex.migrate.latest({ migrationSource }).finally(() => knex.destroy());
  });
});

it("a migration of Kysely installs the tables", (t) => {
  const up = async (db: Kysely<unknown>) => {
    await db.schema.createTable("orders").addColumn("id", "text").execute();
    await installSchema(db);
  };
  return survive(t, "kysely", async (_, pool) => {
    const db = new Kysely({ dialect: new PostgresDialect({ pool }) });
    const provider = { getMigrations: () => Promise.resolve({ first: { up } }) };
    assert.ifError((await new Migrator({ db, provider }).migrateToLatest()).error);
  });
});
