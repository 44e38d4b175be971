// The commands for hooks, the outbox and schedules.

import { context } from "@opentelemetry/api";
import { installSchema, type Client, type Hook, type Outbox } from "@ticketrail/client";
import { Client as Connection } from "pg";

import { bodyOf, contextOf, eventOf, messageOf, print, startOf } from "./protocol.js";
import type { Change, Command, Postgres, ScheduleCommand } from "./protocol.js";

export const hook: Hook = {
  send({ operation, destination, count, via, headers }, next) {
    headers.hooked = `${operation} ${destination} ${via}`;
    return told({ event: "sent", operation, count }, next);
  },
  handle: ({ id }, next) => told({ event: "handled", id }, next),
};

async function told(event: object, next: () => Promise<void>): Promise<void> {
  let failed = true;
  try {
    await next();
    failed = false;
  } finally {
    print({ ...event, failed });
  }
}

export function install(postgres: Postgres): Promise<object> {
  return connected(postgres, installSchema);
}

export function throughOutbox(client: Client, { postgres, calls, end }: Extract<Command, { do: "outbox" }>): Promise<object> {
  return connected(postgres, async (db) => {
    await db.query("BEGIN");
    if (end === "closed") await db.query("COMMIT");
    if (end === "raw_rollback") await db.query("ROLLBACK");
    for (const call of calls) await context.with(contextOf(call), write, undefined, client.outbox(db), call);
    if (end !== "closed") await db.query(end === "commit" ? "COMMIT" : "ROLLBACK");
  });
}

/** Closing the connection rolls back what is open. */
async function connected(postgres: Postgres, work: (db: Connection) => Promise<void>): Promise<object> {
  const db = new Connection(postgres);
  await db.connect();
  await work(db).finally(() => db.end());
  return {};
}

function write(outbox: Outbox, call: Change): Promise<void> {
  switch (call.do) {
    case "send":
      return outbox.queue(call.queue).send(bodyOf(call.message), messageOf(call.message));
    case "publish":
      return outbox.topic(call.topic).publish(bodyOf(call.event), eventOf(call.event));
    case "start":
      return outbox.saga(call.definition).start(call.id, call.input, startOf(call));
    case "signal":
      return outbox.saga(call.definition).signal(call.id, call.step, { output: call.output });
    case "cancel":
      return outbox.saga(call.definition).cancel(call.id, { reason: call.reason });
  }
}

export async function schedule(client: Client, command: ScheduleCommand): Promise<object> {
  const named = client.schedule(command.name);
  switch (command.verb) {
    case "put": {
      const { expression, time_zone: timeZone, queue, body } = command;
      await named.put({ expression, timeZone, target: { queue, body } });
      return {};
    }
    case "get": {
      const { expression, paused } = await named.get();
      return { expression, paused };
    }
    case "list":
      return { names: (await client.schedules()).map(({ name }) => name) };
    default:
      await named[command.verb]();
      return {};
  }
}
