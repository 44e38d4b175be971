"""Single attempts, and where they go: to the leader, as replies name it, or else to the configured addresses in turn.

Everything here runs on the I/O thread.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping
from time import monotonic
from typing import Any

from google.protobuf.message import DecodeError, Message
from grpclib.client import Channel
from grpclib.config import Configuration
from grpclib.const import Cardinality, Status
from grpclib.encoding.base import CodecBase, StatusDetailsCodecBase
from grpclib.exceptions import GRPCError
from grpclib.protocol import H2Protocol

from . import _pb, _time
from ._errors import RefusedError, TicketrailError, UnavailableError, UnknownOutcomeError
from ._settings import Address, ClientSettings, format_address, parse_address

ATTEMPT = 5.0
_CONNECT = 3.0
_CONNECT_TO_LEADER = 1.0
_AVOID = 10.0
# After this much silence, the other nodes are asked whether the leader has changed.
_PATIENCE = 1.0
_ASK_EVERY = 0.3
_ASK_TIMEOUT = 0.7

_NOT_SERVING = {"NOT_LEADER", "NO_QUORUM", "DRAINING", "NOT_INITIALIZED", "UPGRADING"}
_REFUSING = {
    Status.INVALID_ARGUMENT,
    Status.NOT_FOUND,
    Status.ALREADY_EXISTS,
    Status.PERMISSION_DENIED,
    Status.RESOURCE_EXHAUSTED,
    Status.FAILED_PRECONDITION,
    Status.UNIMPLEMENTED,
    Status.UNAUTHENTICATED,
}
# grpclib's defaults would allow a ping only every five minutes.
_KEEPALIVE = Configuration(
    _keepalive_time=5.0,
    _keepalive_timeout=5.0,
    _http2_max_pings_without_data=0,
    _http2_min_sent_ping_interval_without_data=1.0,
)


class _Codec(CodecBase):
    __content_subtype__ = "proto"

    def encode(self, message: Message, message_type: Any) -> bytes:
        return message.SerializeToString(deterministic=True)

    def decode(self, data: bytes, message_type: Any) -> Any:
        return message_type.FromString(data)


class _RawDetails(StatusDetailsCodecBase):
    def encode(self, status: Status, message: str | None, details: bytes) -> bytes:
        return details

    def decode(self, status: Status, message: str | None, data: bytes) -> bytes:
        return data


class _Channel(Channel):
    def __del__(self) -> None:
        """grpclib would close the connection here, from any thread, and even in a forked child."""


def _classify(error: GRPCError) -> TicketrailError:
    reason, metadata, retry_after = "", {}, None
    with contextlib.suppress(DecodeError):
        for detail in _pb.RpcStatus.FromString(error.details or b"").details:
            if detail.type_url.endswith("/google.rpc.ErrorInfo"):
                info = _pb.RpcErrorInfo.FromString(detail.value)
                if info.domain == "ticketrail":
                    reason = info.reason
                    metadata.update({pair.key: pair.value for pair in info.metadata})
            elif detail.type_url.endswith("/google.rpc.RetryInfo"):
                retry_after = _time.from_wire(_pb.RpcRetryInfo.FromString(detail.value).retry_delay)
            elif detail.type_url.endswith("/google.rpc.BadRequest"):
                for violation in _pb.RpcBadRequest.FromString(detail.value).field_violations:
                    metadata.setdefault("field", violation.key)
    kind: type[TicketrailError] = RefusedError if error.status in _REFUSING else UnknownOutcomeError
    if error.status is Status.UNAVAILABLE and reason in _NOT_SERVING:
        kind = UnavailableError
    text = error.message or f"the call ended with {error.status.name}"
    return kind(text, reason=reason, metadata=metadata, retry_after=retry_after)


class _Node:
    def __init__(self, address: Address, settings: ClientSettings) -> None:
        host, port = self.address = address
        self.name = format_address(address)
        self.avoided_until = 0.0
        self.left_at = 0.0
        self.channel = _Channel(
            host, port, ssl=settings.tls, codec=_Codec(), status_details_codec=_RawDetails(), config=_KEEPALIVE
        )
        self._patience = _CONNECT if address in settings.addresses else _CONNECT_TO_LEADER
        self._protocol: H2Protocol | None = None
        self._connecting: asyncio.Task[str] | None = None

    async def connect(self, timeout: float) -> None:
        if self._protocol is not None and not self._protocol.connection.is_closing():
            return
        if self._connecting is None or self._connecting.done():
            self.close()
            self._connecting = asyncio.create_task(self._connect())
        connecting = self._connecting
        await asyncio.wait([connecting], timeout=timeout)
        if problem := connecting.result() if connecting.done() else "it did not answer in time":
            raise UnavailableError(f"{self.name} was not reached: {problem}")

    async def _connect(self) -> str:
        try:
            self._protocol = await asyncio.wait_for(self.channel.__connect__(), self._patience)
        except Exception as error:
            self.avoided_until = monotonic() + _AVOID
            return str(error) or "it did not answer in time"
        self.avoided_until = 0
        return ""

    def close(self) -> None:
        """Also ends the attempts that wait for this node."""
        self._protocol = None
        self.channel.close()


class Routes:
    def __init__(self, settings: ClientSettings) -> None:
        self._settings = settings
        self._nodes = {address: _Node(address, settings) for address in settings.addresses}
        self._current = self._nodes[settings.addresses[0]]
        self._asked = 0
        self._asking: asyncio.Task[None] | None = None

    def close(self) -> None:
        for node in self._nodes.values():
            node.close()

    async def attempt(self, request: Message, wait: float, deadline: float, headers: Mapping[str, str]) -> tuple[Any, float]:
        """Returns the reply, and when the request was sent. The class of an error says what this attempt did."""
        node = self._current
        try:
            await node.connect(deadline - monotonic())
        except UnavailableError:
            self._leave(node)
            raise
        sent = monotonic()
        timeout = min(ATTEMPT + wait, deadline - sent)
        loop = asyncio.get_running_loop()
        timer: asyncio.TimerHandle

        def suspect() -> None:
            nonlocal timer
            timer = loop.call_later(_ASK_EVERY, suspect)
            if self._asking is None or self._asking.done():
                self._asking = loop.create_task(self._ask_about(node))

        timer = loop.call_later(wait + _PATIENCE, suspect)
        try:
            reply, leader, error = await self._exchange(node, request, timeout, headers)
        finally:
            timer.cancel()
        followed = self._follow(leader)
        if error is None:
            return reply, sent
        if not followed and not isinstance(error, RefusedError) and error.reason != "UPGRADING":
            self._leave(node)
            if not error.reason and monotonic() - sent >= ATTEMPT + wait - 0.01:
                node.close()
        raise error

    async def _exchange(
        self, node: _Node, request: Message, timeout: float, headers: Mapping[str, str]
    ) -> tuple[Any, str, TicketrailError | None]:
        path, reply_type = _pb.CALLS[type(request)]
        metadata = {**headers, "authorization": f"Bearer {self._settings.token}"} if self._settings.token else headers
        stream = node.channel.request(
            path, Cardinality.UNARY_UNARY, type(request), reply_type, timeout=timeout, metadata=metadata
        )
        reply, went_out = None, False
        error: TicketrailError | None = None
        try:
            async with stream:
                await stream.send_request()
                went_out = True
                await stream.send_message(request, end=True)
                reply = await stream.recv_message()
            if reply is None:
                error = UnknownOutcomeError(f"{node.name}: the reply is empty")
        except GRPCError as status:
            error = _classify(status)
        except Exception as broken:
            # grpclib lets errors of h2, of ssl and of its own internals through when a connection breaks.
            text = "no answer in time" if isinstance(broken, asyncio.TimeoutError) else str(broken) or type(broken).__name__
            error = (UnknownOutcomeError if went_out else UnavailableError)(f"{node.name}: {text}")
        named = [part.get("ticketrail-leader") for part in (stream.initial_metadata, stream.trailing_metadata) if part]
        return reply, next((name for name in named if isinstance(name, str)), ""), error

    def _leave(self, node: _Node) -> None:
        if self._current is node:
            others = [self._nodes[address] for address in self._settings.addresses if address != node.address] or [node]
            # A frozen node costs seconds each time, so it is tried again only when no other one is reachable.
            others = [other for other in others if other.avoided_until <= monotonic()] or others
            self._current = min(others, key=lambda other: other.left_at)
        node.left_at = monotonic()

    def _follow(self, leader: str) -> _Node | None:
        """Goes to the leader, unless it was unreachable lately: any node forwards."""
        if not leader:
            return None
        try:
            address = parse_address(leader)
        except ValueError:
            return None
        if address not in self._nodes:
            self._nodes[address] = _Node(address, self._settings)
        node = self._nodes[address]
        if node.avoided_until > monotonic():
            return None
        self._current = node
        return node

    async def _ask_about(self, silent: _Node) -> None:
        """A frozen node keeps its connection open. If another one leads by now, all calls stop waiting for it."""
        others = [node for node in self._nodes.values() if node is not silent]
        if not others:
            return
        self._asked += 1
        other = others[self._asked % len(others)]
        try:
            await other.connect(_ASK_TIMEOUT)
        except UnavailableError:
            return
        cluster, leader, error = await self._exchange(other, _pb.GetClusterRequest(), _ASK_TIMEOUT, {})
        if error is None and cluster.leader_id == cluster.answered_by:
            leader = other.name
        if leader != silent.name and self._follow(leader) not in (None, silent):
            silent.close()
