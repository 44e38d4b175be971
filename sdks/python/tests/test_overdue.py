"""What a worker tells the server of sagas and of overdue work. The node is scripted."""

import asyncio
import contextlib
import math
import threading
import time
from collections.abc import Iterator
from typing import Any

import pytest

from support import until
from ticketrail_client import AsyncClient, Client, MemoryInbox, Task, _django_connections, _pb
from ticketrail_client._leases import Leases
from ticketrail_client._routes import Routes
from ticketrail_client._task import Job

HOUR = 3_600


def delivery(*, lease: int = HOUR, counted: bool = True, in_saga: bool = True) -> _pb.Delivery:
    saga = {"step": "print", "started_at": {"seconds": int(time.time())}} if in_saga else None
    return _pb.Delivery(message={"body": b"1"}, lease_remaining={"seconds": lease}, lease_counted=counted, saga=saga)


class Node:
    """It has withdrawn each step: it refuses acks, and all but overdue extensions."""

    def __init__(self, address: str) -> None:
        self.client, self.gate = Client(address), threading.Event()
        self.reason = "SAGA_CANCELLING"
        # Short polls make the worker keep saying how many slots are free.
        self.poll_seconds: float = HOUR
        self.may_settle = threading.Event()
        self.may_settle.set()
        self.ready: list[_pb.Delivery] = []
        self.receives: list[_pb.ReceiveRequest] = []
        self.overdue: list[bool] = []
        self.verdicts: list[str] = []
        self.tasks: list[Task] = []

    async def attempt(self, request: Any, *_: object) -> tuple[Any, float]:
        return await self._answer(request), time.monotonic()

    async def _answer(self, request: Any) -> Any:
        if isinstance(request, _pb.ExtendRequest):
            return _pb.ExtendResponse(results=[self._extend(each.overdue) for each in request.extensions])
        if isinstance(request, _pb.SettleRequest):
            self.verdicts.extend(verdicts := [each.WhichOneof("verdict") for each in request.settlements])
            await asyncio.to_thread(self.may_settle.wait, 60)
            lost = {"error": {"reason": "LEASE_LOST"}}
            return _pb.SettleResponse(results=[lost if verdict == "ack" else {"ready": {}} for verdict in verdicts])
        self.receives.append(request)
        if not self.ready and not request.request_id.repeat:
            await asyncio.sleep(self.poll_seconds)
        ready = [self.ready.pop(0) for _ in self.ready[: request.max_messages]]
        return _pb.ReceiveResponse(deliveries=ready)

    def _extend(self, overdue: bool) -> Any:
        self.overdue.append(overdue)
        if not overdue:
            return {"error": {"reason": self.reason}}
        return {"extended": {"lease_remaining": {"seconds": HOUR}}}

    def handle(self, body: object, task: Task) -> None:
        self.tasks.append(task)
        self.gate.wait(60)

    async def handle_async(self, body: object, task: Task) -> None:
        self.tasks.append(task)
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.to_thread(self.gate.wait, 60)
        await asyncio.to_thread(self.gate.wait, 60)


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch, dead_address: str) -> Iterator[Node]:
    node = Node(dead_address)
    monkeypatch.setattr(Routes, "attempt", node.attempt)
    yield node
    node.gate.set()
    node.client.close()


def test_a_participant_receives_from_all_its_queues_at_once(node: Node) -> None:
    participant = node.client.participant(MemoryInbox())
    participant.step("charge")(lambda _: None)
    participant.undo("refund")(lambda _: None)
    with participant, node.client.queue("q").worker(node.handle):
        until(lambda: len(node.receives) == 2)
    asked = {(each.queue, *each.more_queues) for each in node.receives}
    assert asked == {("charge", "refund"), ("q",)}


def test_a_check_gives_back_its_django_connection(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    ended = threading.Event()
    monkeypatch.setattr(_django_connections, "end_thread", lambda keep: ended.set())
    node.ready.append(check := delivery())
    check.message.queue, check.saga.check = "charge", True
    participant = node.client.participant(MemoryInbox())
    participant.step("charge")(lambda _: None)
    with participant:
        until(lambda: node.verdicts)
        assert (node.verdicts, ended.is_set()) == (["reject"], True)


def test_a_timeout_is_reported_at_once(node: Node) -> None:
    node.ready.append(delivery(in_saga=False))
    with node.client.queue("q").worker(node.handle, timeout=1):
        until(lambda: node.overdue)
        node.gate.set()
    assert (node.overdue[0], node.verdicts) == (True, ["retry"])


@pytest.mark.parametrize("is_async", [False, True])
def test_up_to_max_overdue_handlers_leave_their_slots(
    node: Node, dead_address: str, caplog: pytest.LogCaptureFixture, is_async: bool
) -> None:
    def check(worker: Any) -> None:
        until(lambda: len(node.receives) > 1)
        assert worker.state == "working"
        node.ready += [delivery(in_saga=False), delivery(in_saga=False)]
        until(lambda: "max_overdue lets" in caplog.text and worker.state == "stalled")
        assert (len(node.tasks), node.verdicts) == (2, ["retry"])
        node.gate.set()
        until(lambda: len(node.tasks) == 3)
        assert {each.max_messages for each in node.receives} == {1}

    async def check_async() -> None:
        async with AsyncClient(dead_address) as client, client.queue("q").worker(node.handle_async, **options) as worker:
            await asyncio.to_thread(check, worker)

    options: Any = {"concurrency": 1, "max_overdue": 1, "timeout": 1}
    node.poll_seconds, node.ready = 0.01, [delivery(counted=False, in_saga=False)]
    if is_async:
        asyncio.run(check_async())
    else:
        with node.client.queue("q").worker(node.handle, **options) as worker:
            check(worker)


def test_a_negative_max_overdue_is_refused(node: Node) -> None:
    with pytest.raises(ValueError, match="expected a max_overdue"):
        node.client.participant(MemoryInbox(), max_overdue=-1)


def test_a_step_keeps_its_slot_until_its_ack_is_answered(node: Node) -> None:
    node.poll_seconds, node.ready = 0.01, [delivery(counted=False)]
    node.gate.set()
    node.may_settle.clear()
    with node.client.queue("q").worker(node.handle, concurrency=2):
        until(lambda: node.verdicts)
        before = len(node.receives)
        until(lambda: len(node.receives) >= before + 3)
        asked = {each.max_messages for each in node.receives[1:]}
        node.may_settle.set()
        assert asked == {1}
        until(lambda: node.receives[-1].max_messages == 2)


def test_a_withdrawn_step_is_told_to_stop_and_released_when_it_returns(node: Node) -> None:
    node.ready.append(delivery(lease=3))
    with node.client.queue("q").worker(node.handle):
        until(lambda: True in node.overdue and node.tasks and node.tasks[0].stop_requested)
        assert not node.verdicts
        node.gate.set()
    assert node.verdicts == ["release"]


def test_a_withdrawn_step_that_ends_in_time_is_acked_and_released_if_that_is_refused(node: Node) -> None:
    node.reason = "STEP_OVERDUE"
    node.ready.append(delivery())
    with node.client.queue("q").worker(node.handle):
        until(lambda: node.tasks)[0].report_progress("this causes an extension")
        until(lambda: True in node.overdue)
        assert not node.tasks[0].stop_requested
        node.gate.set()
    assert node.verdicts == ["ack", "release"]


def test_a_refusal_is_final_without_a_limit(node: Node) -> None:
    node.ready.append(delivery(lease=3, counted=False))
    with node.client.queue("q").worker(node.handle):
        until(lambda: node.tasks and node.tasks[0].stop_requested and node.tasks[0]._job.extend_at == math.inf)
        node.gate.set()
    assert (node.overdue[-1], node.verdicts[0]) == (False, "release")


def test_only_the_counted_lease_of_a_step_is_extended_after_20_seconds(node: Node) -> None:
    leases = Leases(node.client._core, None, asyncio.ensure_future, lambda _: None)
    jobs = [Job(delivery()), Job(delivery(counted=False)), Job(delivery(in_saga=False))]
    for job in jobs:
        leases.hold(job, 0)
    assert [job.extend_at for job in jobs] == [20, HOUR / 3, HOUR / 3]
