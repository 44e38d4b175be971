"""The client for asyncio."""

from collections.abc import Callable, Iterable, Sequence
from datetime import timedelta
from typing import Self, Unpack

from . import _adapters, _calls, _changes, _io, _limits, _messages, _pb, _schedules, _texts, _time
from ._aio_outbox import AsyncOutbox
from ._changes import Commit, EventOptions, MessageOptions, StartOptions
from ._core import Core
from ._errors import RefusedError
from ._inbox import Inbox
from ._participant import AsyncParticipant
from ._results import Cancelled, MessageResult, Published, QueueCounts, SagaInfo, Sent, Started
from ._rows import Rows
from ._schedules import AsyncSchedule, ScheduleInfo
from ._settings import ClientOptions, ClientSettings, WorkerOptions
from ._worker import AsyncWorker, plain


class AsyncClient:
    """`Client` for asyncio, with the same arguments. It is not bound to one event loop.

    A call that is cancelled may have taken effect, as after `UnknownOutcomeError`.
    """

    def __init__(self, addresses: str | Sequence[str] | None = None, **options: Unpack[ClientOptions]) -> None:
        self._core = Core(ClientSettings(addresses, options))

    def queue(self, name: str) -> AsyncQueue:
        """The queue with this name."""
        return AsyncQueue(self._core, name)

    def topic(self, name: str) -> AsyncTopic:
        """The topic with this name."""
        return AsyncTopic(self._core, name)

    def saga(self, definition: str) -> AsyncSaga:
        """The sagas of this definition."""
        return AsyncSaga(self._core, definition)

    def schedule(self, name: str) -> AsyncSchedule:
        """The schedule with this name."""
        return AsyncSchedule(self._core, name)

    async def schedules(self) -> list[ScheduleInfo]:
        """All schedules of the namespace, by name."""
        return await _io.wait(_schedules.list_all(self._core))

    def outbox(self, transaction: object, *, max_body_bytes: int = _limits.BODY) -> AsyncOutbox:
        """The outbox in an open transaction of PostgreSQL: its calls take effect if and only if that commits.

        `transaction` is an `AsyncSession` or `AsyncConnection` of SQLAlchemy, an `AsyncConnection` or `AsyncTransaction` of
        psycopg, or an `AsyncOutboxAdapter`. Give `max_body_bytes` if the servers' is not the default.
        """
        return AsyncOutbox(Rows(self._core, max_body_bytes), _adapters.for_asyncio(transaction))

    def participant(self, inbox: Inbox, **options: Unpack[WorkerOptions]) -> AsyncParticipant:
        """A participant without steps. All workers of a step and of its undo must share one inbox."""
        return AsyncParticipant(self._core, inbox, options)

    async def commit(self, commit: Commit) -> None:
        """Makes all changes of the commit, or none."""
        with self._core.sends.commit(commit) as request:
            await _io.wait(_calls.commit(self._core, request))

    async def close(self) -> None:
        """Closes the connections. A later call opens new ones."""
        await _io.wait(self._core.close())

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()


class AsyncQueue:
    """A queue, from `AsyncClient.queue`."""

    def __init__(self, core: Core, name: str) -> None:
        _texts.require(name=name)
        self._core = core
        self.name = name

    async def send(self, body: object, **options: Unpack[MessageOptions]) -> Sent:
        """Sends bytes as they are, and any other body as JSON. If the queue is full, it waits for room until its deadline."""
        with self._core.sends.message(self.name, body, options) as message:
            return await _io.wait(_calls.send(self._core, self.name, message))

    async def send_many(self, messages: Iterable[object]) -> list[Sent | RefusedError]:
        """Sends up to 1,000 bodies or `Message`s in one call. Each has its own result: a refusal is returned, not raised."""
        with self._core.sends.messages(self.name, messages) as batch:
            return await _io.wait(_calls.send_many(self._core, self.name, batch))

    def worker(
        self, handler: Callable[..., object], *, inbox: Inbox | None = None, **options: Unpack[WorkerOptions]
    ) -> AsyncWorker:
        """A worker that calls `handler(body)` or `handler(body, task)`. The annotation of `body` says how it is decoded.

        With an `inbox` in PostgreSQL, it is `handler(body, task, db)`, and runs in one transaction with the marker that its
        message is done. A message that comes again is then acked with its first result. The timeout is 60 s by default.
        """
        return AsyncWorker(self._core, options, plain(self._core, self.name, handler, inbox, allow_async=True))

    async def counts(self) -> QueueCounts:
        """How many messages it has now."""
        return await _io.wait(_messages.counts(self._core, self.name))

    async def result(
        self, id: str | None = None, *, dedup_id: str | None = None, timeout: float | timedelta = 60
    ) -> MessageResult | None:
        """Waits for a message's ack or dead letter; None if the time is over first. The queue needs `outcome_retention`."""
        return await _io.wait(_messages.result(self._core, _messages.named(self.name, id, dedup_id), timeout))

    async def cancel(self, id: str | None = None, *, dedup_id: str | None = None) -> bool:
        """Deletes a message, and returns whether there was one. Refused with `TOO_LATE` if a worker has it."""
        return await _io.wait(_messages.cancel(self._core, _messages.named(self.name, id, dedup_id)))

    async def reschedule(self, id: str | None = None, *, dedup_id: str | None = None, delay: float | timedelta) -> None:
        """Makes a message ready after `delay` from now. Refused with `TOO_LATE` if a worker has it."""
        await _io.wait(_messages.reschedule(self._core, _messages.named(self.name, id, dedup_id), delay))


class AsyncTopic:
    """A topic, from `AsyncClient.topic`."""

    def __init__(self, core: Core, name: str) -> None:
        _texts.require(name=name)
        self._core = core
        self.name = name

    async def publish(self, body: object, **options: Unpack[EventOptions]) -> Published:
        """Publishes an event to the queues that subscribe to it."""
        with self._core.sends.event(self.name, body, options) as event:
            return await _io.wait(_calls.publish(self._core, self.name, event))


class AsyncSaga:
    """The sagas of one definition, from `AsyncClient.saga`."""

    def __init__(self, core: Core, definition: str) -> None:
        _texts.require(definition=definition)
        self._core = core
        self.definition = definition

    def _key(self, id: str) -> _pb.SagaKey:
        return _changes.saga_key(self.definition, id, self._core.namespace)

    async def start(self, id: str, input: object, **options: Unpack[StartOptions]) -> Started:
        """Starts a saga. A second start with the same id and input does nothing."""
        with self._core.sends.start(self.definition, id, input, options) as request:
            return await _io.wait(_calls.start(self._core, request))

    async def signal(self, id: str, step: str, output: object = None) -> None:
        """Completes a step that no worker has, such as a signal."""
        with self._core.sends.signal(self.definition, id, step, output) as request:
            await _io.wait(self._core.call(request))

    async def signal_failure(self, id: str, step: str, code: str, text: str = "") -> None:
        """Fails a step that no worker has."""
        with self._core.sends.signal_failure(self.definition, id, step, code, text) as request:
            await _io.wait(self._core.call(request))

    async def cancel(self, id: str, reason: str = "") -> Cancelled:
        """Cancels a saga, so that its steps are undone. Refused with `TOO_LATE` once the pivot has begun."""
        with self._core.sends.cancel(self.definition, id, reason) as request:
            return await _io.wait(_calls.cancel(self._core, request))

    async def get(self, id: str) -> SagaInfo:
        """Where a saga is now."""
        return await _io.wait(_calls.get(self._core, self._key(id)))

    async def wait(self, id: str, *, timeout: float | timedelta = 60, while_status: str | None = None) -> SagaInfo | None:
        """Waits until the saga has ended, or its status is not `while_status`. Returns None if the time is over first."""
        return await _io.wait(_calls.wait(self._core, self._key(id), _time.seconds("timeout", timeout), while_status))
