"""Compares what the customers were told with what the database, the cluster and the status pages say at the end."""

from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass

from customers import Kind, Order, is_unknown

STOCK = 1_000_000


@dataclass(frozen=True)
class Page:
    """An order's status page."""

    http_status: int | None
    status: str | None = None
    # The step and the code.
    failure: tuple[str, str] | None = None


@dataclass(frozen=True)
class Unsent:
    """A row of the outbox that was not published."""

    type: str
    aggregate: str | None
    # None: it waits.
    error: str | None


@dataclass
class Books:
    # The quantity of each row of `orders`.
    orders: dict[str, int]
    # Order ids, with kinds.
    ledger: list[tuple[str, str]]
    free: int
    # Ids, with phases.
    sagas: list[tuple[str, str]]
    pages: dict[str, Page]
    unsent: list[Unsent]
    # By queue, including dead-letter queues.
    messages: dict[str, int]


@dataclass(frozen=True)
class End:
    """How an order ends."""

    phases: list[str]
    ledger: list[str]
    page: Page


DONE = End(["completed"], ["reserved", "charged", "receipt"], Page(200, "DONE"))
DECLINED = End(["compensated"], ["reserved", "released", "receipt"], Page(200, "CANCELLED", ("charge", "DECLINED")))
CANCELLED = End(
    ["compensated"], ["reserved", "charged", "refunded", "released", "receipt"], Page(200, "CANCELLED", ("", "cancelled"))
)
ABSENT = End([], [], Page(404))


def end_of(order: Order, books: Books) -> End:
    """How the order must end. Of the books, only its row in `orders` decides that."""
    if order.id not in books.orders:
        return ABSENT
    if order.kind is Kind.DECLINED:
        return DECLINED
    return DONE if 202 in order.pickups else CANCELLED


def audit(orders: list[Order], books: Books) -> list[str]:
    """One line for each thing that is wrong."""
    ledger, phases = _by_order(books.ledger), _by_order(books.sagas)
    problems = []
    for order in orders:
        end = end_of(order, books)
        wrong = list(_wrong_answers(order, books.orders.get(order.id)))
        for what, expected, found in [
            ("the sagas", end.phases, phases[order.id]),
            ("the ledger rows", sorted(end.ledger), sorted(ledger[order.id])),
            ("the status page", end.page, books.pages.get(order.id)),
        ]:
            if expected != found:
                wrong.append(f"expected {what} {expected}, but got {found}")
        problems += [f"{order.id} ({order.kind.value}): {text}" for text in wrong]
    strangers = {*books.orders, *ledger, *phases} - {order.id for order in orders}
    problems += [f"{stranger}: expected no trace of an order that nobody has placed" for stranger in sorted(strangers)]
    return problems + list(_wrong_totals(orders, books))


def tally(orders: list[Order], books: Books) -> Counter[str]:
    """How many orders had each end. An order that is absent counts only if the shop has said that it rolled back."""
    names = [("done", DONE), ("declined", DECLINED), ("cancelled", CANCELLED)]
    counts = Counter({name: sum(end_of(order, books) is end for order in orders) for name, end in names})
    counts["rolled back"] = sum(422 in order.checkouts for order in orders)
    return counts


def _by_order(pairs: list[tuple[str, str]]) -> defaultdict[str, list[str]]:
    grouped = defaultdict(list)
    for order_id, value in pairs:
        grouped[order_id].append(value)
    return grouped


def _wrong_answers(order: Order, stored: int | None) -> Iterator[str]:
    answers = [status for status in order.checkouts if not is_unknown(status)]
    if order.kind is Kind.ROLLED_BACK:
        is_right = set(answers) <= {422}
        if stored is not None:
            yield "expected it to roll back, but it is stored"
    else:
        # Only an earlier request without an answer can make the first answer 409.
        first = (201, 409) if order.checkouts and is_unknown(order.checkouts[0]) else (201,)
        is_right = all(status in first for status in answers[:1]) and set(answers[1:]) <= {409}
        if stored != order.quantity and (answers or stored is not None):
            yield f"expected it to be stored with the quantity {order.quantity} after {order.checkouts}, but got {stored}"
    if not is_right:
        yield f"expected other answers to its checkouts than {order.checkouts}"
    if order.pickups and order.pickups[-1] != 202:
        yield f"expected 202 for its pickup, but got {order.pickups[-1]}"


def _wrong_totals(orders: list[Order], books: Books) -> Iterator[str]:
    free = STOCK - sum(order.quantity for order in orders if end_of(order, books) is DONE)
    if books.free != free:
        yield f"expected {free} mugs in stock, but got {books.free}"
    declined = {order.id for order in orders if order.kind is Kind.DECLINED}
    for row in books.unsent:
        if row.error is None or row.type != "signal" or row.aggregate not in declined:
            yield f"expected the outbox to send all but the pickups of declined orders, but it has {row}"
    for queue, messages in books.messages.items():
        if messages:
            yield f"expected the queue {queue} to be empty, but it has {messages}"
    for name, count in tally(orders, books).items():
        if count == 0:
            yield f"expected some orders that are {name}, but there is none, so the run shows too little"
