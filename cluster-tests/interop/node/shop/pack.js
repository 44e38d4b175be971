// Turns each order into a parcel. The commit acks and enqueues, or does neither, even across crashes.

import { bytes, change, commits, queues, text } from "./rail.js";

for (;;) {
  const { deliveries } = await change(queues.receive, { queue: "orders" }, 15_000);
  for (const { message, leaseToken } of deliveries) {
    const settle = [{ leaseToken, verdict: { case: "ack", value: {} } }];
    const enqueue = [{ queue: "parcels", message: { body: bytes(`a box with ${text(message.body)}`) } }];
    try {
      await change(commits.commit, { settle, enqueue });
    } catch (error) { // LEASE_LOST: another worker has the order, and no parcel was sent
      console.log(error.message);
    }
  }
}
