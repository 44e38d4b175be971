"""The outbox of the blocking client."""

from collections.abc import Callable
from typing import Unpack

from . import _texts
from ._changes import EventOptions, MessageOptions, StartOptions
from ._rows import OutboxRow, Rows

Insert = Callable[[OutboxRow], object]


class Outbox:
    """Calls that take effect if and only if a transaction commits. It comes from `Client.outbox`.

    A value beyond the server's limits raises `RefusedError` or ValueError, and a transaction that is not open RuntimeError.
    SQLAlchemy begins one by itself; a warning is logged if that is closed without a commit or a rollback.
    The database's errors are those of your driver.
    """

    def __init__(self, rows: Rows, insert: Insert) -> None:
        self._rows, self._insert = rows, insert

    def queue(self, name: str) -> OutboxQueue:
        """The queue with this name."""
        return OutboxQueue(self._rows, self._insert, name)

    def topic(self, name: str) -> OutboxTopic:
        """The topic with this name."""
        return OutboxTopic(self._rows, self._insert, name)

    def saga(self, definition: str) -> OutboxSaga:
        """The sagas of this definition."""
        return OutboxSaga(self._rows, self._insert, definition)


class OutboxQueue:
    """A queue, from `Outbox.queue`."""

    def __init__(self, rows: Rows, insert: Insert, name: str) -> None:
        _texts.require(name=name)
        self._rows, self._insert, self._name = rows, insert, name

    def send(self, body: object, **options: Unpack[MessageOptions]) -> None:
        """Sends a message when the transaction commits."""
        with self._rows.send(self._name, body, options) as row:
            self._insert(row)


class OutboxTopic:
    """A topic, from `Outbox.topic`."""

    def __init__(self, rows: Rows, insert: Insert, name: str) -> None:
        _texts.require(name=name)
        self._rows, self._insert, self._name = rows, insert, name

    def publish(self, body: object, **options: Unpack[EventOptions]) -> None:
        """Publishes an event when the transaction commits."""
        with self._rows.publish(self._name, body, options) as row:
            self._insert(row)


class OutboxSaga:
    """The sagas of one definition, from `Outbox.saga`."""

    def __init__(self, rows: Rows, insert: Insert, definition: str) -> None:
        self._rows, self._insert, self._definition = rows, insert, definition

    def start(self, id: str, input: object, **options: Unpack[StartOptions]) -> None:
        """Starts a saga when the transaction commits."""
        with self._rows.start(self._definition, id, input, options) as row:
            self._insert(row)

    def signal(self, id: str, step: str, output: object = None) -> None:
        """Completes a step that no worker has when the transaction commits."""
        with self._rows.signal(self._definition, id, step, output) as row:
            self._insert(row)

    def signal_failure(self, id: str, step: str, code: str, text: str = "") -> None:
        """Fails a step that no worker has when the transaction commits."""
        with self._rows.signal_failure(self._definition, id, step, code, text) as row:
            self._insert(row)

    def cancel(self, id: str, reason: str = "") -> None:
        """Cancels a saga when the transaction commits."""
        with self._rows.cancel(self._definition, id, reason) as row:
            self._insert(row)
