"""Orders, two workers, and a list of what needs a person, with KubeMQ's SDK for Python:

pip install kubemq==4.1.5; python3 docs/examples/kubemq/orders.py localhost:50000
"""

import json
import sys
import threading

from kubemq import QueueMessage, QueuesClient


def submit(client, order):
    message = QueueMessage(
        channel="orders",
        body=json.dumps(order).encode(),
        metadata="order.created",
        tags={"customer": order["customer"]},
        max_receive_count=3,
        max_receive_queue="orders.review",
        expiration_in_seconds=300,
    )
    sent = client.send_queue_message(message)
    if sent.is_error:  # a refusal is no exception
        raise RuntimeError(sent.error)
    print("submitted", order["id"], "as", sent.id)


def carry_out(order):
    """The work itself. The same order may come twice, so this must recognise its id."""
    if not order["items"]:
        raise ValueError("there is nothing in it")


def work(address, worker):
    """Works until no order has come for two seconds."""
    with QueuesClient(address=address, client_id=worker) as client:
        # The lease is the server's: after two minutes without an ack, another worker gets the order.
        options = {"max_messages": 5, "wait_timeout_in_seconds": 2, "metadata": {"visibility_seconds": "120"}}
        while orders := client.receive_queue_messages(channel="orders", **options).messages:
            for message in orders:
                order = {"id": message.id}  # until the body is read, which can fail too
                try:
                    order |= json.loads(message.body)
                    carry_out(order)
                    message.ack()
                    print(f"{worker}: {order['id']} is done")
                except Exception as problem:
                    print(f"{worker}: {order['id']} failed: {problem}")
                    message.nack()


def main(address):
    with QueuesClient(address=address, client_id="shop") as client:
        for number, items in ((1, 3), (2, 0), (3, 1)):
            submit(client, {"id": f"o-{number}", "customer": "alice", "items": items})
        workers = [threading.Thread(target=work, args=(address, f"worker-{number}")) for number in (1, 2)]
        for worker in workers:
            worker.start()
        for worker in workers:
            worker.join()
        for dead in client.pull(channel="orders.review", max_messages=10, wait_timeout_in_seconds=1).messages:
            print("needs a person:", dead.body.decode(), "from", dead.re_route_from_queue)


if __name__ == "__main__":
    main(sys.argv[1])
