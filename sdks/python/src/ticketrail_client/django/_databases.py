"""Projects with several databases. Only one has our tables, and the `atomic` blocks of two know nothing of each other."""

from __future__ import annotations

import contextlib
import itertools
import re
from collections.abc import Callable, Iterator
from typing import Any

from django.db import connections
from django.db.backends.signals import connection_created

from .. import _adapters
from .._core import log
from .._dual_write import is_in_atomic
from .._rows import OutboxRow

_WRITES = re.compile(r"\s*(INSERT|UPDATE|DELETE|MERGE)\b", re.IGNORECASE)
_warned: set[str] = set()
_warned_of_tasks: set[str] = set()
_entries = itertools.count(1)


class _Blocks(list[Any]):
    """A connection's `atomic_blocks`, which also knows when each was entered. Django keeps no order across databases."""

    def __init__(self, blocks: list[Any]) -> None:
        super().__init__(blocks)
        self.entered: dict[int, int] = {}

    def append(self, block: Any) -> None:
        self.entered[len(self)] = next(_entries)
        super().append(block)


def keep_order_of_blocks(connection: Any, **_: object) -> None:
    if not isinstance(connection.atomic_blocks, _Blocks):
        connection.atomic_blocks = _Blocks(connection.atomic_blocks)


# Django makes a new list whenever it connects.
connection_created.connect(keep_order_of_blocks)


def _last_entered(connection: Any) -> int:
    """When the innermost block was entered. It is 0 if there is none, or only that of a test or a request."""
    blocks = connection.atomic_blocks
    # A request's blocks stand for one transaction, and nest in whatever order DATABASES has.
    of_request = 1 if connection.settings_dict["ATOMIC_REQUESTS"] else 0
    if not isinstance(blocks, _Blocks) or sum(not block._from_testcase for block in blocks) <= of_request:
        return 0
    return blocks.entered.get(len(blocks) - 1, 0)


def _require_innermost(ours: Any) -> None:
    innermost = max(connections.all(initialized_only=True), key=_last_entered, default=ours)
    entered = getattr(ours.atomic_blocks, "entered", {}).get(len(ours.atomic_blocks) - 1, 0)
    if innermost is not ours and _last_entered(innermost) > entered:
        raise RuntimeError(
            f"expected the innermost `atomic` block to be of the database {ours.alias!r}, which has the outbox, but it is of "
            f"{innermost.alias!r}, whose rollback would not take the call back; move the call out of that block, or put "
            f"`transaction.atomic(using={ours.alias!r})` around the call"
        )


def check_enqueue(ours: Any) -> None:
    """With no transaction of ours it only warns, since our `on_commit` callbacks run while an outer database is still open."""
    if _adapters.is_open_in_django(ours):
        _require_innermost(ours)
        return
    for other in connections.all(initialized_only=True):
        if is_in_atomic(other) and other.alias not in _warned_of_tasks:
            _warned_of_tasks.add(other.alias)
            text = "a task is enqueued in a transaction of the database %r, but the outbox is in %r: a rollback keeps it"
            log.warning(text, other.alias, ours.alias)


class Innermost:
    """An adapter that refuses a call whose innermost block is of another database."""

    def __init__(self, ours: Any) -> None:
        self._ours = ours

    def insert_outbox_row(self, row: OutboxRow) -> None:
        _require_innermost(self._ours)
        _adapters.insert_with_django(self._ours, row)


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
