import assert from "node:assert/strict";
import { test } from "node:test";

import { Client, progressOf, TaskError, withCommit, type Call } from "@ticketrail/client";
import { runHandler, runStep } from "@ticketrail/client/testing";
import { z } from "zod";

import { decodeResult, encodeResult } from "../src/saga/contract.js";
import { escapeKey } from "../src/saga/transaction.js";

const echo = (body: unknown) => body;
const bytes = (text: string) => new TextEncoder().encode(text);
const throwing = (error: unknown) => () => {
  throw error;
};

test("a body is JSON unless the handler or the content type says otherwise", async () => {
  assert.deepEqual(await runHandler(echo, { a: [1] }), { verdict: "ack", output: { a: [1] } });
  assert.equal((await runHandler(echo, bytes("espresso"))).code, "DECODE");
  assert.equal((await runHandler(echo, '"7"', { task: { contentType: "text/plain" } })).output, '"7"');
  for (const body of ["espresso", bytes("espresso")]) {
    assert.equal((await runHandler(echo, body, { decode: "text" })).output, "espresso");
  }
  assert.equal((await runHandler(echo, 7, { decode: "text" })).output, "7");
  assert.equal((await runHandler(echo, Uint8Array.of(255), { decode: "text" })).code, "DECODE");
  const part = Buffer.from("abcd").subarray(1, 3);
  assert.deepEqual((await runHandler(echo, part, { decode: "bytes" })).output, bytes("bc"));
});

test("a schema checks the body, and gives the handler its type", async () => {
  const decode = z.object({ cents: z.number() });
  assert.equal((await runHandler((order) => order.cents + 1, { cents: 2 }, { decode })).output, 3);
  const { verdict, code, text = "" } = await runHandler(echo, { cents: "2" }, { decode });
  assert.deepEqual([verdict, code], ["permanent", "DECODE"]);
  assert.match(text, /but cents: /);
  const slow = decode.refine(({ cents }) => Promise.resolve(cents > 0));
  assert.equal((await runHandler(echo, { cents: 0 }, { decode: slow })).code, "DECODE");
});

test("a function decodes the bytes itself", async () => {
  const decode = (digits: Uint8Array) => Buffer.from(digits).toString();
  assert.equal((await runHandler(echo, bytes("0.12345678901234567890123"), { decode })).output, "0.12345678901234567890123");
});

test("whatever is thrown becomes a verdict within the server's limits", async () => {
  const cases: [unknown, object][] = [
    [new RangeError("no"), { code: "RangeError", text: "no" }],
    [Object.assign(new Error("no"), { code: "ECONNRESET" }), { code: "ECONNRESET", text: "no" }],
    [null, { code: "Error", text: "null" }],
    [Object.create(null), { code: "Error", text: "a value that cannot be shown" }],
    [TaskError.retry("€".repeat(99), `a${"🧀".repeat(200)}`), { code: "€".repeat(85), text: `a${"🧀".repeat(127)}` }],
    [TaskError.retry("A", "b", { delayMs: NaN }), { code: "A", text: "b" }],
    [TaskError.retry("A", "b", { delayMs: Infinity }), { code: "A", text: "b", delayMs: 366 * 86_400_000 }],
  ];
  for (const [error, failure] of cases) assert.deepEqual(await runHandler(throwing(error), {}), { verdict: "retry", ...failure });
});

test("a large output is final, except in a saga", async () => {
  const large = () => new Uint8Array(65_537);
  assert.deepEqual([(await runHandler(large, {})).verdict, (await runStep(large, {})).verdict], ["permanent", "retry"]);
});

test("a commit is returned, unless it cannot be sent", async () => {
  const commit = { enqueue: [{ queue: "next", body: 1 }] };
  assert.deepEqual(await runHandler(() => withCommit(commit, "done"), {}), { verdict: "ack", output: "done", commit });
  assert.equal((await runHandler(() => withCommit({ enqueue: [{ queue: "next", body: 1, priority: 10 }] }), {})).code, "COMMIT");
});

test("work and commits are refused at any depth of an output", async () => {
  const [promise, commit] = [Promise.resolve(1), withCommit({ enqueue: [{ queue: "next", body: 1 }] })];
  const cycle: unknown[] = [];
  cycle.push(cycle);
  const outputs = [
    { r: promise },
    [[promise]],
    new Set([promise]),
    new Map([[1, promise]]),
    [commit],
    withCommit({}, commit),
    cycle,
  ];
  for (const output of outputs) {
    const { verdict, code } = await runHandler(() => output, {});
    assert.deepEqual([verdict, code], ["permanent", "OUTPUT"]);
  }
  assert.deepEqual(await runHandler(() => ({ promise, toJSON: () => 1 }), {}), { verdict: "ack", output: 1 });
});

test("a query that has not run is no output and no body", async () => {
  class Builder {
    execute() {
      return Promise.resolve();
    }
  }
  for (const output of [new Builder(), [new Builder()], withCommit({}, { query: new Builder() })]) {
    const { code, text = "" } = await runHandler(() => output, {});
    assert.deepEqual([code, /execute\(\)/.test(text)], ["OUTPUT", true]);
  }
  const query = { table: "orders", then: () => assert.fail("it was run") };
  const codec = { contentType: "x/y", encode: () => assert.fail("it was encoded"), decode: echo };
  const outbox = (options = {}) =>
    new Client({ env: {}, addresses: "127.0.0.1:1", ...options }).outbox({ query: () => assert.fail("it was written") });
  for (const body of [query, { rows: [query] }, new Builder(), [new Builder()]]) {
    await assert.rejects(outbox().queue("q").send(body), { name: "ConfigError", message: /has not run/ });
  }
  await assert.rejects(outbox({ codec }).queue("q").send(query), /has not run/);
  const command = Object.assign(new Builder(), { to: "ada" });
  assert.equal((await runHandler((body: typeof command) => body.to, command)).output, "ada");
});

test("an output that cannot be encoded says what to do", async () => {
  const { code, text = "" } = await runStep(() => [{ inserted: new Set([1]) }], {});
  assert.equal(code, "OUTPUT");
  assert.match(text, /return nothing .* or convert/);
});

test("an error as the output of a commit is thrown, and a deeper one is not", async () => {
  const both = withCommit({ enqueue: [{ queue: "next", body: 1 }] }, new RangeError("no"));
  assert.deepEqual(await runHandler(() => both, {}), { verdict: "retry", code: "RangeError", text: "no" });
  assert.equal((await runHandler(() => Promise.allSettled([Promise.reject(new Error("no"))]), {})).code, "OUTPUT");
});

test("a handler is tested with its codec, which also gets a text", async () => {
  const codec = {
    contentType: "text/x-reversed",
    encode: (value: unknown) => bytes(value as string).reverse(),
    decode: (body: Uint8Array) => Buffer.from(body).reverse().toString(),
  };
  const look = (input: string, call: Call) =>
    [Buffer.from(call.task.body).toString(), input, call.output("a"), call.ownOutput(), progressOf(call.task).earlier()].join();
  const given = { codec, outputs: { a: "cd" }, ownOutput: "ef", progress: "gh", undo: true };
  for (const task of [{}, { contentType: "text/plain" }]) {
    assert.equal((await runStep(look, "ab", { ...given, task })).output, "ba,ab,cd,ef,gh");
  }
});

test("a step gets its keys and outputs", async () => {
  const look = (_: unknown, call: Call) => [
    call.idempotencyKey,
    call.forwardKey,
    call.itemIndex,
    call.output("a"),
    call.ownOutput(),
  ];
  const { output } = await runStep(look, {}, { saga: { id: "o" }, step: "s[3]", undo: true, outputs: { a: 1 }, ownOutput: 2 });
  assert.deepEqual(output, ["default|test|s[3]|undo|o", "default|test|s[3]|do|o", 3, 1, 2]);
  const outputs = { cup: bytes("cup 7") };
  assert.equal((await runStep((_, call) => call.output("cup", "text"), {}, { outputs })).output, "cup 7");
  const { verdict, code } = await runStep((_, call) => call.output("cup"), {}, { outputs });
  assert.deepEqual([verdict, code], ["retry", "DECODE"]);
});

test("a stored result keeps the fields that this version does not know", () => {
  const [namespace, ack, unknown] = [
    [0x12, 1, 110],
    [0x1a, 5, 0x12, 3, 0x0a, 1, 55],
    [0xf8, 0x07, 1],
  ];
  const stored = Uint8Array.from([...namespace, ...ack, ...unknown]);
  assert.deepEqual(decodeResult(stored), { output: bytes("7"), commit: Uint8Array.from([...namespace, ...unknown]) });
  assert.deepEqual(encodeResult(decodeResult(stored)), stored);
  assert.deepEqual(encodeResult({ output: bytes("7") }), Uint8Array.from(ack));
  assert.throws(() => decodeResult(Uint8Array.from(namespace)), { code: "INBOX" });
});

test("a key is escaped as the Rust SDK escapes it", () => {
  assert.equal(escapeKey(`a|é🧀'"\\\t\0\x7f`), String.raw`\a|\u{e9}\u{1f9c0}\'\"\\\t\u{0}\u{7f}`);
});
