"""Keeps one job's state out of the next, in libraries that expect a request to begin and end. It imports none of them."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from ._hooks import Hook

if TYPE_CHECKING:
    from ._task import Task


def error_scope() -> contextlib.AbstractContextManager[Any]:
    """A copied context still shares Sentry's scope, with its user, tags and breadcrumbs."""
    new_scope = getattr(sys.modules.get("sentry_sdk"), "isolation_scope", contextlib.nullcontext)
    scope: contextlib.AbstractContextManager[Any] = new_scope()
    return scope


def close_django_connections(*, thread_ends: bool = False) -> None:
    """Closes this thread's connections that are broken or too old, as Django does around a request."""
    if db := sys.modules.get("django.db"):
        # Django may be imported without being set up.
        with contextlib.suppress(Exception):
            db.connections.close_all() if thread_ends else db.close_old_connections()


async def close_django_connections_of_loop() -> None:
    """The ORM of `async def` code has its connections on asgiref's thread."""
    if "django.db" in sys.modules and (asgiref := sys.modules.get("asgiref.sync")):
        await asgiref.sync_to_async(close_django_connections)()


class DjangoUpkeep(Hook):
    """For `def` handlers. A hook cannot await, so the worker itself does this for `async def` ones."""

    def handle(self, task: Task) -> Iterator[None]:
        job, pid = task._job, os.getpid()
        if job.thread is not None:
            close_django_connections()
        try:
            yield
        finally:
            # The child of a handler that forks must leave its parent's connections alone.
            if job.thread is not None and os.getpid() == pid:
                close_django_connections(thread_ends=job.thread_ends)
