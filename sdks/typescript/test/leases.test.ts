// What a worker leases, and for how long, against a stand-in.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { test, type TestContext } from "node:test";
import { promisify } from "node:util";

import { toBinary } from "@bufbuild/protobuf";
import { Code, ConnectError } from "@connectrpc/connect";
import { Client, MemoryInbox, Participant, PostgresInbox, progressOf, type Task } from "@ticketrail/client";

import { Rests } from "../src/keeper/rests.js";
import * as wire from "../src/wire.js";
import { hang, refusal, standIn } from "./stand-in.js";
import { during, until } from "./support.js";

const { receive, settle, extend } = wire.QueueService.method;
const leaseRemaining = { seconds: 600n };

type Flags = Partial<Pick<wire.Delivery, "limited" | "ownLimitsOnly" | "leaseCounted">> & {
  saga?: { step: string };
  leaseRemaining?: { seconds: bigint };
};
const COUNTED = { limited: true, leaseCounted: true };
const STEP = { ...COUNTED, saga: { step: "print" } };

interface Script {
  /** Throws to refuse a whole request. */
  check?: (request: Buffer) => void;
  /** The reasons for which items are refused, by their lines in the transcript. */
  refusals?: Record<string, string>;
  /** How old the leases seem when they arrive. */
  ageSeconds?: bigint;
  /** Answers each receive at once, with one message at most. So the worker keeps saying how many slots are free. */
  neverWaits?: boolean;
}

/** Delivers a message for each name. Its transcript has the items that it has answered, and the client's warnings. */
async function node(t: TestContext, messages: Record<string, Flags>, script: Script = {}) {
  const { check, refusals = {}, ageSeconds = 0n, neverWaits } = script;
  const transcript: string[] = [];
  const left = Object.entries(messages).map(([name, flags]) => ({
    leaseRemaining,
    ...flags,
    leaseToken: Buffer.from(name),
    message: { body: Buffer.from("1") },
  }));
  const refusalOf = (line: string) => {
    transcript.push(line);
    const reason = refusals[line];
    return reason === undefined ? undefined : { case: "error" as const, value: { code: Code.FailedPrecondition, reason } };
  };
  const { address } = await standIn(t, (router) => {
    router.rpc(receive, ({ queue, moreQueues, maxMessages, wait }, context) => {
      transcript.push(`receive from ${[queue, ...moreQueues].join()}`);
      transcript.push(`asks for ${maxMessages}`);
      if (neverWaits) return { deliveries: left.splice(0, 1) };
      return left.length === 0 && wait?.seconds
        ? hang(context)
        : { deliveries: left.splice(0), waited: { seconds: -ageSeconds } };
    });
    router.rpc(settle, (request) => {
      check?.(Buffer.from(toBinary(settle.input, request)));
      const results = request.settlements.map(({ leaseToken, verdict }) => {
        const what = verdict.case === "retry" ? verdict.value.code : verdict.case;
        return { outcome: refusalOf(`settled ${Buffer.from(leaseToken).toString()}: ${what}`) };
      });
      return { results };
    });
    router.rpc(extend, (request) => {
      check?.(Buffer.from(toBinary(extend.input, request)));
      const extended = { case: "extended" as const, value: { leaseRemaining } };
      const results = request.extensions.map(({ leaseToken, overdue }) => ({
        outcome: refusalOf(`extended ${Buffer.from(leaseToken).toString()}${overdue ? " as overdue" : ""}`) ?? extended,
      }));
      return { results };
    });
  });
  const client = new Client({ env: {}, addresses: address, logger: { warn: (text) => transcript.push(text) } });
  const count = (text: string) => transcript.filter((line) => line.includes(text)).length;
  const { promise: gate, resolve: proceed } = Promise.withResolvers<void>();
  return {
    address,
    client,
    queue: client.queue("q"),
    gate,
    proceed,
    count,
    seen: (text: string, times = 1) => until(text, () => count(text) >= times),
  };
}

test("a counted lease outlasts the timeout", async (t) => {
  const own = { limited: true, ownLimitsOnly: true };
  const messages = { counted: { ...own, leaseCounted: true }, rated: { ...own, leaseCounted: false }, dependent: COUNTED };
  const { queue, gate, proceed, count, seen } = await node(t, messages);
  await during(
    (signal) => queue.work(() => gate, { signal, timeoutMs: 1_000 }),
    async () => {
      await seen("settled rated: TIMEOUT");
      await seen("keeps its lease", 2);
      await seen("as overdue", 2);
      assert.equal(count("extended rated"), 0);
      assert.equal(count("settled "), 1);
      proceed();
      await seen("settled counted: TIMEOUT");
      await seen("settled dependent: unavailable");
    },
  );
});

test("up to maxOverdue handlers leave their slots", async (t) => {
  for (const isBeyond of [false, true]) {
    const messages = { plain: {}, ...(isBeyond && { counted: COUNTED, third: {} }) };
    const { queue, gate, proceed, count, seen } = await node(t, messages, { neverWaits: true });
    await assert.rejects(async () => queue.work(() => gate, { maxOverdue: -1 }), /maxOverdue/);
    const states: string[] = [];
    let begun = 0;
    const options = { concurrency: 1, maxOverdue: 1, timeoutMs: 1_000, onState: (state: string) => void states.push(state) };
    await during(
      (signal) => queue.work(() => (begun++, gate), { signal, ...options }),
      async () => {
        await (isBeyond ? seen("maxOverdue lets") : seen("asks for 1", 3));
        assert.deepEqual([states.includes("stalled"), begun, count("settled counted")], [isBeyond, isBeyond ? 2 : 1, 0]);
        proceed();
        await seen("asks for", count("asks for") + 3);
        assert.equal(count("asks for 2"), 0);
      },
    );
  }
});

test("a handler that has lost its lease becomes overdue", async (t) => {
  const messages = { lost: { leaseRemaining: { seconds: 1n } }, next: {} };
  const { queue, gate, proceed, seen } = await node(t, messages, {
    neverWaits: true,
    refusals: { "extended lost": "LEASE_LOST" },
  });
  let begun = 0;
  await during(
    (signal) => queue.work(() => (begun++, gate), { signal, concurrency: 1, maxOverdue: 1, timeoutMs: 3_000 }),
    async () => {
      await seen("is lost");
      await until("the next handler", () => begun === 2);
      proceed();
    },
  );
});

test("a step keeps its slot until its ack is answered", async (t) => {
  let [hasAck, maySettle] = [false, false];
  const check = () => {
    hasAck = true;
    if (!maySettle) throw new ConnectError("not yet", Code.Unavailable);
  };
  const { queue, count, seen } = await node(t, { step: { saga: STEP.saga } }, { check, neverWaits: true });
  await during(
    (signal) => queue.work(() => undefined, { signal, concurrency: 2 }),
    async () => {
      await until("the ack", () => hasAck);
      await seen("asks for", count("asks for") + 3);
      maySettle = true;
      assert.equal(count("asks for 2"), 1);
      await seen("asks for 2", 2);
    },
  );
});

test("a counted lease outlasts the worker", async (t) => {
  const { queue, gate, proceed, count, seen } = await node(t, { counted: COUNTED, plain: {} });
  const tasks: Task[] = [];
  await during(
    (signal) => queue.work((_, task) => (tasks.push(task), gate), { signal, drainMs: 0 }),
    () => until("both handlers", () => tasks.length === 2),
  );
  for (const task of tasks) progressOf(task).report(1);
  await seen("extended counted");
  assert.deepEqual([count("settled plain: release"), count("settled counted")], [1, 0]);
  proceed();
  await seen("settled counted: release");
});

test("a process waits for the settlement of such a lease, but not for its handler", async (t) => {
  for (const last of [
    "",
    "process.exit();",
    "client.close(); process.removeAllListeners('exit'); process.exit();",
    "proceed();",
  ]) {
    const { address, count, seen } = await node(t, { counted: COUNTED });
    const program = `
      import { Client } from "@ticketrail/client";
      let client = new Client(), stop = new AbortController(), proceed;
      const handler = () => (stop.abort(), new Promise((resolve) => (proceed = resolve)));
      await client.queue("q").work(handler, { signal: stop.signal, drainMs: 0 }); ${last}`;
    const options = { env: { TICKETRAIL_ADDR: address }, timeout: 60_000 };
    await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program], options);
    await seen("settled counted: release");
    assert.equal(count("settled"), 1);
  }
});

test("a hung handler with a counted lease stalls the worker until it returns", async (t) => {
  const { queue, gate, proceed } = await node(t, { counted: COUNTED });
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

test("only a participant asks for later steps first", async (t) => {
  const { client, queue, seen } = await node(t, {});
  const nothing = () => undefined;
  const participant = new Participant(client, new MemoryInbox())
    .step("charge", nothing)
    .undo("refund", nothing)
    .step("ship", nothing);
  await during(
    (signal) => participant.run({ signal }),
    () => seen("receive from charge,refund,ship"),
  );
  await during(
    (signal) => queue.work(nothing, { signal }),
    () => seen("receive from q"),
  );
});

test("a counted lease outlasts the refusal of its saga, and a late result releases it", async (t) => {
  const step = { ...STEP, leaseRemaining: { seconds: 5n } };
  const refused = ["extended counted", "extended rated"];
  const refusals = Object.fromEntries(refused.map((line) => [line, "SAGA_CANCELLING"]));
  const messages = { counted: step, rated: { ...step, leaseCounted: false } };
  const { queue, gate, proceed, count, seen } = await node(t, messages, { refusals });
  const tasks: Task[] = [];
  await during(
    (signal) => queue.work((_, task) => (tasks.push(task), gate), { signal }),
    async () => {
      await seen("as overdue");
      await until("the signals", () => tasks.filter(({ signal }) => signal.aborted).length === 2);
      for (const task of tasks) progressOf(task).report(1);
      await seen("extended counted as overdue", 2);
      assert.deepEqual([count("settled "), count("rated as overdue")], [0, 0]);
      proceed();
      for (const line of ["counted: release", "rated: release"]) await seen(`settled ${line}`);
    },
  );
  assert.equal(count("settled counted: ack"), 0);
});

test("the counted lease of a step is extended after 20 s, and its result counts while the saga waits", async (t) => {
  const refusals = { "extended timely": "STEP_OVERDUE", "extended late": "STEP_OVERDUE", "settled late: ack": "LEASE_LOST" };
  const messages = { timely: STEP, late: STEP, rated: { ...STEP, leaseCounted: false }, plain: COUNTED };
  const { queue, gate, proceed, count, seen } = await node(t, messages, { refusals, ageSeconds: 20n });
  await during(
    (signal) => queue.work((_, task) => gate.then(() => task.signal.throwIfAborted()), { signal }),
    async () => {
      await seen("as overdue", 2);
      proceed();
      for (const line of ["timely: ack", "late: ack", "late: release"]) await seen(`settled ${line}`);
    },
  );
  assert.deepEqual(["timely: release", "extended rated", "extended plain"].map(count), [0, 0, 0]);
});

test("merged verdicts and extensions are small, and stand alone", async (t) => {
  const good = Object.fromEntries(Array.from({ length: 300 }, (_, n) => [`good ${n}`, {}]));
  let [largest, isDiskLow] = [0, true];
  const check = (request: Buffer) => {
    largest = Math.max(largest, request.length);
    if (request.length > 128 << 10) throw new ConnectError("received message larger than max", Code.ResourceExhausted);
    if (isDiskLow && request.includes("refused")) throw refusal(Code.ResourceExhausted, "DISK_LOW");
  };
  const { queue, gate, proceed, seen } = await node(t, { refused: {}, ...good }, { check });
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
