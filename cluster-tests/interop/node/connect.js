// Connect's client for Node, unmodified, against a server's JSON port: node connect.js HOST:PORT
//
// Beside this file must be `gen`, with the stubs that docs/how-to/without-an-sdk.md makes. Each function is one test.
// The program ends with 1 at the first one that fails.
import assert from "node:assert/strict";
import { Code, ConnectError, createClient } from "@connectrpc/connect";
import { createConnectTransport } from "@connectrpc/connect-node";
import { CommitService } from "./gen/ticketrail/v1/commit_service_pb.js";
import { QueueService } from "./gen/ticketrail/v1/queue_service_pb.js";
import { SagaService } from "./gen/ticketrail/v1/saga_service_pb.js";

let queues;
let commits;
let sagas;
const bytes = (text) => new TextEncoder().encode(text);
const text = (delivery) => new TextDecoder().decode(delivery.message.body);

async function refusal(call) {
  const error = await call.then(() => assert.fail("expected an error"), ConnectError.from);
  const [reason] = error.details.filter((detail) => detail.type === "google.rpc.ErrorInfo");
  return { code: error.code, message: error.rawMessage, info: reason?.debug, encoded: reason?.value };
}

const TESTS = {
  async bytes_and_times_arrive_as_they_were_sent() {
    const body = Uint8Array.from([0, 255, 128, 7]);
    const available = { case: "delay", value: { seconds: 0n, nanos: 200_000_000 } };
    const message = { body, tags: { table: "7" }, available };
    const begun = Date.now();
    const { results, position } = await queues.enqueue({ queue: "connect", messages: [message] });
    assert.equal(results[0].outcome.case, "enqueued");
    assert.ok(position.index > 0n, "a number of 64 bits");
    const { deliveries } = await queues.receive({ queue: "connect", wait: { seconds: 5n } });
    assert.ok(Date.now() - begun >= 200, "it was not there early");
    assert.deepEqual([deliveries[0].message.body, deliveries[0].message.tags], [body, { table: "7" }]);
    const settlement = { leaseToken: deliveries[0].leaseToken, verdict: { case: "ack", value: {} } };
    const settled = await queues.settle({ settlements: [settlement] });
    assert.equal(settled.results[0].outcome.case, "acked");
  },

  async a_long_poll_ends_when_a_message_comes() {
    const begun = Date.now();
    const polled = queues.receive({ queue: "connect-poll", wait: { seconds: 20n } });
    await queues.enqueue({ queue: "connect-poll", messages: [{ body: bytes("now") }] });
    assert.deepEqual((await polled).deliveries.map(text), ["now"]);
    assert.ok(Date.now() - begun < 15_000, "it did not wait to the end");
    const { deliveries } = await queues.receive({ queue: "connect-poll", wait: { seconds: 1n } });
    assert.equal(deliveries.length, 0);
  },

  async an_error_says_why_and_how_to_mend_it() {
    const unknown = await refusal(sagas.getSaga({ saga: { definition: "nothing", id: "1" } }));
    assert.deepEqual([unknown.code, unknown.info.reason], [Code.NotFound, "SAGA_NOT_FOUND"]);
    // The detail itself has the reason too, not only its copy for people.
    assert.ok(Buffer.from(unknown.encoded).includes("SAGA_NOT_FOUND"), "google.rpc.ErrorInfo");
    const wrong = await refusal(queues.enqueue({ queue: "a queue", messages: [{ body: bytes("x") }] }));
    assert.deepEqual([wrong.code, wrong.info.reason], [Code.InvalidArgument, "INVALID"]);
    assert.match(wrong.message, /^queue: expected /);
  },

  async a_commit_happens_whole_or_not_at_all() {
    await queues.enqueue({ queue: "connect-first", messages: [{ body: bytes("order") }] });
    const { deliveries } = await queues.receive({ queue: "connect-first", wait: { seconds: 5n } });
    const next = {
      settle: [{ leaseToken: deliveries[0].leaseToken, verdict: { case: "ack", value: {} } }],
      enqueue: [{ queue: "connect-second", message: { body: bytes("parcel") } }],
    };
    const done = await commits.commit(next);
    assert.deepEqual([done.settled[0].outcome.case, done.enqueued[0].outcome.case], ["acked", "enqueued"]);
    const again = await refusal(commits.commit(next));
    assert.deepEqual([again.code, again.info.reason], [Code.FailedPrecondition, "LEASE_LOST"]);
    const second = await queues.receive({ queue: "connect-second", maxMessages: 10, wait: { seconds: 1n } });
    assert.deepEqual(second.deliveries.map(text), ["parcel"]);
  },

  async a_repeat_has_no_second_effect() {
    const requestId = { token: crypto.getRandomValues(new Uint8Array(16)) };
    const request = { queue: "connect-once", messages: [{ body: bytes("once") }] };
    const first = await queues.enqueue({ requestId, ...request });
    const second = await queues.enqueue({ requestId: { ...requestId, repeat: true }, ...request });
    assert.equal(second.position.replayed, true);
    assert.equal(second.results[0].outcome.value.messageId, first.results[0].outcome.value.messageId);
  },

  async a_deadline_ends_a_call() {
    const begun = Date.now();
    const short = queues.receive({ queue: "connect-late", wait: { seconds: 30n } }, { timeoutMs: 1_000 });
    // The server answers before the deadline, so that nothing is leased for a client that has gone.
    assert.equal((await short).deliveries.length, 0);
    assert.ok(Date.now() - begun < 5_000);
  },
};

// This client sends protobuf unless it is told otherwise; the one for browsers sends JSON.
for (const useBinaryFormat of [false, true]) {
  const baseUrl = `http://${process.argv[2]}`;
  const transport = createConnectTransport({ baseUrl, httpVersion: "1.1", useBinaryFormat });
  [queues, commits, sagas] = [QueueService, CommitService, SagaService].map((one) => createClient(one, transport));
  for (const [name, test] of Object.entries(TESTS)) {
    await test();
    console.log("ok", name, useBinaryFormat ? "in protobuf" : "in JSON");
  }
}
