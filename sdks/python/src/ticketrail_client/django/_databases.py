"""Projects with several databases. Only one has our tables, and the `atomic` blocks of two know nothing of each other."""

import contextlib
import inspect
import itertools
import re
import sys
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from types import FrameType, FunctionType
from typing import Any, NamedTuple

from django.db import connections
from django.db.backends.signals import connection_created
from django.http import HttpRequest

from .. import _adapters
from .._core import log
from .._dual_write import is_in_atomic
from .._rows import OutboxRow

_WRITES = re.compile(r"\s*(INSERT|UPDATE|DELETE|MERGE)\b", re.IGNORECASE)
_warned: set[str] = set()
_warned_of_tasks: set[str] = set()
# Django keeps no order across databases.
_moments = itertools.count(1)


class _Entry(NamedTuple):
    moment: int
    by_django: bool


class _Blocks(list[Any]):
    """A connection's `atomic_blocks`, which also knows when each was entered, and by whom."""

    def __init__(self, connection: Any) -> None:
        super().__init__(connection.atomic_blocks)
        self._connection = connection
        self.entries: dict[int, _Entry] = {}
        # When the `on_commit` callbacks began that are running now; otherwise 0.
        self.callbacks_since = 0

    def append(self, block: Any) -> None:
        by_django = block._from_testcase or self._is_django(_opener(block, sys._getframe(1)))
        self.entries[len(self)] = _Entry(next(_moments), by_django)
        super().append(block)

    def _is_django(self, opener: FrameType) -> bool:
        module = opener.f_globals.get("__name__", "")
        if module == "contextlib" and self._connection.settings_dict["ATOMIC_REQUESTS"]:
            return _decorates_resolved_view(opener.f_locals)
        return bool(module.startswith("django."))


def _opener(block: Any, frame: FrameType) -> FrameType:
    """The first caller that was not handed the block, as `Atomic.__enter__` is, and what libraries wrap around that."""
    enter = type(block).__enter__
    if type(enter) is FunctionType and enter.__code__ is frame.f_code:
        return frame.f_back or frame
    while frame.f_back is not None:
        names, rest, _, values = inspect.getargvalues(frame)
        arguments = [values.get(name) for name in names]
        if rest and isinstance(values.get(rest), tuple):
            arguments += values[rest]
        if not any(argument is block for argument in arguments):
            break
        frame = frame.f_back
    return frame


def _decorates_resolved_view(call: Mapping[str, Any]) -> bool:
    """For ATOMIC_REQUESTS, Django decorates the view that the URL has led to. A program's own decorators are inside that view.

    `call` has the variables of `ContextDecorator`'s wrapper. Its caller would not tell: tracing libraries put themselves there.
    """
    request = next(iter(call.get("args", ())), None)
    if not isinstance(request, HttpRequest) or request.resolver_match is None or "func" not in call:
        return False
    view = request.resolver_match.func
    return inspect.unwrap(call["func"], stop=lambda wrapper: wrapper is view) is view


def _run_callbacks(connection: Any) -> None:
    # An earlier receiver of `connection_created` may commit before ours has run.
    keep_order_of_blocks(connection)
    blocks = connection.atomic_blocks
    outer, blocks.callbacks_since = blocks.callbacks_since, next(_moments)
    try:
        type(connection).run_and_clear_commit_hooks(connection)
    finally:
        blocks.callbacks_since = outer


def keep_order_of_blocks(connection: Any, **_: object) -> None:
    if not isinstance(connection.atomic_blocks, _Blocks):
        connection.atomic_blocks = _Blocks(connection)
        connection.run_and_clear_commit_hooks = partial(_run_callbacks, connection)


# Django makes a new list whenever it connects.
connection_created.connect(keep_order_of_blocks)


def _open_entries(connection: Any) -> list[_Entry]:
    blocks = connection.atomic_blocks
    return [entry for index, entry in getattr(blocks, "entries", {}).items() if index < len(blocks)]


def _callbacks_since(connection: Any) -> int:
    return getattr(connection.atomic_blocks, "callbacks_since", 0)


def _require_innermost(ours: Any) -> None:
    """Django's own blocks of another database do not count, since a program cannot move a call out of them.

    An `on_commit` callback of ours belongs to the transaction that has just committed, even if another is still open around it.
    """
    since = max([_callbacks_since(ours), *(entry.moment for entry in _open_entries(ours))])
    later = [
        (entry.moment, other.alias)
        for other in connections.all(initialized_only=True)
        for entry in _open_entries(other)
        if entry.moment > since and not entry.by_django
    ]
    if later:
        _, alias = max(later)
        raise RuntimeError(
            f"expected the innermost `atomic` block to be of the database {ours.alias!r}, which has the outbox, but it is of "
            f"{alias!r}, whose rollback would not take the call back; make the call after that block. If it is meant to stay "
            f"even when {alias!r} rolls back, say so with `outbox({ours.alias!r})`, or put a task into "
            f"`with transaction.atomic(using={ours.alias!r})`"
        )


def check_enqueue(ours: Any) -> None:
    """Also warns of a task that takes effect at once inside one of Django's own blocks of another database."""
    _require_innermost(ours)
    if _adapters.is_open_in_django(ours) or _callbacks_since(ours):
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

    # Not `execute_wrapper`, which removes the last one: a receiver of `connection_created` may add its own meanwhile.
    others = [other for other in connections.all() if other is not ours]
    for other in others:
        other.execute_wrappers.append(note)
    try:
        yield
    finally:
        for other in others:
            other.execute_wrappers[:] = [wrapper for wrapper in other.execute_wrappers if wrapper is not note]
