// One table of round trips, through each place where a payload is read or written.

import assert from "node:assert/strict";
import { after, describe, it } from "node:test";
import { inspect } from "node:util";
import { deserialize, serialize } from "node:v8";

import { MemoryInbox, progressOf, TaskError, type Call, type Codec, type Decode, type Task } from "@ticketrail/client";
import { runHandler, runStep, TestServer } from "@ticketrail/client/testing";
import * as v from "valibot";
import { z } from "zod";
import * as mini from "zod/mini";
import { z as z3 } from "zod/v3";

import { RUNNERS, type Declaration } from "./application.js";
import { QUIET } from "./support.js";

/** What another program has sent, what a handler gets, and what it writes back if that differs. */
const ROWS: Record<string, [sent: string, value: unknown, written?: string]> = {
  "integer beyond 2^53": [
    "[9007199254740993,-123456789012345678901234567890]",
    [2n ** 53n + 1n, -123456789012345678901234567890n],
  ],
  "large number of JavaScript": ["[1152921504606847000,1e+21]", [2 ** 60, 1e21]],
  "long fraction": ["16.7983193277310924", Number("16.7983193277310924"), "16.798319327731093"],
  "digits in a string": [String.raw`"\"9007199254740993"`, '"9007199254740993'],
  "time with a zone": ['"2027-03-28T02:30:00.123456+05:45"', "2027-03-28T02:30:00.123456+05:45"],
  "order of keys": ['{"z":1,"a":2,"m":3}', { z: 1, a: 2, m: 3 }],
};
const VALUES = Object.fromEntries(Object.entries(ROWS).map(([name, [, value]]) => [name, value]));

class Money {
  readonly #cents = 1_999;
  format() {
    return this.#cents / 100;
  }
}
const LOSSY = { NaN: NaN, infinity: Infinity, map: new Map([["a", 1]]), set: new Set([1]), private: new Money() };

const server = await TestServer.start();
after(() => server.stop());
const echo = (body: unknown) => body;
const decoded = async <T>(json: string, decode: Decode<T>) => {
  let got: unknown;
  return (await runHandler((body) => void (got = body), Buffer.from(json), { decode })).code ?? got;
};

it("each value is read and written back as the table says", async () => {
  for (const [name, [sent, value, written = sent]] of Object.entries(ROWS)) {
    for (const decode of ["json", z.unknown()] as const) {
      assert.deepEqual(await decoded(sent, decode), value, name);
    }
    assert.equal((await runHandler(echo, value, { decode: "bytes" })).output?.toString(), [...Buffer.from(written)].join(), name);
  }
  assert.equal(await decoded(JSON.stringify(new Date(0)), "json"), "1970-01-01T00:00:00.000Z");
});

const V8: Codec = { contentType: "application/x-v8", encode: serialize, decode: deserialize };

for (const [column, run] of RUNNERS) {
  describe(column, () => {
    for (const [format, codec] of Object.entries({ JSON: undefined, "a codec": V8 })) {
      it(`the values survive each place with ${format}`, async () => {
        const name = `${column}-${codec ? "codec" : "json"}`;
        // The server finds items only in JSON.
        const each = codec ? "" : `, { name: each, each: input.items, steps: [{ name: item, queue: ${name}.item }] }`;
        await server.apply(`
          queues: { ${name}: { outcome_retention: 1h } }
          sagas:
            ${name}:
              deadline: 1h
              steps: [{ name: first, queue: ${name}.first }${each}, { name: told, signal: true }, { name: last, queue: ${name}.last }]`);
        const seen: Record<string, unknown> = {};
        const handler = (body: unknown, task: Task) => {
          if (task.receiveCount > 1) return (seen.progress = progressOf(task).earlier());
          progressOf(task).report((seen.body = body));
          throw TaskError.retry("AGAIN", "", { delayMs: 0 });
        };
        const last = (_: unknown, call: Call) =>
          void Object.assign(seen, { output: call.output("first"), signal: call.output("told") });
        const declarations: Declaration[] = [
          { kind: "handler", queue: name, handler },
          { kind: "step", queue: `${name}.first`, handler: (input: { items: unknown[] }) => (seen.input = input.items[0]) },
          { kind: "step", queue: `${name}.item`, handler: (item) => void (seen.item = item) },
          { kind: "step", queue: `${name}.last`, handler: last },
        ];
        const options = { ...QUIET, addresses: server.address, env: {}, codec };
        await run({ client: options, inbox: new MemoryInbox(), transaction: false, declarations }, async (client) => {
          const result = await client.queue(name).result(await client.queue(name).send(VALUES));
          seen.result = result?.state === "acked" && result.output;
          await client.saga(name).start("1", { items: [VALUES] });
          await client.saga(name).signal("1", "told", { output: VALUES });
          seen.saga = (await client.saga(name).wait("1"))?.output("first");
        });
        for (const place of ["body", "progress", "result", "input", "output", "signal", "saga", ...(codec ? [] : ["item"])]) {
          assert.deepEqual(seen[place], VALUES, place);
          assert.deepEqual(Object.keys(seen[place]["order of keys"] as object), ["z", "a", "m"], place);
        }
      });
    }
  });
}

it("what JSON would change is refused in each place", async () => {
  const client = server.client(QUIET);
  for (const [name, value] of Object.entries(LOSSY)) {
    const sends = [
      () => client.queue("lossy").send([value]),
      () => client.topic("lossy").publish([value]),
      () => client.saga("lossy").start("1", [value]),
      () => client.saga("lossy").signal("1", "a", { output: [value] }),
      () =>
        client
          .outbox({ query: () => assert.fail("it was written") })
          .queue("lossy")
          .send([value]),
    ];
    for (const send of sends) await assert.rejects(send(), { name: "ConfigError", message: /JSON cannot hold/ }, name);
    for (const run of [runHandler, runStep]) assert.equal((await run(() => [value], {})).code, "OUTPUT", name);
    assert.equal((await runHandler((_, task) => progressOf(task).report([value]), {})).code, "PROGRESS", name);
  }
  assert.deepEqual((await runHandler(echo, new (class Ping {})())).output, {});
});

it("a schema gets the exact value, or refuses the message", async () => {
  for (const digits of ["9007199254740993", "1152921504606847000", "7"]) {
    assert.equal(await decoded(digits, z.coerce.bigint()), BigInt(digits));
  }
  assert.equal(await decoded("1152921504606847000", z.number()), 2 ** 60);
  assert.equal(await decoded("16.7983193277310924", z.number()), Number("16.7983193277310924"));
  const decimal = z.string().regex(/^\d+\.\d+$/);
  assert.equal(await decoded('"16.7983193277310924"', decimal), "16.7983193277310924");
  const refused: [string, Decode<unknown>][] = [
    ["9007199254740993", z.int()],
    ["19.99", z.int()],
    ["19.99", z.coerce.bigint()],
    ["16.7983193277310924", decimal],
  ];
  for (const [json, schema] of refused) assert.equal(await decoded(json, schema), "DECODE", json);
});

it("each field of a schema gets its own form of a large integer", async () => {
  const [id, ns] = ["1234567890123456800", 1767203233123 * 1e6];
  const [big, meta] = [z.coerce.bigint(), z.record(z.string(), z.unknown())];
  const rows: [string, Decode<unknown>, unknown][] = [
    ["9007199254740993.0", big, 9007199254740993n],
    ["[-9.007199254740993e15, 1e23]", z.array(big), [-9007199254740993n, 10n ** 23n]],
    [`{"id": ${id}, "ns": ${ns}}`, z.object({ id: big, ns: z.number() }), { id: BigInt(id), ns }],
    [`[${id}, ${id}, ${id}]`, z.tuple([big, z.number(), z.bigint()]), [BigInt(id), Number(id), BigInt(id)]],
    [`{"meta": {"ns": ${ns}}}`, z.object({ meta }), { meta: { ns } }],
    [`{"id": ${id}, "meta": {"ns": ${ns}}}`, z.object({ id: big, meta }).transform(Object.values), [BigInt(id), { ns }]],
    [`[${id}, ${ns}]`, z.tuple([big.transform(String), z.number().transform((n) => n / 1e6)]), [id, ns / 1e6]],
    ["[1.0000000000000000001, 0.99999999999999999999]", z.tuple([z.number(), z.number().max(1)]), [1, 1]],
    ["9007199254740993.5", big, "DECODE"],
    ["1.0000000000000000001", big, "DECODE"],
    ["-0.99999999999999999999", z.int(), "DECODE"],
    [id, z.number().transform(BigInt), "DECODE"],
  ];
  for (const [json, schema, expected] of rows) assert.deepEqual(await decoded(json, schema), expected, json);
});

/** A schema of a library whose definitions the SDK cannot read. */
const foreign = (schema: z3.ZodTypeAny) => ({
  "~standard": { validate: (value: unknown) => schema["~standard"].validate(value) },
});

/** In each library: a double, an integer, a bigint and anything. */
const TYPES: Record<string, Decode<unknown>[]> = {
  "Zod 4": [z.number(), z.int(), z.bigint(), z.unknown()].map((type) => z.object({ a: z.array(type.nullable()) })),
  "Zod 3": [z3.number(), z3.number().int(), z3.bigint(), z3.unknown()].map((type) => z3.object({ a: z3.array(type.nullable()) })),
  Valibot: [v.number(), v.pipe(v.number(), v.integer()), v.bigint(), v.unknown()].map((type) =>
    v.object({ a: v.array(v.nullable(type)) }),
  ),
  another: [z3.number(), z3.number().int(), z3.bigint(), z3.unknown()].map((type) => foreign(z3.object({ a: z3.array(type) }))),
};

it("the declared type decides, whatever the digits", async () => {
  for (const [library, schemas] of Object.entries(TYPES)) {
    const read = (digits: string) => Promise.all(schemas.map((schema) => decoded(`{"a": [${digits}]}`, schema)));
    const all = (...values: unknown[]) => values.map((value) => (value === "DECODE" ? value : { a: [value] }));
    assert.deepEqual(await read("5"), all(5, 5, 5n, 5), library);
    assert.deepEqual(await read("19.99"), all(19.99, "DECODE", "DECODE", 19.99), library);
    for (const exact of [9007199254740993n, 1767203233123456789n]) {
      const double = library === "another" ? "DECODE" : Number(exact);
      assert.deepEqual(await read(String(exact)), all(double, "DECODE", exact, exact), library);
    }
    // A number is written with these digits again. Only Zod 4 ends its integers at 2^53.
    for (const exact of [9007199254740994n, 10n ** 18n, 1767203233123000000n]) {
      const number = Number(exact);
      assert.deepEqual(await read(String(exact)), all(number, library === "Zod 4" ? "DECODE" : number, exact, number), library);
    }
  }
});

it("a schema that accepts anything in place of its type still gets that type", async () => {
  const toDate = (ns: unknown) => (typeof ns === "number" ? new Date(ns / 1e6) : undefined);
  const toCents = (euros: unknown) => (typeof euros === "number" ? BigInt(euros * 100) : euros);
  for (const digits of ["1767203233123000000", "1767203233123456789"]) {
    const ns = Number(digits);
    const rows: [Decode<unknown>, unknown][] = [
      [z.number().catch(0), ns],
      [
        z
          .number()
          .catch(0)
          .transform((n) => n / 1e6),
        ns / 1e6,
      ],
      [z3.number().catch(0), ns],
      [v.fallback(v.number(), 0), ns],
      [z.bigint().catch(0n), BigInt(digits)],
      [z.preprocess(toDate, z.date().optional()), toDate(ns)],
      [z3.preprocess(toDate, z3.date().optional()), toDate(ns)],
      [v.pipe(v.unknown(), v.transform(toDate), v.optional(v.date())), toDate(ns)],
      [z.preprocess((id) => BigInt(id as number), z.bigint()), BigInt(digits)],
    ];
    for (const [index, [schema, expected]] of rows.entries())
      assert.deepEqual(await decoded(digits, schema), expected, `row ${index}`);
  }
  assert.equal(await decoded("5", z.preprocess(toCents, z.bigint())), 500n);
});

it("an integer that a function moves is exact or refused", async () => {
  const body = '{"data":{"id":1234567890123456789,"count":1}}';
  const unwrapped = (fields: z3.ZodRawShape) => z3.preprocess((given) => (given as { data: unknown }).data, z3.object(fields));
  assert.deepEqual(await decoded(body, unwrapped({ id: z3.bigint() })), { id: 1234567890123456789n });
  assert.deepEqual(await decoded(body, unwrapped({ count: z3.number() })), { count: 1 });
  assert.equal(await decoded(body, unwrapped({ id: z3.coerce.number().int() })), "DECODE");
  assert.equal(await decoded(body, unwrapped({ id: z3.number().catch(0) })), "DECODE");
  const count = z3.number().catch(0);
  assert.deepEqual(await decoded(body, unwrapped({ id: z3.bigint(), count })), { id: 1234567890123456789n, count: 1 });
  assert.deepEqual(await decoded(body, unwrapped({ count })), { count: 1 });
  assert.equal(
    await decoded(
      body,
      unwrapped({
        id: z3.coerce
          .number()
          .int()
          .transform((id) => `o-${id}`),
      }),
    ),
    "DECODE",
  );
  const named = z3.bigint().transform((id) => `o-${id}`);
  assert.deepEqual(await decoded(body, unwrapped({ id: named, count })), { id: "o-1234567890123456789", count: 1 });
  assert.equal(await decoded(body.replace("789,", "789.0,"), unwrapped({ id: z3.number().int() })), "DECODE");
  const loose = z.preprocess((given) => (given as { data: unknown }).data, z.looseObject({ id: z.int().catch(0) }));
  assert.equal(await decoded(body, loose), "DECODE");
  const renamed = z.preprocess((given) => ({ all: (given as { data: unknown }).data }), z.object({ all: z.json().catch(null) }));
  assert.deepEqual(await decoded(body, renamed), { all: { id: 1234567890123456789n, count: 1 } });
});

it("a branch whose required field is missing refuses no number", async () => {
  const either = z.union([z.object({ user: z.string(), id: z.int() }), z.object({ order: z.string() })]);
  assert.deepEqual(await decoded('{"id":1234567890123456789,"order":"a"}', either), { order: "a" });
  assert.equal(await decoded('{"id":1234567890123456789,"user":"a"}', either), "DECODE");
  const mixed = z.union([z.object({ user: z.string(), id: z.bigint() }), z.object({ id: z.number() })]);
  assert.deepEqual(await decoded('{"id":9007199254740993}', mixed), { id: 2 ** 53 });
});

it("a number has the type of its own branch, and its schema runs once", async () => {
  const [digits, exact] = ["1767203233123456789", 1767203233123456789n];
  let runs = 0;
  const Event = z.discriminatedUnion("is", [
    z.object({ is: z.literal("time"), n: z.number() }),
    z.object({ is: z.enum(["id"]), n: z.bigint() }),
  ]);
  const events = z.array(Event).refine(() => ++runs);
  const got = await decoded(`[{"is": "time", "n": ${digits}}, {"is": "id", "n": ${digits}}, {"is": "id", "n": 5}]`, events);
  assert.deepEqual([(got as { n: unknown }[]).map(({ n }) => n), runs], [[Number(exact), exact, 5n], 1]);
  assert.deepEqual(await decoded(`[5, ${digits}]`, z.array(z.union([z.bigint(), z.number()]))), [5, exact]);
  const Tree: z.ZodType = z.lazy(() => z.union([z.bigint(), z.record(z.string(), Tree)]));
  assert.deepEqual(await decoded('{"a": {"b": 5}}', Tree), { a: { b: 5n } });
  assert.deepEqual(await decoded(`{"a": ${digits}, "b": ${digits}}`, z.looseObject({ a: z.number() })), {
    a: Number(exact),
    b: exact,
  });
});

it("an integer is rounded only for what is certainly a double", async () => {
  const id = z.union([z.string(), z.number()]);
  const unsure: Decode<unknown>[] = [
    z3.number().int(),
    z3.number().int().catch(0),
    v.pipe(v.number(), v.integer()),
    z3.union([z3.string(), z3.number().int()]).transform(String),
    id.transform(String),
    id.catch(0),
    z.number().pipe(z.coerce.string()),
    z3.number().pipe(z3.number().int()),
    z3.number().and(z3.number().int()),
    z3.preprocess(Number, z3.number().int()),
    v.pipe(v.union([v.string(), v.number()]), v.transform(Number), v.integer()),
    v.pipe(v.unknown(), v.transform(Number), v.integer()),
    v.pipe(v.number(), v.transform(Math.abs), v.integer()),
    foreign(z3.union([z3.string(), z3.number()])),
  ];
  for (const [index, schema] of unsure.entries()) {
    // The second is a double, but one that is written with other digits.
    for (const digits of ["9007199254740993", "1152921504606846976"]) {
      assert.equal(await decoded(digits, schema), "DECODE", `row ${index}`);
    }
    assert.equal(String(await decoded("1767203233123000000", schema)), "1767203233123000000", `row ${index}`);
  }
  const twice = z3.object({ id: z3.number() }).pipe(z3.object({ id: z3.number().int() }));
  assert.equal(await decoded('{"id": 9007199254740993}', twice), "DECODE");
  assert.deepEqual(await decoded('{"id": 7, "unread": 9007199254740993}', twice), { id: 7 });
  for (const double of [z.number().pipe(z.number().positive()), z.union([z.number(), z.null(), z.literal("all")])]) {
    assert.equal(await decoded("9007199254740993", double), 2 ** 53);
  }
});

it("z.json() keeps an integer exact, also for a transform", async () => {
  const [json, trace] = ['{"order": "a", "meta": {"ids": [1445078208190291969, 7, 0.5]}}', 1445078208190291969n];
  const meta = { ids: [trace, 7, 0.5] };
  for (const any of [z.json(), z.json().describe("anything").optional(), z.json().catch(null), mini.json()]) {
    const Order = z.object({ order: z.string(), meta: any });
    assert.deepEqual(await decoded(json, Order), { order: "a", meta });
    const [order, id] = [Order.transform((body) => body.order), Order.transform((body) => inspect(body.meta))];
    assert.deepEqual([await decoded(json, order), await decoded(json, id)], ["a", inspect(meta)]);
  }
  const any = z.json();
  assert.equal(await decoded(String(trace), any), trace);
  assert.equal(await decoded("16.7983193277310924", any), Number("16.7983193277310924"));
  // The program's own parses are as before.
  assert.deepEqual([any.safeParse(trace).success, (await any.safeParseAsync([trace])).success], [false, false]);
});

it("a number or a boolean tells the branches of a union apart", async () => {
  for (const [old, now] of [
    [1, 2],
    [true, false],
  ] as const) {
    const Event = z.discriminatedUnion("v", [
      z.object({ v: z.literal(old), id: z.int() }),
      z.object({ v: z.literal(now), id: z.bigint() }),
    ]);
    const json = `[{"v": ${old}, "id": 5}, {"v": ${now}, "id": 5}, {"id": 5, "v": ${now}}]`;
    assert.deepEqual(await decoded(json, z.array(Event.transform(({ id }) => id))), [5, 5n, 5n]);
  }
});

it("a union runs no branch after the one that matches", async () => {
  assert.equal(await decoded('""', z3.literal("").or(z3.string().transform((url) => new URL(url).host))), "");
  assert.equal(await decoded('""', z.literal("").or(z.string().transform((url) => new URL(url).host))), "");
});

it("a toJSON of BigInt applies only to the program's own bigints", async (t) => {
  const toJSON = function (this: bigint) {
    return this.toString();
  };
  Object.assign(BigInt.prototype, { toJSON });
  t.after(() => Reflect.deleteProperty(BigInt.prototype, "toJSON"));
  const [sent, id] = [Buffer.from('{"id": 9007199254740993}'), 9007199254740993n];
  const { output } = await runHandler((body: { id: bigint }) => [body, { copy: body.id }, body.id + 2n, 7n], sent);
  assert.deepEqual(output, [{ id }, { copy: id }, "9007199254740995", "7"]);
  // A field that is declared as a bigint is the program's own, whatever its digits.
  const ids = await runHandler(echo, Buffer.from("[5, 9007199254740993, 9007199254740994]"), {
    decode: z.array(z.coerce.bigint()),
  });
  assert.deepEqual(ids.output, ["5", "9007199254740993", "9007199254740994"]);
  // This is parsed and sent outside any job.
  const result = (await runHandler(echo, sent)).output;
  assert.deepEqual((await runHandler(echo, result)).output, { id });
  assert.deepEqual((await runHandler(echo, { id })).output, { id: "9007199254740993" });
});

it("a field that nobody reads fails nothing", async () => {
  const json = '{"id": 7, "odd": [1e999, 123456789012345678901234567890, 0.12345678901234567890123]}';
  assert.deepEqual(await decoded(json, z.object({ id: z.int() })), { id: 7 });
  assert.equal((await runHandler(({ id }: { id: number }) => id, Buffer.from(json))).output, 7);
});

it("a refinement that throws is an ordinary failure", async () => {
  const down = () => Object.assign(new Error("no database"), { code: "ECONNREFUSED" });
  const throwing = () => {
    throw down();
  };
  for (const refinement of [throwing, () => Promise.reject(down())]) {
    for (const decode of [z.number().refine(refinement), z3.number().refine(refinement), z3.number().transform(refinement)]) {
      const { verdict, code } = await runHandler(echo, 7, { decode: decode as Decode<unknown> });
      assert.deepEqual([verdict, code], ["retry", "ECONNREFUSED"]);
    }
  }
});
