// Delivers parcels. It does not extend its leases: call `extend` if the work can outlast one.

import { change, queues, text } from "./rail.js";

for (;;) {
  // Waits up to 10 seconds for a message, and leases it for the queue's lease duration.
  const { deliveries } = await change(queues.receive, { queue: "parcels" }, 15_000);
  for (const { message, leaseToken } of deliveries) {
    let verdict = { case: "ack", value: {} };
    try {
      console.log("delivered:", text(message.body));
    } catch (error) { // it is retried after a backoff
      verdict = { case: "retry", value: { code: error.name, text: error.message.slice(0, 100) } };
    }
    const { results } = await change(queues.settle, { settlements: [{ leaseToken, verdict }] });
    if (results[0].outcome.case === "error") { // the lease expired: another worker gets the message
      console.log(results[0].outcome.value.message);
    }
  }
}
