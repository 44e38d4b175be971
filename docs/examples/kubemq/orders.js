// Orders, two workers, and a list of what needs a person, with KubeMQ's SDK for Node:
//
// npm install kubemq-js@1.2.3; node orders.js localhost:50000
import kubemq from "kubemq-js";

const client = new kubemq.QueuesClient({ address: process.argv[2], clientId: "shop" });

async function submit(order) {
  const sent = await client.send({
    channel: "orders",
    body: Buffer.from(JSON.stringify(order)),
    metadata: "order.created",
    policy: { maxReceiveCount: 3, maxReceiveQueue: "orders.review", expirationSeconds: 300 },
  });
  if (sent.isError) throw new Error(sent.error); // a refusal is no exception
  console.log("submitted", order.id, "as", sent.id);
}

// The work itself. The same order may come twice, so this must recognise its id.
function carryOut(order) {
  if (!order.items) throw new Error("there is nothing in it");
}

async function settle(worker, message) {
  const order = { id: message.message.id }; // until the body is read, which can fail too
  try {
    Object.assign(order, JSON.parse(Buffer.from(message.message.body)));
    carryOut(order);
    await message.ack();
    console.log(`${worker}: ${order.id} is done`);
  } catch (problem) {
    console.log(`${worker}: ${order.id} failed: ${problem.message}`);
    await message.reject();
  }
}

// Works until no order has come for two seconds. `pull` would take orders for good, before they are carried out; a
// transaction gives one back if this program dies, or after two minutes without an ack.
async function work(worker) {
  for (let got = true; got; ) {
    got = false;
    await client.transaction({ channel: "orders", visibilitySeconds: 120, waitTimeoutSeconds: 2 }, (error, message) => {
      if (message) {
        got = true;
        settle(worker, message);
      }
    });
  }
}

for (const [number, items] of [[1, 3], [2, 0], [3, 1]]) {
  await submit({ id: `o-${number}`, customer: "alice", items });
}
await Promise.all([work("worker-1"), work("worker-2")]);
const dead = await client.pull({ channel: "orders.review", maxNumberOfMessages: 10, waitTimeoutSeconds: 1 });
for (const message of dead.messages) {
  console.log("needs a person:", Buffer.from(message.body).toString(), "from", message.attributes.reRoutedFromQueue);
}
client.close();
