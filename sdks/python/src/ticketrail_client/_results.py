"""What calls and workers return. Later versions may add fields."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, ClassVar, Literal, TypeVar, overload

from . import _bodies

T = TypeVar("T")

Phase = Literal["running", "compensating", "completed", "compensated", "unknown"]
"""Where a saga is. `unknown` is a phase of a newer server."""

_PHASES: dict[int, Phase] = {1: "running", 2: "compensating", 3: "completed", 4: "compensated"}


def phase(number: int) -> Phase:
    return _PHASES.get(number, "unknown")


@dataclass(frozen=True, kw_only=True)
class Sent:
    """A message that is in its queue."""

    id: str
    """The message's id; for a duplicate, that of the first message."""
    duplicate: bool
    """Whether the queue remembered the dedup id, and added nothing."""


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
    """`compensated` if it was cancelled before it could start."""


@dataclass(frozen=True, kw_only=True)
class Cancelled:
    """A saga that is being undone, or is undone."""

    never_started: bool
    """Whether no saga with this id has started. A later start does nothing."""
    phase: Phase
    """Its phase after the cancel."""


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
    # Not a field, so that the constructor, `==` and `asdict` leave it out. `with_codec` sets it on an instance.
    _codec: ClassVar[_bodies.Codec | None] = None

    @overload
    def output(self, step: str) -> Any: ...
    @overload
    def output(self, step: str, kind: type[T]) -> T | None: ...
    def output(self, step: str, kind: Any = Any) -> Any:
        """The output of a step, decoded like a body of the type `kind`; None if it has none."""
        return _bodies.decode_output(self.outputs.get(step), kind, self._codec)


def with_codec(info: SagaInfo, codec: _bodies.Codec | None) -> SagaInfo:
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
    """Settled in vain: the lease had ended, or no answer came."""
