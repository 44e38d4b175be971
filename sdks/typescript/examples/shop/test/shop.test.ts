// These tests need an empty database in DATABASE_URL.

import assert from "node:assert/strict";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";

import { Test } from "@nestjs/testing";
import { TestServer } from "@ticketrail/client/testing";
import { DataSource } from "typeorm";

import { AppModule } from "../src/app.module.js";
import { migrate } from "../src/database.js";
import { LedgerEntry, Stock } from "../src/entities.js";
import type { StatusPage } from "../src/orders.controller.js";

await migrate();
const server = await TestServer.start({ databaseUrl: process.env.DATABASE_URL });
await server.applyFile("shop.yaml");
process.env.TICKETRAIL_ADDR = server.address;
const app = (
  await Test.createTestingModule({ imports: [AppModule.forRoot({ runsWorkers: true })] }).compile()
).createNestApplication();
await app.listen(0, "127.0.0.1");
after(() => app.close().finally(() => server.stop()));
const [url, { manager }] = [await app.getUrl(), app.get(DataSource)];

async function post(path: string, body: object = {}): Promise<number> {
  const headers = { "content-type": "application/json" };
  return (await fetch(url + path, { method: "POST", headers, body: JSON.stringify(body) })).status;
}

const checkout = (id: string, changes = {}) => post("/orders", { id, item: "mug", quantity: 2, card: "visa", ...changes });
const page = async (id: string) => (await (await fetch(`${url}/orders/${id}`)).json()) as StatusPage;
const status = async (id: string) => (await page(id)).status;
const ledger = async (orderId: string) => (await manager.findBy(LedgerEntry, { orderId })).map(({ kind }) => kind).sort();
const free = async () => (await manager.findOneByOrFail(Stock, { item: "mug" })).free;

async function eventually(look: () => Promise<unknown>, expected: unknown): Promise<void> {
  const deadline = Date.now() + 60_000;
  while (!isDeepStrictEqual(await look(), expected) && Date.now() < deadline) await sleep(20);
  assert.deepEqual(await look(), expected);
}

test("a checkout completes", async () => {
  const before = await free();
  assert.deepEqual([await checkout("o-1"), await checkout("o-1")], [201, 409]);
  await eventually(() => status("o-1"), "PAID");
  assert.equal(await post("/orders/o-1/pickup"), 202);
  await eventually(() => page("o-1"), { id: "o-1", status: "DONE", failure: null });
  await eventually(() => ledger("o-1"), ["charged", "receipt", "reserved"]);
  assert.equal(await free(), before - 2);
});

test("a checkout that is rolled back starts nothing", async () => {
  assert.equal(await checkout("o-2", { quantity: 11 }), 422);
  // This waits until the outbox is empty, and the workers are idle.
  await server.advance(0);
  assert.equal((await fetch(`${url}/orders/o-2`)).status, 404);
  await assert.rejects(server.client().saga("order").get("o-2"), { reason: "SAGA_NOT_FOUND" });
  assert.deepEqual(await ledger("o-2"), []);
});

test("the status page says that a card was declined", async () => {
  assert.equal(await checkout("o-3", { card: "declined" }), 201);
  const failure = { step: "charge", code: "DECLINED", text: "the bank declined the card" };
  await eventually(() => page("o-3"), { id: "o-3", status: "CANCELLED", failure });
  await eventually(() => ledger("o-3"), ["receipt", "released", "reserved"]);
});

test("an order that nobody picks up is undone after 15 minutes", async () => {
  const before = await free();
  assert.equal(await checkout("o-4"), 201);
  await eventually(() => status("o-4"), "PAID");
  await server.advance(15 * 60_000);
  await eventually(() => ledger("o-4"), ["charged", "receipt", "refunded", "released", "reserved"]);
  await eventually(() => status("o-4"), "CANCELLED");
  assert.deepEqual([(await page("o-4")).failure?.code, await free()], ["deadline", before]);
});
