"""Shared calls: concurrent sends to one queue go in one request. So do events of one topic, and starts of one definition.

`docs/reference/sdks.md` "Shared calls" has the rules, which all SDKs follow. Everything here runs on the I/O thread, so it needs
no lock.
"""

import asyncio
import contextlib
import contextvars
import copy
import functools
import os
from collections.abc import Awaitable, Callable, Sequence
from time import monotonic
from typing import Any, NamedTuple

from . import _io, _pb
from ._core import MERGED_BYTES, Attempts, Core, backoff, is_final, log, unknown
from ._errors import TicketrailError, UnavailableError, UnknownOutcomeError, is_too_large, item_error

# While so many calls to a destination are unanswered, further items gather for the next one.
_IN_FLIGHT = 4
_LONGEST_WAIT = 0.01
# An item with less time than this does not wait.
_LEAST_TIME = 0.1
# A larger item goes alone.
_ITEM_BYTES = 32 << 10
# How much longer than its deadline an item waits for its call, which may yet turn out to have had no effect.
_GRACE = 0.1
# The metadata with the number of items, each of which counts as a request in a quota.
_SHARED = "ticketrail-shared"


class Kind(NamedTuple):
    most: int
    request: Callable[[str, str, list[Any]], Any]
    """Takes the namespace, the destination and the items."""
    results: str
    """The field of the reply that has a result for each item."""
    success: str
    """The field of a result that is set if its item has taken effect."""


def _enqueue(namespace: str, queue: str, messages: list[_pb.NewMessage]) -> _pb.EnqueueRequest:
    return _pb.EnqueueRequest(namespace=namespace, queue=queue, messages=messages)


def _publish(namespace: str, topic: str, events: list[_pb.NewEvent]) -> _pb.PublishRequest:
    return _pb.PublishRequest(namespace=namespace, topic=topic, events=events)


def _commit(namespace: str, definition: str, starts: list[_pb.StartSagaRequest]) -> _pb.CommitRequest:
    """`StartSaga` takes only one, so starts go in a commit whose parts stand alone."""
    return _pb.CommitRequest(namespace=namespace, saga=[_pb.SagaPart(start=start) for start in starts], all_or_nothing=False)


MESSAGES = Kind(100, _enqueue, "results", "enqueued")
EVENTS = Kind(15, _publish, "results", "published")
STARTS = Kind(100, _commit, "saga", "started")


class _NoEffect(NamedTuple):
    """The reply for an item that has had no effect."""

    why: TicketrailError
    gathers_again: bool = False
    """If not, it goes alone."""


class _Waiting(NamedTuple):
    item: Any
    attempts: Attempts
    reply: asyncio.Future[Any]
    """Cancelled if the caller has left."""


def _settles_doubt(reply: Any, results: Sequence[Any]) -> bool:
    """The server keeps no outcome of a request without effect. So an earlier attempt that is on its way could still find room."""
    has_effect = not all(result.HasField("error") for result in results)
    return reply.HasField("position") and (has_effect or not any(result.error.HasField("retry_after") for result in results))


async def send[T](core: Core, kind: Kind, name: str, item: Any, alone: Callable[[Attempts], Awaitable[T]]) -> T:
    """Sends an item in a shared call, or else with `alone`."""
    attempts = Attempts(core.settings, core.settings.timeout)
    # A forked child has another loop, and so none of its parent's gatherings.
    key = (_io.loop(), kind, name)
    while item.ByteSize() <= _ITEM_BYTES and attempts.deadline - monotonic() >= _LEAST_TIME:
        if (gathering := core.gatherings.get(key)) is None:
            gathering = core.gatherings[key] = Gathering(core, *key)
        if gathering.in_flight < _IN_FLIGHT:
            gathering.in_flight += 1
            with contextlib.ExitStack() as in_flight:
                in_flight.callback(gathering.call_ended)
                # A send that waits for room is not in flight: those with other keys may have room.
                attempts.on_full = in_flight.close
                return await alone(attempts)
        reply: T | _NoEffect = await gathering.add(item, attempts)
        if not isinstance(reply, _NoEffect):
            return reply
        if not reply.gathers_again:
            if attempts.is_too_late():
                raise attempts.unavailable(reply.why)
            break
        # A copy, because raising an error changes it.
        await asyncio.sleep(attempts.after(copy.copy(reply.why), in_doubt=False))
    return await alone(attempts)


class Gathering:
    """The calls to one destination. It exists while one is in flight."""

    def __init__(self, core: Core, loop: _io.Loop, kind: Kind, name: str) -> None:
        self._core, self._loop, self._kind, self._name = core, loop, kind, name
        self.in_flight = 0
        self.waiting: list[_Waiting] = []
        self._bytes = 0
        self._timer: asyncio.TimerHandle | None = None
        # The loop has only weak references to its tasks.
        self._calls: set[asyncio.Task[None]] = set()

    def add(self, item: Any, attempts: Attempts) -> asyncio.Future[Any]:
        reply, size = self._loop.create_future(), item.ByteSize()
        if self._bytes + size > MERGED_BYTES:
            self._send_waiting()
        self._bytes += size
        self.waiting.append(_Waiting(item, attempts, reply))
        if len(self.waiting) == self._kind.most:
            self._send_waiting()
        elif self._timer is None:
            self._timer = self._loop.call_later(_LONGEST_WAIT, self._send_waiting)
        return reply

    def call_ended(self) -> None:
        self.in_flight -= 1
        if self.waiting and self.in_flight < _IN_FLIGHT:
            self._send_waiting()
        elif self.in_flight == 0:
            del self._core.gatherings[self._loop, self._kind, self._name]

    def _send_waiting(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        waiting, self.waiting, self._bytes, self._timer = self.waiting, [], 0, None
        self.in_flight += 1
        # The call belongs to no caller, so it gets none of their context variables.
        call = contextvars.Context().run(self._loop.create_task, self._deliver(waiting))
        self._calls.add(call)
        call.add_done_callback(functools.partial(self._delivered, waiting))

    def _delivered(self, waiting: list[_Waiting], call: asyncio.Task[None]) -> None:
        """A caller that has no reply by now will never learn the outcome."""
        self._calls.remove(call)
        cause = "the call was cancelled" if call.cancelled() else call.exception() or "the reply has no result for it"
        for each in waiting:
            _give_up(each, cause)
        self.call_ended()

    async def _deliver(self, waiting: list[_Waiting]) -> None:
        for each in waiting:
            if each.attempts.is_too_late():
                _answer(each, _NoEffect(UnavailableError("its time ran out before it was sent")))
        waiting = [each for each in waiting if not each.reply.done()]
        if not waiting:
            return
        latest = max((each.attempts for each in waiting), key=lambda attempts: attempts.deadline)
        # An item that has gathered again may have far less time than the call.
        timers = [
            self._loop.call_later(each.attempts.deadline + _GRACE - monotonic(), _give_up, each, "no answer in time")
            for each in waiting
            if each.attempts.deadline + _GRACE < latest.deadline
        ]
        try:
            reply = await self._call(waiting, latest)
        finally:
            for timer in timers:
                timer.cancel()
        if isinstance(reply, _NoEffect):
            for each in waiting:
                _answer(each, reply)
            return
        results = getattr(reply, self._kind.results)
        if len(results) != len(waiting):
            raise UnknownOutcomeError(f"the reply has {len(results)} results for {len(waiting)} items")
        for each, result in zip(waiting, results, strict=True):
            if result.HasField(self._kind.success):
                _answer(each, getattr(result, self._kind.success))
            elif result.HasField("error"):
                # Alone, it waits for room, or gets the error that it would always get.
                _answer(each, _NoEffect(item_error(result.error)))

    async def _call(self, waiting: list[_Waiting], latest: Attempts) -> Any:
        """Has one attempt, and repeats it only while its outcome is unknown. It raises if that stays so."""
        core, failed = self._core, 0
        request = self._kind.request(core.namespace, self._name, [each.item for each in waiting])
        request.request_id.token = os.urandom(16)
        while True:
            try:
                reply, _ = await core.attempt(request, 0, latest.deadline, {_SHARED: str(len(waiting))})
                if not request.request_id.repeat or _settles_doubt(reply, getattr(reply, self._kind.results)):
                    return reply
                error: TicketrailError = UnknownOutcomeError("the leader has no room for the repeated call")
            except TicketrailError as ended:
                error = ended
            if not request.request_id.repeat and not isinstance(error, UnknownOutcomeError):
                # A final refusal may be the fault of one item. After any other failure, single calls could swamp the cluster.
                return _NoEffect(error, gathers_again=not is_final(error, in_doubt=False))
            if error.reason == "INVALID" and not is_too_large(error):
                # That depends only on the request, so no earlier attempt has had an effect either.
                return _NoEffect(error)
            request.request_id.repeat = True
            failed += 1
            pause = backoff(failed) + (error.retry_after or 0)
            if is_final(error, in_doubt=True) or latest.is_too_late(pause):
                raise error
            log.debug("retrying a shared %s: %s", type(request).__name__, error)
            await asyncio.sleep(pause)
            if all(each.reply.done() for each in waiting):
                raise error


def _answer(waiting: _Waiting, reply: object) -> None:
    if not waiting.reply.done():
        waiting.reply.set_result(reply)


def _give_up(waiting: _Waiting, cause: object) -> None:
    if not waiting.reply.done():
        waiting.reply.set_exception(unknown(cause))
