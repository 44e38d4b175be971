"""What the client does with answers that a healthy node of this version does not give. Attempts are scripted."""

import asyncio
import copy
import time

import pytest

from ticketrail_client import Client, NoEffectError, RefusedError, UnavailableError, UnknownOutcomeError, _io, _pb
from ticketrail_client._handler import failure
from ticketrail_client._leases import Leases, release
from ticketrail_client._routes import Routes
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


def test_an_old_cluster_gets_no_start_with_headers(scripted):
    client, requests = scripted(_pb.GetClusterResponse(entry_format=9))
    with pytest.raises(RefusedError, match="expected format 10"):
        client.saga("s").start("1", {}, headers={"a": "b"})
    assert {type(request) for request in requests} == {_pb.GetClusterRequest}


def test_a_wait_does_not_spin_on_an_old_server(scripted):
    client, requests = scripted(_pb.GetSagaResponse(saga=_pb.Saga(phase=1)))
    assert client.saga("s").wait("1", timeout=0.2) is None
    assert len(requests) <= 5


def test_settlements_do_not_sink_each_other(scripted):
    limited = []

    def server(request):
        if any(each.reject.no_effect for each in request.settlements):
            return UnavailableError("", reason="UPGRADING")
        if any(each.lease_token == b"bad" for each in request.settlements):
            return RefusedError("", reason="INVALID")
        results = [_pb.SettleResult(ready=_pb.Ready()) for _ in request.settlements]
        if not limited and request.settlements[-1].lease_token == b"b":
            limited.append(True)
            results[-1] = _pb.SettleResult(error=_pb.ItemError(reason="RATE_LIMITED"))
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
    assert [[each.lease_token for each in request.settlements] for request in requests].count([b"b"]) == 2
