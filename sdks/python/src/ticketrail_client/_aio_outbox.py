"""The outbox of the client for asyncio."""

from collections.abc import Awaitable, Callable
from typing import Unpack

from . import _texts
from ._changes import EventOptions, MessageOptions, StartOptions
from ._rows import OutboxRow, Rows

Insert = Callable[[OutboxRow], Awaitable[object]]


class AsyncOutbox:
    """`Outbox` for asyncio. It comes from `AsyncClient.outbox`."""

    def __init__(self, rows: Rows, insert: Insert) -> None:
        self._rows, self._insert = rows, insert

    def queue(self, name: str) -> AsyncOutboxQueue:
        """The queue with this name."""
        return AsyncOutboxQueue(self._rows, self._insert, name)

    def topic(self, name: str) -> AsyncOutboxTopic:
        """The topic with this name."""
        return AsyncOutboxTopic(self._rows, self._insert, name)

    def saga(self, definition: str) -> AsyncOutboxSaga:
        """The sagas of this definition."""
        return AsyncOutboxSaga(self._rows, self._insert, definition)


class AsyncOutboxQueue:
    """A queue, from `AsyncOutbox.queue`."""

    def __init__(self, rows: Rows, insert: Insert, name: str) -> None:
        _texts.require(name=name)
        self._rows, self._insert, self._name = rows, insert, name

    async def send(self, body: object, **options: Unpack[MessageOptions]) -> None:
        """Sends a message when the transaction commits."""
        with self._rows.send(self._name, body, options) as row:
            await self._insert(row)


class AsyncOutboxTopic:
    """A topic, from `AsyncOutbox.topic`."""

    def __init__(self, rows: Rows, insert: Insert, name: str) -> None:
        _texts.require(name=name)
        self._rows, self._insert, self._name = rows, insert, name

    async def publish(self, body: object, **options: Unpack[EventOptions]) -> None:
        """Publishes an event when the transaction commits."""
        with self._rows.publish(self._name, body, options) as row:
            await self._insert(row)


class AsyncOutboxSaga:
    """The sagas of one definition, from `AsyncOutbox.saga`."""

    def __init__(self, rows: Rows, insert: Insert, definition: str) -> None:
        self._rows, self._insert, self._definition = rows, insert, definition

    async def start(self, id: str, input: object, **options: Unpack[StartOptions]) -> None:
        """Starts a saga when the transaction commits."""
        with self._rows.start(self._definition, id, input, options) as row:
            await self._insert(row)

    async def signal(self, id: str, step: str, output: object = None) -> None:
        """Completes a step that no worker has when the transaction commits."""
        with self._rows.signal(self._definition, id, step, output) as row:
            await self._insert(row)

    async def signal_failure(self, id: str, step: str, code: str, text: str = "") -> None:
        """Fails a step that no worker has when the transaction commits."""
        with self._rows.signal_failure(self._definition, id, step, code, text) as row:
            await self._insert(row)

    async def cancel(self, id: str, reason: str = "") -> None:
        """Cancels a saga when the transaction commits."""
        with self._rows.cancel(self._definition, id, reason) as row:
            await self._insert(row)
