"""The blocking client."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from datetime import timedelta
from typing import TYPE_CHECKING

from . import _calls, _changes, _io, _pb, _time
from ._changes import Commit, EventOptions, MessageOptions, StartOptions
from ._core import Core
from ._errors import RefusedError
from ._inbox import Inbox
from ._participant import Participant
from ._results import Cancelled, Published, SagaInfo, Sent, Started
from ._settings import ClientOptions, ClientSettings, WorkerOptions
from ._worker import Worker, plain

if TYPE_CHECKING:
    from typing_extensions import Self, Unpack


class Client:
    """A client of one cluster. It connects at first use. Threads can share it, and a forked child can go on using it.

    `addresses` is a list of `HOST:PORT`, or one text with commas. Default: `TICKETRAIL_ADDR`, or `127.0.0.1:50000`.
    Bad settings raise ValueError. Calls raise `RefusedError`, `UnavailableError` or `UnknownOutcomeError`.
    """

    def __init__(self, addresses: str | Sequence[str] | None = None, **options: Unpack[ClientOptions]) -> None:
        self._core = Core(ClientSettings(addresses, options))

    def queue(self, name: str) -> Queue:
        """The queue with this name."""
        return Queue(self._core, name)

    def topic(self, name: str) -> Topic:
        """The topic with this name."""
        return Topic(self._core, name)

    def saga(self, definition: str) -> Saga:
        """The sagas of this definition."""
        return Saga(self._core, definition)

    def participant(self, inbox: Inbox, **options: Unpack[WorkerOptions]) -> Participant:
        """A participant without steps. All workers of a step and of its undo must share one inbox."""
        return Participant(self._core, inbox, options)

    def commit(self, commit: Commit) -> None:
        """Makes all changes of the commit, or none."""
        _io.block(_calls.commit(self._core, commit._request(self._core.namespace, self._core.codec)))

    def close(self) -> None:
        """Closes the connections. A later call opens new ones."""
        _io.block(self._core.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Queue:
    """A queue, from `Client.queue`."""

    def __init__(self, core: Core, name: str) -> None:
        self._core = core
        self.name = name

    def send(self, body: object, **options: Unpack[MessageOptions]) -> Sent:
        """Sends bytes as they are, and any other body as JSON. If the queue is full, it waits for room until its deadline."""
        return _io.block(_calls.send(self._core, self.name, _changes.message(body, options, self._core.codec)))

    def send_many(self, messages: Iterable[object]) -> list[Sent | RefusedError]:
        """Sends up to 1,000 bodies or `Message`s in one call. Each has its own result: a refusal is returned, not raised."""
        return _io.block(_calls.send_many(self._core, self.name, _calls.messages(messages, self._core.codec)))

    def worker(self, handler: Callable[..., object], **options: Unpack[WorkerOptions]) -> Worker:
        """A worker that calls `handler(body)` or `handler(body, task)`. The annotation of `body` says how it is decoded."""
        return Worker(self._core, options, plain(self._core, self.name, handler, allow_async=False))


class Topic:
    """A topic, from `Client.topic`."""

    def __init__(self, core: Core, name: str) -> None:
        self._core = core
        self.name = name

    def publish(self, body: object, **options: Unpack[EventOptions]) -> Published:
        """Publishes an event to the queues that subscribe to it."""
        return _io.block(_calls.publish(self._core, self.name, _changes.event(body, options, self._core.codec)))


class Saga:
    """The sagas of one definition, from `Client.saga`."""

    def __init__(self, core: Core, definition: str) -> None:
        self._core = core
        self.definition = definition

    def _key(self, id: str) -> _pb.SagaKey:
        return _pb.SagaKey(namespace=self._core.namespace, definition=self.definition, id=id)

    def start(self, id: str, input: object, **options: Unpack[StartOptions]) -> Started:
        """Starts a saga. A second start with the same id and input does nothing."""
        return _io.block(_calls.start(self._core, _changes.start(self._key(id), input, options, self._core.codec)))

    def signal(self, id: str, step: str, output: object = None) -> None:
        """Completes a step that no worker has, such as a signal."""
        _io.block(self._core.call(_changes.signal(self._key(id), step, output, self._core.codec)))

    def signal_failure(self, id: str, step: str, code: str, text: str = "") -> None:
        """Fails a step that no worker has."""
        _io.block(self._core.call(_changes.signal_failure(self._key(id), step, code, text)))

    def cancel(self, id: str, reason: str = "") -> Cancelled:
        """Cancels a saga, so that its steps are undone. Refused with `TOO_LATE` once the pivot has begun."""
        return _io.block(_calls.cancel(self._core, _changes.cancel(self._key(id), reason)))

    def get(self, id: str) -> SagaInfo:
        """Where a saga is now."""
        return _io.block(_calls.get(self._core, self._key(id)))

    def wait(self, id: str, *, timeout: float | timedelta = 60, while_status: str | None = None) -> SagaInfo | None:
        """Waits until the saga has ended, or its status is not `while_status`. Returns None if the time is over first."""
        return _io.block(_calls.wait(self._core, self._key(id), _time.seconds("timeout", timeout), while_status))
