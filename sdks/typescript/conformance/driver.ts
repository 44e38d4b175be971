// The driver for the conformance suite. Its protocol is in cluster-tests/conformance/DRIVER.md.

import { spawnSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";

import { context } from "@opentelemetry/api";
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks";
import {
  Client,
  MemoryInbox,
  Participant,
  PostgresInbox,
  RefusedError,
  stopSignal,
  type Call,
  type StandardSchema,
  type Task,
  type TokenRequest,
} from "@ticketrail/client";
import { Pool, type PoolClient } from "pg";

import { hook, install, schedule, throughOutbox } from "./applications.js";
import { commitOf, contextOf, errorOf, messageOf, print, refOf, sentOf, type Command, type Input } from "./protocol.js";
import { follow, participate, stubbornHandlersEnded, type Effect } from "./script.js";
import { together, writeOf } from "./together.js";

let connected: { client: Client; command: Command } | undefined;
let state = "stopped";

async function askForToken(file: string): Promise<string> {
  print({ event: "token_asked" });
  for (; ; await sleep(10)) {
    const token = readFileSync(file, "utf8").trim();
    if (token === "") throw new Error("the provider is down");
    if (token !== "hang") return token;
  }
}

function cachingProvider(file: string): (request: TokenRequest) => Promise<string> {
  let cached: string | undefined;
  return async ({ refused }) => (cached = cached === undefined || refused === cached ? await askForToken(file) : cached);
}

async function obey(command: Command): Promise<object> {
  if (command.do === "connect") {
    const { addresses, namespace, token, ca_file: caFile, timeout_ms: timeoutMs, token_function: file } = command;
    const uncached = file ? () => askForToken(file) : undefined;
    const tokenProvider = command.token_provider ? cachingProvider(command.token_provider) : uncached;
    const hooks = command.hooks ? [hook] : [];
    connected = {
      client: new Client({
        addresses,
        namespace,
        token: token ?? undefined,
        tokenProvider,
        caFile: caFile ?? undefined,
        timeoutMs,
        hooks,
      }),
      command,
    };
    return {};
  }
  if (!connected) throw new Error(`expected connect first, but got ${command.do}`);
  const { client } = connected;
  switch (command.do) {
    case "send":
    case "publish":
    case "start":
      return writeOf(client, command)();
    case "together":
      return together(client, command.calls, command.times);
    case "send_many": {
      const [queue, messages] = [client.queue(command.queue), command.messages.map(messageOf)];
      let results = await queue.sendMany(messages);
      for (let time = 1; time < (command.times ?? 1); time++) results = await queue.sendMany(messages);
      return { results: results.map((result) => (result instanceof RefusedError ? { reason: result.reason } : sentOf(result))) };
    }
    case "commit":
      await client.commit(commitOf(command));
      return {};
    case "signal":
      await client.saga(command.definition).signal(command.id, command.step, { output: command.output });
      return {};
    case "cancel": {
      const cancelled = await client.saga(command.definition).cancel(command.id, { reason: command.reason });
      return { phase: cancelled.phase, never_started: cancelled.neverStarted };
    }
    case "wait": {
      const saga = await client.saga(command.definition).wait(command.id, { timeoutMs: command.timeout_ms });
      if (!saga) return {};
      const outputs = Object.fromEntries([...saga.outputs.keys()].map((step) => [step, saga.output(step)]));
      return { phase: saga.phase, status: saga.status, outputs };
    }
    case "wait_many":
      for (let n = 0; n < command.count; n++) void client.saga(command.definition).wait(command.id);
      return {};
    case "send_lossy": {
      const values = [[NaN], new Set([1]), { lines: new Map() }, { data: new Uint8Array(1) }, [new Date(NaN)]];
      const results = await Promise.allSettled(values.map((value) => client.queue(command.queue).send(value)));
      return { sent: values.filter((_, index) => results[index]?.status === "fulfilled").map((value) => inspect(value)) };
    }
    case "install":
      return install(command.postgres);
    case "outbox":
      return throughOutbox(client, command);
    case "schedule":
      return schedule(client, command);
    case "failure":
      return (await client.saga(command.definition).get(command.id, { withOutputs: false })).failure ?? {};
    case "counts":
      return client.queue(command.queue).counts();
    case "result": {
      const result = await client.queue(command.queue).result(refOf(command), { timeoutMs: command.timeout_ms });
      if (!result) return {};
      return result.state === "acked" ? { output: result.output } : { code: result.code, text: result.text };
    }
    case "cancel_message":
      return { cancelled: await client.queue(command.queue).cancel(refOf(command)) };
    case "reschedule":
      await client.queue(command.queue).reschedule(refOf(command), command.delay_ms);
      return {};
    case "state":
      return { state };
    case "work": {
      const { concurrency, lease_ms: leaseMs, drain_ms: drainMs, timeout_ms: timeoutMs } = command;
      const options = { concurrency, leaseMs, drainMs, timeoutMs, signal: stopSignal(), onState: (now: string) => (state = now) };
      const queue = client.queue<Input>(command.queue);
      if (command.empty) return inBackground(queue.work<Uint8Array>(() => undefined, { ...options, decode: "bytes" }));
      const checking = { ...options, decode: checked };
      if (!command.postgres) return inBackground(queue.work((input, task) => follow(client, input, task), checking));
      const handler = (input: Input, task: Task, db: PoolClient) =>
        follow(client, input, task, undefined, effectOf(db, input.key));
      return inBackground(queue.workInTransaction(new PostgresInbox(new Pool(command.postgres)), handler, checking));
    }
    case "participate":
      return inBackground((await participantOf(client, command)).run({ leaseMs: command.lease_ms, signal: stopSignal() }));
    case "send_from_child": {
      const input = [connected.command, { ...command, do: "send" }].map((line) => `${JSON.stringify(line)}\n`).join("");
      const { stdout } = spawnSync(process.execPath, process.argv.slice(1), { input, stdio: ["pipe", "pipe", "inherit"] });
      const replies = stdout.toString().trim().split("\n");
      if (replies.length !== 2 || !replies.every((reply) => reply.startsWith('{"ok"'))) throw new Error(replies.join(" "));
      return {};
    }
  }
}

/** TypeScript's types are gone at run time, so a schema checks the body. */
const checked: StandardSchema<Input> = {
  "~standard": {
    validate: (value) =>
      typeof (value as Partial<Input> | null)?.key === "string"
        ? { value: value as Input }
        : { issues: [{ message: "it has no key" }] },
  },
};

async function participantOf(client: Client, command: Extract<Command, { do: "participate" }>) {
  const inbox = command.postgres ? new PostgresInbox(new Pool(command.postgres)) : new MemoryInbox();
  if (inbox instanceof PostgresInbox) await inbox.createTable();
  const participant = new Participant(client, inbox, { timeoutMs: command.timeout_ms });
  const answer = command.ask;
  const ask = (call: Call) => {
    print({ event: "asked", forward_key: call.forwardKey });
    return answer === true;
  };
  const options = { decode: checked };
  const undoOptions = { ...options, ask: answer === undefined ? undefined : ask };
  const outside = (input: Input, call: Call) => participate(client, input, call);
  const inTransaction = (input: Input, call: Call, db: PoolClient) =>
    participate(client, input, call, effectOf(db, call.idempotencyKey));
  for (const queue of command.steps) {
    if (command.in_transaction) participant.stepInTransaction(queue, inTransaction, options);
    else participant.step(queue, outside, options);
  }
  for (const queue of command.undos) {
    if (command.in_transaction) participant.undoInTransaction(queue, inTransaction, undoOptions);
    else participant.undo(queue, outside, undoOptions);
  }
  return participant;
}

function effectOf(db: PoolClient, key: string): Effect {
  return async (sql) => {
    await db.query("INSERT INTO effects (key) VALUES ($1)", [key]);
    if (sql !== undefined) await db.query(sql);
  };
}

function inBackground(working: Promise<void>): object {
  // As in a program that does not call `exit`, a handler that still runs keeps the process alive.
  working.then(stubbornHandlersEnded).then(
    () => process.exit(0),
    (error: unknown) => print({ event: "failed", error: errorOf(error) }),
  );
  return {};
}

async function main(): Promise<void> {
  context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable());
  for await (const line of createInterface({ input: process.stdin })) {
    const command = JSON.parse(line) as Command;
    await context.with(contextOf(command), obey, undefined, command).then(
      (ok) => print({ ok }),
      (error: unknown) => print({ error: errorOf(error) }),
    );
  }
  process.exit(0);
}

void main();
