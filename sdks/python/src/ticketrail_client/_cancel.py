"""What a request to stop interrupts: the task of an `async def` handler, or the statement of a `def` one."""

import asyncio
import contextlib
import functools
import threading
from collections.abc import Callable, Iterator

from . import _executors, _io
from ._errors import RetryError
from ._task import Job

CANCELLED = "CancelledError"
# A handler may begin another statement.
_AGAIN_AFTER = 0.5


@contextlib.contextmanager
def cancelling_task(job: Job) -> Iterator[None]:
    task = asyncio.current_task()
    assert task is not None
    cancelled = False
    if job.is_counted:
        _executors.lease_token.set(job.token)

    def cancel() -> None:
        nonlocal cancelled
        # Only the handler is cancelled, never what records its end.
        if job.cancel is post and not cancelled:
            if job.is_counted:
                job.executor_calls = _executors.calls_of(job.token)
            cancelled = task.cancel()

    post: Callable[[], None] = functools.partial(_io.post, task.get_loop(), cancel)
    outer, job.cancel = job.cancel, post
    try:
        if job.stop_requested:
            post()
        yield
    except asyncio.CancelledError:
        raise RetryError(CANCELLED, "the handler was cancelled") from None
    finally:
        job.cancel = outer
        if cancelled:
            task.uncancel()


@contextlib.contextmanager
def cancelling_statements(job: Job, cancel: Callable[[], None]) -> Iterator[None]:
    """`cancel` blocks, so it gets a thread. The block's end waits for it, or it could hit the statement of a later job."""
    ended, cancelling = threading.Event(), threading.Lock()

    def keep_cancelling() -> None:
        while not ended.is_set():
            # The connection may have been closed meanwhile, and each driver has its own error for that.
            with cancelling, contextlib.suppress(Exception):
                if not ended.is_set():
                    cancel()
            ended.wait(_AGAIN_AFTER)

    def start() -> None:
        with _io.hidden_loop(), contextlib.suppress(RuntimeError):
            threading.Thread(target=keep_cancelling, name="ticketrail-canceller", daemon=True).start()

    job.cancel = start
    try:
        yield
    finally:
        job.cancel = None
        with cancelling:
            ended.set()
