"""The refusal of a direct call inside a database transaction, whose rollback would not take the call back."""

import contextlib
import contextvars
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any


@dataclass
class _Scope:
    is_open: bool = True


_of_inbox: contextvars.ContextVar[_Scope | None] = contextvars.ContextVar("ticketrail_in_inbox", default=None)


@contextlib.contextmanager
def inbox_transaction() -> Iterator[None]:
    scope = _Scope()
    try:
        with _of_inbox.set(scope):
            yield
    finally:
        # A task that the handler has left running keeps its context.
        scope.is_open = False


def is_in_atomic(connection: Any) -> bool:
    """The blocks of Django's TestCase do not count, as for `atomic(durable=True)`: production lacks them."""
    return any(not block._from_testcase for block in connection.atomic_blocks)


def _runs_commit_callbacks(connection: Any) -> bool:
    return bool(connection.run_commit_hooks_on_set_autocommit_on and not connection.in_atomic_block)


def _in_django_atomic() -> bool:
    """An `on_commit` callback is outside, even if another database's block is still open, as with ATOMIC_REQUESTS on both."""
    connections = getattr(sys.modules.get("django.db"), "connections", None)
    if connections is None:
        return False
    # Django may be imported without being set up.
    with contextlib.suppress(Exception):
        if sys.modules["django.conf"].settings.configured:
            used = connections.all(initialized_only=True)
            return any(map(is_in_atomic, used)) and not any(map(_runs_commit_callbacks, used))
    return False


def require_no_transaction(operation: str) -> None:
    if (scope := _of_inbox.get()) and scope.is_open:
        remedy = "use the outbox, or return a Commit"
    elif _in_django_atomic():
        remedy = "use the outbox, or make the call in `transaction.on_commit`"
    else:
        return
    raise RuntimeError(f"a direct {operation} inside a transaction would survive its rollback; {remedy}")
