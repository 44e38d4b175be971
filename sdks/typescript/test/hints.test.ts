// A client talks only to the cluster that it was given.

import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { Code, type ConnectRouter, type HandlerContext } from "@connectrpc/connect";
import { Client, type ClientOptions } from "@ticketrail/client";

import { ATTEMPT_MS } from "../src/rpc/rpc.js";
import * as wire from "../src/wire.js";
import { hang, refusal, SENT, standIn, type StandIn } from "./stand-in.js";
import { during, until } from "./support.js";

const [OURS, THEIRS] = ["0a0a", "0b0b"];

interface Node extends StandIn {
  /** The metadata of its replies. */
  hint: Record<string, string>;
  onEnqueue: (context: HandlerContext) => typeof SENT | Promise<never>;
}

async function node(t: TestContext, cluster: string | undefined, hint: Node["hint"] = {}, port = 0): Promise<Node> {
  const reply = <T>(message: T, { responseHeader }: HandlerContext): T => {
    for (const [name, value] of Object.entries(made.hint)) responseHeader.set(name, value);
    return message;
  };
  const routes = (router: ConnectRouter) => {
    router.rpc(wire.QueueService.method.enqueue, (_, context) => reply(made.onEnqueue(context), context));
    router.rpc(wire.QueueService.method.receive, (_, context) => reply({}, context));
    router.rpc(wire.ClusterService.method.getCluster, (_, context) => reply({ leaderId: 1n, answeredBy: 2n }, context));
  };
  const made: Node = { ...(await standIn(t, routes, cluster, port)), hint, onEnqueue: () => SENT };
  return made;
}

function hintTo({ address }: Node, cluster = OURS): Node["hint"] {
  return { "ticketrail-leader": address, "ticketrail-cluster": cluster };
}

/** Another server at the same address. */
function replace(t: TestContext, old: Node, cluster: string): Promise<Node> {
  old.close();
  return node(t, cluster, {}, Number(old.address.split(":")[1]));
}

function methods({ requests }: Node): (string | undefined)[] {
  return requests.map((headers) => headers[":path"]?.split("/")[2]);
}

function assertOnlyProbed(other: Node): void {
  assert.deepEqual(methods(other), ["Check"]);
  const names = Object.keys(other.requests[0] ?? {}).filter((name) => !name.startsWith(":"));
  assert.deepEqual(names.sort(), ["content-type", "grpc-timeout", "te", "user-agent"]);
}

class User {
  readonly warnings: string[] = [];
  readonly client: Client;

  constructor(given: Node[], options: ClientOptions = {}) {
    const logger = { warn: (text: string) => this.warnings.push(text) };
    this.client = new Client({ env: {}, token: "secret", logger, addresses: given.map(({ address }) => address), ...options });
  }

  async send(times = 1): Promise<void> {
    for (let sent = 0; sent < times; sent++) await this.client.queue("q").send(1);
  }

  async sendUntilAt(target: Node): Promise<void> {
    await until(`a send to ${target.address}`, () => this.send().then(() => methods(target).includes("Enqueue")));
  }

  async sendUntilWarned(): Promise<void> {
    await until("a warning", () => this.send().then(() => this.warnings.length > 0));
    await this.send(30);
  }
}

test("a leader gets requests once it has shown the id", async (t) => {
  const leader = await node(t, OURS);
  const follower = await node(t, OURS, hintTo(leader));
  await new User([follower]).sendUntilAt(leader);
  assert.deepEqual(methods(leader), ["Check", "Enqueue"]);
  assert.deepEqual([leader.requests[1]?.["ticketrail-cluster"], leader.requests[1]?.authorization], [OURS, "Bearer secret"]);
  assert.equal(follower.requests[0]?.["ticketrail-cluster"], undefined);
});

for (const [cluster, shown] of [
  [THEIRS, `the cluster ${THEIRS}`],
  [undefined, "no cluster id"],
]) {
  test(`an address with ${shown} gets one probe, and the user one warning`, async (t) => {
    const other = await node(t, cluster);
    const user = new User([await node(t, OURS, hintTo(other))]);
    await user.sendUntilWarned();
    assertOnlyProbed(other);
    assert.equal(user.warnings.length, 1);
    assert.match(user.warnings.join(), new RegExp(`${OURS}.*${other.address}.*${shown}`));
  });
}

test("a hint without an id is ignored", async (t) => {
  const leader = await node(t, OURS);
  const follower = await node(t, undefined, { "ticketrail-leader": leader.address });
  await new User([follower]).send(30);
  await new User([follower, leader]).send(30);
  assert.deepEqual(methods(leader), []);
});

test("a client can follow no hints", async (t) => {
  const leader = await node(t, OURS);
  const follower = await node(t, OURS, hintTo(leader));
  await new User([follower], { followHints: false }).send(30);
  await new User([follower, leader], { env: { TICKETRAIL_FOLLOW_HINTS: "false" } }).send(30);
  assert.deepEqual(methods(leader), []);
});

test("an address is probed again after its connection has closed", async (t) => {
  const leader = await node(t, OURS);
  const user = new User([await node(t, OURS, hintTo(leader))]);
  await user.sendUntilAt(leader);
  const other = await replace(t, leader, THEIRS);
  await user.sendUntilWarned();
  assertOnlyProbed(other);
});

test("a restored cluster is followed under its new id", async (t) => {
  const leader = await node(t, OURS);
  const follower = await node(t, OURS, hintTo(leader));
  const user = new User([follower]);
  await user.sendUntilAt(leader);
  const restored = await replace(t, leader, THEIRS);
  follower.hint = hintTo(restored, THEIRS);
  await user.sendUntilAt(restored);
  assert.deepEqual(methods(restored), ["Check", "Enqueue"]);
});

test("a hinted node cannot bring in another id", async (t) => {
  const [leader, other] = [await node(t, OURS), await node(t, THEIRS)];
  const user = new User([await node(t, OURS, hintTo(leader))]);
  await user.sendUntilAt(leader);
  leader.hint = hintTo(other, THEIRS);
  await user.send(30);
  assert.deepEqual(methods(other), []);
});

test("WRONG_CLUSTER means that nothing happened, and the address is avoided", async (t) => {
  const leader = await node(t, OURS);
  const follower = await node(t, OURS, hintTo(leader));
  const user = new User([follower]);
  await user.sendUntilAt(leader);
  leader.onEnqueue = () => Promise.reject(refusal(Code.Unavailable, "WRONG_CLUSTER"));
  follower.onEnqueue = () => Promise.reject(refusal(Code.PermissionDenied, "PERMISSION_DENIED"));
  // After an attempt in doubt, this would be unknown.
  await assert.rejects(user.send(), { kind: "refused" });
  follower.onEnqueue = () => SENT;
  await user.send(30);
  assert.deepEqual(methods(leader), ["Check", "Enqueue", "Enqueue"]);
});

for (const followHints of [true, false]) {
  test(`a frozen leader is left for a follower, not for another cluster, with followHints ${followHints}`, async (t) => {
    const [frozen, other] = [await node(t, OURS), await node(t, THEIRS)];
    frozen.onEnqueue = hang;
    // The first attempt's own timeout would leave no time for a second.
    const user = new User([frozen, await node(t, OURS, hintTo(other))], { followHints, timeoutMs: ATTEMPT_MS });
    await user.send();
    if (!followHints) return assert.deepEqual(methods(other), []);
    await user.sendUntilWarned();
    assertOnlyProbed(other);
  });
}

test("the thread of the workers keeps to the cluster too, and shares the one warning", async (t) => {
  const other = await node(t, THEIRS);
  const user = new User([await node(t, OURS, hintTo(other))]);
  await during(
    (signal) => user.client.queue("q").work(() => undefined, { signal }),
    () => until("a warning from the thread", () => user.warnings.length > 0),
  );
  await until("the program's own probe", () => user.send().then(() => other.requests.length > 1));
  await user.send(30);
  assert.deepEqual(new Set(methods(other)), new Set(["Check"]));
  assert.equal(user.warnings.length, 1);
});
