"""The client for asyncio."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from datetime import timedelta
from typing import TYPE_CHECKING

from . import _calls, _changes, _io, _pb, _time
from ._changes import Commit, EventOptions, MessageOptions, StartOptions
from ._core import Core
from ._errors import RefusedError
from ._inbox import Inbox
from ._participant import AsyncParticipant
from ._results import Cancelled, Published, SagaInfo, Sent, Started
from ._settings import ClientOptions, ClientSettings, WorkerOptions
from ._worker import AsyncWorker, plain

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack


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

    def participant(self, inbox: Inbox, **options: Unpack[WorkerOptions]) -> AsyncParticipant:
        """A participant without steps. All workers of a step and of its undo must share one inbox."""
        return AsyncParticipant(self._core, inbox, options)

    async def commit(self, commit: Commit) -> None:
        """Makes all changes of the commit, or none."""
        await _io.wait(_calls.commit(self._core, commit._request(self._core.namespace, self._core.codec)))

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
        self._core = core
        self.name = name

    async def send(self, body: object, **options: Unpack[MessageOptions]) -> Sent:
        """Sends bytes as they are, and any other body as JSON. If the queue is full, it waits for room until its deadline."""
        return await _io.wait(_calls.send(self._core, self.name, _changes.message(body, options, self._core.codec)))

    async def send_many(self, messages: Iterable[object]) -> list[Sent | RefusedError]:
        """Sends up to 1,000 bodies or `Message`s in one call. Each has its own result: a refusal is returned, not raised."""
        return await _io.wait(_calls.send_many(self._core, self.name, _calls.messages(messages, self._core.codec)))

    def worker(self, handler: Callable[..., object], **options: Unpack[WorkerOptions]) -> AsyncWorker:
        """A worker that calls `handler(body)` or `handler(body, task)`. The annotation of `body` says how it is decoded."""
        return AsyncWorker(self._core, options, plain(self._core, self.name, handler, allow_async=True))


class AsyncTopic:
    """A topic, from `AsyncClient.topic`."""

    def __init__(self, core: Core, name: str) -> None:
        self._core = core
        self.name = name

    async def publish(self, body: object, **options: Unpack[EventOptions]) -> Published:
        """Publishes an event to the queues that subscribe to it."""
        return await _io.wait(_calls.publish(self._core, self.name, _changes.event(body, options, self._core.codec)))


class AsyncSaga:
    """The sagas of one definition, from `AsyncClient.saga`."""

    def __init__(self, core: Core, definition: str) -> None:
        self._core = core
        self.definition = definition

    def _key(self, id: str) -> _pb.SagaKey:
        return _pb.SagaKey(namespace=self._core.namespace, definition=self.definition, id=id)

    async def start(self, id: str, input: object, **options: Unpack[StartOptions]) -> Started:
        """Starts a saga. A second start with the same id and input does nothing."""
        return await _io.wait(_calls.start(self._core, _changes.start(self._key(id), input, options, self._core.codec)))

    async def signal(self, id: str, step: str, output: object = None) -> None:
        """Completes a step that no worker has, such as a signal."""
        await _io.wait(self._core.call(_changes.signal(self._key(id), step, output, self._core.codec)))

    async def signal_failure(self, id: str, step: str, code: str, text: str = "") -> None:
        """Fails a step that no worker has."""
        await _io.wait(self._core.call(_changes.signal_failure(self._key(id), step, code, text)))

    async def cancel(self, id: str, reason: str = "") -> Cancelled:
        """Cancels a saga, so that its steps are undone. Refused with `TOO_LATE` once the pivot has begun."""
        return await _io.wait(_calls.cancel(self._core, _changes.cancel(self._key(id), reason)))

    async def get(self, id: str) -> SagaInfo:
        """Where a saga is now."""
        return await _io.wait(_calls.get(self._core, self._key(id)))

    async def wait(self, id: str, *, timeout: float | timedelta = 60, while_status: str | None = None) -> SagaInfo | None:
        """Waits until the saga has ended, or its status is not `while_status`. Returns None if the time is over first."""
        return await _io.wait(_calls.wait(self._core, self._key(id), _time.seconds("timeout", timeout), while_status))
