"""The load: customers who check out and pick up, and remember each answer."""

import contextlib
import enum
import random
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field

from processes import PATIENCE, call

ORDERS_A_SECOND = 8
AT_ONCE = 32


class Kind(enum.Enum):
    PICKED_UP = "picked up"
    ABANDONED = "abandoned"
    DECLINED = "declined"
    ROLLED_BACK = "rolled back"


# Each ten orders have these kinds, shuffled.
DECK = [Kind.PICKED_UP] * 5 + [Kind.ABANDONED] + [Kind.DECLINED] * 2 + [Kind.ROLLED_BACK] * 2


@dataclass
class Order:
    id: str
    kind: Kind
    quantity: int
    # The statuses of its requests. None: no answer came.
    checkouts: list[int | None] = field(default_factory=list)
    pickups: list[int | None] = field(default_factory=list)


@dataclass(frozen=True)
class Habits:
    # Whether the customer repeats a checkout whose outcome is unknown.
    insists: bool
    # Whether the customer submits the same order again after its answer.
    clicks_twice: bool
    # Seconds from checkout to pickup. At 0 the signal comes before the saga waits for it. None: no pickup.
    picks_up_after: float | None


def is_unknown(status: int | None) -> bool:
    return status is None or status >= 500


class Customers:
    """The seed decides what each order is."""

    def __init__(self, port: int, seed: int) -> None:
        self._orders: list[Order] = []
        self._port, self._random = port, random.Random(seed)
        self._closed, self._aborted = threading.Event(), threading.Event()
        self._pool = ThreadPoolExecutor(AT_ONCE + 1)

    @contextlib.contextmanager
    def shopping(self) -> Iterator[list[Order]]:
        """Adds orders to the list while the block lasts, and then waits for the customers that are still in the shop."""
        arrivals = self._pool.submit(self._arrive)
        try:
            yield self._orders
            self._closed.set()
            for visit in arrivals.result():
                visit.result()
        finally:
            self._closed.set()
            self._aborted.set()
            self._pool.shutdown(wait=False)

    def _arrive(self) -> list[Future[None]]:
        visits: list[Future[None]] = []
        deck: list[Kind] = []
        room = threading.Semaphore(AT_ONCE)
        while not self._closed.wait(1 / ORDERS_A_SECOND):
            if room.acquire(blocking=False):
                deck = deck or self._random.sample(DECK, len(DECK))
                order, habits = self._draw(deck.pop())
                self._orders.append(order)
                visits.append(self._pool.submit(self._visit, order, habits))
                visits[-1].add_done_callback(lambda _: room.release())
        return visits

    def _draw(self, kind: Kind) -> tuple[Order, Habits]:
        draw = self._random
        quantity = draw.randint(11, 20) if kind is Kind.ROLLED_BACK else draw.randint(1, 10)
        # The signal for a declined order may be refused, which must hold up no other row.
        picks_up = kind is Kind.PICKED_UP or (kind is Kind.DECLINED and draw.random() < 0.25)
        habits = Habits(draw.random() < 0.5, draw.random() < 0.1, draw.choice([0, 0.5, 2]) if picks_up else None)
        return Order(f"o-{len(self._orders) + 1}", kind, quantity), habits

    def _visit(self, order: Order, habits: Habits) -> None:
        card = "declined" if order.kind is Kind.DECLINED else "4242"
        body = {"id": order.id, "item": "mug", "quantity": order.quantity, "card": card}
        for _ in range(2 if habits.clicks_twice else 1):
            self._post("/orders", body, order.checkouts, habits.insists)
        if habits.picks_up_after is not None and {201, 409} & set(order.checkouts):
            self._aborted.wait(habits.picks_up_after)
            self._post(f"/orders/{order.id}/pickup", None, order.pickups, insists=True)

    def _post(self, path: str, body: object, statuses: list[int | None], insists: bool) -> None:
        deadline = time.monotonic() + PATIENCE
        while not self._aborted.is_set():
            statuses.append(call(self._port, "POST", path, body)[0])
            if not (insists and is_unknown(statuses[-1]) and time.monotonic() < deadline):
                return
            self._aborted.wait(0.5)
