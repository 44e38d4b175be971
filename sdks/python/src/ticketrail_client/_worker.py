"""Workers, as a program starts and stops them."""

import asyncio
import concurrent.futures
import contextlib
from collections.abc import Callable
from functools import partial
from typing import Self

from . import _markers, _signals, _sql_inbox
from ._core import Core
from ._handler import Handler, Route
from ._inbox import Inbox
from ._results import Worked
from ._run import INBOX_TIMEOUT, Plan, Run, WorkerState
from ._settings import WorkerOptions, WorkerSettings
from ._task import Task


def plain(
    core: Core, queue: str, function: Callable[..., object], inbox: Inbox | None, *, allow_async: bool
) -> Callable[[], Plan]:
    """What makes the plan of a queue's worker."""
    marking = None if inbox is None else _sql_inbox.transactional(inbox, "processed markers")
    offered = ("body", "task")
    if marking is None:
        handler = Handler(function, offered, codec=core.codec)
    else:
        handler = _sql_inbox.handler_in(marking, function, offered, core.codec)
    if not allow_async:
        handler.require_blocking()
    if marking is None:
        route = Route(lambda job: handler.handle(job, Task(job)), handler.is_async)
        return lambda: Plan([queue], lambda _: route)
    marking._require_support(handler.is_async)
    route = Route(partial(_markers.once, marking, handler), handler.is_async, in_transaction=True)
    return lambda: Plan(
        [queue],
        lambda _: route,
        default_timeout=INBOX_TIMEOUT,
        pools={handler.is_async: marking._pool_limit(handler.is_async)},
        prune=partial(marking._prune_markers, handler.is_async),
        prunes_async=handler.is_async,
    )


class BaseWorker:
    def __init__(self, core: Core, options: WorkerOptions, plan: Callable[[], Plan]) -> None:
        self._core = core
        self._settings = WorkerSettings(options)
        self._plan = plan
        self._run: Run | None = None
        self._stopped = False

    @property
    def state(self) -> WorkerState:
        """What the worker does, for a health check."""
        if self._run is None:
            return "stopped" if self._stopped else "starting"
        return self._run.state

    def stop(self) -> None:
        """Begins a graceful stop, and returns at once. Any thread may call it, and a signal handler too."""
        self._stopped = True
        if self._run is not None:
            self._run.stop()

    def _start(self, home: asyncio.AbstractEventLoop | None, *, in_background: bool = False) -> Run:
        if self._run is not None:
            raise RuntimeError("expected a worker that has not run yet, but this one has; make a new one")
        self._run = Run(self._core, self._settings, self._plan(), home, in_background)
        if self._stopped:
            self._run.stop()
        return self._run

    def _on_signal(self) -> None:
        if self._stopped and self._run is not None:
            self._run.stop(cut=True)
        self.stop()

    def _signals(self, wanted: bool) -> contextlib.AbstractContextManager[None]:
        return _signals.listen(self._on_signal) if wanted else contextlib.nullcontext()


class Worker(BaseWorker):
    """Calls a handler for each message, on threads of its own. It comes from `Queue.worker`, and runs once.

    `run` works in the foreground. As a context manager, it works in the background, and stops gracefully at the end. If all
    its handlers hang there, it is `stopped` until one of them returns.
    """

    def run(self, *, signals: bool = False) -> Worked:
        """Works until `stop` is called. With `signals`, Ctrl-C and SIGTERM do that, and a second one ends the drain.

        Raises `RefusedError` if the server refuses to deliver, as for a wrong token, and `RuntimeError` if all its
        handlers hang past their timeout. It has then stopped gracefully, as it has before any other exception, such as
        KeyboardInterrupt.
        """
        with self._signals(signals):
            run = self._start(None)
            try:
                # In short waits: Python handles a signal that reaches another thread only when this one wakes up.
                while not concurrent.futures.wait([run.ended], timeout=0.25).done:
                    pass
            finally:
                run.stop()
                concurrent.futures.wait([run.ended])
            return run.ended.result()

    def __enter__(self) -> Self:
        self._start(None, in_background=True)
        return self

    def __exit__(self, *_: object) -> None:
        assert self._run is not None
        if not self._run.inherited:
            self.stop()
            self._run.ended.result()


class AsyncWorker(BaseWorker):
    """`Worker` for asyncio. It runs `async def` handlers on the loop that runs it, and `def` handlers on threads of its own."""

    async def run(self, *, signals: bool = False) -> Worked:
        """As `Worker.run`. If it is cancelled, it stops gracefully first."""
        with self._signals(signals):
            run = self._start(asyncio.get_running_loop())
            ended = asyncio.wrap_future(run.ended)
            try:
                # In short waits, for the same reason as in `Worker.run`.
                while not ended.done():
                    await asyncio.wait([ended], timeout=0.25)
            finally:
                await _finish(run, ended)
            return ended.result()

    async def __aenter__(self) -> Self:
        self._start(asyncio.get_running_loop(), in_background=True)
        return self

    async def __aexit__(self, *_: object) -> None:
        assert self._run is not None
        await _finish(self._run, asyncio.wrap_future(self._run.ended))


async def _finish(run: Run, ended: asyncio.Future[Worked]) -> None:
    if run.inherited:
        return
    run.stop()
    try:
        await asyncio.shield(ended)
    except asyncio.CancelledError:
        run.stop(cut=True)
        raise
