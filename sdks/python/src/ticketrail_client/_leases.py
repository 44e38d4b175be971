"""A worker's leases, from the receive until the settlement is answered. Everything here runs on the I/O thread."""

import asyncio
import collections
import logging
import math
from collections.abc import Callable, Coroutine
from functools import partial
from time import monotonic
from typing import Any

from . import _io, _pb, _time
from ._core import MERGED_BYTES, Core, backoff, log, waiting_helps
from ._errors import RefusedError, RetryError, TicketrailError, is_too_large, item_error
from ._handler import after_work, failure, log_failure
from ._routes import ATTEMPT
from ._task import Job

_BATCH = 1_000
# A second sender keeps acks flowing while the answer to one batch is missing.
_SENDERS = 2
_TIMEOUT = 30
_SHORTEST_THIRD = 0.1
# What is left of a step's lease at most, once its saga is being undone.
_LAST_MINUTE = 60
# The longest time between two extensions of a step's counted lease: a cancel cuts it to its last minute unannounced.
_STEP_EXTEND_EVERY = _LAST_MINUTE / 3
# How long a new progress waits for its extension. Later ones replace it meanwhile.
_PROGRESS_DELAY = 0.9
# How long a settlement fails before the worker warns, and the shortest time between two warnings.
_WARN_AFTER = 1
_WARN_EVERY = 30
# Temporary refusals of a whole request that a single item can cause.
_CAUSED_BY_ONE = ("DISK_LOW", "UPGRADING")
_ENDS = {"ack": "acked", "retry": "retried", "reject": "rejected", "release": "released", "unavailable": "released"}

Spawn = Callable[[Coroutine[Any, Any, None]], "asyncio.Task[None]"]


def release() -> _pb.Settlement:
    return _pb.Settlement(release=_pb.Release())


def _is_final(error: TicketrailError) -> bool:
    return isinstance(error, RefusedError) or error.reason == "UPGRADING"


def _may_be_caused_by_one(error: TicketrailError) -> bool:
    return error.reason in _CAUSED_BY_ONE or (isinstance(error, RefusedError) and not waiting_helps(error))


def _raise_if_caused_by_one(error: TicketrailError) -> None:
    if error.reason in _CAUSED_BY_ONE:
        raise error


def _take_batch[T](items: collections.deque[T], size_of: Callable[[T], int]) -> list[T]:
    batch = [items.popleft()]
    size = size_of(batch[0])
    while items and len(batch) < _BATCH and (size := size + size_of(items[0])) <= MERGED_BYTES:
        batch.append(items.popleft())
    return batch


def _halves[T](items: list[T]) -> tuple[list[T], list[T]]:
    return items[: len(items) // 2], items[len(items) // 2 :]


class Leases:
    def __init__(self, core: Core, lease: float | None, spawn: Spawn, on_settled: Callable[[Job], None]) -> None:
        self._core = core
        self._lease = lease
        self._spawn = spawn
        self._on_settled = on_settled
        self._outbox: collections.deque[Job] = collections.deque()
        self._senders = 0
        self._warned_at = -math.inf
        self._commits: dict[Job, asyncio.Task[None]] = {}
        self.held: set[Job] = set()
        self.unanswered = 0
        self.ended: collections.Counter[str] = collections.Counter()

    def hold(self, job: Job, since: float) -> None:
        left = _time.from_wire(job.delivery.lease_remaining)
        self.held.add(job)
        self._renewed(job, since + left, self._lease or left)

    def _renewed(self, job: Job, ends: float, length: float) -> None:
        job.lease_ends = ends
        job.lease_third = max(length / 3, _SHORTEST_THIRD)
        job.extend_at = ends - 2 * job.lease_third
        if job.delivery.HasField("saga") and job.is_counted:
            job.extend_at = min(job.extend_at, ends - length + _STEP_EXTEND_EVERY)

    def keep(self, now: float) -> None:
        due: collections.deque[tuple[Job, _pb.Extension]] = collections.deque()
        for job in self.held:
            if now >= min(job.lease_ends, job.abandoned_at):
                # The cluster's clock stands still while it has no leader, so the lease may still be good, and is still extended.
                job.request_stop()
            if job.progress != job.sent_progress and job.settlement is None and job.extend_at != math.inf:
                job.extend_at = min(job.extend_at, now + _PROGRESS_DELAY)
            if now >= job.extend_at:
                # If no answer has come by then, another extension goes out beside this one.
                job.extend_at = now + min(max(job.lease_third / 2, 0.25), ATTEMPT)
                due.append((job, self._extension(job, b"" if job.progress == job.sent_progress else job.progress)))
        while due:
            self._spawn(self._extend(_take_batch(due, lambda each: each[1].ByteSize())))

    def _extension(self, job: Job, progress: bytes) -> _pb.Extension:
        lease = None if self._lease is None else _time.to_wire(self._lease)
        return _pb.Extension(lease_token=job.token, lease=lease, progress=progress, overdue=job.is_overdue)

    def _extend_without_progress(self, job: Job, refused: _pb.Extension) -> None:
        if refused.progress:
            job.sent_progress = refused.progress
            self._spawn(self._extend([(job, self._extension(job, b""))]))

    async def _extend(self, batch: list[tuple[Job, _pb.Extension]]) -> None:
        request, began = _pb.ExtendRequest(extensions=[extension for _, extension in batch]), monotonic()
        try:
            reply, sent = await self._core.exchange(request, ATTEMPT, on_failure=_raise_if_caused_by_one)
        except TicketrailError as error:
            log.debug("leases are not extended yet: %s", error)
            if _may_be_caused_by_one(error) and error.reason != "UNAUTHENTICATED":
                if len(batch) == 1:
                    self._extend_without_progress(*batch[0])
                else:
                    await asyncio.gather(*map(self._extend, _halves(batch)))
            return
        for (job, extension), result in zip(batch, reply.results, strict=True):
            if job.extend_at == math.inf:
                continue
            if result.HasField("extended"):
                job.sent_progress = extension.progress or job.sent_progress
                left = _time.from_wire(result.extended.lease_remaining)
                ends = (began if reply.position.replayed else sent) + left
                # The late answer to an earlier extension must not postpone the first overdue one.
                if ends > job.lease_ends and extension.overdue == job.is_overdue:
                    self._renewed(job, ends, left)
            elif result.error.reason == "LEASE_LOST":
                job.extend_at = math.inf
                job.request_stop()
            elif result.error.reason in ("SAGA_CANCELLING", "STEP_OVERDUE"):
                _refused_by_saga(job, sent)
            elif _may_be_caused_by_one(item_error(result.error)):
                self._extend_without_progress(job, extension)

    def settle(self, job: Job, settlement: _pb.Settlement, commit: _pb.CommitRequest | None = None) -> None:
        """Only a job's first settlement counts."""
        if job.settlement is None:
            if job.extend_at != math.inf and monotonic() >= job.abandoned_at:
                settlement, commit = release(), None
            self.unanswered += 1
            self._send_later(job, settlement, commit)

    def _send_later(self, job: Job, settlement: _pb.Settlement, commit: _pb.CommitRequest | None = None) -> None:
        settlement.lease_token = job.token
        if job.progress and not settlement.HasField("ack"):
            getattr(settlement, str(settlement.WhichOneof("verdict"))).progress = job.progress
        job.settlement = settlement
        if commit is not None:
            commit.settle.append(settlement)
            self._commits[job] = self._spawn(self._commit(job, commit))
        else:
            self._outbox.append(job)
            if self._senders < _SENDERS:
                self._senders += 1
                self._spawn(self._empty_outbox())

    async def _empty_outbox(self) -> None:
        try:
            while self._outbox:
                await self._send(_take_batch(self._outbox, lambda job: _settlement(job).ByteSize()), monotonic())
        finally:
            self._senders -= 1

    async def _send(self, jobs: list[Job], since: float, refusals: int = 0) -> None:
        """What is refused goes again in a task of its own, so that it holds up no later settlement."""
        if refusals:
            await asyncio.sleep(backoff(refusals))
        try:
            reply = await self._exchange(jobs, since)
        except TicketrailError as error:
            if len(jobs) > 1:
                for half in _halves(jobs):
                    self._spawn(self._send(half, since))
            elif self._goes_again(jobs[0], error, since):
                self._spawn(self._send(jobs, since, refusals + 1))
            return
        again = []
        for job, result in zip(jobs, reply.results, strict=True):
            outcome = result.WhichOneof("outcome")
            if outcome != "error":
                end = _ENDS[str(_settlement(job).WhichOneof("verdict"))]
                self._end(job, "rejected" if end == "retried" and outcome in ("dead_lettered", "dropped", "expired") else end)
            elif self._goes_again(job, item_error(result.error), since):
                again.append(job)
        if again:
            self._spawn(self._send(again, since, refusals + 1))

    async def _exchange(self, jobs: list[Job], since: float) -> Any:
        """Retries without a deadline: only the server knows if a lease still lasts. Raises what one item may have caused."""

        def on_failure(error: TicketrailError) -> None:
            _raise_if_caused_by_one(error)
            self._warn(since, error)

        while True:
            try:
                request = _pb.SettleRequest(settlements=map(_settlement, jobs))
                return (await self._core.exchange(request, _TIMEOUT, on_failure=on_failure))[0]
            except TicketrailError as error:
                if _may_be_caused_by_one(error):
                    raise
            await asyncio.sleep(backoff(5))

    def _goes_again(self, job: Job, refusal: TicketrailError, since: float) -> bool:
        """Whether a refused settlement is worth another try. If not, this ends or replaces it."""
        if waiting_helps(refusal) or (refusal.reason == "UPGRADING" and refusal.retry_after is not None):
            self._warn(since, refusal)
            return True
        if is_too_large(refusal) and _settlement(job).ack.output:
            self._fail_after_work(job, "OUTPUT", refusal)
        else:
            self._give_up(job, refusal)
        return False

    def _give_up(self, job: Job, refusal: TicketrailError) -> None:
        if refusal.reason == "LEASE_LOST" and job.is_overdue and _settlement(job).HasField("ack"):
            # The saga has stopped waiting, but the lease still takes a slot of its limit.
            self._send_later(job, release())
        else:
            self._end(job, "lost", refusal)

    def _fail_after_work(self, job: Job, code: str, error: TicketrailError) -> None:
        failed = after_work(code, str(error), in_saga=job.delivery.HasField("saga"))
        log_failure(job, logging.WARNING, failed)
        self._send_later(job, failure(failed))

    def _warn(self, since: float, error: TicketrailError) -> None:
        if (now := monotonic()) >= max(since + _WARN_AFTER, self._warned_at + _WARN_EVERY):
            self._warned_at = now
            log.warning("the worker cannot settle messages, and keeps trying: %s", error)

    async def _commit(self, job: Job, commit: _pb.CommitRequest) -> None:
        warn = partial(self._warn, monotonic())
        while True:
            try:
                # It cannot take effect twice, even under a new request id: its ack ends the lease.
                commit.ClearField("request_id")
                await self._core.exchange(commit, _TIMEOUT, on_failure=warn)
            except TicketrailError as error:
                if error.reason == "LEASE_LOST":
                    self._give_up(job, error)
                elif error.reason == "INVALID":
                    # It can never succeed. That includes a commit that is too large for a request.
                    self._fail_after_work(job, "COMMIT", error)
                elif _is_final(error) and not self._core.settings.token.is_late(error):
                    log.warning("the commit of message %s was refused: %s", job.delivery.message.id, error)
                    self._send_later(job, failure(RetryError(error.reason or "COMMIT", str(error))))
                else:
                    await asyncio.sleep(backoff(3))
                    continue
            else:
                self._end(job, "acked")
            del self._commits[job]
            return

    async def release_commits(self) -> bool:
        """Gives up the commits that still wait, for room in a queue perhaps. Returns whether there were any."""
        await _io.cancel(list(self._commits.values()))
        waiting, self._commits = self._commits, {}
        for job in waiting:
            self._send_later(job, release())
        return bool(waiting)

    def _end(self, job: Job, end: str, error: TicketrailError | None = None) -> None:
        if error is not None:
            log.warning("message %s is not settled, and may be delivered again: %s", job.delivery.message.id, error)
        self.ended[end] += 1
        self.unanswered -= 1
        self.held.discard(job)
        self._on_settled(job)


def _refused_by_saga(job: Job, sent: float) -> None:
    """The saga has withdrawn the step. A counted lease goes on as overdue."""
    job.lease_ends = min(job.lease_ends, sent + _LAST_MINUTE)
    if job.settlement is not None or not job.is_counted:
        job.extend_at = math.inf
    elif job.abandoned_at == math.inf:
        job.abandoned_at = job.lease_ends
        job.extend_now()


def _settlement(job: Job) -> _pb.Settlement:
    assert job.settlement is not None
    return job.settlement
