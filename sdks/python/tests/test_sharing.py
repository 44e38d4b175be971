"""Shared calls, in the situations that the conformance cases cannot force. The test answers each attempt."""

import asyncio
import contextlib
import contextvars
import copy
import queue
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import Future, InvalidStateError
from dataclasses import dataclass, field
from typing import Any

import pytest

from support import until
from ticketrail_client import AsyncClient, RefusedError, UnavailableError, UnknownOutcomeError, _core, _io, _pb, _sharing
from ticketrail_client._errors import too_large
from ticketrail_client._routes import Routes

PATIENCE = 30
POSITION = _pb.Position(index=1)
FULL = _pb.EnqueueResult(error=_pb.ItemError(reason="QUEUE_FULL", retry_after=_pb.Duration()))
caller: contextvars.ContextVar[str] = contextvars.ContextVar("caller", default="nobody")


def enqueued(id: str) -> _pb.EnqueueResult:
    return _pb.EnqueueResult(enqueued=_pb.Enqueued(message_id=id))


def reply(*results: _pb.EnqueueResult) -> _pb.EnqueueResponse:
    return _pb.EnqueueResponse(position=POSITION, results=results)


@dataclass
class Attempt:
    request: Any
    deadline: float
    headers: Mapping[str, str]
    caller: str
    answer: Future[Any] = field(default_factory=Future)

    @property
    def bodies(self) -> list[str]:
        return [message.body.decode() for message in self.request.messages]

    def accept(self) -> None:
        """Each message gets its body as its id."""
        self.answer.set_result(reply(*map(enqueued, self.bodies)))


class Stage:
    def __init__(self, address: str) -> None:
        self.client = AsyncClient(address, timeout=300)
        self.attempts: queue.Queue[Attempt] = queue.Queue()
        self.calls: list[Future[Any]] = []
        self.held: list[Attempt] = []

    def begin(self, call: Any) -> Future[Any]:
        self.calls.append(_io.submit(call))
        return self.calls[-1]

    def send(self, body: str, to: str = "q") -> Future[Any]:
        return self.begin(self.client.queue(to).send(body.encode()))

    def next(self) -> Attempt:
        return self.attempts.get(timeout=PATIENCE)

    def hold_four(self, call: Callable[[], object] | None = None) -> None:
        for _ in range(4):
            call() if call else self.send("held")
            self.held.append(self.next())

    def gathered(self) -> list[Any]:
        return [each for gathering in list(self.client._core.gatherings.values()) for each in gathering.waiting]

    def gather(self, *bodies: str) -> list[Future[Any]]:
        self.hold_four()
        sends = [self.send(body) for body in bodies]
        until(lambda: len(self.gathered()) == len(bodies))
        return sends

    def release(self) -> Attempt:
        """Ends one call in flight, and returns the shared call that follows."""
        self.held.pop().accept()
        return self.next()

    def finish(self) -> None:
        """Ends the calls in flight. No other attempt may have been made, and no gathering may stay."""
        while self.held:
            self.held.pop().accept()
        until(lambda: not self.client._core.gatherings)
        assert self.attempts.empty()


@pytest.fixture
def stage(monkeypatch: pytest.MonkeyPatch, dead_address: str) -> Iterator[Stage]:
    """Items gather without a time limit, as they do if a user's test has frozen the clock."""
    stage = Stage(dead_address)
    answers: list[Future[Any]] = []

    async def attempt(self: Routes, request: Any, wait: float, deadline: float, headers: Mapping[str, str]) -> tuple[Any, float]:
        made = Attempt(copy.deepcopy(request), deadline, headers, caller.get())
        answers.append(made.answer)
        stage.attempts.put(made)
        return await asyncio.wrap_future(made.answer), time.monotonic()

    def all_have_ended() -> bool:
        for answer in list(answers):
            with contextlib.suppress(InvalidStateError):
                answer.set_exception(RefusedError("the test has ended"))
        return all(call.done() for call in stage.calls) and not stage.client._core.gatherings

    monkeypatch.setattr(Routes, "attempt", attempt)
    monkeypatch.setattr(_sharing, "_LONGEST_WAIT", 3_600)
    yield stage
    until(all_have_ended)


def ids(sends: list[Future[Any]]) -> list[str]:
    return [send.result(PATIENCE).id for send in sends]


def errors(sends: list[Future[Any]]) -> list[type]:
    return [type(send.exception(PATIENCE)) for send in sends]


def skip_to(monkeypatch: pytest.MonkeyPatch, moment: float) -> None:
    monkeypatch.setattr(_core, "monotonic", lambda: moment)


def test_a_shared_call_has_the_latest_deadline_and_no_callers_context(stage: Stage) -> None:
    context = contextvars.Context()
    context.run(caller.set, "somebody")
    sends = context.run(stage.gather, "a", "b")
    deadlines = [each.attempts.deadline for each in stage.gathered()]
    shared = stage.release()
    assert (shared.bodies, shared.deadline, shared.headers) == (["a", "b"], max(deadlines), {"ticketrail-shared": "2"})
    assert (stage.held[0].caller, shared.caller) == ("somebody", "nobody")
    shared.accept()
    assert ids(sends) == ["a", "b"]
    stage.finish()


def test_an_item_that_leaves_while_it_gathers_is_never_sent(stage: Stage) -> None:
    first, second, third = stage.gather("a", "b", "c")
    second.cancel()
    until(stage.gathered()[1].reply.cancelled)
    shared = stage.release()
    assert shared.bodies == ["a", "c"]
    first.cancel()
    shared.accept()
    assert ids([third]) == ["c"]
    stage.finish()


def test_there_is_no_call_if_all_have_left(stage: Stage) -> None:
    stage.gather("a")[0].cancel()
    until(stage.gathered()[0].reply.cancelled)
    stage.finish()


def test_an_item_whose_time_runs_out_while_it_gathers_is_never_sent(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    sends = stage.gather("a")
    skip_to(monkeypatch, stage.gathered()[0].attempts.deadline)
    stage.finish()
    assert errors(sends) == [UnavailableError]
    assert stage.attempts.empty()


def test_a_cancelled_call_is_no_longer_in_flight(stage: Stage) -> None:
    sends = stage.gather("a")
    stage.calls[0].cancel()
    stage.next().accept()
    assert ids(sends) == ["a"]


def test_items_gather_for_a_limited_time(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_sharing, "_LONGEST_WAIT", 0.01)
    stage.hold_four()
    for body in "ab":
        send = stage.send(body)
        stage.next().accept()
        assert ids([send]) == [body]
    stage.finish()


@pytest.mark.parametrize(
    ("call", "items", "most"),
    [
        (lambda client: client.queue("q").send(1), "messages", 100),
        (lambda client: client.topic("t").publish(1), "events", 15),
        (lambda client: client.saga("s").start("1", 1), "saga", 100),
    ],
)
def test_a_full_call_goes_at_once(stage: Stage, call: Callable[[AsyncClient], Any], items: str, most: int) -> None:
    stage.hold_four(lambda: stage.begin(call(stage.client)))
    for _ in range(most + 1):
        stage.begin(call(stage.client))
    assert len(getattr(stage.next().request, items)) == most
    until(lambda: len(stage.gathered()) == 1)


@pytest.mark.parametrize(("body", "to"), [("x" * (33 << 10), "q"), ("a", "other")], ids=["large", "to another queue"])
def test_an_item_that_cannot_share_goes_at_once(stage: Stage, body: str, to: str) -> None:
    stage.hold_four()
    send = stage.send(body, to)
    stage.next().accept()
    assert ids([send]) == [body]
    stage.finish()


def test_an_item_with_little_time_goes_at_once(stage: Stage, dead_address: str) -> None:
    stage.client = AsyncClient(dead_address, timeout=0.09)
    stage.hold_four()
    send = stage.send("a")
    stage.next().accept()
    assert ids([send]) == ["a"]
    stage.finish()


@pytest.mark.parametrize(
    "error", [RefusedError("", reason="INVALID"), UnavailableError("", reason="UPGRADING"), too_large(1, "")]
)
def test_the_items_of_a_call_that_is_refused_for_good_go_alone(stage: Stage, error: Exception) -> None:
    sends = stage.gather("a", "b")
    deadlines = [each.attempts.deadline for each in stage.gathered()]
    shared = stage.release()
    shared.answer.set_exception(error)
    alone = [stage.next(), stage.next()]
    assert [(each.bodies, each.deadline) for each in alone] == [(["a"], deadlines[0]), (["b"], deadlines[1])]
    assert len({each.request.request_id.token for each in [shared, *alone]}) == 3
    # They do not count as in flight.
    stage.finish()
    for each in alone:
        each.accept()
    assert ids(sends) == ["a", "b"]


@pytest.mark.parametrize("error", [UnavailableError(""), RefusedError("", reason="RATE_LIMITED")])
def test_items_gather_again_after_a_failure_that_is_retried(stage: Stage, error: Exception) -> None:
    sends = stage.gather("a", "b")
    first = stage.release()
    # It takes the first call's place among the four, once that has failed.
    stage.send("held")
    until(stage.gathered)
    first.answer.set_exception(error)
    stage.held.append(stage.next())
    until(lambda: len(stage.gathered()) == 2)
    assert [each.attempts.failed for each in stage.gathered()] == [1, 1]
    second = stage.release()
    assert (sorted(second.bodies), second.deadline, second.request.request_id.repeat) == (["a", "b"], first.deadline, False)
    assert second.request.request_id.token != first.request.request_id.token
    second.accept()
    assert ids(sends) == ["a", "b"]
    stage.finish()


@pytest.mark.parametrize("error", [UnavailableError("", reason="NO_QUORUM"), RefusedError("", reason="RATE_LIMITED")])
def test_a_failure_at_the_deadline_keeps_its_reason(stage: Stage, monkeypatch: pytest.MonkeyPatch, error: Any) -> None:
    sends = stage.gather("a", "b")
    shared = stage.release()
    skip_to(monkeypatch, shared.deadline)
    shared.answer.set_exception(error)
    first, second = (send.exception(PATIENCE) for send in sends)
    assert [(type(each), each.reason) for each in (first, second)] == [(type(error), error.reason)] * 2
    assert first is not second
    stage.finish()


def test_an_item_with_less_time_than_its_call_fails_at_its_own_deadline(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    patient, hasty = stage.gather("a", "b")
    attempts = stage.gathered()[1].attempts
    attempts.deadline -= 100
    # Its deadline passes just after the call has begun.
    monkeypatch.setattr(_sharing, "monotonic", lambda: attempts.deadline)
    shared = stage.release()
    assert errors([hasty]) == [UnknownOutcomeError]
    shared.accept()
    assert (shared.bodies, ids([patient])) == (["a", "b"], ["a"])
    stage.finish()


@pytest.mark.parametrize("error", [RefusedError("", reason="QUEUE_CLOSED"), RefusedError(""), too_large(1, ""), ValueError()])
def test_doubt_and_then_a_refusal_is_unknown(stage: Stage, error: Exception) -> None:
    sends = stage.gather("a", "b")
    stage.release().answer.set_exception(UnknownOutcomeError(""))
    stage.next().answer.set_exception(error)
    assert errors(sends) == [UnknownOutcomeError] * 2
    stage.finish()


def test_doubt_ends_only_with_an_answer_that_the_server_keeps(stage: Stage) -> None:
    sends = stage.gather("a", "b")
    attempt = stage.release()
    repeated = copy.deepcopy(attempt.request)
    repeated.request_id.repeat = True
    for error in (UnknownOutcomeError(""), UnavailableError(""), RefusedError("", reason="RATE_LIMITED")):
        attempt.answer.set_exception(error)
        attempt = stage.next()
        assert attempt.request == repeated
    for full in (_pb.EnqueueResponse(results=[FULL, FULL]), reply(FULL, FULL)):
        attempt.answer.set_result(full)
        attempt = stage.next()
        assert attempt.request == repeated
    attempt.answer.set_result(reply(enqueued("a"), FULL))
    alone = stage.next()
    assert (alone.bodies, alone.request.request_id.repeat) == (["b"], False)
    assert alone.request.request_id.token != repeated.request_id.token
    alone.accept()
    assert ids(sends) == ["a", "b"]
    stage.finish()


def test_doubt_until_the_deadline_is_unknown(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    sends = stage.gather("a", "b")
    stage.release().answer.set_exception(UnknownOutcomeError(""))
    repeated = stage.next()
    skip_to(monkeypatch, repeated.deadline)
    repeated.answer.set_exception(UnavailableError(""))
    assert errors(sends) == [UnknownOutcomeError] * 2
    stage.finish()


def test_a_call_is_not_repeated_when_all_have_left(stage: Stage) -> None:
    (send,) = stage.gather("a")
    (waiting,) = stage.gathered()
    shared = stage.release()
    send.cancel()
    until(waiting.reply.cancelled)
    shared.answer.set_exception(UnknownOutcomeError(""))
    stage.finish()


@pytest.mark.parametrize("results", [[enqueued("a")], [_pb.EnqueueResult()] * 2])
def test_a_reply_without_a_result_for_each_item_is_unknown(stage: Stage, results: list[_pb.EnqueueResult]) -> None:
    sends = stage.gather("a", "b")
    stage.release().answer.set_result(reply(*results))
    assert errors(sends) == [UnknownOutcomeError] * 2
    stage.finish()


def test_items_outlast_a_close_as_other_calls_do(stage: Stage) -> None:
    sends = stage.gather("a", "b")
    stage.begin(stage.client.close()).result(PATIENCE)
    stage.release().accept()
    assert ids(sends) == ["a", "b"]
    stage.finish()


def test_an_invalid_repeat_ends_the_doubt(stage: Stage) -> None:
    sends = stage.gather("a", "b")
    stage.release().answer.set_exception(UnknownOutcomeError(""))
    stage.next().answer.set_exception(RefusedError("", reason="INVALID"))
    for _ in sends:
        stage.next().accept()
    assert ids(sends) == ["a", "b"]
    stage.finish()


def test_an_item_that_would_pass_the_size_begins_the_next_call(stage: Stage) -> None:
    stage.hold_four()
    for _ in range(9):
        stage.send("x" * 30_000)
    assert len(stage.next().bodies) == 8
    until(lambda: len(stage.gathered()) == 1)


def test_a_send_that_waits_for_room_is_not_in_flight(stage: Stage) -> None:
    sends = stage.gather("a")
    stage.held.pop().answer.set_result(reply(FULL))
    for attempt in [stage.next(), stage.next()]:
        attempt.accept()
    assert ids(sends) == ["a"]
    stage.finish()
