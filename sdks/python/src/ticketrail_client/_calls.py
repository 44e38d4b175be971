"""The calls that `Client` and `AsyncClient` share. They run on the I/O thread."""

from collections.abc import Awaitable, Callable
from time import monotonic
from typing import Any

from . import _pb, _sharing, _texts
from ._core import Attempts, Core
from ._errors import RefusedError, item_error
from ._results import Cancelled, First, FirstState, Published, SagaFailure, SagaInfo, Sent, Started, phase, with_codec

_LONGEST_HOLD = 30
_STATES: dict[int, FirstState] = {
    1: "delayed",
    2: "ready",
    3: "blocked",
    4: "leased",
    5: "acked",
    6: "dead_lettered",
    7: "expired",
    8: "dropped",
}
DEAD_LETTER_REASONS = {1: "attempts", 2: "rejected", 3: "expired", 4: "group", 5: "held"}


def refusal(reply: Any) -> RefusedError | None:
    """That of the only item of a request."""
    return item_error(reply.results[0].error) if reply.results[0].HasField("error") else None


def _first(first: _pb.FirstMessage) -> First:
    state, reason = _STATES.get(first.state, "unknown"), DEAD_LETTER_REASONS.get(first.dead_letter_reason, "")
    return First(state=state, dead_letter_queue=first.dead_letter_queue, dead_letter_reason=reason)


def _sent(enqueued: _pb.Enqueued) -> Sent:
    first = _first(enqueued.first) if enqueued.duplicate else None
    return Sent(id=enqueued.message_id, duplicate=enqueued.duplicate, first=first)


async def send(core: Core, queue: str, message: _pb.NewMessage) -> Sent:
    async def alone(attempts: Attempts) -> Any:
        request = _pb.EnqueueRequest(namespace=core.namespace, queue=queue, messages=[message])
        return (await core.call(request, refusal=refusal, attempts=attempts)).results[0].enqueued

    return _sent(await _sharing.send(core, _sharing.MESSAGES, queue, message, alone))


async def send_many(core: Core, queue: str, batch: list[_pb.NewMessage]) -> list[Sent | RefusedError]:
    if not batch:
        return []
    reply = await core.call(_pb.EnqueueRequest(namespace=core.namespace, queue=queue, messages=batch))
    return [item_error(result.error) if result.HasField("error") else _sent(result.enqueued) for result in reply.results]


async def publish(core: Core, topic: str, event: _pb.NewEvent) -> Published:
    async def alone(attempts: Attempts) -> Any:
        request = _pb.PublishRequest(namespace=core.namespace, topic=topic, events=[event])
        return (await core.call(request, refusal=refusal, attempts=attempts)).results[0].published

    published = await _sharing.send(core, _sharing.EVENTS, topic, event, alone)
    return Published(copies=published.copies, duplicate=published.duplicate)


async def commit(core: Core, request: _pb.CommitRequest) -> None:
    if request.enqueue or request.publish or request.saga:
        await core.call(request)


async def start(core: Core, request: _pb.StartSagaRequest) -> Started:
    async def alone(attempts: Attempts) -> Any:
        return await core.call(request, attempts=attempts)

    reply = await _sharing.send(core, _sharing.STARTS, request.saga.definition, request, alone)
    return Started(already_started=reply.already_started, phase=phase(reply.phase))


async def cancel(core: Core, request: _pb.CancelSagaRequest) -> Cancelled:
    reply = await core.call(request)
    return Cancelled(never_started=reply.never_started, phase=phase(reply.phase))


async def get(core: Core, key: _pb.SagaKey, hold: float = 0, while_status: str | None = None) -> SagaInfo:
    _texts.require(while_status=while_status)
    saga = (await core.call(_pb.GetSagaRequest(saga=key, with_payloads=True, while_status=while_status), wait=hold)).saga
    outputs = {step.name: step.output for step in saga.steps if step.output}
    why = saga.failure
    failure = SagaFailure(step=why.step, code=why.code, text=why.text) if saga.HasField("failure") else None
    info = SagaInfo(id=key.id, phase=phase(saga.phase), status=saga.status, outputs=outputs, failure=failure)
    return with_codec(info, core.codec)


async def wait(core: Core, key: _pb.SagaKey, timeout: float, while_status: str | None) -> SagaInfo | None:
    async def ask(hold: float) -> SagaInfo | None:
        saga = await get(core, key, hold, while_status)
        return saga if saga.phase in ("completed", "compensated") or while_status not in (None, saga.status) else None

    return await poll(ask, timeout)


async def poll[T](ask: Callable[[float], Awaitable[T | None]], timeout: float) -> T | None:
    """Repeats a long poll until it has an answer, or the time is over. `ask` takes how long the server may hold it."""
    deadline = monotonic() + timeout
    while True:
        answer = await ask(min(max(0, deadline - monotonic()), _LONGEST_HOLD))
        if answer is not None or monotonic() >= deadline:
            return answer
