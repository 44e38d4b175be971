"""Projects with several databases. Only one has our tables, and the `atomic` blocks of two know nothing of each other."""

from __future__ import annotations

import contextlib
import re
import uuid
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from django.db import Error, connections

from .. import _adapters
from .._core import log
from .._dual_write import is_in_atomic
from .._rows import OutboxRow

# The other conditions are those of an index.
_DISCARD = "DELETE FROM ticketrail_outbox WHERE event_id = ANY (%s) AND published_at IS NULL AND error IS NULL"
# libpq's status of a transaction that is open and has not failed.
_IN_TRANSACTION = 2
_WRITES = re.compile(r"\s*(INSERT|UPDATE|DELETE|MERGE)\b", re.IGNORECASE)
_warned: set[str] = set()


def _others_in_atomic(ours: Any) -> list[Any]:
    return [other for other in connections.all(initialized_only=True) if other is not ours and is_in_atomic(other)]


def require_no_other_transaction(ours: Any) -> None:
    if (others := _others_in_atomic(ours)) and not _adapters.is_open_in_django(ours):
        raise RuntimeError(
            f"expected a transaction of the database {ours.alias!r}, which has the outbox, but only {others[0].alias!r} has one; "
            f"put `transaction.atomic(using={ours.alias!r})` around it, or use `on_commit`"
        )


class Innermost:
    """An adapter whose rows also follow the blocks of other databases that lie between our transaction and the call."""

    def __init__(self, ours: Any) -> None:
        self._ours = ours

    def insert_outbox_row(self, row: OutboxRow) -> None:
        others = _others_in_atomic(self._ours)
        event_id = uuid.uuid4() if others else None
        _adapters.insert_with_django(self._ours, row, event_id)
        for other in others:
            if "_ticketrail_rows" not in vars(other):
                other._ticketrail_rows = _Rows(other)
            other._ticketrail_rows.open.append((self._ours, event_id, set(other.savepoint_ids)))


class _Rows:
    """The rows that were written during the transaction of another database. Django has no signal for its rollbacks."""

    def __init__(self, other: Any) -> None:
        # Each with its connection, its event id, and the savepoints that the other database had.
        self.open: list[tuple[Any, uuid.UUID, set[str | None]]] = []
        other.commit = partial(self._commit, other.commit)
        other.rollback = partial(self._roll_back, other.rollback)
        other.savepoint_rollback = partial(self._roll_back, other.savepoint_rollback)

    def _commit(self, commit: Callable[[], None]) -> None:
        commit()
        self.open.clear()

    def _roll_back(self, roll_back: Callable[..., None], sid: str | None = None) -> None:
        ended = [row for row in self.open if sid is None or sid in row[2]]
        self.open = [row for row in self.open if sid is not None and sid not in row[2]]
        try:
            roll_back() if sid is None else roll_back(sid)
        finally:
            for ours in {connection for connection, _, _ in ended}:
                _discard(ours, [event_id for connection, event_id, _ in ended if connection is ours])


def _discard(ours: Any, event_ids: list[uuid.UUID]) -> None:
    # Blocks nest. So if ours has ended, it was the inner one, and has decided. If it has failed, it takes the rows with it.
    if not is_in_atomic(ours) or ours.needs_rollback or ours.connection.info.transaction_status != _IN_TRANSACTION:
        return
    try:
        with ours.cursor() as cursor:
            cursor.execute(_DISCARD, [event_ids])
    except Error as error:
        # `atomic` would swallow the database's own error here.
        raise RuntimeError(f"expected to discard the outbox calls of a block that has rolled back, but {error}") from error


@contextlib.contextmanager
def noting_other_writes(ours: Any) -> Iterator[None]:
    """Warns once if a handler in the inbox's transaction writes to another database. That may be meant, as for an audit log."""

    def note(execute: Callable[..., object], sql: object, params: object, many: bool, context: Any) -> object:
        if (alias := context["connection"].alias) not in _warned and _WRITES.match(str(sql)):
            _warned.add(alias)
            text = (
                "a handler writes to the database %r, but its inbox is in %r: those writes stay if it fails, and can be repeated"
            )
            log.warning(text, alias, ours.alias)
        return execute(sql, params, many, context)

    with contextlib.ExitStack() as wrapped:
        for other in connections.all():
            if other is not ours:
                wrapped.enter_context(other.execute_wrapper(note))
        yield
