"""One run of a worker: it receives, hands the messages to their handlers, and stops gracefully.

It lives on the I/O thread, so a handler that blocks its thread or the caller's loop loses no lease.
"""

from __future__ import annotations

import asyncio
import collections
import concurrent.futures
import contextlib
import contextvars
import os
import queue
import threading
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from time import monotonic
from typing import Any

from . import _io, _pb, _time
from ._core import Core, log, waiting_helps
from ._errors import DependencyUnavailableError, RefusedError, RetryError, TicketrailError
from ._handler import CANCELLED, Route, Verdict, failure, judge
from ._leases import Leases, release
from ._results import Worked
from ._settings import WorkerSettings
from ._task import Job

_POLL = 10
# A receive keeps its request id for this long. The server forgets one after five minutes.
_RECEIVE_TIMEOUT = 240
_TICK = 0.05
# How long a slot rests after a dependency without a breaker was unavailable.
_REST = 1
# In a stop: the time for handlers that were told to stop, and for each of the last calls.
_GRACE = 1
_LAST_CALLS = 5


@dataclass(frozen=True)
class Plan:
    """What a worker does."""

    queues: list[str]
    route: Callable[[Job], Route]
    # A participant sets the deadlines of its handlers itself, and they always end with TIMEOUT.
    is_participant: bool = False


def _has_dependency(job: Job) -> bool:
    return job.delivery.limited and not job.delivery.own_limits_only


class Run:
    def __init__(self, core: Core, settings: WorkerSettings, plan: Plan, home: asyncio.AbstractEventLoop | None) -> None:
        self._core, self._settings, self._plan = core, settings, plan
        self._pid = os.getpid()
        self._timeout = None if plan.is_participant else settings.timeout
        # The caller's loop, and the context variables that each handler starts with.
        self._home = home
        self._context = contextvars.copy_context()
        self._home_tasks: set[asyncio.Task[None]] = set()
        self._pool: queue.SimpleQueue[tuple[Route, Job] | None] = queue.SimpleQueue()
        self._threads = 0
        self._returned: collections.deque[tuple[Job, Verdict]] = collections.deque()
        self._collecting = False
        # All that follows belongs to the I/O thread.
        self._loop = _io.loop()
        self._leases = Leases(core, settings.lease, self._spawn, self._settled)
        self._tasks: set[asyncio.Task[None]] = set()
        self._running: set[Job] = set()
        self._free = settings.concurrency
        self._poll: _pb.ReceiveRequest | None = None
        self._ticker: asyncio.TimerHandle | None = None
        self._waiters: list[tuple[Callable[[], object], asyncio.Event]] = []
        self._stopping = self._cut = self._over = False
        self._error: BaseException | None = None
        # In an empty context, or the worker's own calls would belong to the caller's trace.
        self.ended: concurrent.futures.Future[Worked] = contextvars.Context().run(_io.submit, self._run())

    @property
    def inherited(self) -> bool:
        """Whether this is a forked child, where nothing runs and nothing will end."""
        return os.getpid() != self._pid

    def stop(self, *, cut: bool = False) -> None:
        """Safe on any thread, and in a signal handler."""
        self._stopping = True
        self._cut |= cut
        self._loop.call_soon_threadsafe(self._changed)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._reap)
        return task

    def _reap(self, task: asyncio.Task[None]) -> None:
        self._tasks.discard(task)
        if not task.cancelled() and (error := task.exception()):
            if self._error is None:
                log.error("the worker of %s stops: %s", ", ".join(self._plan.queues), error)
                self._error = error
            self.stop()

    def _changed(self) -> None:
        for condition, met in self._waiters:
            if condition():
                met.set()

    async def _until(self, condition: Callable[[], object], timeout: float | None = None) -> None:
        if not condition():
            met = asyncio.Event()
            timer = None if timeout is None else self._loop.call_later(timeout, met.set)
            self._waiters.append((condition, met))
            try:
                await met.wait()
            finally:
                self._waiters.remove((condition, met))
                if timer:
                    timer.cancel()

    async def _run(self) -> Worked:
        leases = self._leases
        receiver = self._spawn(self._receive())
        await self._until(lambda: self._stopping)
        await _io.cancel([receiver])
        recall = self._spawn(self._recall())
        for job in [job for job in self._running if job.claim()]:
            self._running.discard(job)
            leases.settle(job, release())
        await self._until(lambda: not self._running or self._cut, self._settings.drain)
        for job in self._running:
            job.tell()
        await self._until(lambda: not self._running, _GRACE)
        for job in self._running:
            leases.settle(job, release())
        await asyncio.wait([recall])
        await self._until(lambda: not leases.held, _LAST_CALLS)
        if await leases.release_commits():
            await self._until(lambda: not leases.held, _LAST_CALLS)
        self._over = True
        await _io.cancel(self._tasks)
        for _ in range(self._threads):
            self._pool.put(None)
        if leases.held:
            log.warning("the worker has stopped with %d messages not settled; they will be delivered again", len(leases.held))
            leases.ended["lost"] += len(leases.held)
        if self._error is not None:
            raise self._error
        return Worked(**leases.ended)

    def _has_room(self) -> bool:
        return self._free > 0 and self._leases.unanswered < 2 * self._settings.concurrency

    async def _receive(self) -> None:
        (first, *more), lease, name = self._plan.queues, self._settings.lease, self._settings.name()
        while True:
            await self._until(self._has_room)
            if self._stopping:
                return
            self._poll = _pb.ReceiveRequest(
                namespace=self._core.namespace,
                queue=first,
                more_queues=more,
                max_messages=min(self._free, 1_000),
                lease=None if lease is None else _time.to_wire(lease),
                worker=name,
            )
            try:
                reply, sent = await self._core.exchange(self._poll, _RECEIVE_TIMEOUT, wait=_POLL)
            except TicketrailError as error:
                self._poll = None
                if isinstance(error, RefusedError) and not waiting_helps(error):
                    raise
                log.warning("nothing was received from %s: %s", first, error)
                await asyncio.sleep(1)
            else:
                self._poll = None
                self._dispatch(self._hold(reply, sent))

    async def _recall(self) -> None:
        """The reply to the cancelled receive may have been on its way. A repeat gets its messages, to release them."""
        if self._poll is not None:
            self._poll.request_id.repeat = True
            self._poll.wait.CopyFrom(_time.to_wire(0))
            with contextlib.suppress(TicketrailError):
                for job in self._hold(*await self._core.exchange(self._poll, _LAST_CALLS)):
                    self._leases.settle(job, release())

    def _hold(self, reply: _pb.ReceiveResponse, sent: float) -> list[Job]:
        since = min(sent + _time.from_wire(reply.waited), monotonic())
        jobs = [Job(delivery) for delivery in reply.deliveries]
        for job in jobs:
            self._leases.hold(job, since)
        if jobs and self._ticker is None:
            self._ticker = self._loop.call_later(_TICK, self._tick)
        return jobs

    def _tick(self) -> None:
        self._ticker = None
        if self._over or not (self._leases.held or self._running):
            return
        self._ticker = self._loop.call_later(_TICK, self._tick)
        self._collect()
        now = monotonic()
        for job in self._running:
            deadline = job.deadline
            if deadline is not None and now >= deadline:
                self._time_out(job)
        self._leases.keep(now)

    def _time_out(self, job: Job) -> None:
        if job.settlement is None:
            text = f"expected the handler to end within {self._settings.timeout:g} s, but it did not"
            log.warning("message %s of %s: %s", job.delivery.message.id, job.delivery.message.queue, text)
            # Without a breaker, nothing would ever end the holds of a message that always hangs.
            held = _has_dependency(job) and not self._plan.is_participant
            self._leases.settle(job, failure(DependencyUnavailableError(text) if held else RetryError("TIMEOUT", text)))
        job.tell()

    def _dispatch(self, jobs: list[Job]) -> None:
        self._free -= len(jobs)
        self._running.update(jobs)
        for_home = []
        for job in jobs:
            # The limits of a queue count leases, so such a slot stays taken until the lease has ended.
            job.holds += job.delivery.limited
            route = self._plan.route(job)
            if route.is_async:
                for_home.append((route, job))
                continue
            self._pool.put((route, job))
            if self._threads < len(self._running):
                self._threads += 1
                threading.Thread(target=self._serve, name=f"ticketrail-handler-{self._threads}", daemon=True).start()
        if for_home:
            assert self._home is not None
            self._home.call_soon_threadsafe(self._start_at_home, for_home, context=self._context.copy())

    def _serve(self) -> None:
        # The child of a handler that forks must not go on with its parent's messages.
        while not self.inherited and (work := self._pool.get()):
            self._context.copy().run(_io.drive, self._handle(*work))

    def _start_at_home(self, batch: list[tuple[Route, Job]]) -> None:
        for work in batch:
            task = asyncio.create_task(self._handle(*work))
            self._home_tasks.add(task)
            task.add_done_callback(self._home_tasks.discard)

    async def _handle(self, route: Route, job: Job) -> None:
        """Runs on a thread of the pool, or on the caller's loop."""
        if not job.claim():
            return
        verdict: Verdict | None = None
        try:
            if not self._stopping:
                if self._timeout is not None:
                    job.deadline = monotonic() + self._timeout
                verdict = await judge(route, job)
                # The failure of a handler that was told to stop says nothing about its message.
                if job.told and not verdict[0].HasField("ack"):
                    verdict = None
                elif route.is_async and verdict[0].retry.code == CANCELLED:
                    # A loop that shuts down cancels its tasks in any order. The worker's must have its turn before `_collect`.
                    await asyncio.sleep(0)
        finally:
            self._returned.append((job, verdict or (release(), None)))
            # One wake-up serves all handlers that end before the I/O thread gets to them.
            if not self._collecting:
                self._collecting = True
                self._loop.call_soon_threadsafe(self._collect, context=contextvars.Context())

    def _collect(self) -> None:
        self._collecting = False
        while self._returned and not self._over:
            job, (settlement, commit) = self._returned.popleft()
            self._running.discard(job)
            if self._stopping and settlement.retry.code == CANCELLED:
                # A loop that shuts down cancels all its tasks: the worker, and its handlers too.
                settlement = release()
            self._leases.settle(job, settlement, commit)
            if settlement.HasField("unavailable") and not _has_dependency(job):
                self._loop.call_later(_REST, self._let_go, job)
                self._changed()
            else:
                self._let_go(job)

    def _settled(self, job: Job) -> None:
        if job.delivery.limited:
            self._let_go(job)
        else:
            self._changed()

    def _let_go(self, job: Job) -> None:
        job.holds -= 1
        self._free += job.holds == 0
        self._changed()
