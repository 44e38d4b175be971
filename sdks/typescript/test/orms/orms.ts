// Each driver and ORM, set up as the manual shows it.

import { PrismaPg } from "@prisma/adapter-pg";
import { PostgresInbox, type Database } from "@ticketrail/client";
import { drizzle } from "drizzle-orm/node-postgres";
import { pgTable, text } from "drizzle-orm/pg-core";
import createKnex, { type Knex } from "knex";
import { CompiledQuery, Kysely, PostgresDialect, type Transaction } from "kysely";
import pg from "pg";
import { DataSource, EntitySchema, type EntityManager } from "typeorm";
import type { PostgresDriver } from "typeorm/driver/postgres/PostgresDriver.js";

import { PrismaClient, type Prisma } from "./prisma/client.js";

/** What a transaction is asked for. An ORM without an option for `readOnly` sends it as SQL. */
export type Mode = "serializable" | "readOnly";

export interface Orm<Tx extends Database> {
  /** What is outside any transaction. */
  root: Database;
  inbox: PostgresInbox<Tx>;
  /** The same inbox, whose ORM asks for a mode. */
  inboxIn(mode: Mode): PostgresInbox<Tx>;
  transaction(work: (tx: Tx) => Promise<void>, mode?: Mode): Promise<unknown>;
  /** Begins a transaction in `tx`. Kysely cannot, and only Knex and Drizzle have an option for `readOnly`. */
  nest?(tx: Tx, work: (inner: Tx) => Promise<void>, mode?: Mode): PromiseLike<unknown>;
  /** Adds a row to the table `effects`, in the ORM's own way. */
  write(tx: Tx, name: string): PromiseLike<unknown>;
  /** Runs a statement, as early as the ORM can. */
  run(tx: Tx, sql: string): Promise<unknown>;
  close(): Promise<void>;
}

export const url = process.env.DATABASE_URL;
if (!url) throw new Error("expected an empty database in DATABASE_URL, but it is not set");

const READ_ONLY = "SET TRANSACTION READ ONLY";

export function withPg(connectionString = url): Orm<pg.PoolClient> {
  const pool = new pg.Pool({ connectionString });
  const begin = (mode?: Mode) =>
    `BEGIN ${mode ? { serializable: "ISOLATION LEVEL SERIALIZABLE", readOnly: "READ ONLY" }[mode] : ""}`;
  return {
    root: pool,
    inbox: new PostgresInbox(pool),
    inboxIn: (mode) =>
      new PostgresInbox(pool).withOrm<pg.PoolClient>(async (run, db) => {
        await db.query(begin(mode));
        await run(db);
        await db.query("COMMIT");
      }),
    async transaction(work, mode) {
      const db = await pool.connect();
      try {
        await db.query(begin(mode));
        await work(db);
        await db.query("COMMIT");
      } catch (error) {
        await db.query("ROLLBACK");
        throw error;
      } finally {
        db.release();
      }
    },
    async nest(db, work, mode) {
      await db.query(begin(mode));
      await work(db);
      await db.query("COMMIT");
    },
    write: (db, name) => db.query("INSERT INTO effects (name) VALUES ($1)", [name]),
    run: (db, sql) => db.query(sql),
    close: () => pool.end(),
  };
}

export async function withTypeOrm(connectionString = url): Promise<Orm<EntityManager>> {
  const columns = { id: { type: Number, primary: true, generated: true }, name: { type: String } } as const;
  const effects = new EntitySchema({ name: "effects", columns });
  const dataSource = await new DataSource({ type: "postgres", url: connectionString, entities: [effects] }).initialize();
  const pool = (dataSource.driver as PostgresDriver).master;
  const transaction: Orm<EntityManager>["transaction"] = (work, mode) =>
    mode === "serializable"
      ? dataSource.transaction("SERIALIZABLE", work)
      : dataSource.transaction(async (manager) => {
          if (mode) await manager.query(READ_ONLY);
          await work(manager);
        });
  return {
    root: dataSource,
    inbox: new PostgresInbox(pool).withOrm<EntityManager>((run) => dataSource.transaction(run)),
    inboxIn: (mode) => new PostgresInbox(pool).withOrm<EntityManager>((run) => transaction(run, mode)),
    transaction,
    nest: (manager, work, mode) => (mode ? manager.transaction("SERIALIZABLE", work) : manager.transaction(work)),
    write: (manager, name) => manager.save(effects, { name }),
    run: (manager, sql) => manager.query(sql),
    close: () => dataSource.destroy(),
  };
}

export function withDrizzle(connectionString = url) {
  const pool = new pg.Pool({ connectionString });
  const modes = { serializable: { isolationLevel: "serializable" }, readOnly: { accessMode: "read only" } } as const;
  const effects = pgTable("effects", { name: text() });
  const db = drizzle(pool, { schema: { effects } });
  type Tx = Parameters<Parameters<typeof db.transaction>[0]>[0];
  return {
    root: db,
    inbox: new PostgresInbox(pool).withOrm<Tx>((run) => db.transaction(run)),
    inboxIn: (mode) => new PostgresInbox(pool).withOrm<Tx>((run) => db.transaction(run, modes[mode])),
    transaction: (work, mode?: Mode) => db.transaction(work, mode && modes[mode]),
    nest: (tx, work, mode?: Mode) => (tx as Pick<typeof db, "transaction">).transaction(work, mode && modes[mode]),
    write: (tx, name) => tx.insert(effects).values({ name }),
    run: (tx, sql) => tx.execute(sql).execute(),
    close: () => pool.end(),
  } satisfies Orm<Tx>;
}

interface Tables {
  effects: { name: string };
}

export function withKysely(connectionString = url): Orm<Transaction<Tables>> {
  const pool = new pg.Pool({ connectionString });
  const db = new Kysely<Tables>({ dialect: new PostgresDialect({ pool }) });
  const modes = {
    serializable: db.transaction().setIsolationLevel("serializable"),
    readOnly: db.transaction().setAccessMode("read only"),
  };
  return {
    root: db,
    inbox: new PostgresInbox(pool).withOrm<Transaction<Tables>>((run) => db.transaction().execute(run)),
    inboxIn: (mode) => new PostgresInbox(pool).withOrm<Transaction<Tables>>((run) => modes[mode].execute(run)),
    transaction: (work, mode) => (mode ? modes[mode] : db.transaction()).execute(work),
    write: (tx, name) => tx.insertInto("effects").values({ name }).execute(),
    run: (tx, sql) => tx.executeQuery(CompiledQuery.raw(sql)),
    close: () => pool.end(),
  };
}

export function withKnex(connectionString = url): Orm<Knex.Transaction> {
  const pool = new pg.Pool({ connectionString: url });
  const knex = createKnex({ client: "pg", connection: connectionString });
  const modes = { serializable: { isolationLevel: "serializable" }, readOnly: { readOnly: true } } as const;
  return {
    root: knex,
    inbox: new PostgresInbox(pool).withOrm<Knex.Transaction>((run, connection) => knex.transaction(run, { connection })),
    inboxIn: (mode) =>
      new PostgresInbox(pool).withOrm<Knex.Transaction>((run, connection) =>
        knex.transaction(run, { connection, ...modes[mode] }),
      ),
    transaction: (work, mode) => knex.transaction(work, mode && modes[mode]),
    nest: (tx, work, mode) => tx.transaction(work, mode && modes[mode]),
    write: (tx, name) => tx("effects").insert({ name }),
    run: (tx, sql) => tx.raw(sql).then(() => undefined),
    close: () => knex.destroy().finally(() => pool.end()),
  };
}

export function withPrisma(connectionString = url, timeout = 60_000): Orm<Prisma.TransactionClient> {
  const pool = new pg.Pool({ connectionString });
  const prisma = new PrismaClient({ adapter: new PrismaPg(pool), transactionOptions: { maxWait: 60_000, timeout } });
  const transaction: Orm<Prisma.TransactionClient>["transaction"] = (work, mode) =>
    mode === "serializable"
      ? prisma.$transaction(work, { isolationLevel: "Serializable" })
      : prisma.$transaction(async (tx) => {
          if (mode) await tx.$executeRawUnsafe(READ_ONLY);
          await work(tx);
        });
  return {
    root: prisma,
    inbox: new PostgresInbox(pool).withOrm<Prisma.TransactionClient>((run) => prisma.$transaction(run)),
    inboxIn: (mode) => new PostgresInbox(pool).withOrm<Prisma.TransactionClient>((run) => transaction(run, mode)),
    transaction,
    nest: (tx, work, mode) => (tx as PrismaClient).$transaction(work, mode && { isolationLevel: "Serializable" }),
    write: (tx, name) => tx.effects.create({ data: { name } }),
    run: (tx, sql) => tx.$executeRawUnsafe(sql).then(() => undefined),
    close: () => prisma.$disconnect().finally(() => pool.end()),
  };
}
