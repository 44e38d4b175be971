"""Which token an attempt carries, and what follows from its refusal. But for the first reading, this runs on the I/O thread."""

import asyncio
import math
from collections.abc import Callable
from dataclasses import dataclass, field
from time import monotonic
from typing import Literal, NamedTuple

from . import _io
from ._credentials import MAX_AGE, log, warn_of_source
from ._errors import TicketrailError

# How long the nodes may take to learn of a new token from a file.
_NEW_TOKEN_GRACE = 10.0
# How long the previous token is used after a node could not check the latest.
_FALLBACK = 5.0


@dataclass(frozen=True, kw_only=True)
class TokenRequest:
    """What a client tells its `token_provider`."""

    refused: str | None = field(default=None, repr=False)
    """The token that a server has refused as `UNAUTHENTICATED`. A cache should replace it, even if it has not expired."""


class Token(NamedTuple):
    text: str
    since: float
    """When it replaced another."""


class Tokens:
    """A provider may wait for the network, so it runs on a thread of its own, and the last token serves meanwhile."""

    def __init__(self, source: Callable[[TokenRequest], str], kind: Literal["fixed", "file", "provider"]) -> None:
        self._source = source
        self.can_change = kind != "fixed"
        self._is_provider = kind == "provider"
        self.latest = Token(source(TokenRequest()), -math.inf)
        # Set until the provider has answered that refusal.
        self._refused: Token | None = None
        self._answered_refusals = 0
        self._accepted: Token | None = None
        self._read_at = monotonic()
        self._forced_at = self._fallback_ends = -math.inf
        self._is_failing = False
        self._renewal: asyncio.Task[None] | None = None

    def get(self) -> str:
        return self.choose().text

    def choose(self) -> Token:
        if monotonic() >= self._read_at + MAX_AGE and not self._running():
            self._renew(0)
        return self._chosen()

    def _chosen(self) -> Token:
        return self._accepted if self._accepted and monotonic() < self._fallback_ends else self.latest

    def on_accepted(self, token: Token) -> None:
        if self._accepted is None or token.since > self._accepted.since:
            self._accepted = token

    def on_keys_outage(self, token: Token) -> None:
        if token != self._accepted:
            self._fallback_ends = monotonic() + _FALLBACK

    def on_lease_refused(self, token: Token) -> None:
        """A lease cannot wait, so the other token is tried: a provider may sign with a key before it publishes it."""
        self._fallback_ends = -math.inf if token == self._accepted else monotonic() + _FALLBACK

    async def on_refused(self, token: Token, sent: float, patience: float, *, is_denied: bool) -> bool:
        """Forces a renewal, or joins one. Returns whether another attempt may fare better."""
        answered = self._answered_refusals
        if token == self.latest and not is_denied:
            self._refused = token
        if token != self.latest or token != self._chosen():
            return True
        delay = max(0, self._forced_at + MAX_AGE - monotonic()) if self._is_provider else 0
        # A missing permission is seldom the token's fault, so it waits for no turn.
        if not self._running() and not (is_denied and delay):
            self._forced_at = monotonic() + delay
            self._renew(delay)
        if renewal := self._running():
            await asyncio.wait([renewal], timeout=patience)
            if not renewal.done():
                return True
        if self._is_provider:
            # A renewal that was already running has not heard of the refusal.
            return self._is_failing or token != self.latest or (not is_denied and answered == self._answered_refusals)
        return self._is_failing or self.latest.since >= sent - _NEW_TOKEN_GRACE

    def is_late(self, error: TicketrailError) -> bool:
        """Whether a worker that has worked waits this error out."""
        return self.can_change and error.reason == "UNAUTHENTICATED"

    def _running(self) -> asyncio.Task[None] | None:
        renewal = self._renewal
        # In a forked child, the parent's renewal never ends.
        return renewal if renewal and not renewal.done() and renewal.get_loop() is _io.loop() else None

    def _renew(self, delay: float) -> None:
        if self._is_provider:
            self._renewal = asyncio.create_task(self._call_provider(delay))
        else:
            self._read_at = monotonic()
            self._take(self._read(None))

    async def _call_provider(self, delay: float) -> None:
        await asyncio.sleep(delay)
        self._read_at = monotonic()
        refused = self.latest.text if self._refused == self.latest else None
        try:
            self._take(await _io.call_aside(lambda: self._read(refused), "ticketrail-token"))
        except RuntimeError as no_thread:
            self._take(no_thread)
        if refused is not None and not self._is_failing:
            self._refused = None
            self._answered_refusals += 1

    def _read(self, refused: str | None) -> str | BaseException:
        try:
            return self._source(TokenRequest(refused=refused))
        except BaseException as error:
            return error

    def _take(self, result: str | BaseException) -> None:
        if isinstance(result, BaseException):
            if not self._is_failing:
                warn_of_source(result)
        elif result != self.latest.text:
            self.latest = Token(result, monotonic())
        self._is_failing = isinstance(result, BaseException)


class Admission:
    """Whether the server has let a worker in. From then on, the worker waits out a token that is late."""

    def __init__(self) -> None:
        self.is_admitted = self._has_warned = False
        self._denied: Token | None = None

    def on_accepted(self) -> None:
        if self._has_warned:
            log.warning("the worker's token is accepted again")
        self.is_admitted, self._has_warned, self._denied = True, False, None

    def outlasts(self, refusal: TicketrailError, token: Token, latest: Token) -> bool:
        if refusal.reason == "PERMISSION_DENIED":
            # That also ends a long poll whose token was revoked meanwhile. A repeat tells that from a missing permission.
            is_first = token != self._denied
            self.is_admitted, self._denied = True, token
            return is_first
        if self.is_admitted and token == latest and not self._has_warned:
            self._has_warned = True
            log.warning("the worker's token is refused, so it waits for a new one: %s", refusal)
        return self.is_admitted
