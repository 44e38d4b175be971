"""The errors of calls, and those that handlers raise."""

from collections.abc import Mapping
from datetime import timedelta

from . import _pb, _time


class TicketrailError(Exception):
    """A call failed. Its subclass says whether anything happened.

    Attributes:
        reason: The server's reason, such as `QUEUE_FULL`; empty if it gave none.
        metadata: Details of the reason.
        retry_after: Seconds until another try may succeed; None if the server named no time.
    """

    def __init__(
        self, text: str, *, reason: str = "", metadata: Mapping[str, str] | None = None, retry_after: float | None = None
    ) -> None:
        super().__init__(text)
        self.reason = reason
        self.metadata = dict(metadata or {})
        self.retry_after = retry_after


class RefusedError(TicketrailError):
    """The server refused the call. Nothing happened."""


class UnavailableError(TicketrailError):
    """No server accepted the call before its deadline. Nothing happened."""


class UnknownOutcomeError(TicketrailError):
    """The call may have taken effect, or may still do so. Send it again with the same dedup id or saga id."""


def too_large(size: int, answer: str) -> RefusedError:
    text = f"a request of {size} bytes is too large for the server, or for a proxy in front of it: {answer}"
    return RefusedError(text, reason="INVALID", metadata={"refused_bytes": str(size)})


def is_too_large(error: TicketrailError) -> bool:
    return "refused_bytes" in error.metadata


def item_error(error: _pb.ItemError) -> RefusedError:
    after = _time.from_wire(error.retry_after) if error.HasField("retry_after") else None
    return RefusedError(error.message, reason=error.reason, metadata=error.metadata, retry_after=after)


class TaskError(Exception):
    """The base of the errors with which a handler chooses its verdict. Any other exception is a retry.

    Attributes:
        code: A short code, to group failures by.
        text: A text for people.
    """

    def __init__(self, code: str, text: str = "") -> None:
        super().__init__(code, text)
        self.code = str(code)
        self.text = str(text)

    def __str__(self) -> str:
        return ": ".join(part for part in (self.code, self.text) if part)


class RetryError(TaskError):
    """The work failed, and another attempt may succeed: after `delay`, or else after the queue's backoff."""

    def __init__(self, code: str, text: str = "", *, delay: float | timedelta | None = None) -> None:
        super().__init__(code, text)
        self.delay = None if delay is None else _time.seconds("delay", delay)


class PermanentError(TaskError):
    """No attempt can succeed: the message is dead-lettered. In a saga, the step fails, and this attempt had no effect."""


class NoEffectError(PermanentError):
    """A permanent failure of a step, which asserts that no attempt under its idempotency key had an effect, or can have one."""


class DependencyUnavailableError(TaskError):
    """A dependency is down. The message is held, for at least `delay` if given, and no failure is counted.

    `dependency` names the one that is down, if the queue has several. In a queue with keys, the message's whole key is held
    for `delay`, if given. The key then gets one message at a time until one succeeds.
    """

    def __init__(self, text: str = "", *, code: str = "", dependency: str = "", delay: float | timedelta | None = None) -> None:
        super().__init__(code, text)
        self.args = (text,)
        self.dependency = dependency
        self.delay = None if delay is None else _time.seconds("delay", delay)
