// The store worker. It shows an order to the store, and takes it off the store's list if the order is cancelled.
//
// A handler can run more than once for an order, since a worker may die between its effect and its ack. So each attempt sends the
// same key, and the store sees the order once.

import { Participant, stopSignal, type Call, type Client, type PostgresInbox } from "@ticketrail/client";

import type { Company, Order } from "./company.js";
import type { Desk } from "./desk.js";

/** No request to the store has an effect later than this. */
const LATEST_MS = 10_000;

export async function runStore(client: Client, inbox: PostgresInbox<unknown>, store: Company, desk: Desk): Promise<void> {
  const show = (order: Order, call: Call) => store.hold(call.idempotencyKey, order, call.signal);
  // The forward key is the key that `show` had.
  const withdraw = (order: Order, call: Call) => store.release(call.forwardKey, order, call.signal);
  // The SDK asks this before `withdraw` if a worker died during `show`.
  const wasShown = (call: Call) => store.knows(call.forwardKey, call.signal);

  await new Participant(client, inbox, { timeoutMs: LATEST_MS })
    .step("store.ask", desk.recorded(show))
    .undo("store.withdraw", desk.recorded(withdraw), { ask: wasShown })
    .run({ signal: stopSignal() });
}
