"""What the client does with answers that a healthy node does not give. Attempts are scripted."""

import asyncio
import copy
import time

import pytest
from grpclib import GRPCError, Status

from support import until
from ticketrail_client import Client, NoEffectError, RefusedError, UnavailableError, UnknownOutcomeError, _io, _leases, _pb
from ticketrail_client._errors import too_large
from ticketrail_client._handler import failure
from ticketrail_client._leases import Leases, release
from ticketrail_client._routes import Routes, _is_about_size
from ticketrail_client._task import Job

SENT = _pb.EnqueueResponse(results=[_pb.EnqueueResult(enqueued=_pb.Enqueued(message_id="m"))])
FULL = [_pb.EnqueueResult(error=_pb.ItemError(reason="QUEUE_FULL", retry_after=_pb.Duration()))]


@pytest.fixture
def scripted(monkeypatch, dead_address):
    """Takes replies, errors or functions of the request; the last one repeats. Returns a client, and the requests it makes."""

    def script(*answers):
        requests = []

        async def attempt(self, request, *_):
            answer = answers[min(len(requests), len(answers) - 1)]
            requests.append(copy.deepcopy(request))
            answer = answer(request) if callable(answer) else answer
            if isinstance(answer, Exception):
                raise answer
            return answer, time.monotonic()

        monkeypatch.setattr(Routes, "attempt", attempt)
        return Client(dead_address), requests

    return script


@pytest.mark.parametrize(
    ("answers", "ids", "repeats"),
    [
        ([UnavailableError("", reason="NO_QUORUM")], 1, [False, False]),
        ([UnknownOutcomeError("")], 1, [False, True]),
        ([_pb.EnqueueResponse(results=FULL)], 2, [False, False]),
        # The leader's own refusal says nothing about the first attempt, but one from the log is its outcome.
        ([UnknownOutcomeError(""), _pb.EnqueueResponse(results=FULL)], 1, [False, True, True]),
        ([UnknownOutcomeError(""), _pb.EnqueueResponse(results=FULL, position=_pb.Position(index=1))], 2, [False, True, False]),
    ],
)
def test_request_ids(scripted, answers, ids, repeats):
    client, requests = scripted(*answers, SENT)
    assert client.queue("q").send(1).id == "m"
    assert len({request.request_id.token for request in requests}) == ids
    assert [request.request_id.repeat for request in requests] == repeats


@pytest.mark.parametrize(
    ("reason", "kind"), [("UNAUTHENTICATED", UnknownOutcomeError), ("", UnknownOutcomeError), ("QUEUE_CLOSED", RefusedError)]
)
def test_a_refusal_after_an_attempt_in_doubt(scripted, reason, kind):
    client, _ = scripted(UnknownOutcomeError(""), RefusedError("", reason=reason))
    with pytest.raises(kind):
        client.queue("q").send(1)


def test_a_start_with_headers_is_one_call(scripted):
    client, requests = scripted(_pb.StartSagaResponse(phase=1))
    assert client.saga("s").start("1", {}, headers={"a": "b"}).phase == "running"
    assert [type(request) for request in requests] == [_pb.StartSagaRequest]


def test_settlements_do_not_sink_each_other(scripted):
    limited = []

    def server(request):
        if any(each.lease_token == b"bad" for each in request.settlements):
            return RefusedError("", reason="INVALID")
        results = [_pb.SettleResult(ready=_pb.Ready()) for _ in request.settlements]
        if not limited and b"b" in (tokens := [each.lease_token for each in request.settlements]):
            limited.append(True)
            results[tokens.index(b"b")] = _pb.SettleResult(error=_pb.ItemError(reason="RATE_LIMITED"))
        return _pb.SettleResponse(results=results)

    client, requests = scripted(server)

    async def settle():
        settled = asyncio.Queue()
        leases = Leases(client._core, None, asyncio.ensure_future, settled.put_nowait)
        for token, verdict in [(b"a", release()), (b"bad", release()), (b"b", release()), (b"c", failure(NoEffectError("X")))]:
            leases.settle(Job(_pb.Delivery(lease_token=token)), verdict)
        for _ in range(4):
            await asyncio.wait_for(settled.get(), 10)
        return leases.ended

    assert _io.block(settle()) == {"released": 2, "lost": 1, "rejected": 1}
    batches = [[each.lease_token for each in request.settlements] for request in requests]
    assert [batch for batch in batches if b"b" in batch and b"bad" not in batch] == [[b"b", b"c"], [b"b"]]


def test_a_refusal_for_size_is_recognized():
    assert _is_about_size(GRPCError(Status.UNKNOWN, "Received :status = '413'"))
    assert _is_about_size(GRPCError(Status.RESOURCE_EXHAUSTED, "grpc: received message larger than max (9 vs. 8)"))
    assert not _is_about_size(GRPCError(Status.RESOURCE_EXHAUSTED, "slow down"))


def settling(client):
    """Leases, and a function that acks messages, given their outputs."""
    leases = Leases(client._core, None, asyncio.ensure_future, lambda _: None)

    async def ack(outputs):
        for output in outputs:
            leases.settle(Job(_pb.Delivery()), _pb.Settlement(ack=_pb.Ack(output=output)))

    return leases, lambda *outputs: _io.block(ack(outputs))


def settled(request):
    return _pb.SettleResponse(results=[_pb.SettleResult(ready=_pb.Ready()) for _ in request.settlements])


def test_settlements_fit_through_a_proxy(scripted):
    client, requests = scripted(lambda request: too_large(0, "") if request.ByteSize() > 50_000 else settled(request))
    leases, ack = settling(client)
    ack(*[bytes(30_000)] * 20, bytes(60_000))
    until(lambda: leases.ended == {"acked": 20, "rejected": 1})
    assert max(len(request.settlements) for request in requests) == 8


def test_a_settlement_that_waits_holds_up_no_other(scripted, caplog, monkeypatch):
    refused = {b"waits"}

    def server(request):
        waits = any(each.ack.output in refused for each in request.settlements)
        return RefusedError("the disk is full", reason="DISK_LOW") if waits else settled(request)

    monkeypatch.setattr(_leases, "_WARN_AFTER", 0)
    leases, ack = settling(scripted(server)[0])
    try:
        for count in (1, 2, 3):
            ack(b"waits", b"")
            until(lambda count=count: leases.ended["acked"] == count)
    finally:
        refused.clear()
        until(lambda: not leases.unanswered)
    assert "cannot settle messages, and keeps trying: the disk is full" in caplog.text


def test_a_refused_progress_costs_no_lease(scripted):
    def server(request):
        if any(each.progress == b"bad" for each in request.extensions):
            return RefusedError("", reason="DISK_LOW")
        return _pb.ExtendResponse(results=[{"extended": {"lease_remaining": {"seconds": 60}}} for _ in request.extensions])

    client, requests = scripted(server)
    leases, jobs = settling(client)[0], [Job(_pb.Delivery()) for _ in range(400)]
    for job in jobs:
        job.progress = b"bad" if job is jobs[0] else bytes(1_024)
        leases.hold(job, 0)
    _io.loop().call_soon_threadsafe(leases.keep, 0)
    until(lambda: all(job.lease_ends for job in jobs))
    assert max(len(request.extensions) for request in requests) <= 256
