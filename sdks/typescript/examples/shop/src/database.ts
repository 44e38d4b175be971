import { installSchema } from "@ticketrail/client";
import { DataSource, type DataSourceOptions, type MigrationInterface, type QueryRunner } from "typeorm";

import { LedgerEntry, Order, Stock } from "./entities.js";

class Shop1790000000000 implements MigrationInterface {
  async up(runner: QueryRunner): Promise<void> {
    await runner.query(`
      CREATE TABLE orders (id text PRIMARY KEY, item text NOT NULL, quantity int NOT NULL, card text NOT NULL);
      CREATE TABLE stock (item text PRIMARY KEY, free int NOT NULL);
      CREATE TABLE ledger (id serial PRIMARY KEY, order_id text NOT NULL, kind text NOT NULL)`);
    await runner.manager.insert(Stock, { item: "mug", free: 1_000_000 });
    await installSchema(runner);
  }

  async down(runner: QueryRunner): Promise<void> {
    await runner.query("DROP TABLE ledger, stock, orders");
  }
}

export function databaseOptions(): DataSourceOptions {
  const url = process.env.DATABASE_URL;
  if (!url) throw new Error("expected the database's URL in DATABASE_URL, but it is not set");
  // Two workers run eight handlers each, and each handler holds a connection.
  return { type: "postgres", url, poolSize: 20, entities: [Order, Stock, LedgerEntry], migrations: [Shop1790000000000] };
}

export async function migrate(): Promise<void> {
  const dataSource = await new DataSource(databaseOptions()).initialize();
  await dataSource.runMigrations().finally(() => dataSource.destroy());
}
