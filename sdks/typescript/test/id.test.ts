import assert from "node:assert/strict";
import { test } from "node:test";

import type { Commit } from "../src/commit.js";
import { ConfigError } from "../src/errors.js";
import { commitRequest } from "../src/requests.js";

function commitsWith(value: unknown): Commit[] {
  const id = value as string;
  return [
    { enqueue: [{ queue: "orders", body: 1, dedupId: id }] },
    { enqueue: [{ queue: "orders", body: 1, group: id }] },
    { publish: [{ topic: "orders", body: 1, id }] },
    { publish: [{ topic: "orders", body: 1, aggregateId: id }] },
    { start: [{ definition: "order", id, input: 1 }] },
    { signal: [{ definition: "order", id, step: "pay" }] },
    { cancel: [{ definition: "order", id }] },
  ];
}

test("an id that would arrive as the same text as others is refused", () => {
  const values = [
    { a: 1 },
    [{ a: 1 }],
    Object.create(null),
    { toString: "a" },
    Promise.resolve("a"),
    String,
    NaN,
    2 ** 53,
    "z\ud800",
  ];
  for (const commit of values.flatMap(commitsWith)) assert.throws(() => commitRequest("shop", commit, undefined), ConfigError);
});

test("an id with a text of its own is accepted", () => {
  const values = ["[object Object]", "z\u{1f600}", 9001, 2n ** 64n, new URL("urn:order:9001")];
  for (const commit of values.flatMap(commitsWith)) assert.equal(commitRequest("shop", commit, undefined).namespace, "shop");
});

test("an empty or null id is refused, where the server would take it for none", () => {
  for (const commit of ["", null].flatMap((value) => commitsWith(value).slice(0, 4))) {
    assert.throws(() => commitRequest("shop", commit, undefined), { name: "ConfigError", message: /^\w+ is (empty|null); / });
  }
});
