"""Which addresses get requests, when fake nodes name a leader."""

import asyncio
import itertools
import logging
import time
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from google.protobuf.empty_pb2 import Empty
from grpclib.const import Cardinality, Handler, Status
from grpclib.exceptions import GRPCError
from grpclib.server import Server, Stream

from support import until
from ticketrail_client import AsyncClient, Client, UnavailableError, _io, _pb
from ticketrail_client._routes import _Codec, _RawDetails
from ticketrail_client._settings import ClientSettings

INFO = _pb.RpcErrorInfo(domain="ticketrail", reason="WRONG_CLUSTER").SerializeToString()
WRONG_CLUSTER = _pb.RpcStatus(details=[_pb.RpcDetail(type_url="/google.rpc.ErrorInfo", value=INFO)]).SerializeToString()


class Node:
    """Answers each send with its name, and records all that it gets. Without a `cluster`, it shows no id."""

    def __init__(self, name: str, cluster: str, leader: Node | None = None, delay: float = 0) -> None:
        self.name, self.cluster, self.leader, self.delay = name, cluster, leader, delay
        self.requests: list[str] = []
        self.repeats = 0
        self.connections: list[Any] = []

    def __mapping__(self) -> dict[str, Handler]:
        calls = [(path, request, reply) for request, (path, reply) in _pb.CALLS.items()]
        calls.append(("/grpc.health.v1.Health/Check", Empty, Empty))
        return {path: Handler(self.serve, Cardinality.UNARY_UNARY, request, reply) for path, request, reply in calls}

    async def start(self) -> None:
        server = Server([self], codec=_Codec(), status_details_codec=_RawDetails())

        def accept() -> Any:
            self.connections.append(server._protocol_factory())
            return self.connections[-1]

        self.listener = await asyncio.get_running_loop().create_server(accept, "127.0.0.1", 0)
        self.address = f"127.0.0.1:{self.listener.sockets[0].getsockname()[1]}"

    async def restart_in(self, cluster: str) -> None:
        """What a client sees when a node of this cluster takes over the address."""
        for protocol in self.connections:
            if hasattr(protocol, "processor"):
                protocol.processor.close()
        self.cluster, self.connections, self.requests = cluster, [], []

    async def stop(self) -> None:
        self.listener.close()
        await self.restart_in("")

    def got(self) -> list[str]:
        """Each request's type and the values of its metadata, without immediate repeats."""
        return [request for request, _ in itertools.groupby(self.requests)]

    async def serve(self, stream: Stream[Any, Any]) -> None:
        request = await stream.recv_message()
        probed = isinstance(request, Empty)
        self.requests.append(" ".join(["probe" if probed else type(request).__name__, *stream.metadata.values()]))
        hint = {"ticketrail-leader": self.leader.address} if self.leader else {}
        if self.cluster and (hint or probed):
            hint["ticketrail-cluster"] = self.cluster
        await stream.send_initial_metadata(metadata=hint)
        if stream.metadata.get("ticketrail-cluster", self.cluster) != self.cluster:
            raise GRPCError(Status.UNAVAILABLE, "no", WRONG_CLUSTER)
        if probed:
            await stream.send_message(Empty())
        elif isinstance(request, _pb.GetClusterRequest):
            await stream.send_message(_pb.GetClusterResponse(leader_id=1, answered_by=2 if self.leader else 1))
        else:
            self.repeats += request.request_id.repeat
            await asyncio.sleep(self.delay)
            enqueued = _pb.Enqueued(message_id=self.name)
            await stream.send_message(_pb.EnqueueResponse(results=[_pb.EnqueueResult(enqueued=enqueued)]))


Start = Callable[..., Node]


@pytest.fixture
def start(monkeypatch: pytest.MonkeyPatch) -> Iterator[Start]:
    monkeypatch.delenv("TICKETRAIL_FOLLOW_HINTS", raising=False)
    nodes: list[Node] = []

    def start(*arguments: Any, **options: Any) -> Node:
        nodes.append(Node(*arguments, **options))
        _io.block(nodes[-1].start())
        return nodes[-1]

    yield start
    for node in nodes:
        _io.block(node.stop())


def client_of(*nodes: Node, follow_hints: bool | None = None) -> Client:
    return Client([node.address for node in nodes], token="t", follow_hints=follow_hints)


def send(client: Client) -> str:
    """Returns the name of the node that has answered."""
    return client.queue("q").send(1).id


def reach(client: Client, node: Node) -> None:
    until(lambda: send(client) == node.name)


def answering(client: Client) -> set[str]:
    return {send(client) for _ in range(20)}


def warnings_about(node: Node, caplog: pytest.LogCaptureFixture) -> list[str]:
    return [text for _, level, text in caplog.record_tuples if level == logging.WARNING and f"{node.address} " in text]


def test_a_hint_is_followed_after_a_probe_without_the_token(start: Start) -> None:
    leader = start("leader", "aa")
    reach(client_of(start("follower", "aa", leader)), leader)
    assert leader.got() == ["probe", "EnqueueRequest Bearer t aa"]


@pytest.mark.parametrize(("cluster", "printed"), [("bb", "bb"), ("", "none")])
def test_another_cluster_gets_only_a_probe(start: Start, caplog: pytest.LogCaptureFixture, cluster: str, printed: str) -> None:
    other = start("other", cluster)
    client, began = client_of(start("follower", "aa", other)), time.monotonic()
    until(lambda: send(client) and warnings_about(other, caplog))
    assert answering(client) == {"follower"}
    assert other.got() == ["probe"]
    assert len(other.requests) <= 1 + (time.monotonic() - began) // 10
    [warning] = warnings_about(other, caplog)
    assert warning.endswith(f"expected the cluster id aa, but found {printed}")


def test_a_hint_without_an_id_is_ignored(start: Start) -> None:
    leader = start("leader", "aa")
    follower = start("follower", "", leader)
    assert answering(client_of(follower)) == answering(client_of(follower, leader)) == {"follower"}
    assert not leader.connections


def test_a_probe_holds_for_one_connection(start: Start, caplog: pytest.LogCaptureFixture) -> None:
    leader = start("leader", "aa")
    client = client_of(start("follower", "aa", leader))
    reach(client, leader)
    _io.block(leader.restart_in("aa"))
    reach(client, leader)
    assert leader.got() == ["probe", "EnqueueRequest Bearer t aa"]

    routes = client._core._route()
    verified = routes._current
    _io.block(leader.restart_in("bb"))
    until(lambda: not verified.connected())
    # As for an attempt that chose the node just before its connection ended.
    _, _, error = _io.block(routes._exchange(verified, _pb.EnqueueRequest(), 5, {}))
    assert isinstance(error, UnavailableError)
    until(lambda: send(client) and warnings_about(leader, caplog))
    assert leader.got() == ["probe"]


def test_wrong_cluster_counts_as_unreachable(start: Start) -> None:
    leader, others_leader = start("leader", "aa"), start("other", "bb")
    follower = start("follower", "aa", leader)
    client = client_of(follower)
    reach(client, leader)
    leader.cluster, leader.leader = "bb", others_leader
    assert answering(client) == {"follower"}
    assert (follower.repeats, others_leader.connections) == (0, [])


def test_a_restored_cluster_is_followed(start: Start) -> None:
    leader = start("leader", "aa")
    follower = start("follower", "aa", leader)
    client = client_of(follower)
    reach(client, leader)
    for node in (follower, leader):
        _io.block(node.restart_in("cc"))
    reach(client, leader)
    assert leader.got() == ["probe", "EnqueueRequest Bearer t cc"]


def test_a_closed_client_probes_again(start: Start) -> None:
    leader = start("leader", "aa")
    client = client_of(start("follower", "aa", leader))
    reach(client, leader)
    client.close()
    reach(client, leader)
    assert leader.got() == ["probe", "EnqueueRequest Bearer t aa"] * 2


def test_a_silent_node_is_left_for_a_follower_if_the_hint_leads_elsewhere(start: Start, caplog: pytest.LogCaptureFixture) -> None:
    other = start("other", "bb")
    client = client_of(start("silent", "aa", delay=4), start("follower", "aa", other))
    assert send(client) == "follower"
    until(lambda: send(client) and warnings_about(other, caplog))
    assert other.got() == ["probe"]


def test_a_slow_leader_under_another_address_gets_time_to_answer(start: Start) -> None:
    follower = start("follower", "aa", start("unknown", "bb"), delay=1.5)
    assert send(client_of(start("leader", "aa", delay=1.5), follower)) in ("leader", "follower")


def test_a_client_can_follow_no_hints(start: Start) -> None:
    leader = start("leader", "aa")
    follower = start("follower", "aa", leader)

    async def send_many() -> set[str]:
        async with AsyncClient(follower.address, follow_hints=False) as client:
            return {(await client.queue("q").send(1)).id for _ in range(20)}

    assert asyncio.run(send_many()) == {"follower"}
    assert not leader.connections
    assert answering(client_of(follower, leader, follow_hints=False)) == {"follower"}


def test_the_setting(monkeypatch: pytest.MonkeyPatch) -> None:
    def read(text: str, **options: Any) -> bool:
        monkeypatch.setenv("TICKETRAIL_FOLLOW_HINTS", text)
        return ClientSettings(None, options).follow_hints

    assert [read(text) for text in ("1", "True", "0", "FALSE")] == [True, True, False, False]
    assert read("false", follow_hints=True)
    with pytest.raises(ValueError, match="expected true, false, 1 or 0 in TICKETRAIL_FOLLOW_HINTS, but got 'no'"):
        read("no")
    with pytest.raises(ValueError, match="expected True or False for follow_hints, but got 'false'"):
        read("", follow_hints="false")
