"""Single attempts, and where they go: to the leader, as replies name it, or else to the configured addresses in turn.

From where the client stands, the address in such a hint may lead to another cluster. So it gets no request and no token before it
has shown the cluster id that came with the hint.

Everything here runs on the I/O thread.
"""

import asyncio
import contextlib
import logging
import re
import ssl
from collections.abc import Mapping
from time import monotonic
from typing import Any, NamedTuple

from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import DecodeError, Message
from grpclib.client import Channel, Stream
from grpclib.config import Configuration
from grpclib.const import Cardinality, Status
from grpclib.encoding.base import CodecBase, StatusDetailsCodecBase
from grpclib.exceptions import GRPCError
from grpclib.protocol import H2Protocol

from . import _pb, _time
from ._credentials import Renewable
from ._errors import RefusedError, TicketrailError, UnavailableError, UnknownOutcomeError, too_large
from ._settings import Address, ClientSettings, format_address, parse_address
from ._tokens import Admission, Token

log = logging.getLogger("ticketrail_client")

ATTEMPT = 5.0
_CONNECT = 3.0
_CONNECT_TO_LEADER = 1.0
_PROBE_TIMEOUT = 1.0
_AVOID = 10.0
# After this much silence, the other nodes are asked whether the leader has changed.
_PATIENCE = 1.0
_ASK_EVERY = 0.3
_ASK_TIMEOUT = 0.7

_LEADER = "ticketrail-leader"
_CLUSTER = "ticketrail-cluster"
_OUTAGE = "ticketrail-outage"
_HEALTH_CHECK = "/grpc.health.v1.Health/Check"
_NOT_SERVING = {"NOT_LEADER", "NO_QUORUM", "DRAINING", "NOT_INITIALIZED", "UPGRADING", "WRONG_CLUSTER"}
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
# Only its text tells a refusal for size from others. For an HTTP status, grpclib has no more than that.
_HTTP_TOO_LARGE = "Received :status = '413'"
_GRPC_TOO_LARGE = re.compile("too large|larger than max|exceeds maximum size", re.IGNORECASE)
# Behind one address for all nodes, only a ping shows that a node has lost power. grpclib's defaults would allow one only every
# five minutes.
_KEEPALIVE = Configuration(
    _keepalive_time=1.0,
    _keepalive_timeout=2.0,
    _http2_max_pings_without_data=0,
    _http2_min_sent_ping_interval_without_data=0.5,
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
    tls: Renewable[ssl.SSLContext] | None = None
    opened_at = 0.0

    async def _create_connection(self) -> H2Protocol:
        if self.tls is not None:
            self._ssl = self.tls.get(0)
        self.opened_at = monotonic()
        return await super()._create_connection()

    def __del__(self) -> None:
        """grpclib would close the connection here, from any thread, and even in a forked child."""


class _SingleConnection(_Channel):
    """Never reconnects, as grpclib would within any request: a probe says nothing about whoever accepts the next connection."""

    _only: H2Protocol | None = None

    async def __connect__(self) -> H2Protocol:
        if self._only is None:
            self._only = await super().__connect__()
        if self._only.connection.is_closing():
            raise ConnectionError("the connection to the leader has ended")
        return self._only


class _Hint(NamedTuple):
    address: Address
    cluster: str


def _metadata(stream: Stream[Any, Any], key: str) -> str:
    values = [part.get(key) for part in (stream.initial_metadata, stream.trailing_metadata) if part]
    return next((value for value in values if isinstance(value, str)), "")


def _hint(stream: Stream[Any, Any]) -> _Hint | None:
    if (leader := _metadata(stream, _LEADER)) and (cluster := _metadata(stream, _CLUSTER)):
        with contextlib.suppress(ValueError):
            return _Hint(parse_address(leader), cluster)
    return None


def _is_about_size(error: GRPCError) -> bool:
    if error.status in (Status.RESOURCE_EXHAUSTED, Status.OUT_OF_RANGE):
        return not error.details and _GRPC_TOO_LARGE.search(error.message or "") is not None
    return error.message == _HTTP_TOO_LARGE


def _is_about_credentials(error: TicketrailError) -> bool:
    """A long poll ends with PERMISSION_DENIED if its token is revoked. A proxy that checks tokens gives no reason."""
    is_of_proxy = isinstance(error.__cause__, GRPCError) and error.__cause__.status is Status.UNAUTHENTICATED
    return is_of_proxy or error.reason in ("UNAUTHENTICATED", "PERMISSION_DENIED")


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
    """A configured address, or, with the id of a `cluster`, one connection to a hinted address."""

    def __init__(self, address: Address, settings: ClientSettings, cluster: str = "") -> None:
        host, port = self.address = address
        self.name = format_address(address)
        self.cluster = cluster
        self.verified = False
        self.avoided_until = 0.0
        self.left_at = 0.0
        # The leader for which late attempts here were last moved to a follower.
        self.left_for = 0
        tls = None if settings.tls is None else settings.tls.get()
        self.channel = (_SingleConnection if cluster else _Channel)(
            host, port, ssl=tls, codec=_Codec(), status_details_codec=_RawDetails(), config=_KEEPALIVE
        )
        self.channel.tls = settings.tls
        self._patience = _CONNECT_TO_LEADER if cluster else _CONNECT
        self._protocol: H2Protocol | None = None
        self._connecting: asyncio.Task[str] | None = None

    def connected(self) -> bool:
        return self._protocol is not None and not self._protocol.connection.is_closing()

    def usable(self) -> bool:
        return not self.cluster or (self.verified and self.connected())

    async def ask_cluster(self) -> str | None:
        """The cluster id that the node shows, which may be empty; None without an answer. It sends no metadata."""
        try:
            await self.connect(_CONNECT)
            stream = self.channel.request(_HEALTH_CHECK, Cardinality.UNARY_UNARY, Empty, Empty, timeout=_PROBE_TIMEOUT)
            async with stream:
                await stream.send_message(Empty(), end=True)
                await stream.recv_message()
        except Exception as error:
            log.debug("the leader's address %s did not answer the probe: %r", self.name, error)
            return None
        return _metadata(stream, _CLUSTER)

    async def connect(self, timeout: float) -> None:
        if self.connected():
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
        # How many long polls wait on these connections.
        self.polls = 0
        self._asked = 0
        self._asking: asyncio.Task[None] | None = None
        self._probes: dict[Address, asyncio.Task[None]] = {}
        # The latest hint. A probe that ends later does not override it.
        self._hinted: _Hint | None = None
        self._warned: set[tuple[Address, str, str]] = set()

    def close(self) -> None:
        self._hinted = None
        for node in self._nodes.values():
            node.close()

    async def attempt(
        self, request: Message, wait: float, deadline: float, headers: Mapping[str, str], admission: Admission | None = None
    ) -> tuple[Any, float]:
        """Returns the reply, and when the request was sent. The class of an error says what this attempt did."""
        if not self._current.usable():
            self._leave(self._current)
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

        tokens = self._settings.token
        token = tokens.choose()
        timer = loop.call_later(wait + _PATIENCE, suspect)
        try:
            reply, leader, error = await self._exchange(node, request, timeout, headers, token)
        finally:
            timer.cancel()
        followed = self._follow(node, leader)
        if error is None:
            tokens.on_accepted(token)
            return reply, sent
        if _is_about_credentials(error):
            if tokens.is_late(error) and isinstance(request, _pb.SettleRequest | _pb.ExtendRequest):
                tokens.on_lease_refused(token)
            may_pass = await self._renew(node, token, error, sent, deadline)
            if (admission and tokens.can_change and admission.outlasts(error, token, tokens.latest)) or may_pass:
                raise UnavailableError(str(error))
        if not followed and not isinstance(error, RefusedError) and error.reason != "UPGRADING":
            if "sealed" in error.metadata:
                # The successor's nodes were unreachable a moment ago, and may serve now.
                for other in self._nodes.values():
                    other.avoided_until = 0
            self._leave(node)
            if not error.reason and monotonic() - sent >= ATTEMPT + wait - 0.01:
                node.close()
        raise error

    async def _renew(self, node: _Node, token: Token, refusal: TicketrailError, sent: float, deadline: float) -> bool:
        """Whether another attempt may have better credentials."""
        if self._settings.tls is not None and self._settings.tls.changed_since(node.channel.opened_at):
            node.close()
            return True
        patience = min(ATTEMPT, deadline - monotonic())
        return await self._settings.token.on_refused(token, sent, patience, is_denied=refusal.reason == "PERMISSION_DENIED")

    async def _exchange(
        self, node: _Node, request: Message, timeout: float, headers: Mapping[str, str], token: Token | None = None
    ) -> tuple[Any, _Hint | None, TicketrailError | None]:
        path, reply_type = _pb.CALLS[type(request)]
        bearer = token.text if token else self._settings.token.get()
        metadata = {**headers, "authorization": f"Bearer {bearer}"} if bearer else headers
        if node.cluster:
            # A proxy may switch servers behind one connection.
            metadata = {**metadata, _CLUSTER: node.cluster}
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
            error = too_large(request.ByteSize(), str(status.message)) if _is_about_size(status) else _classify(status)
            if status.status is Status.UNAUTHENTICATED and not error.reason:
                error.__cause__ = status
            if token and _metadata(stream, _OUTAGE) == "keys":
                self._settings.token.on_keys_outage(token)
        except Exception as broken:
            # grpclib lets errors of h2, of ssl and of its own internals through when a connection breaks.
            text = "no answer in time" if isinstance(broken, asyncio.TimeoutError) else str(broken) or type(broken).__name__
            error = (UnknownOutcomeError if went_out else UnavailableError)(f"{node.name}: {text}")
        if error is not None and error.reason == "WRONG_CLUSTER":
            node.avoided_until = monotonic() + _AVOID
            node.close()
            return None, None, error
        return reply, _hint(stream), error

    def _leave(self, node: _Node) -> None:
        if self._current is node:
            others = [self._nodes[address] for address in self._settings.addresses if address != node.address] or [node]
            # A frozen node costs seconds each time, so it is tried again only when no other one is reachable.
            others = [other for other in others if other.avoided_until <= monotonic()] or others
            self._current = min(others, key=lambda other: other.left_at)
        node.left_at = monotonic()

    def _follow(self, source: _Node, hint: _Hint | None) -> _Node | None:
        """Goes to the leader, unless it was unreachable lately, or needs a probe first: any node forwards."""
        if hint is None or not self._settings.follow_hints:
            return None
        if source.cluster and not (source.verified and source.cluster == hint.cluster):
            return None
        # After a restore, the configured addresses lead to a cluster with a new id. The old cluster may still be running.
        for other in self._nodes.values():
            if other.verified and other.cluster != hint.cluster:
                other.verified = False
                other.close()
        self._hinted = hint
        node = self._nodes.get(hint.address)
        if hint.address in self._probes or (node and node.avoided_until > monotonic()):
            return None
        if node and node.usable() and node.cluster in ("", hint.cluster):
            self._current = node
            return node
        node = self._nodes[hint.address] = _Node(hint.address, self._settings, hint.cluster)
        self._probes[hint.address] = asyncio.create_task(self._probe(node))
        return None

    async def _probe(self, node: _Node) -> None:
        shown = await node.ask_cluster()
        del self._probes[node.address]
        if self._hinted == (node.address, node.cluster) and shown == node.cluster:
            node.verified = True
            self._current = node
            return
        node.close()
        if self._hinted is None or shown == node.cluster:
            # The client was closed, or the leader has changed again.
            return
        node.avoided_until = monotonic() + _AVOID
        if shown is not None and (node.address, node.cluster, shown) not in self._warned:
            self._warned.add((node.address, node.cluster, shown))
            log.warning(
                "the leader's address %s leads to another cluster, so calls stay at the configured addresses: "
                "expected the cluster id %s, but found %s",
                node.name,
                node.cluster,
                shown or "none",
            )

    async def _ask_about(self, silent: _Node) -> None:
        """A frozen node keeps its connection open. If another one leads by now, all calls stop waiting for it."""
        others = [node for node in self._nodes.values() if node is not silent and node.usable()]
        if not others:
            return
        self._asked += 1
        other = others[self._asked % len(others)]
        try:
            await other.connect(_ASK_TIMEOUT)
        except UnavailableError:
            return
        cluster, leader, error = await self._exchange(other, _pb.GetClusterRequest(), _ASK_TIMEOUT, {})
        if error is None and any(group.sealed for group in cluster.raft_groups):
            # The silent node may be its successor.
            return
        if error is None and cluster.leader_id == cluster.answered_by:
            self._current = other
        elif leader is None or leader.address == silent.address:
            return
        elif not self._follow(other, leader) and self._current is silent:
            # The other node forwards. Only once for each leader: the silent node may be that leader under another address,
            # and merely slow.
            if error is not None or silent.left_for == cluster.leader_id:
                return
            silent.left_for, self._current = cluster.leader_id, other
        silent.close()
