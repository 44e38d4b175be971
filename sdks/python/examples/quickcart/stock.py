"""The stock worker. It reserves the CDs of an order in the warehouse, and puts them back if the order is cancelled.

It is called once for each line of the order, and each line has a key of its own. A handler can run more than once for a line,
since a worker may die between its effect and its ack. So each attempt sends the same key, and the CDs are reserved once.
"""

from desk import Desk
from warehouse import Line, Warehouse

from ticketrail_client import Call, Client
from ticketrail_client.postgres import PostgresInbox

# No request to the warehouse has an effect later than so many seconds.
LATEST = 10


def run(client: Client, inbox: PostgresInbox, warehouse: Warehouse, desk: Desk) -> None:
    participant = client.participant(inbox, timeout=LATEST)

    @participant.step("stock.reserve")
    def reserve(line: Line, call: Call) -> None:
        with desk.recording(call):
            warehouse.hold(call.idempotency_key, line, call.task.time_left)

    def was_reserved(call: Call) -> bool:
        """The SDK asks this before `release` if a worker died during `reserve`."""
        return warehouse.knows(call.forward_key, call.task.time_left)

    @participant.undo("stock.release", ask=was_reserved)
    def release(line: Line, call: Call) -> None:
        """The forward key is the key that `reserve` had."""
        with desk.recording(call):
            warehouse.release(call.forward_key, line, call.task.time_left)

    participant.run(signals=True)
