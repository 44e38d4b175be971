"""What a participant remembers of each step, and how a call or an undo changes that.

Each change takes the record, if there is one, and the inbox's time, and returns the new record. All SDKs share these rules.
"""

import abc
import threading
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import Literal

# How long PostgreSQL keeps the records of a saga: a month longer than the longest deadline.
LONGEST_KEPT = timedelta(days=400)


@dataclass(frozen=True)
class Record:
    state: Literal["begun", "failed", "done", "undoing", "undone"]
    epoch: int
    changed_at: datetime
    # Of a call that began: whether an earlier one had begun too, and did not end.
    repeated: bool = False
    # What the worker told the saga. While undoing, None says that the call may have had no effect.
    result: bytes | None = None
    undoing_since: datetime | None = None


Change = Callable[[Record | None, datetime], Record]
# Changes the record under a key.
Store = Callable[[str, Change], Awaitable[Record]]


def _next_epoch(record: Record | None, receive_count: int) -> int:
    return max((record.epoch if record else 0) + 1, receive_count)


def begin(receive_count: int, record: Record | None, now: datetime) -> Record:
    if record and record.state in ("done", "undoing", "undone"):
        return record
    return Record("begun", _next_epoch(record, receive_count), now, repeated=record is not None and record.state == "begun")


def succeed(result: bytes, record: Record | None, now: datetime) -> Record:
    """Of several calls that took effect, the first that ended counts."""
    if record is None or record.state in ("begun", "failed"):
        return Record("done", record.epoch if record else 1, now, result=result)
    if record.state == "undoing" and record.result is None:
        return replace(record, result=result, changed_at=now)
    return record


def fail(epoch: int, record: Record | None, now: datetime) -> Record:
    """The call with this epoch had no effect. An earlier one may have had one all the same."""
    if record is None or (record.state == "begun" and not record.repeated and record.epoch == epoch):
        return Record("failed", epoch, now)
    return record


def or_pruned(started_at: datetime, record: Record | None, now: datetime) -> Record | None:
    """The record that an undo goes by. That of a saga which started long ago may have been pruned, so none is no proof there."""
    if record is None and now - started_at > LONGEST_KEPT:
        return Record("begun", 0, now, repeated=True)
    return record


def or_assumed(known: bytes | None, record: Record | None, now: datetime) -> Record:
    """The record that an undo goes by if its step may have used another inbox. A missing or failed one is no proof then.

    `known` is the step's result as its saga has it, or None if the step ended without an answer.
    """
    if record is None or record.state == "failed":
        return Record("begun" if known is None else "done", record.epoch if record else 0, now, result=known)
    return record


def begin_undo(receive_count: int, record: Record | None, now: datetime) -> Record:
    epoch = _next_epoch(record, receive_count)
    if record is None or record.state in ("failed", "undone"):
        return Record("undone", epoch, now)
    return Record("undoing", epoch, now, result=record.result, undoing_since=record.undoing_since or now)


def lock(record: Record | None, now: datetime) -> Record:
    return record or Record("undone", 1, now)


def end_undo(record: Record | None, now: datetime) -> Record:
    return Record("undone", record.epoch if record else 1, now)


class Inbox(abc.ABC):
    """Where calls are recorded: a `MemoryInbox`, or the `PostgresInbox`, `DjangoInbox` or `SQLAlchemyInbox` of a submodule."""

    def _require_support(self, is_async: bool) -> None:  # noqa: B027
        """Raises TypeError unless it can serve `async def` code, or else blocking code."""

    @abc.abstractmethod
    async def _change(self, key: str, change: Change, is_async: bool) -> Record:
        """Replaces a record atomically and durably. Unless `is_async`, it blocks and never suspends."""


class MemoryInbox(Inbox):
    """An inbox for tests. It forgets everything when the process ends, and then skips the undo of an earlier step."""

    def __init__(self) -> None:
        self._records: dict[str, Record] = {}
        self._lock = threading.Lock()

    async def _change(self, key: str, change: Change, is_async: bool) -> Record:
        with self._lock:
            record = self._records[key] = change(self._records.get(key), datetime.now(UTC))
        return record
