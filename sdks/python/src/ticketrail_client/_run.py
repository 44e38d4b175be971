"""One run of a worker: it receives, hands the messages to their handlers, and stops gracefully.

It lives on the I/O thread, so a handler that blocks its thread or the caller's loop loses no lease.
"""

import asyncio
import atexit
import collections
import concurrent.futures
import contextlib
import contextvars
import logging
import os
import threading
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import dataclass, field
from functools import partial
from time import monotonic
from typing import Any, Literal

from . import _django_connections, _io, _isolation, _pb, _stack_trace, _time
from ._budget import Budget, PoolLimit, budget_of
from ._cancel import CANCELLED
from ._core import Core, log, waiting_helps
from ._errors import DependencyUnavailableError, RefusedError, RetryError, TicketrailError
from ._handler import Route, Verdict, failure, judge, log_failure
from ._leases import Leases, release
from ._results import Worked
from ._settings import WorkerSettings
from ._task import Job
from ._threads import Threads
from ._tokens import Admission

# The default timeout of a handler with an inbox. It bounds how long a transaction stays open, and how long a call is in doubt.
INBOX_TIMEOUT = 60
_RECEIVE_WAIT = 10
# A receive keeps its request id for this long. The server forgets one after five minutes.
_RECEIVE_TIMEOUT = 240
_TICK = 0.05
# How long a slot rests after a dependency without a breaker was unavailable.
_REST = 1
# After this many unavailable results in a row, the worker assumes that all keys are down, and its slots rest.
_ALL_DOWN = 20
# The time for a handler that was told to stop, and in a stop for each of the last calls.
_GRACE = 1
_LAST_CALLS = 5
# How long the leases of running handlers may delay the close of a client, or the exit.
_LAST_RELEASE = 2
# How long a job may wait for the caller's loop, or for a connection.
_BEGIN_TIMEOUT = 5
# A worker ends once all its handlers have been overdue for this many timeouts, and for at least this many seconds.
_HUNG_AFTER_TIMEOUTS = 5
_HUNG_AFTER_MIN = 5
_HUNG = "expected handlers that end at their timeout, but all of them hang"
_PRUNE_EVERY = 3_600
# Between two batches, so that handlers get the connection of a small pool.
_PRUNE_PAUSE = 0.1

# Has an entry for each test server of this process that is skipping time.
skipping_time: list[object] = []
# The runs that have ended, but keep the counted leases of running handlers.
_keeping_leases: set[Run] = set()

WorkerState = Literal["starting", "working", "disconnected", "stalled", "draining", "stopped"]
"""`starting`: it has not run yet. `disconnected`: its receives fail, and it keeps trying. `stalled`: its loop is blocked, all
its handlers are overdue, or one hangs with a lease that a limit counts.
"""


@dataclass(frozen=True)
class Plan:
    """What a worker does."""

    queues: list[str]
    route: Callable[[Job], Route]
    # A participant sets the deadlines of its handlers itself, and they always end with TIMEOUT.
    is_participant: bool = False
    # Not with an inbox in memory, which may have forgotten an undo.
    answers_checks: bool = False
    default_timeout: float = 0
    # The connection pools of the routes that are in a transaction, by their `is_async`.
    pools: Mapping[bool, PoolLimit | None] = field(default_factory=dict)
    # Deletes old rows of the inbox, and returns whether there are more. It runs on the caller's loop if `prunes_async`.
    prune: Callable[[], Coroutine[Any, Any, bool]] | None = None
    prunes_async: bool = False


def _keeps_slot(job: Job) -> bool:
    """Until it is settled: its queue has limits, or its saga's next step must precede new ones."""
    return job.delivery.limited or job.delivery.HasField("saga")


def _has_dependency(job: Job) -> bool:
    return job.delivery.limited and not job.delivery.own_limits_only


async def _verdict(route: Route, job: Job) -> Verdict | None:
    verdict = await judge(route, job)
    # The failure of a handler that was told to stop says nothing about its message.
    return None if job.stop_requested and not verdict[0].HasField("ack") else verdict


@atexit.register
def release_before_exit() -> None:
    """Handlers end with the process. Their leases would expire then, which counts as a failure."""
    releases = [_io.submit(run.release_kept()) for run in list(_keeping_leases) if not run.inherited]
    concurrent.futures.wait(releases, _LAST_RELEASE)


class Run:
    def __init__(
        self, core: Core, settings: WorkerSettings, plan: Plan, caller_loop: asyncio.AbstractEventLoop | None, in_background: bool
    ) -> None:
        self._core, self._settings, self._plan = core, settings, plan
        self._pid = os.getpid()
        timeout = settings.timeout or plan.default_timeout
        self._timeout = timeout and max(timeout, settings.least_timeout)
        self._in_background = in_background
        # The caller's loop, and the context variables that each handler starts with.
        self._caller_loop = caller_loop
        self._context = contextvars.copy_context()
        self._caller_tasks: set[asyncio.Task[None]] = set()
        self._threads = Threads(settings.reuse_threads)
        self._returned: collections.deque[tuple[Job, Verdict]] = collections.deque()
        self._collecting = False
        # All that follows belongs to the I/O thread.
        self._loop = _io.loop()
        self._leases = Leases(core, settings.lease, self._spawn, self._settled)
        self._tasks: set[asyncio.Task[None]] = set()
        self._running: set[Job] = set()
        self._overdue: set[Job] = set()
        self._free = settings.concurrency
        self._budgets: dict[bool, Budget] = {}
        self._for_caller_loop: list[tuple[Route, Job]] = []
        self._unavailable_in_a_row = 0
        self._poll: _pb.ReceiveRequest | None = None
        self._ticker: asyncio.TimerHandle | None = None
        self._waiters: list[tuple[Callable[[], object], asyncio.Event]] = []
        self._stopping = self._cut = self._over = False
        self._disconnected = self._loop_is_blocked = self._is_hung = self._hangs_under_limit = False
        self._all_overdue_since: float | None = None
        # The jobs that wait for the caller's loop, and since when.
        self._not_begun: collections.deque[tuple[float, Job]] = collections.deque()
        self._error: BaseException | None = None
        self._pruning: asyncio.Future[bool] | None = None
        # In an empty context, or the worker's own calls would belong to the caller's trace.
        self.ended: concurrent.futures.Future[Worked] = contextvars.Context().run(_io.submit, self._run())

    @property
    def inherited(self) -> bool:
        """Whether this is a forked child, where nothing runs and nothing will end."""
        return os.getpid() != self._pid

    @property
    def has_handlers(self) -> bool:
        """Whether a handler has not ended, which a stop cannot enforce."""
        return bool(self._running)

    @property
    def state(self) -> WorkerState:
        if self._over or self._is_hung or self.inherited or self.ended.done():
            return "stopped"
        if self._stopping:
            return "draining"
        if self._loop_is_blocked or self._hangs_under_limit or self._all_overdue_since is not None:
            return "stalled"
        return "disconnected" if self._disconnected else "working"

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
            self._fail(error)

    def _fail(self, error: BaseException, *, cut: bool = False) -> None:
        if self._error is None:
            log.error("the worker of %s stops: %s", ", ".join(self._plan.queues), error)
            self._error = error
        self.stop(cut=cut)

    def _watched(self, callback: Callable[[], None]) -> None:
        """The loop would only log the error of a callback, and the worker would live on without it."""
        try:
            callback()
        except Exception as error:
            self._fail(error)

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
        self._budgets = {is_async: budget_of(limit) for is_async, limit in self._plan.pools.items() if limit}
        for budget in self._budgets.values():
            budget.listeners.add(self._changed)
        receiver = self._spawn(self._receive())
        pruner = self._spawn(self._keep_pruning())
        await self._until(lambda: self._stopping)
        if self._is_hung:
            self._fail(RuntimeError(_HUNG), cut=True)
        await _io.cancel([receiver, pruner])
        for budget in self._budgets.values():
            budget.listeners.remove(self._changed)
        await self._drain()
        worked = await self._end()
        if self._error is not None:
            raise self._error
        return worked

    async def _drain(self) -> None:
        leases = self._leases
        recovery = self._spawn(self._recover_receive())
        for job in [job for job in self._running if job.claim()]:
            self._give_back(job)
        await self._until(lambda: not self._running or self._cut, self._settings.drain)
        for job in self._running:
            job.request_stop()
        await self._until(lambda: not self._running, _GRACE)
        for job in self._running:
            if not job.is_counted:
                leases.settle(job, release())
        await asyncio.wait([recovery])
        await self._until(lambda: not leases.unanswered, _LAST_CALLS)
        if await leases.release_commits():
            await self._until(lambda: not leases.unanswered, _LAST_CALLS)
        if self._pruning is not None:
            # The program may be about to close its database.
            await asyncio.wait([self._pruning], timeout=_LAST_CALLS)
            self._pruning.cancel()

    async def _end(self) -> Worked:
        """Gives up all but the counted leases of running handlers. Those last until they return, or until `release_kept`."""
        self._over = True
        old, self._leases = self._leases, Leases(self._core, self._settings.lease, self._spawn, self._settled)
        if kept := {job for job in old.held if job.settlement is None}:
            log.warning("the worker has stopped, but %d handlers still run, and keep their leases", len(kept))
            self._leases.held = kept
            self._core.on_close.add(self.release_kept)
            _keeping_leases.add(self)
        await _io.cancel(list(self._tasks))
        self._threads.close()
        _django_connections.close_kept()
        if old.unanswered:
            log.warning("the worker has stopped with %d messages not settled; they will be delivered again", old.unanswered)
        old.ended["lost"] += len(old.held)
        return Worked(**old.ended)

    async def release_kept(self) -> None:
        if self.inherited:
            return
        self._collect()
        for job in self._leases.held:
            # Released, a message that always hangs would never run out of attempts.
            self._leases.settle(job, job.timed_out or release())
        await self._until(lambda: not self._leases.held, _LAST_RELEASE)
        if self._leases.held:
            log.warning("%d messages are not released; they fail when their leases end", len(self._leases.held))
        self._leases.held.clear()
        await _io.cancel(self._tasks)

    async def _keep_pruning(self) -> None:
        while self._plan.prune is not None:
            if self._plan.prunes_async:
                assert self._caller_loop is not None
                pruning = asyncio.run_coroutine_threadsafe(self._prune(self._plan.prune), self._caller_loop)
            else:
                pruning = _io.drive_on_thread(self._prune(self._plan.prune), "ticketrail-pruner")
            self._pruning = asyncio.wrap_future(pruning)
            await asyncio.wait([self._pruning])
            has_more = not self._pruning.cancelled() and self._pruning.result()
            await asyncio.sleep(_PRUNE_PAUSE if has_more else _PRUNE_EVERY)

    async def _prune(self, prune: Callable[[], Coroutine[Any, Any, bool]]) -> bool:
        try:
            return await prune()
        except Exception as error:
            log.warning("old rows of the inbox are not deleted yet: %s", error)
            return False
        finally:
            if not self._plan.prunes_async:
                _django_connections.end_thread(keep=False)

    def _room(self) -> int:
        """How many handlers can begin now."""
        if self._loop_is_blocked or self._leases.unanswered >= 2 * self._settings.concurrency:
            return 0
        room = max(0, self._free + min(len(self._overdue), self._settings.max_overdue))
        for budget in self._budgets.values():
            room = min(room, budget.room())
        return room

    async def _receive(self) -> None:
        (first, *more), lease, name = self._plan.queues, self._settings.lease, self._settings.name()
        admission = Admission()
        while True:
            while not (room := self._room()):
                await self._until(self._room)
            if self._stopping:
                return
            # The first receive does not wait: its answer shows that the token is good, before that can expire.
            wait = 0 if self._core.settings.token.can_change and not admission.is_admitted else _RECEIVE_WAIT
            self._poll = _pb.ReceiveRequest(
                namespace=self._core.namespace,
                queue=first,
                more_queues=more,
                max_messages=min(room, 1_000),
                lease=None if lease is None else _time.to_wire(lease),
                wait=_time.to_wire(wait),
                worker=name,
                answers_checks=self._plan.answers_checks,
            )
            try:
                reply, sent = await self._core.exchange(
                    self._poll, _RECEIVE_TIMEOUT, wait=wait, on_failure=self._on_receive_failure, admission=admission
                )
            except TicketrailError as error:
                self._poll = None
                if isinstance(error, RefusedError) and not waiting_helps(error):
                    raise
                log.warning("nothing was received from %s: %s", first, error)
                await asyncio.sleep(1)
            else:
                self._poll, self._disconnected = None, False
                admission.on_accepted()
                self._dispatch(self._hold(reply, sent))

    def _on_receive_failure(self, error: TicketrailError) -> None:
        self._disconnected = True

    async def _recover_receive(self) -> None:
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
            job.namespace, job.codec, job.hooks = self._core.namespace, self._core.codec, self._core.hooks
            job.caller_loop, job.on_deadline, job.timeout = self._caller_loop, self._settings.on_deadline, self._timeout
            self._leases.hold(job, since)
        if jobs and self._ticker is None:
            self._ticker = self._loop.call_later(_TICK, self._watched, self._tick)
        return jobs

    def _tick(self) -> None:
        self._ticker = None
        if not self._leases.held and (self._over or not self._running):
            self._core.on_close.discard(self.release_kept)
            _keeping_leases.discard(self)
            self._watch_for_hang({}, monotonic())
            self._not_begun.clear()
            return
        self._ticker = self._loop.call_later(_TICK, self._watched, self._tick)
        self._collect()
        now = monotonic()
        overdue = {job: deadline for job in self._running if (deadline := job.deadline) is not None and now >= deadline}
        for job in overdue:
            self._time_out(job)
        self._overdue = set(overdue)
        self._changed()
        self._leases.keep(now)
        self._give_back_not_begun(now)
        self._watch_for_hang(overdue, now)

    def _give_back_not_begun(self, now: float) -> None:
        while self._not_begun:
            since, job = self._not_begun[0]
            if job in self._running and now < since + _BEGIN_TIMEOUT and not self._loop_is_blocked:
                return
            self._not_begun.popleft()
            if job.claim():
                self._pause_until_loop_runs()
                self._give_back(job)

    def _pause_until_loop_runs(self) -> None:
        def resume() -> None:
            self._loop_is_blocked = False
            self._changed()

        if not self._loop_is_blocked and self._caller_loop is not None:
            log.warning("the event loop is blocked, so the worker of %s gives messages back", ", ".join(self._plan.queues))
            self._loop_is_blocked = True
            _io.post(self._caller_loop, self._loop.call_soon_threadsafe, resume)

    def _watch_for_hang(self, overdue: Mapping[Job, float], now: float) -> None:
        hung_after = max(_HUNG_AFTER_TIMEOUTS * self._timeout, _HUNG_AFTER_MIN)
        self._hangs_under_limit = any(job.is_counted and now - since >= hung_after for job, since in overdue.items())
        has_no_connection = overdue and any(budget.is_all_overdue() for budget in self._budgets.values())
        if self._over or (len(overdue) < self._settings.concurrency + self._settings.max_overdue and not has_no_connection):
            self._all_overdue_since, self._is_hung = None, False
        elif self._all_overdue_since is None:
            self._all_overdue_since = now
        elif now - self._all_overdue_since >= hung_after:
            if self._stopping or not self._in_background:
                self._fail(RuntimeError(_HUNG), cut=True)
            elif not self._is_hung:
                # Nobody waits for its error, so the application would live on without it for good.
                log.error("the worker of %s stops until a handler returns: %s", ", ".join(self._plan.queues), _HUNG)
                self._is_hung = True

    def _time_out(self, job: Job) -> None:
        if job.timed_out is None and job.settlement is None:
            text = f"expected the handler to end within {self._timeout:g} s, but it did not"
            log_failure(job, logging.WARNING, text)
            # Without a breaker, nothing would ever end the holds of a message that always hangs.
            held = _has_dependency(job) and not self._plan.is_participant
            error = DependencyUnavailableError(text) if held else RetryError("TIMEOUT", text)
            job.timed_out = failure(error, _stack_trace.of_thread(job.thread))
            if job.is_counted:
                # The queue's breakers hear of the hang through this extension.
                job.extend_now()
                self._loop.call_later(_GRACE, self._warn_if_running, job)
            else:
                self._leases.settle(job, job.timed_out)
        job.request_stop()

    def _warn_if_running(self, job: Job) -> None:
        if job in self._running:
            text = "the handler still runs after its timeout, and keeps its lease, which a limit counts"
            log_failure(job, logging.WARNING, f"{text}; max_overdue lets other messages use its slot")

    def _dispatch(self, jobs: list[Job]) -> None:
        self._free -= len(jobs)
        self._running.update(jobs)
        for job in jobs:
            job.holds += _keeps_slot(job)
            route = self._plan.route(job)
            if route.in_transaction and (budget := self._budgets.get(route.is_async)):
                budget.take(job, partial(self._watched, partial(self._begin, route, job)))
                if budget.is_waiting(job):
                    self._loop.call_later(_BEGIN_TIMEOUT, self._give_back_if_waiting, budget, job)
            else:
                self._begin(route, job)

    def _give_back_if_waiting(self, budget: Budget, job: Job) -> None:
        if budget.is_waiting(job):
            self._give_back(job)

    def _give_back(self, job: Job) -> None:
        self._forget(job)
        self._leases.settle(job, release())
        self._release_slot(job)

    def _forget(self, job: Job) -> None:
        self._running.discard(job)
        self._overdue.discard(job)
        for budget in self._budgets.values():
            budget.give_back(job)

    def _begin(self, route: Route, job: Job) -> None:
        if not route.is_async:
            self._threads.run(partial(self._context.copy().run, self._handle_blocking, route, job))
            return
        # One wake-up of the caller's loop serves all jobs of a receive.
        if not self._for_caller_loop:
            self._loop.call_soon(self._watched, self._wake_caller_loop)
        self._for_caller_loop.append((route, job))
        self._not_begun.append((monotonic(), job))

    def _wake_caller_loop(self) -> None:
        assert self._caller_loop is not None
        batch, self._for_caller_loop = self._for_caller_loop, []
        self._caller_loop.call_soon_threadsafe(self._start_on_caller_loop, batch, context=self._context.copy())

    def _handle_blocking(self, route: Route, job: Job) -> None:
        job.thread, job.thread_ends = threading.get_ident(), not self._settings.reuse_threads
        self._report_returned()
        _io.drive(self._handle(route, job))

    def _start_on_caller_loop(self, batch: list[tuple[Route, Job]]) -> None:
        for work in batch:
            task = asyncio.create_task(self._handle(*work))
            self._caller_tasks.add(task)
            task.add_done_callback(self._caller_tasks.discard)

    async def _handle(self, route: Route, job: Job) -> None:
        """Runs on the job's thread, or on the caller's loop."""
        if not job.claim():
            return
        verdict: Verdict | None = None
        try:
            if self._stopping:
                return
            if self._timeout and not self._plan.is_participant:
                job.set_deadline(monotonic() + self._timeout)
            if not route.is_async:
                verdict = await _verdict(route, job)
                return
            async with _isolation.orm_scope(job):
                verdict = await _verdict(route, job)
            if verdict and verdict[0].retry.code == CANCELLED:
                # A loop that shuts down cancels its tasks in any order. The worker's must have its turn before `_collect`.
                await asyncio.sleep(0)
        finally:
            if job.deadline is not None:
                job.set_deadline(None)
            self._returned.append((job, verdict or (release(), None)))
            self._report_returned()

    def _report_returned(self) -> None:
        """One wake-up serves all handlers that end before the I/O thread gets to them.

        A call costs far more than a short job. So it waits until all received jobs have begun, or for the next tick.
        """
        if self._returned and not self._collecting and (self._stopping or not self._threads.has_backlog()):
            self._collecting = True
            self._loop.call_soon_threadsafe(self._watched, self._collect, context=contextvars.Context())

    def _collect(self) -> None:
        self._collecting = False
        while self._returned:
            job, (settlement, commit) = self._returned.popleft()
            self._forget(job)
            if job.timed_out is not None:
                settlement, commit = job.timed_out, None
            elif self._stopping and settlement.retry.code == CANCELLED:
                # A loop that shuts down cancels all its tasks: the worker, and its handlers too.
                settlement = release()
            if job in self._leases.held:
                self._leases.settle(job, settlement, commit)
            self._unavailable_in_a_row = self._unavailable_in_a_row + 1 if settlement.HasField("unavailable") else 0
            if self._unavailable_in_a_row and self._must_rest(job):
                self._rest(job, monotonic() + _REST)
                self._changed()
            else:
                self._release_slot(job)

    def _must_rest(self, job: Job) -> bool:
        """Whether a slot rests after an unavailable result. A breaker or a held key slows the worker down without that."""
        return not _has_dependency(job) and (not job.delivery.holds_key or self._unavailable_in_a_row >= _ALL_DOWN)

    def _rest(self, job: Job, until: float) -> None:
        """A test that skips time skips this too."""
        if monotonic() >= until or skipping_time or _time.from_wire(job.delivery.saga.skipped):
            self._release_slot(job)
        else:
            self._loop.call_later(_TICK, self._rest, job, until)

    def _settled(self, job: Job) -> None:
        if _keeps_slot(job):
            self._release_slot(job)
        else:
            self._changed()

    def _release_slot(self, job: Job) -> None:
        job.holds -= 1
        if job.holds == 0:
            self._free += 1
        self._changed()
