"""What a handler gets beside its body, and what it returns."""

import asyncio
import builtins
import math
import re
import threading
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from time import monotonic
from typing import Any, overload

from . import _bodies, _pb
from ._changes import Commit
from ._errors import RetryError
from ._executors import ExecutorCall
from ._hooks import Hooks

_PROGRESS_BYTES = 1 << 10
# The relay names a row of the outbox in it: the row's UUID, a space, and its queue or topic.
_ROW_HEADER = "ticketrail-row"


def _take_row(message: _pb.Message) -> str | None:
    """Removes the header, so that no handler passes it on. Returns the UUID if the row has sent this very message."""
    if _ROW_HEADER not in message.headers:
        return None
    uuid, _, destination = message.headers.pop(_ROW_HEADER).partition(" ")
    if message.HasField("event"):
        return uuid if destination == message.event.topic and not message.event.replayed else None
    return uuid if destination == message.queue else None


class Job:
    """One delivery, as the I/O thread and the handler's thread share it."""

    # Set by the handler's side.
    deadline: float | None = None
    cancel: Callable[[], object] | None = None
    progress = b""
    # What it awaited in executors when it was cancelled under a counted lease.
    executor_calls: Sequence[ExecutorCall] = ()
    # The thread of a `def` handler, and whether it ends with the job.
    thread: int | None = None
    thread_ends = False
    # Set by the I/O thread.
    namespace = "default"
    hooks = Hooks()
    on_deadline: Callable[[Job], object] | None = None
    sent_progress = b""
    codec: _bodies.Codec | None = None
    caller_loop: asyncio.AbstractEventLoop | None = None
    stop_requested = False
    lease_ends = 0.0
    lease_third = 0.0
    # Infinite once the lease cannot be extended any more.
    extend_at = 0.0
    # When the saga stops waiting for the result. Infinite unless it has refused to extend a counted lease.
    abandoned_at = math.inf
    # The longest time for its handler; 0: no limit.
    timeout = 0.0
    # Its settlement, whatever the handler's result, once the timeout is over.
    timed_out: _pb.Settlement | None = None
    settlement: _pb.Settlement | None = None
    # How many of the handler's end and the settlement still keep the slot.
    holds = 1

    def __init__(self, delivery: _pb.Delivery) -> None:
        self.delivery = delivery
        self.token = delivery.lease_token
        self.outbox_row = _take_row(delivery.message)
        self._unclaimed = threading.Lock()
        # A lock is much cheaper than an Event, and few handlers ever wait.
        self._unstopped = threading.Lock()
        self._unstopped.acquire()

    @property
    def is_counted(self) -> bool:
        """Whether a limit counts its lease, which must then last for as long as the handler runs."""
        return self.delivery.lease_counted

    @property
    def is_overdue(self) -> bool:
        """Whether its lease is extended only to keep its slot of a limit."""
        return self.abandoned_at != math.inf or (self.timed_out is not None and self.is_counted)

    def extend_now(self) -> None:
        if self.extend_at != math.inf:
            self.extend_at = -math.inf

    def set_deadline(self, deadline: float | None) -> None:
        self.deadline = deadline
        if self.on_deadline is not None:
            self.on_deadline(self)

    def claim(self) -> bool:
        """True for whoever comes first: the thread that begins the handler, or the stop that releases the message."""
        return self._unclaimed.acquire(blocking=False)

    def request_stop(self) -> None:
        if not self.stop_requested:
            self.stop_requested = True
            self._unstopped.release()
            if cancel := self.cancel:
                cancel()

    def wait_for_stop(self, timeout: float | None) -> bool:
        if self._unstopped.acquire(timeout=-1 if timeout is None else max(0, timeout)):
            self._unstopped.release()
        return self.stop_requested


@dataclass(frozen=True, kw_only=True)
class SagaKey:
    """The identity of a saga."""

    namespace: str
    definition: str
    id: str


@dataclass(frozen=True, kw_only=True)
class SagaStep:
    """The step of a saga that a message carries out or undoes."""

    saga: SagaKey
    step: str
    undo: bool
    idempotency_key: str
    """The same for each attempt, and different for a step and its undo."""
    outputs: Mapping[str, bytes]
    """The outputs of the earlier steps, by step."""


@dataclass(frozen=True, kw_only=True)
class EventHeader:
    """What the copy of an event says of the event."""

    topic: str
    id: str
    """The publisher's id of the event; empty if it has none."""
    version: int
    """The version of the aggregate after the event; 0 if it has none."""
    sequence: int
    """Its number in the topic; 0 if the topic has no retention."""
    replayed: bool
    """Whether the event was published before the replay that made this copy."""


class Task:
    """The message that a handler works on. It is the handler's second argument, if it takes one."""

    def __init__(self, job: Job) -> None:
        self._job = job
        self._delivery = job.delivery

    def __repr__(self) -> str:
        return f"Task(id={self.id!r}, queue={self.queue!r}, receive_count={self.receive_count})"

    @property
    def id(self) -> str:
        """The message's id, the same for each attempt."""
        return self._delivery.message.id

    @property
    def queue(self) -> str:
        """The queue that the message came from."""
        return self._delivery.message.queue

    @property
    def type(self) -> str:
        """The type of the message or event; empty if it has none."""
        return self._delivery.message.type

    @property
    def content_type(self) -> str:
        """The body's media type."""
        return self._delivery.message.content_type

    @property
    def headers(self) -> Mapping[str, str]:
        """The message's headers."""
        return dict(self._delivery.message.headers)

    @property
    def tags(self) -> Mapping[str, str]:
        """The tags of the message or event."""
        return dict(self._delivery.message.tags)

    @property
    def group(self) -> str:
        """The message's group, or the event's aggregate id; empty if it has none."""
        return self._delivery.message.group

    @property
    def priority(self) -> int:
        """0 to 9; 9 is the highest."""
        return self._delivery.message.priority

    @property
    def receive_count(self) -> int:
        """How often the message was leased, this time included. It can serve as a fencing token."""
        return self._delivery.receive_count

    @property
    def failures(self) -> int:
        """The failures that have been counted so far."""
        return self._delivery.failures

    @property
    def event(self) -> EventHeader | None:
        """The event that this is a copy of; None if the message was sent to the queue."""
        if not self._delivery.message.HasField("event"):
            return None
        e = self._delivery.message.event
        return EventHeader(topic=e.topic, id=e.event_id, version=e.version, sequence=e.sequence, replayed=e.replayed)

    @property
    def saga(self) -> SagaStep | None:
        """The step that the message stands for; None if it belongs to no saga."""
        if not self._delivery.HasField("saga"):
            return None
        s = self._delivery.saga
        key = SagaKey(namespace=s.saga.namespace, definition=s.saga.definition, id=s.saga.id)
        return SagaStep(saga=key, step=s.step, undo=s.undo, idempotency_key=s.idempotency_key, outputs=dict(s.outputs))

    @property
    def time_left(self) -> float | None:
        """Seconds until the handler's timeout; None if it has none. Pass it on as the timeout of each call that you make."""
        deadline = self._job.deadline
        return None if deadline is None else max(0.0, deadline - monotonic())

    @property
    def stop_requested(self) -> bool:
        """Whether the lease is lost, or the timeout or the drain is over. An `async def` handler is also cancelled then.

        From then on, the handler can simply return: its message is not acked.
        """
        return self._job.stop_requested

    def wait_for_stop(self, timeout: float | None = None) -> bool:
        """Blocks for `timeout` seconds, or until a stop is requested, and returns `stop_requested`. For `def` handlers."""
        return self._job.wait_for_stop(timeout)

    def report_progress(self, progress: object) -> None:
        """Reports how far the work has come, encoded like an output. Raises ValueError if that is empty, or more than 1 KiB.

        It does not wait. The worker sends the latest value within about a second, and with a failure, a hold or a release.
        """
        encoded = _bodies.encode_output(progress, self._job.codec)
        if not 1 <= len(encoded) <= _PROGRESS_BYTES:
            raise ValueError(f"expected a progress of 1 to {_PROGRESS_BYTES} bytes, but got {len(encoded)}")
        self._job.progress = encoded

    @overload
    def earlier_progress(self) -> Any: ...
    @overload
    def earlier_progress[T](self, kind: builtins.type[T]) -> T | None: ...
    def earlier_progress(self, kind: Any = Any) -> Any:
        """The last progress of an earlier attempt, decoded like a body of the type `kind`; None if there is none."""
        return _decode(self._delivery.progress, "a progress", kind, self._job.codec)


class Call:
    """One attempt to carry out a step of a saga, or to undo it. It is the second argument of a participant's handler.

    Attributes:
        task: The message, with the handler's time limit and its stop signal.
        saga: The saga.
        step: The name of the step.
        undo: Whether the step is to be undone.
        idempotency_key: The same for each attempt, and different for a step and its undo. Pass it to the other side.
        forward_key: In an undo, the idempotency key of the call that is undone. In a step, its own.
        in_doubt: In an undo, whether that call may have had no effect. Then look for one under `forward_key`.
        epoch: Grows with each attempt of the step and of its undo. It can serve as a fencing token.
    """

    def __init__(self, job: Job) -> None:
        work, key = job.delivery.saga, job.delivery.saga.saga
        self.task = Task(job)
        self.saga = SagaKey(namespace=key.namespace, definition=key.definition, id=key.id)
        self.step = work.step
        self.undo = work.undo
        # Both directions must agree on the forward key, so neither is taken from the message.
        self.forward_key = self._key("do")
        self.idempotency_key = self._key("undo" if work.undo else "do")
        self.in_doubt = False
        self.epoch = job.delivery.receive_count
        self._job = job
        self._own_output: bytes | None = None

    def _key(self, kind: str) -> str:
        return f"{self.saga.namespace}|{self.saga.definition}|{self.step}|{kind}|{self.saga.id}"

    def __repr__(self) -> str:
        return f"Call(idempotency_key={self.idempotency_key!r}, epoch={self.epoch})"

    @property
    def item_index(self) -> int | None:
        """The index of the item, in an inner step of an `each`. The handler then gets the item instead of the saga's input."""
        match = re.search(r"\[(\d+)\]$", self.step)
        return int(match[1]) if match else None

    @overload
    def output(self, step: str) -> Any: ...
    @overload
    def output[T](self, step: str, kind: type[T]) -> T | None: ...
    def output(self, step: str, kind: Any = Any) -> Any:
        """The output of an earlier step, decoded like a body of the type `kind`; None if it has none."""
        return _decode(self._job.delivery.saga.outputs.get(step), f"an output of {step}", kind, self._job.codec)

    @overload
    def own_output(self) -> Any: ...
    @overload
    def own_output[T](self, kind: type[T]) -> T | None: ...
    def own_output(self, kind: Any = Any) -> Any:
        """In an undo, the output of the call that is undone; None if it has none, or if the call did not end."""
        return _decode(self._own_output, f"an output of {self.step}", kind, self._job.codec)


def _decode(output: bytes | None, what: str, kind: Any, codec: _bodies.Codec | None) -> Any:
    try:
        return _bodies.decode_output(output, kind, codec)
    except (ValueError, ArithmeticError) as error:
        # Not permanent: the handler may have had an effect by now.
        raise RetryError("DECODE", f"expected {what} that fits its type, but {error}") from error


@dataclass(frozen=True)
class Output:
    """A handler's output, with changes that take effect together with the ack. Without an output, return the `Commit` itself."""

    value: object
    commit: Commit | None = None
