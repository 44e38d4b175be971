"""A token provider that hangs, is late or changes its keys, against a fake node."""

import asyncio
import collections
import os
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from grpclib import GRPCError, Status
from grpclib.server import Stream

from support import until
from test_hints import Node
from ticketrail_client import AsyncClient, Client, RefusedError, TokenRequest, UnavailableError, _io, _pb


class Scene(Node):
    """The provider, and a node that answers each send with its token."""

    def __init__(self) -> None:
        super().__init__("", "")
        self.token, self.asked = "old", 0
        self.provider_answers = threading.Event()
        self.provider_answers.set()
        self.reasons: dict[str, str] = {}
        self.denials, self.lacks_key = 0, False
        self.seen: collections.Counter[str] = collections.Counter()

    def fetch(self, _: TokenRequest) -> str:
        self.asked += 1
        self.provider_answers.wait()
        return self.token

    async def serve(self, stream: Stream[Any, Any]) -> None:
        request = await stream.recv_message()
        token = stream.metadata["authorization"].removeprefix("Bearer ")
        reason = self.reasons.get(token)
        if reason and self.denials and isinstance(request, _pb.ReceiveRequest):
            reason, self.denials = "PERMISSION_DENIED", self.denials - 1
        self.seen[f"{type(request).__name__} {reason or 'OK'}"] += 1
        if reason is not None:
            await stream.send_initial_metadata(metadata={"ticketrail-outage": "keys"} if self.lacks_key else {})
            info = _pb.RpcErrorInfo(domain="ticketrail", reason=reason).SerializeToString()
            details = _pb.RpcStatus(details=[_pb.RpcDetail(type_url="/google.rpc.ErrorInfo", value=info)])
            status = Status.UNAVAILABLE if reason == "DRAINING" else Status[reason or "UNAUTHENTICATED"]
            raise GRPCError(status, "no", details.SerializeToString())
        if isinstance(request, _pb.EnqueueRequest):
            await stream.send_message(_pb.EnqueueResponse(results=[_pb.EnqueueResult(enqueued=_pb.Enqueued(message_id=token))]))
        elif isinstance(request, _pb.SettleRequest):
            await stream.send_message(_pb.SettleResponse(results=[_pb.SettleResult()]))
        elif self.seen["ReceiveRequest OK"] == 1:
            delivery = _pb.Delivery(lease_token=b"a", lease_remaining=_pb.Duration(seconds=3_600))
            await stream.send_message(_pb.ReceiveResponse(deliveries=[delivery]))
        else:
            await asyncio.sleep(0.05)
            await stream.send_message(_pb.ReceiveResponse())


@pytest.fixture
def scene() -> Iterator[Scene]:
    scene = Scene()
    _io.block(scene.start())
    yield scene
    scene.provider_answers.set()
    _io.block(scene.stop())


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_provider_that_hangs_holds_up_no_call_and_no_forked_child(scene: Scene) -> None:
    queue = Client(scene.address, token_provider=scene.fetch).queue("q")
    scene.provider_answers.clear()
    until(lambda: queue.send(1) and scene.asked == 2)
    assert (queue.send(1).id, scene.asked) == ("old", 2)
    scene.reasons["old"] = "UNAUTHENTICATED"
    if (child := os.fork()) == 0:
        try:
            scene.token = "new"
            scene.provider_answers.set()
            os._exit(queue.send(1).id != "new")
        finally:
            os._exit(2)
    assert os.waitpid(child, 0)[1] == 0


def test_a_refused_call_waits_only_until_its_deadline(scene: Scene) -> None:
    queue = Client(scene.address, token_provider=scene.fetch, timeout=3).queue("q")
    scene.provider_answers.clear()
    scene.reasons["old"] = "UNAUTHENTICATED"
    with pytest.raises(UnavailableError):
        queue.send(1)


@pytest.mark.parametrize("reason", ["UNAUTHENTICATED", ""])
def test_a_refusal_by_a_node_or_a_proxy_renews_the_token(scene: Scene, reason: str) -> None:
    queue = AsyncClient(scene.address, token_provider=scene.fetch).queue("q")
    scene.token, scene.reasons["old"] = "new", reason
    assert asyncio.run(queue.send(1)).id == "new"


def test_the_previous_token_serves_while_keys_are_missing(scene: Scene) -> None:
    queue = Client(scene.address, token_provider=scene.fetch).queue("q")
    queue.send(1)
    scene.lacks_key, scene.reasons["new"], scene.token = True, "DRAINING", "new"
    until(lambda: queue.send(1) and scene.seen["EnqueueRequest DRAINING"])
    scene.reasons.clear()
    until(lambda: queue.send(1).id == "new")


def test_a_worker_waits_out_a_late_token(scene: Scene, caplog: pytest.LogCaptureFixture) -> None:
    def expire(_: bytes) -> None:
        scene.denials, scene.reasons["old"] = 1, "UNAUTHENTICATED"

    with Client(scene.address, token_provider=scene.fetch).queue("q").worker(expire):
        until(lambda: min(scene.seen[f"{call}Request UNAUTHENTICATED"] for call in ("Receive", "Settle")) >= 2)
        scene.token = "new"
        until(lambda: scene.seen["SettleRequest OK"] and "accepted again" in caplog.text)
    assert caplog.text.count("waits for a new one") == 1


@pytest.mark.parametrize("reason", ["UNAUTHENTICATED", "PERMISSION_DENIED"])
def test_a_wrong_token_at_the_start_ends_the_worker(scene: Scene, reason: str) -> None:
    scene.reasons["old"] = reason
    with pytest.raises(RefusedError):
        Client(scene.address, token_provider=scene.fetch).queue("q").worker(lambda _: None).run()


def test_the_previous_token_settles_if_the_new_one_is_refused(scene: Scene) -> None:
    def replace(_: bytes) -> None:
        scene.reasons["new"], scene.token = "UNAUTHENTICATED", "new"
        until(lambda: scene.seen["ReceiveRequest UNAUTHENTICATED"])

    with Client(scene.address, token_provider=scene.fetch).queue("q").worker(replace):
        until(lambda: scene.seen["SettleRequest OK"])


def test_the_previous_token_serves_while_a_key_is_unpublished_and_the_provider_hangs(scene: Scene) -> None:
    queue = Client(scene.address, token_provider=scene.fetch, timeout=4).queue("q")
    queue.send(1)
    scene.lacks_key, scene.reasons["new"], scene.token = True, "UNAUTHENTICATED", "new"
    until(lambda: queue.send(1) and scene.seen["EnqueueRequest UNAUTHENTICATED"])
    scene.provider_answers.clear()
    until(lambda: queue.send(1) and scene.seen["EnqueueRequest UNAUTHENTICATED"] >= 2)


def test_a_provider_hears_which_token_was_refused(scene: Scene) -> None:
    cached = "old"

    def provide(request: TokenRequest) -> str:
        nonlocal cached
        scene.fetch(request)
        if request.refused == cached:
            cached = "new"
        return cached

    queue = Client(scene.address, token_provider=provide).queue("q")
    scene.reasons["old"] = "PERMISSION_DENIED"
    with pytest.raises(RefusedError):
        queue.send(1)

    # The refusal comes during an ordinary renewal.
    scene.reasons.clear()
    scene.provider_answers.clear()
    asked = scene.asked
    until(lambda: queue.send(1) and scene.asked > asked)
    scene.reasons["old"] = "UNAUTHENTICATED"
    with ThreadPoolExecutor() as pool:
        sent = pool.submit(queue.send, 1)
        until(lambda: scene.seen["EnqueueRequest UNAUTHENTICATED"])
        scene.provider_answers.set()
        assert sent.result().id == "new"

    scene.reasons["new"] = "UNAUTHENTICATED"
    with pytest.raises(RefusedError):
        queue.send(1)
