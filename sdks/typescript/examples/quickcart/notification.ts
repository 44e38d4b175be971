// The notification worker. It tells the shopper that the order will come.
//
// A mail cannot be taken back. So this step comes after the saga's pivot, and has no undo: it is retried until it succeeds.

import { Participant, stopSignal, type Call, type Client, type PostgresInbox } from "@ticketrail/client";

import type { Company, Order } from "./company.js";
import type { Desk } from "./desk.js";

export async function runNotification(client: Client, inbox: PostgresInbox<unknown>, mail: Company, desk: Desk): Promise<void> {
  const tell = (order: Order, call: Call) => mail.hold(call.idempotencyKey, order, call.signal);

  await new Participant(client, inbox).step("notify.confirmed", desk.recorded(tell)).run({ signal: stopSignal() });
}
