"""One call over all its attempts: request ids, retries and deadlines. The coroutines here run on the I/O thread."""

import asyncio
import logging
import os
import random
import weakref
from collections.abc import Awaitable, Callable, Mapping
from time import monotonic
from typing import Any

from . import _io, _pb, _time, _trace
from ._errors import RefusedError, TicketrailError, UnavailableError, UnknownOutcomeError, is_too_large
from ._hooks import Hook, Hooks
from ._isolation import DjangoUpkeep
from ._routes import Routes
from ._sends import Sends
from ._settings import ClientSettings, format_address
from ._tokens import Admission
lazy from ._sharing import Gathering, Kind

log = logging.getLogger("ticketrail_client")

_REQUEST_BYTES = 16 << 20
# Of the items that the SDK merges into one request. A proxy may allow only 1 MiB.
MERGED_BYTES = 256 << 10
# A proxy may allow only 100 calls at a time on a connection, and makes the others wait. So long polls fill only a part of the
# main connection, and those beyond that get connections of their own.
_POLLS_ON_MAIN = 32
_POLLS_PER_LANE = 90
_MAX_LANES = 64
_FULL = {"QUEUE_FULL", "TOPIC_FULL", "QUOTA"}
_BUSY = {"RATE_LIMITED", "DISK_LOW", "TOO_MANY_REQUEST_IDS"}
# These refusals are made without a look at the request id's outcome, so they say nothing about an earlier attempt.
_BLIND = {"", "UNAUTHENTICATED", "PERMISSION_DENIED", "QUOTA", "REQUEST_ID_OLD", "REQUEST_ID_REUSED"}
# Its own generator: a program may have seeded the global one, and forked children must not back off in step.
_jitter = random.SystemRandom()


def backoff(failed: int) -> float:
    return _jitter.uniform(0, min(0.025 * 2 ** min(failed, 16), 1))


def waiting_helps(error: TicketrailError) -> bool:
    return error.reason in _BUSY or (error.reason in _FULL and error.retry_after is not None)


def is_final(error: TicketrailError, in_doubt: bool) -> bool:
    """Whether another attempt would be in vain."""
    if isinstance(error, RefusedError):
        return not waiting_helps(error)
    return isinstance(error, UnavailableError) and error.reason == "UPGRADING" and error.retry_after is None and not in_doubt


class Attempts:
    """The deadline of a call, and its backoff."""

    def __init__(self, settings: ClientSettings, timeout: float, wait: float = 0) -> None:
        self._settings, self._timeout = settings, timeout
        self.started = monotonic()
        self.deadline = self.started + timeout + wait
        self.failed = 0
        # Called before each wait for room in a queue or a topic.
        self.on_full: Callable[[], object] | None = None
        self._told: TicketrailError | None = None

    def is_too_late(self, pause: float = 0) -> bool:
        """An attempt without time for an answer could only put the call in doubt."""
        return monotonic() + pause + min(0.1, self._timeout / 10) >= self.deadline

    def after(self, error: TicketrailError, in_doubt: bool) -> float:
        """Counts a failed attempt. Returns the pause before the next one, or raises the call's error."""
        self.failed += 1
        if is_final(error, in_doubt):
            raise (unknown(error) if in_doubt and (error.reason in _BLIND or is_too_large(error)) else error)
        if self.on_full and error.reason in ("QUEUE_FULL", "TOPIC_FULL"):
            self.on_full()
        pause = backoff(self.failed)
        if isinstance(error, RefusedError):
            pause += error.retry_after or 0
        elif error.reason and not isinstance(error, UnknownOutcomeError):
            self._told, pause = error, max(pause, error.retry_after or 0)
        if not self.is_too_late(pause):
            return pause
        if in_doubt:
            raise unknown(error)
        raise (error if isinstance(error, RefusedError) else self.unavailable(error))

    def unavailable(self, error: TicketrailError) -> UnavailableError:
        last = self._told or error
        text = f"no server accepted the call within {monotonic() - self.started:.1f} s, so nothing happened: {last}"
        if not last.reason and len(self._settings.addresses) > 1:
            # The error names only the node of the last attempt.
            text += f" (addresses: {', '.join(map(format_address, self._settings.addresses))})"
        return UnavailableError(text, reason=last.reason, metadata=last.metadata, retry_after=last.retry_after)


def _discard(loop: _io.Loop, lanes: list[Routes], pid: int) -> None:
    if os.getpid() == pid:
        for routes in lanes:
            loop.call_soon_threadsafe(routes.close)


def _is_of_worker(request: object) -> bool:
    is_ack = isinstance(request, _pb.CommitRequest) and len(request.settle) > 0
    return is_ack or isinstance(request, _pb.ReceiveRequest | _pb.SettleRequest | _pb.ExtendRequest)


def telemetry() -> list[Hook]:
    if not _trace.INSTALLED:
        return []
    from ._telemetry import Telemetry

    return [Telemetry()]


class Core:
    def __init__(self, settings: ClientSettings) -> None:
        self.settings = settings
        self.namespace = settings.namespace
        self.codec = settings.codec
        self.hooks = Hooks([DjangoUpkeep(), *telemetry(), *settings.hooks])
        self.sends = Sends(self.namespace, self.codec, self.hooks, "direct")
        # By I/O loop, and so by process. The first routes are the main ones.
        self._lanes: dict[_io.Loop, list[Routes]] = {}
        self.gatherings: dict[tuple[_io.Loop, Kind, str], Gathering] = {}
        self.on_close: set[Callable[[], Awaitable[None]]] = set()

    def _route(self, *, for_poll: bool = False) -> Routes:
        loop = _io.loop()
        if loop not in self._lanes:
            self._lanes[loop] = [Routes(self.settings)]
            weakref.finalize(self, _discard, loop, self._lanes[loop], os.getpid()).atexit = False
        lanes = self._lanes[loop]
        if not for_poll or lanes[0].polls < _POLLS_ON_MAIN:
            return lanes[0]
        if free := next((lane for lane in lanes[1:] if lane.polls < _POLLS_PER_LANE), None):
            return free
        if len(lanes) <= _MAX_LANES:
            lanes.append(Routes(self.settings))
        return lanes[-1]

    async def close(self) -> None:
        await asyncio.gather(*(closing() for closing in self.on_close))
        for routes in self._lanes.get(_io.loop(), []):
            routes.close()

    async def attempt(
        self, request: Any, wait: float, deadline: float, headers: Mapping[str, str], admission: Admission | None = None
    ) -> tuple[Any, float]:
        routes, polls = self._route(for_poll=wait > 0), int(wait > 0)
        routes.polls += polls
        try:
            if admission:
                return await routes.attempt(request, wait, deadline, headers, admission)
            return await routes.attempt(request, wait, deadline, headers)
        except RefusedError as error:
            if (not error.reason and _is_of_worker(request)) or (is_too_large(error) and isinstance(request, _pb.ReceiveRequest)):
                # The server gives a reason, so this is a proxy's answer. A worker must outlast it.
                raise UnknownOutcomeError(str(error)) from None
            if self.settings.token.is_late(error) and _is_of_worker(request) and not isinstance(request, _pb.ReceiveRequest):
                raise UnavailableError(str(error)) from None
            raise
        finally:
            routes.polls -= polls

    async def call(
        self,
        request: Any,
        *,
        refusal: Callable[[Any], RefusedError | None] | None = None,
        wait: float = 0,
        attempts: Attempts | None = None,
    ) -> Any:
        """A user's call. `refusal` finds the refusal of the only item in a reply. With `attempts`, it continues those."""
        reply, _ = await self.exchange(request, self.settings.timeout, refusal=refusal, wait=wait, attempts=attempts)
        return reply

    async def exchange(
        self,
        request: Any,
        timeout: float,
        *,
        refusal: Callable[[Any], RefusedError | None] | None = None,
        wait: float = 0,
        attempts: Attempts | None = None,
        on_failure: Callable[[TicketrailError], object] | None = None,
        admission: Admission | None = None,
    ) -> tuple[Any, float]:
        """Returns the reply, and when the attempt that got it was sent. A request that has an id keeps it.

        `on_failure` hears of each failed attempt, and may end the call by raising.
        """
        changes = hasattr(request, "request_id")
        if changes and not request.request_id.token:
            request.request_id.token = os.urandom(16)
        if (size := request.ByteSize()) > _REQUEST_BYTES:
            raise RefusedError(f"expected a request of at most {_REQUEST_BYTES} bytes, but this one has {size}", reason="INVALID")
        headers, attempts = _trace.headers(), attempts or Attempts(self.settings, timeout, wait)
        in_doubt, wait_left = False, wait
        while True:
            if wait:
                request.wait.CopyFrom(_time.to_wire(wait_left))
            try:
                reply, sent = await self.attempt(request, wait_left, attempts.deadline, headers, admission)
                refused = refusal(reply) if refusal else None
                if refused is None:
                    return reply, sent
                # A refusal with a position is the outcome of this request id, whichever attempt it was made for.
                in_doubt = in_doubt and not reply.HasField("position")
                error: TicketrailError = refused
            except TicketrailError as ended:
                error = ended
            if on_failure:
                on_failure(error)
            if changes and isinstance(error, UnknownOutcomeError):
                in_doubt = request.request_id.repeat = True
            pause = attempts.after(error, in_doubt)
            if changes and isinstance(error, RefusedError) and not in_doubt:
                # The server may have stored the refusal under the old id.
                request.request_id.CopyFrom(_pb.RequestId(token=os.urandom(16)))
            # A worker never gives up, so this is all that tells of a wrong address.
            loud = isinstance(request, _pb.ReceiveRequest) and attempts.failed % 60 == 6
            log.log(logging.WARNING if loud else logging.DEBUG, "retrying a %s: %s", type(request).__name__, error)
            await asyncio.sleep(pause)
            wait_left = max(0, attempts.started + wait - monotonic())


def unknown(last: object) -> UnknownOutcomeError:
    return UnknownOutcomeError(
        f"expected an outcome, but it is unknown: {last}; check whether it took effect before repeating it"
    )
