"""One shop with all that it needs: a database, a cluster, two relays, its web process and two workers."""

import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from audit import Books, Page, Unsent
from cluster import Cluster
from customers import Order
from postgres import Database
from processes import Process, Stage, call, run

QUEUES = ("stock.reserve", "stock.release", "card.charge", "card.refund", "receipts")
# What is killed, with the table that is locked just before. Work piles up behind the lock, so the kill finds it in flight.
FAULTS = {"leader": "ledger", "worker": "ledger", "relay": "ticketrail_outbox", "web": "ticketrail_outbox", "database": "ledger"}
# The shop must work while one of these is down.
REDUNDANT = ("leader", "worker", "relay")


class Shop:
    def __init__(self, stage: Stage, rail: Path, launcher: Path) -> None:
        self._stage = stage
        self._database = Database(stage)
        self._cluster = Cluster(stage, rail)
        # With the defaults, each kill would leave the run waiting for a minute.
        for queue in QUEUES:
            self._cluster.rail("queue", "create", queue, "--lease=5s", "--backoff-cap=5s")
        self._cluster.rail("apply", "--yes", "--file", str(launcher.with_name("shop.yaml")))
        self.port = stage.free_port()
        variables = {"DATABASE_URL": self._database.url, "TICKETRAIL_ADDR": self._cluster.address, "PORT": str(self.port)}
        run([launcher, "migrate"], variables)
        self._relays = [self._cluster.start_relay(f"relay-{n}", self._database, "--ttl=3s") for n in (1, 2)]
        self._web = stage.start("web", [launcher, "web"], variables)
        self._workers = [stage.start(f"worker-{n}", [launcher, "worker"], variables) for n in (1, 2)]
        stage.until("200 from /health", lambda: call(self.port, "GET", "/health")[0] == 200)

    def wait_until_it_works(self, orders: list[Order]) -> None:
        """Waits until an order that is placed from now on has been charged."""
        placed = len(orders)

        def is_charged() -> bool:
            ids = ",".join(order.id for order in orders[placed:])
            return self._database.count(f"ledger WHERE kind = 'charged' AND order_id = ANY ('{{{ids}}}')") > 0

        self._stage.until("a new order to be charged", is_charged)

    def kill(self, fault: str, worker: int, downtime: float, orders: list[Order]) -> None:
        """Kills a process for at least `downtime` seconds, and returns when the shop works again."""
        victims: dict[str, Callable[[], Process]] = {
            "leader": lambda: self._cluster.leader().process,
            "worker": lambda: self._workers[worker],
            "relay": lambda: self._cluster.active_relay(self._relays),
            "web": lambda: self._web,
            "database": lambda: self._database.process,
        }
        victim = victims[fault]()
        self._database.execute(f"LOCK TABLE {FAULTS[fault]} IN SHARE MODE; SELECT pg_sleep(0.5)")
        victim.check()
        victim.kill()
        time.sleep(downtime)
        if fault in REDUNDANT:
            self.wait_until_it_works(orders)
        victim.start()
        self._cluster.wait_until_ready()
        self.wait_until_it_works(orders)

    def settle(self) -> None:
        """Once no customer is left: lets all work end, and cancels the sagas that still wait for their pickup."""
        self._stage.until("an empty outbox", lambda: self._database.pending() == 0)
        self._wait_for_empty_queues()
        for saga in self._sagas():
            if saga["phase"] == "running":
                self._cluster.rail("saga", "cancel", "order", saga["id"], "--reason=nobody picked it up")
        self._wait_for_empty_queues()

    def _wait_for_empty_queues(self) -> None:
        # A list of queues may miss a saga on its way from one to the next, so the sagas must be at rest, too.
        def is_quiet() -> bool:
            busy = (saga["phase"] == "compensating" or any(step["queue"] for step in saga["current"]) for saga in self._sagas())
            return not any(busy) and not any(count for queue, count in self._messages().items() if not queue.endswith(".dlq"))

        self._stage.until("the workers to empty all queues", is_quiet)

    def books(self, orders: list[Order]) -> Books:
        rows = self._database.rows
        unsent = rows("SELECT type, aggregate, error FROM ticketrail_outbox WHERE published_at IS NULL")
        return Books(
            orders={row["id"]: row["quantity"] for row in rows("SELECT id, quantity FROM orders")},
            ledger=[(row["order_id"], row["kind"]) for row in rows("SELECT order_id, kind FROM ledger")],
            free=int(self._database.execute("SELECT free FROM stock WHERE item = 'mug'")),
            sagas=[(saga["id"], saga["phase"]) for saga in self._sagas()],
            pages={order.id: self._page(order.id) for order in orders},
            unsent=[Unsent(**row) for row in unsent],
            messages=self._messages(),
        )

    def _sagas(self) -> Any:
        return self._cluster.json("saga", "ls", "order", "--limit=1000000")

    def _messages(self) -> dict[str, int]:
        states = ("ready", "leased", "delayed", "blocked")
        return {queue["name"]: sum(queue[state] for state in states) for queue in self._cluster.json("queue", "ls")}

    def _page(self, order_id: str) -> Page:
        # A pool may still have a connection from before the database was killed, and finds that out by using it.
        for _ in range(20):
            status, body = call(self.port, "GET", f"/orders/{order_id}")
            if status is None or status < 500:
                break
        if status != 200 or not isinstance(body, dict):
            return Page(status)
        failure = body.get("failure")
        if not failure:
            return Page(status, body.get("status"))
        # In a run of more than 15 minutes, the deadline cancels an order before the soak does.
        code = "cancelled" if failure.get("code") == "deadline" else failure.get("code")
        return Page(status, body.get("status"), (failure.get("step") or "", code))
