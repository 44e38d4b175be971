// What a worker leases, and for how long, against a stand-in.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test, type TestContext } from "node:test";
import { promisify } from "node:util";

import { create, toBinary } from "@bufbuild/protobuf";
import { Code, ConnectError } from "@connectrpc/connect";
import { Client, MemoryInbox, Participant, PostgresInbox, progressOf, type Task } from "@ticketrail/client";

import { Rests } from "../src/keeper/rests.js";
import * as wire from "../src/wire.js";
import { hang, refusal, standIn } from "./stand-in.js";
import { during, until } from "./support.js";

const { receive, settle, extend } = wire.QueueService.method;
const leaseRemaining = { seconds: 600n };

type Flags = Partial<Pick<wire.Delivery, "limited" | "ownLimitsOnly" | "leaseCounted">>;

/** Delivers a message for each name. Its transcript has what it has accepted, and the client's warnings. */
async function node(t: TestContext, messages: Record<string, Flags>, check?: (request: Buffer) => void) {
  const transcript: string[] = [];
  const left = Object.entries(messages).map(([name, flags]) => ({
    ...flags,
    leaseToken: Buffer.from(name),
    leaseRemaining,
    message: { body: Buffer.from("1") },
  }));
  const { address } = await standIn(t, (router) => {
    router.rpc(receive, ({ wait }, context) =>
      left.length === 0 && wait?.seconds ? hang(context) : { deliveries: left.splice(0) },
    );
    router.rpc(settle, (request) => {
      check?.(Buffer.from(toBinary(settle.input, request)));
      for (const { leaseToken, verdict } of request.settlements) {
        transcript.push(
          `settled ${Buffer.from(leaseToken).toString()}: ${verdict.case === "retry" ? verdict.value.code : verdict.case}`,
        );
      }
      return {};
    });
    router.rpc(extend, (request) => {
      check?.(Buffer.from(toBinary(extend.input, request)));
      transcript.push(...request.extensions.map(({ leaseToken }) => `extended ${Buffer.from(leaseToken).toString()}`));
      return { results: request.extensions.map(() => ({ outcome: { case: "extended" as const, value: { leaseRemaining } } })) };
    });
  });
  const client = new Client({ env: {}, addresses: address, logger: { warn: (text) => transcript.push(text) } });
  const count = (text: string) => transcript.filter((line) => line.includes(text)).length;
  let proceed = (): void => undefined;
  const gate = new Promise<void>((resolve) => (proceed = resolve));
  return {
    address,
    queue: client.queue("q"),
    gate,
    proceed,
    count,
    seen: (text: string, times = 1) => until(text, () => count(text) >= times),
  };
}

test("a counted lease outlasts the timeout", async (t) => {
  const own = { limited: true, ownLimitsOnly: true };
  const messages = { counted: { ...own, leaseCounted: true }, rated: { ...own, leaseCounted: false }, old: { limited: true } };
  const { queue, gate, proceed, count, seen } = await node(t, messages);
  await during(
    (signal) => queue.work(() => gate, { signal, timeoutMs: 1_000 }),
    async () => {
      await seen("settled rated: TIMEOUT");
      await seen("keeps its lease", 2);
      assert.equal(count("settled "), 1);
      proceed();
      await seen("settled counted: TIMEOUT");
      await seen("settled old: unavailable");
    },
  );
});

test("a counted lease outlasts the worker", async (t) => {
  const { queue, gate, proceed, count, seen } = await node(t, { counted: { limited: true }, plain: {} });
  const tasks: Task[] = [];
  await during(
    (signal) => queue.work((_, task) => (tasks.push(task), gate), { signal, drainMs: 0 }),
    () => until("both handlers", () => tasks.length === 2),
  );
  for (const task of tasks) progressOf(task).report(1);
  await seen("extended counted");
  assert.deepEqual([count("settled plain: release"), count("settled counted")], [1, 0]);
  proceed();
  await seen("settled counted: ack");
});

test("a process waits for the settlement of such a lease, but not for its handler", async (t) => {
  for (const [last, verdict] of [
    ["", "release"],
    ["process.exit();", "release"],
    ["client.close(); process.removeAllListeners('exit'); process.exit();", "release"],
    ["proceed();", "ack"],
  ] as const) {
    const { address, count, seen } = await node(t, { counted: { limited: true } });
    const program = `
      import { Client } from "@ticketrail/client";
      let client = new Client(), stop = new AbortController(), proceed;
      const handler = () => (stop.abort(), new Promise((resolve) => (proceed = resolve)));
      await client.queue("q").work(handler, { signal: stop.signal, drainMs: 0 }); ${last}`;
    const options = { env: { TICKETRAIL_ADDR: address }, timeout: 60_000 };
    await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program], options);
    await seen(`settled counted: ${verdict}`);
    assert.equal(count("settled"), 1);
  }
});

test("a hung handler with a counted lease stalls the worker until it returns", async (t) => {
  const { queue, gate, proceed } = await node(t, { counted: { limited: true } });
  const states: string[] = [];
  await during(
    (signal) => queue.work(() => gate, { signal, timeoutMs: 1_000, onState: (state) => states.push(state) }),
    async () => {
      await until("the stall", () => states.includes("stalled"));
      proceed();
      await until("its end", () => states.at(-1) === "working");
    },
  );
});

test("a message that gets no connection is given back", async (t) => {
  const { queue, gate, proceed, seen } = await node(t, { first: {}, second: {} });
  const pool = { options: { max: 2 }, connect: () => gate.then(() => assert.fail("no database")), on: () => undefined };
  await during(
    (signal) => queue.workInTransaction(new PostgresInbox(pool), () => undefined, { signal }),
    () => seen("settled second: release").finally(proceed),
  );
});

test("a held key rests a slot only if everything is down", () => {
  const rests = new Rests(() => undefined);
  const after = (times: number, holdsKey: boolean, kind: "ack" | "unavailable" = "unavailable") => {
    for (let n = 0; n < times; n++) rests.note({ mayRest: true, holdsKey }, kind);
    return rests.count;
  };
  assert.deepEqual([after(19, true), after(2, true), after(1, true, "ack"), after(1, true), after(1, false)], [0, 2, 2, 2, 3]);
  rests.setSkipping(true);
});

test("undos and later steps come first, and none starves", async (t) => {
  const orders: string[] = [];
  const { client } = await standIn(t, (router) => {
    router.rpc(settle, () => ({}));
    router.rpc(receive, ({ queue, moreQueues, wait }, context) => {
      if (orders.length === 16) return wait?.seconds ? hang(context) : {};
      const isFirst = orders.push([queue, ...moreQueues].join()) === 1;
      const delivery = {
        message: { queue: isFirst ? "charge" : "ship" },
        saga: { stepsBefore: isFirst ? 0 : 1 },
        leaseRemaining,
      };
      return create(receive.output, { deliveries: [delivery] });
    });
  });
  const nothing = () => undefined;
  const participant = new Participant(client, new MemoryInbox())
    .undo("refund", nothing)
    .step("ship", nothing)
    .step("charge", nothing);
  await during(
    (signal) => participant.run({ signal }),
    () => until("16 receives", () => orders.length === 16),
  );
  assert.deepEqual(orders, ["refund,charge,ship", ...Array<string>(14).fill("refund,ship,charge"), "refund,charge,ship"]);
});

test("merged verdicts and extensions are small, and stand alone", async (t) => {
  const good = Object.fromEntries(Array.from({ length: 300 }, (_, n) => [`good ${n}`, {}]));
  let [largest, isDiskLow] = [0, true];
  const { queue, gate, proceed, seen } = await node(t, { refused: {}, ...good }, (request) => {
    largest = Math.max(largest, request.length);
    if (request.length > 128 << 10) throw new ConnectError("received message larger than max", Code.ResourceExhausted);
    if (isDiskLow && request.includes("refused")) throw refusal(Code.ResourceExhausted, "DISK_LOW");
  });
  const handler = (_: unknown, task: Task) => {
    progressOf(task).report(new Uint8Array(1 << 10));
    return gate.then(() => new Uint8Array(8 << 10));
  };
  await during(
    (signal) => queue.work(handler, { signal, concurrency: 301 }),
    async () => {
      await seen("extended good", 300);
      proceed();
      await seen("settled good", 300);
      await seen("cannot settle, and keeps trying: DISK_LOW");
      isDiskLow = false;
      await seen("settled refused: ack");
    },
  );
  assert.ok(largest <= 256 << 10, `${largest} bytes`);
});
