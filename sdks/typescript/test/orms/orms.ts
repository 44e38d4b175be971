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

export interface Orm<Tx extends Database> {
  /** What is outside any transaction. */
  root: Database;
  inbox: PostgresInbox<Tx>;
  transaction(work: (tx: Tx) => Promise<void>): Promise<unknown>;
  /** Adds a row to the table `effects`, in the ORM's own way. */
  write(tx: Tx, name: string): PromiseLike<unknown>;
  /** Runs a statement, as early as the ORM can. */
  run(tx: Tx, sql: string): Promise<unknown>;
  close(): Promise<void>;
}

export const url = process.env.DATABASE_URL;
if (!url) throw new Error("expected an empty database in DATABASE_URL, but it is not set");

export function withPg(): Orm<pg.PoolClient> {
  const pool = new pg.Pool({ connectionString: url });
  return {
    root: pool,
    inbox: new PostgresInbox(pool),
    async transaction(work) {
      const db = await pool.connect();
      try {
        await db.query("BEGIN");
        await work(db);
        await db.query("COMMIT");
      } catch (error) {
        await db.query("ROLLBACK");
        throw error;
      } finally {
        db.release();
      }
    },
    write: (db, name) => db.query("INSERT INTO effects (name) VALUES ($1)", [name]),
    run: (db, sql) => db.query(sql),
    close: () => pool.end(),
  };
}

export async function withTypeOrm(): Promise<Orm<EntityManager>> {
  const columns = { id: { type: Number, primary: true, generated: true }, name: { type: String } } as const;
  const effects = new EntitySchema({ name: "effects", columns });
  const dataSource = await new DataSource({ type: "postgres", url, entities: [effects] }).initialize();
  const pool = (dataSource.driver as PostgresDriver).master;
  return {
    root: dataSource,
    inbox: new PostgresInbox(pool).withOrm<EntityManager>((run) => dataSource.transaction(run)),
    transaction: (work) => dataSource.transaction(work),
    write: (manager, name) => manager.save(effects, { name }),
    run: (manager, sql) => manager.query(sql),
    close: () => dataSource.destroy(),
  };
}

export function withDrizzle() {
  const pool = new pg.Pool({ connectionString: url });
  const effects = pgTable("effects", { name: text() });
  const db = drizzle(pool, { schema: { effects } });
  type Tx = Parameters<Parameters<typeof db.transaction>[0]>[0];
  return {
    root: db,
    inbox: new PostgresInbox(pool).withOrm<Tx>((run) => db.transaction(run)),
    transaction: (work) => db.transaction(work),
    write: (tx, name) => tx.insert(effects).values({ name }),
    run: (tx, sql) => tx.execute(sql).execute(),
    close: () => pool.end(),
  } satisfies Orm<Tx>;
}

interface Tables {
  effects: { name: string };
}

export function withKysely(): Orm<Transaction<Tables>> {
  const pool = new pg.Pool({ connectionString: url });
  const db = new Kysely<Tables>({ dialect: new PostgresDialect({ pool }) });
  return {
    root: db,
    inbox: new PostgresInbox(pool).withOrm<Transaction<Tables>>((run) => db.transaction().execute(run)),
    transaction: (work) => db.transaction().execute(work),
    write: (tx, name) => tx.insertInto("effects").values({ name }).execute(),
    run: (tx, sql) => tx.executeQuery(CompiledQuery.raw(sql)),
    close: () => pool.end(),
  };
}

export function withKnex(): Orm<Knex.Transaction> {
  const pool = new pg.Pool({ connectionString: url });
  const knex = createKnex({ client: "pg", connection: url });
  return {
    root: knex,
    inbox: new PostgresInbox(pool).withOrm<Knex.Transaction>((run, connection) => knex.transaction(run, { connection })),
    transaction: (work) => knex.transaction(work),
    write: (tx, name) => tx("effects").insert({ name }),
    run: (tx, sql) => tx.raw(sql).then(() => undefined),
    close: () => knex.destroy().finally(() => pool.end()),
  };
}

export function withPrisma(): Orm<Prisma.TransactionClient> {
  const pool = new pg.Pool({ connectionString: url });
  const prisma = new PrismaClient({ adapter: new PrismaPg(pool), transactionOptions: { maxWait: 60_000, timeout: 60_000 } });
  return {
    root: prisma,
    inbox: new PostgresInbox(pool).withOrm<Prisma.TransactionClient>((run) => prisma.$transaction(run)),
    transaction: (work) => prisma.$transaction(work),
    write: (tx, name) => tx.effects.create({ data: { name } }),
    run: (tx, sql) => tx.$executeRawUnsafe(sql).then(() => undefined),
    close: () => prisma.$disconnect().finally(() => pool.end()),
  };
}
