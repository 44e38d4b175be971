// The SDK inside a program that has its own ideas: other copies of the package, fake timers, preloads and CommonJS.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { createRequire } from "node:module";
import { test } from "node:test";

import type * as sdk from "@ticketrail/client";
import { Client } from "@ticketrail/client";
import { runHandler, runStep, TestServer } from "@ticketrail/client/testing";

import { lend } from "../src/saga/nested.js";

const copy = createRequire(import.meta.url)("../lib/cjs/index.js") as typeof sdk;

test("errors and commits of another copy of the package mean the same", async () => {
  const failed = await runHandler(() => Promise.reject(copy.TaskError.permanent("NO", "never")), {});
  assert.deepEqual(failed, { verdict: "permanent", code: "NO", text: "never" });
  const commit = { enqueue: [{ queue: "next", body: 1 }] };
  assert.deepEqual(await runHandler(() => copy.withCommit(commit, 7), {}), { verdict: "ack", output: 7, commit });
  const plain = { commit: {}, output: 7 };
  assert.deepEqual(await runHandler(() => plain, {}), { verdict: "ack", output: plain });
});

test("an output that JSON would change is left out, but fails a step", async () => {
  assert.deepEqual(await runHandler(() => new Response("sent"), {}), { verdict: "ack" });
  assert.equal((await runStep(() => new Set([1]), {})).code, "OUTPUT");
});

test("a transaction on the inbox's connection becomes a savepoint", async () => {
  const sent: string[] = [];
  const query = (sql: string) => Promise.resolve({ rows: [], rowCount: sent.push(sql) });
  const [db, takeBack] = lend({ query, release: () => assert.fail("released"), on: () => 0, off: () => 0 });
  for (const sql of ["begin", "rollback to sp1", "COMMIT;", "START TRANSACTION", "rollback"]) await db.query(sql);
  db.release();
  const [open, release] = ["SAVEPOINT ticketrail_nested", "RELEASE ticketrail_nested"];
  assert.deepEqual(sent, [open, "rollback to sp1", release, open, `ROLLBACK TO ticketrail_nested; ${release}`]);
  await assert.rejects(db.query("COMMIT"), /leaves the transaction/);
  await assert.rejects(db.query("BEGIN ISOLATION LEVEL SERIALIZABLE"), /plain BEGIN/);
  takeBack();
  await assert.rejects(db.query("SELECT 1"), /has ended/);
});

test("a codec and a token function reach a worker", async (t) => {
  const server = await TestServer.start();
  t.after(() => server.stop());
  const codec = {
    contentType: "text/x-set",
    encode: (value: unknown) => Buffer.from([...(value as Set<string>)].join()),
    decode: (body: Uint8Array) => new Set(Buffer.from(body).toString().split(",")),
  };
  let asked = 0;
  const tokenProvider = () => Promise.resolve(`token-${++asked}`);
  const queue = new Client({ addresses: server.address, env: {}, codec, tokenProvider }).queue("sets");
  // Another client sends, so only the worker can have asked.
  await server
    .client({ codec })
    .queue("sets")
    .send(new Set(["a", "b"]));
  const [stop, got] = [new AbortController(), [] as unknown[]];
  const handler = (body: unknown) => {
    got.push(body);
    stop.abort();
  };
  await queue.work(handler, { signal: stop.signal });
  assert.deepEqual([got, asked > 0], [[new Set(["a", "b"])], true]);
});

test("a CommonJS program works with fake timers, and its preload runs once", async (t) => {
  const server = await TestServer.start();
  t.after(() => server.stop());
  const preload = "data:text/javascript,import{isMainThread}from'worker_threads';if(!isMainThread)throw(Error('again'))";
  const program = `
    const { Client } = require("@ticketrail/client");
    globalThis.setTimeout = globalThis.setImmediate = globalThis.setInterval = () => ({ unref() {} });
    const [queue, stop] = [new Client().queue("jobs"), new AbortController()];
    queue.send("handled").then(() => queue.work((body) => { console.log(body); stop.abort(); }, { signal: stop.signal }));`;
  const flags = ["--no-require-module", "--input-type=commonjs"];
  const env = { TICKETRAIL_ADDR: server.address, NODE_OPTIONS: `--import=${preload}` };
  const printed = execFileSync(process.execPath, [...flags, "-e", program], { env, timeout: 60_000 });
  assert.equal(printed.toString(), "handled\n");
});
