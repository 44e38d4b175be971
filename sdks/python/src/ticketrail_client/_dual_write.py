"""The warning about a direct call inside a database transaction."""

import contextlib
import contextvars
import logging
import os
import sys
from collections.abc import Iterator
from typing import Any

log = logging.getLogger("ticketrail_client")

_in_inbox = contextvars.ContextVar("ticketrail_in_inbox", default=False)
# By process id, so that a forked child warns too. `setdefault` lets only one thread win.
_warned: dict[int, object] = {}


@contextlib.contextmanager
def inbox_transaction() -> Iterator[None]:
    token = _in_inbox.set(True)
    try:
        yield
    finally:
        _in_inbox.reset(token)


def is_in_atomic(connection: Any) -> bool:
    """The blocks of Django's TestCase do not count, as for `atomic(durable=True)`: production lacks them."""
    return any(not block._from_testcase for block in connection.atomic_blocks)


def _in_django_atomic() -> bool:
    connections = getattr(sys.modules.get("django.db"), "connections", None)
    if connections is None:
        return False
    # Django may be imported without being set up.
    with contextlib.suppress(Exception):
        if sys.modules["django.conf"].settings.configured:
            return any(map(is_in_atomic, connections.all(initialized_only=True)))
    return False


def warn(operation: str, destination: str) -> None:
    pid, first = os.getpid(), object()
    if pid not in _warned and (_in_inbox.get() or _in_django_atomic()) and _warned.setdefault(pid, first) is first:
        log.warning(
            "a direct call inside a transaction takes effect even if the transaction rolls back: use the outbox for `%s`",
            f"{operation} {destination}".rstrip(),
        )
