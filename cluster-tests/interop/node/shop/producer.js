// Sends three orders.

import { bytes, change, queues } from "./rail.js";

for (let table = 1; table <= 3; table += 1) {
  const message = { body: bytes(`pizza for table ${table}`), tags: { table: String(table) } };
  // With allOrNothing, a rejected message fails the call. Otherwise the error is in its result.
  const sent = await change(queues.enqueue, { queue: "orders", messages: [message], allOrNothing: true });
  console.log("on disk:", sent.results[0].outcome.value.messageId);
}
