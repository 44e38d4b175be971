"""What calls and workers return. Later versions may add fields."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, ClassVar, Literal, overload

from . import _bodies

Phase = Literal["running", "compensating", "completed", "compensated", "unknown"]
"""Where a saga is. `unknown` is a phase of a newer server."""

_PHASES: dict[int, Phase] = {1: "running", 2: "compensating", 3: "completed", 4: "compensated"}


def phase(number: int) -> Phase:
    return _PHASES.get(number, "unknown")


FirstState = Literal["delayed", "ready", "blocked", "leased", "acked", "dead_lettered", "expired", "dropped", "unknown"]
"""The state of a message, or how it ended. `unknown` is a state of a newer server."""


@dataclass(frozen=True, kw_only=True)
class First:
    """What became of the first message with a dedup id."""

    state: FirstState
    """Its state, or how it ended."""
    dead_letter_queue: str = ""
    """Where a dead letter is now."""
    dead_letter_reason: str = ""
    """Why it is a dead letter: `attempts`, `rejected`, `expired`, `group` or `held`."""


@dataclass(frozen=True, kw_only=True)
class Sent:
    """A message that is in its queue."""

    id: str
    """The message's id; for a duplicate, that of the first message."""
    duplicate: bool
    """Whether the queue remembered the dedup id, and added nothing."""
    first: First | None = None
    """What became of the first message, if this one is a duplicate."""

    @property
    def is_dead(self) -> bool:
        """Whether the work will not be done: the first message is a dead letter, has expired or was dropped.

        To free the dedup id of a dead letter, cancel it by its id.
        """
        return self.first is not None and self.first.state in ("dead_lettered", "expired", "dropped")


@dataclass(frozen=True, kw_only=True)
class Published:
    """An event that was published."""

    copies: int
    """How many queues have a copy."""
    duplicate: bool
    """Whether the topic remembered the event's id, and made no copies."""


@dataclass(frozen=True, kw_only=True)
class Started:
    """A saga that has started."""

    already_started: bool
    """Whether it had started before."""
    phase: Phase
    """`compensated` if it was cancelled before it could start, or has failed at once."""


@dataclass(frozen=True, kw_only=True)
class Cancelled:
    """The result of a saga's cancel."""

    never_started: bool
    """Whether no saga with this id has started. A later start does nothing."""
    phase: Phase
    """`running` if the saga is marked after a restore. It is then stuck, and nothing is undone until an operator decides."""


@dataclass(frozen=True, kw_only=True)
class SagaFailure:
    """What has made a saga compensate."""

    step: str
    """The step that failed; empty if the saga was cancelled, or its deadline passed."""
    code: str
    """The code of the step's failure. Without a step, `cancelled` or `deadline`."""
    text: str
    """The text of the step's failure, or the reason of the cancel."""


@dataclass(frozen=True, kw_only=True)
class SagaInfo:
    """Where a saga is."""

    id: str
    """The id that it was started with."""
    phase: Phase
    """`completed` and `compensated` are its ends."""
    status: str
    """Its status, in the words of its definition."""
    outputs: Mapping[str, bytes]
    """The outputs of the steps that have one, by step."""
    failure: SagaFailure | None = None
    """Why it is being undone, or was; None if it is not."""
    # Not a field, so that the constructor, `==` and `asdict` leave it out. `with_codec` sets it on an instance.
    _codec: ClassVar[_bodies.Codec | None] = None

    @overload
    def output(self, step: str) -> Any: ...
    @overload
    def output[T](self, step: str, kind: type[T]) -> T | None: ...
    def output(self, step: str, kind: Any = Any) -> Any:
        """The output of a step, decoded like a body of the type `kind`; None if it has none."""
        return _bodies.decode_output(self.outputs.get(step), kind, self._codec)


@dataclass(frozen=True, kw_only=True)
class Failure:
    """The last failure of a dead letter."""

    code: str
    """The handler's code. If no attempt has failed: `expired`, `group` or `held`."""
    text: str
    """The handler's text."""


@dataclass(frozen=True, kw_only=True)
class MessageResult:
    """How a message has ended: with an ack, or as a dead letter."""

    id: str
    """The message's id."""
    raw_output: bytes = b""
    """The output of its ack."""
    failure: Failure | None = None
    """None if it was acked."""
    _codec: ClassVar[_bodies.Codec | None] = None

    @overload
    def output(self) -> Any: ...
    @overload
    def output[T](self, kind: type[T]) -> T | None: ...
    def output(self, kind: Any = Any) -> Any:
        """The output, decoded like a body of the type `kind`; None if it has none. Raises RuntimeError for a dead letter."""
        if self.failure is not None:
            raise RuntimeError(f"expected an output, but {self.id} is a dead letter: {self.failure.code}: {self.failure.text}")
        return _bodies.decode_output(self.raw_output, kind, self._codec)


@dataclass(frozen=True, kw_only=True)
class QueueCounts:
    """How many messages a queue has now, by their state."""

    ready: int
    """They wait for a worker."""
    delayed: int
    """They wait for their time."""
    blocked: int
    """They wait for an earlier message of their group."""
    leased: int
    """A worker has them."""


def with_codec[Decoding: (SagaInfo, MessageResult)](info: Decoding, codec: _bodies.Codec | None) -> Decoding:
    object.__setattr__(info, "_codec", codec)
    return info


@dataclass(frozen=True, kw_only=True)
class Worked:
    """How many deliveries a worker had, by how they ended."""

    acked: int = 0
    """Done."""
    retried: int = 0
    """Failed, to be tried again."""
    rejected: int = 0
    """Failed for good, or with their attempts used up."""
    released: int = 0
    """Given back or held, with no failure counted."""
    lost: int = 0
    """Settled in vain: the lease had ended, or no answer came. Also those whose handlers still run and keep their leases."""
