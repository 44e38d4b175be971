"""The store's tablet. It shows the orders, and someone accepts them or not.

The answer comes from people, so no worker waits for it. The saga has a step without a queue, `store-accepts`, and an event ends
that step. An answer that is early counts as soon as the saga comes to the step.
"""

import signal
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from desk import is_declined, shown_orders

from ticketrail_client import Client


def run(client: Client, folder: Path) -> None:
    topic = client.topic("orders")

    def answer(order: str) -> None:
        if is_declined(order):
            topic.publish("the store closes early today", type="StoreDeclined", aggregate_id=order, version=2)
        else:
            topic.publish("ready in 12 minutes", type="StoreAccepted", aggregate_id=order, version=2)

    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: sys.exit())
    with ThreadPoolExecutor(16) as pool:
        for orders in shown_orders(folder):
            # Reading the results raises their errors.
            list(pool.map(answer, orders))
