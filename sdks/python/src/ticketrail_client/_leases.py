"""A worker's leases, from the receive until the settlement is answered. Everything here runs on the I/O thread."""

from __future__ import annotations

import asyncio
import collections
import logging
import math
from collections.abc import Callable, Coroutine
from time import monotonic
from typing import Any

from . import _io, _pb, _time
from ._core import Core, backoff, log, waiting_helps
from ._errors import RefusedError, RetryError, TicketrailError, item_error
from ._handler import after_work, failure, log_failure
from ._routes import ATTEMPT
from ._task import Job

_BATCH = 1_000
_BATCH_BYTES = 1 << 20
# A second sender keeps acks flowing while the answer to one batch is missing.
_SENDERS = 2
_TIMEOUT = 30
_SHORTEST_THIRD = 0.1
# What is left of a step's lease at most, once its saga is being undone.
_LAST_MINUTE = 60
# How long a new progress waits for its extension. Later ones replace it meanwhile.
_PROGRESS_DELAY = 0.9
_ENDS = {"ack": "acked", "retry": "retried", "reject": "rejected", "release": "released", "unavailable": "released"}

Spawn = Callable[[Coroutine[Any, Any, None]], "asyncio.Task[None]"]


def release() -> _pb.Settlement:
    return _pb.Settlement(release=_pb.Release())


def _is_final(error: TicketrailError) -> bool:
    return isinstance(error, RefusedError) or error.reason == "UPGRADING"


class Leases:
    def __init__(self, core: Core, lease: float | None, spawn: Spawn, on_settled: Callable[[Job], None]) -> None:
        self._core = core
        self._lease = lease
        self._spawn = spawn
        self._on_settled = on_settled
        self._outbox: collections.deque[Job] = collections.deque()
        self._senders = 0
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

    def keep(self, now: float) -> None:
        due = []
        for job in self.held:
            if now >= job.lease_ends:
                # The cluster's clock stands still while it has no leader, so the lease may still be good, and is still extended.
                job.request_stop()
            if job.progress != job.sent_progress and job.settlement is None and job.extend_at != math.inf:
                job.extend_at = min(job.extend_at, now + _PROGRESS_DELAY)
            if now >= job.extend_at:
                # If no answer has come by then, another extension goes out beside this one.
                job.extend_at = now + min(max(job.lease_third / 2, 0.25), ATTEMPT)
                due.append(job)
        for first in range(0, len(due), _BATCH):
            self._spawn(self._extend(due[first : first + _BATCH]))

    async def _extend(self, jobs: list[Job]) -> None:
        lease = None if self._lease is None else _time.to_wire(self._lease)
        news = [b"" if job.progress == job.sent_progress else job.progress for job in jobs]
        request = _pb.ExtendRequest(
            extensions=[
                _pb.Extension(lease_token=job.token, lease=lease, progress=new) for job, new in zip(jobs, news, strict=True)
            ]
        )
        began = monotonic()
        try:
            reply, sent = await self._core.exchange(request, ATTEMPT)
        except TicketrailError as error:
            log.debug("leases are not extended yet: %s", error)
            return
        for job, progress, result in zip(jobs, news, reply.results, strict=True):
            if job.extend_at == math.inf:
                continue
            if result.HasField("extended"):
                job.sent_progress = progress or job.sent_progress
                left = _time.from_wire(result.extended.lease_remaining)
                ends = (began if reply.position.replayed else sent) + left
                if ends > job.lease_ends:
                    self._renewed(job, ends, left)
            elif result.error.reason == "LEASE_LOST":
                job.extend_at = math.inf
                job.request_stop()
            elif result.error.reason in ("SAGA_CANCELLING", "STEP_OVERDUE"):
                job.extend_at, job.lease_ends = math.inf, min(job.lease_ends, sent + _LAST_MINUTE)

    def settle(self, job: Job, settlement: _pb.Settlement, commit: _pb.CommitRequest | None = None) -> None:
        """Only a job's first settlement counts."""
        if job.settlement is None:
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
        elif settlement.reject.no_effect or settlement.unavailable.HasField("delay"):
            # An older cluster refuses the whole request for these.
            self._spawn(self._send([job]))
        else:
            self._outbox.append(job)
            if self._senders < _SENDERS:
                self._senders += 1
                self._spawn(self._empty_outbox())

    async def _empty_outbox(self) -> None:
        try:
            while self._outbox:
                batch: list[Job] = []
                size = 0
                while self._outbox and len(batch) < _BATCH and size < _BATCH_BYTES:
                    batch.append(self._outbox.popleft())
                    size += _settlement(batch[-1]).ByteSize()
                await self._send(batch)
        finally:
            self._senders -= 1

    async def _send(self, jobs: list[Job]) -> None:
        """Goes on until the server has judged each settlement, since only it knows whether a lease still lasts."""
        failed = 0
        while jobs:
            if failed:
                await asyncio.sleep(backoff(failed))
            failed += 1
            try:
                reply, _ = await self._core.exchange(_pb.SettleRequest(settlements=map(_settlement, jobs)), _TIMEOUT)
            except TicketrailError as error:
                if not _is_final(error) or waiting_helps(error):
                    continue
                if len(jobs) > 1:
                    # One settlement may be to blame.
                    await asyncio.gather(self._send(jobs[: len(jobs) // 2]), self._send(jobs[len(jobs) // 2 :]))
                elif _simplify(_settlement(jobs[0])):
                    continue
                else:
                    self._end(jobs[0], "lost", error)
                return
            again = []
            for job, result in zip(jobs, reply.results, strict=True):
                outcome = result.WhichOneof("outcome")
                if outcome != "error":
                    end = _ENDS[str(_settlement(job).WhichOneof("verdict"))]
                    self._end(job, "rejected" if end == "retried" and outcome in ("dead_lettered", "dropped", "expired") else end)
                elif waiting_helps(refused := item_error(result.error)) or _simplify(_settlement(job)):
                    again.append(job)
                else:
                    self._end(job, "lost", refused)
            jobs = again

    async def _commit(self, job: Job, commit: _pb.CommitRequest) -> None:
        while True:
            try:
                await self._core.check_commit(commit)
                # It cannot take effect twice, even under a new request id: its ack ends the lease.
                commit.ClearField("request_id")
                await self._core.exchange(commit, _TIMEOUT)
            except TicketrailError as error:
                if error.reason == "LEASE_LOST":
                    self._end(job, "lost", error)
                elif error.reason == "INVALID":
                    # It can never succeed. That includes a commit that is too large for a request.
                    failed = after_work("COMMIT", str(error), in_saga=job.delivery.HasField("saga"))
                    log_failure(job, logging.WARNING, failed)
                    self._send_later(job, failure(failed))
                elif _is_final(error):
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


def _settlement(job: Job) -> _pb.Settlement:
    assert job.settlement is not None
    return job.settlement


def _simplify(settlement: _pb.Settlement) -> bool:
    """Takes out what an older cluster refuses. Returns whether there was any."""
    if settlement.reject.no_effect:
        settlement.reject.no_effect = False
    elif settlement.unavailable.HasField("delay"):
        settlement.unavailable.ClearField("delay")
    else:
        return False
    return True
