"""Keeps one job's state out of the next, in libraries that expect a request to begin and end. It imports none of them."""

import asyncio
import contextlib
import os
import sys
import weakref
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Any

from . import _django_connections
from ._hooks import Hook
lazy from ._task import Job, Task

# Each has a connection, and a loop may run thousands of jobs. Further jobs share these threads.
_ORM_THREADS = 32
# How many jobs use each thread of a loop.
_orm_threads: weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, dict[ThreadPoolExecutor, int]] = weakref.WeakKeyDictionary()


def error_scope() -> contextlib.AbstractContextManager[Any]:
    """A copied context still shares Sentry's scope, with its user, tags and breadcrumbs."""
    new_scope = getattr(sys.modules.get("sentry_sdk"), "isolation_scope", contextlib.nullcontext)
    scope: contextlib.AbstractContextManager[Any] = new_scope()
    return scope


class _OrmThread:
    """The executor of one job's `sync_to_async`. A job that never calls that costs no thread."""

    def __init__(self) -> None:
        self._users = _orm_threads.setdefault(asyncio.get_running_loop(), {})
        self._thread: ThreadPoolExecutor | None = None

    def submit(self, function: Callable[..., object], *arguments: object) -> Future[object]:
        if self._thread is None:
            if len(self._users) < _ORM_THREADS:
                self._users[ThreadPoolExecutor(1, "ticketrail-orm", _django_connections.begin_thread)] = 0
            self._thread = min(self._users, key=self._users.__getitem__)
            self._users[self._thread] += 1
        return self._thread.submit(function, *arguments)

    async def leave(self, job: Job) -> None:
        """Also waits for a call that has outlasted the handler's cancellation."""
        if (thread := self._thread) is None:
            return
        self._users[thread] -= 1
        if self._users[thread]:
            last = thread.submit(_django_connections.close_broken)
        else:
            del self._users[thread]
            last = thread.submit(partial(_django_connections.end_thread, keep=not job.stop_requested))
            thread.shutdown(wait=False)
        await asyncio.shield(asyncio.wrap_future(last))


@contextlib.asynccontextmanager
async def _own_orm_thread(asgiref: Any, job: Job) -> AsyncIterator[None]:
    if not hasattr(asgiref, "ThreadSensitiveContext"):
        # An old asgiref has only one such thread.
        await asgiref.sync_to_async(_django_connections.close_old)()
        yield
        return
    if getattr(asgiref.AsyncToSync.executors, "current", None):
        # Under `async_to_sync`, asgiref runs everything on its caller's thread.
        await asgiref.sync_to_async(_django_connections.close_broken)()
    calls, context, thread = asgiref.SyncToAsync, asgiref.ThreadSensitiveContext(), _OrmThread()
    calls.context_to_thread_executor[context] = thread
    # Entering the context would do nothing inside another one.
    calls.thread_sensitive_context.set(context)
    try:
        yield
    finally:
        # For tasks that outlive the job.
        calls.context_to_thread_executor[context] = calls.single_thread_executor
        await thread.leave(job)


def orm_scope(job: Job) -> contextlib.AbstractAsyncContextManager[None]:
    """Gives the current task its own thread for Django's ORM, and so its own connections, as a request has under ASGI."""
    if "django.db" in sys.modules and (asgiref := sys.modules.get("asgiref.sync")):
        return _own_orm_thread(asgiref, job)
    return contextlib.nullcontext()


class DjangoUpkeep(Hook):
    """For `def` handlers. A hook cannot await, so `async def` ones have `orm_scope`."""

    def handle(self, task: Task) -> Iterator[None]:
        job, pid = task._job, os.getpid()
        if job.thread is not None:
            _django_connections.begin_thread() if job.thread_ends else _django_connections.close_old()
        try:
            yield
        finally:
            # The child of a handler that forks must leave its parent's connections alone.
            if job.thread is not None and os.getpid() == pid:
                if job.thread_ends:
                    # One that was told to stop may have outlasted its worker, which closes what is kept.
                    _django_connections.end_thread(keep=not job.stop_requested)
                else:
                    _django_connections.close_old()
