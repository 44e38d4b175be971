"""The calls that `Client` and `AsyncClient` share. They run on the I/O thread."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from time import monotonic

from . import _changes, _pb
from ._bodies import Codec
from ._core import Core
from ._errors import RefusedError, item_error
from ._results import Cancelled, Published, SagaInfo, Sent, Started, phase, with_codec

_LONGEST_HOLD = 30


def messages(given: Iterable[object], codec: Codec | None) -> list[_pb.NewMessage]:
    if isinstance(given, str | bytes | dict):
        raise TypeError(f"expected a list of messages, but got a {type(given).__name__}")
    return [
        _changes.message(m.body, m.options, codec) if isinstance(m, _changes.Message) else _changes.message(m, {}, codec)
        for m in given
    ]


def _refusal(reply: _pb.EnqueueResponse | _pb.PublishResponse) -> RefusedError | None:
    return item_error(reply.results[0].error) if reply.results[0].HasField("error") else None


def _sent(result: _pb.EnqueueResult) -> Sent:
    return Sent(id=result.enqueued.message_id, duplicate=result.enqueued.duplicate)


async def send(core: Core, queue: str, message: _pb.NewMessage) -> Sent:
    reply = await core.call(_pb.EnqueueRequest(namespace=core.namespace, queue=queue, messages=[message]), refusal=_refusal)
    return _sent(reply.results[0])


async def send_many(core: Core, queue: str, batch: list[_pb.NewMessage]) -> list[Sent | RefusedError]:
    if not batch:
        return []
    reply = await core.call(_pb.EnqueueRequest(namespace=core.namespace, queue=queue, messages=batch))
    return [item_error(result.error) if result.HasField("error") else _sent(result) for result in reply.results]


async def publish(core: Core, topic: str, event: _pb.NewEvent) -> Published:
    reply = await core.call(_pb.PublishRequest(namespace=core.namespace, topic=topic, events=[event]), refusal=_refusal)
    return Published(copies=reply.results[0].published.copies, duplicate=reply.results[0].published.duplicate)


async def commit(core: Core, request: _pb.CommitRequest) -> None:
    if request.enqueue or request.publish or request.saga:
        await core.check_commit(request)
        await core.call(request)


async def start(core: Core, request: _pb.StartSagaRequest) -> Started:
    await core.check_starts([request])
    reply = await core.call(request)
    return Started(already_started=reply.already_started, phase=phase(reply.phase))


async def cancel(core: Core, request: _pb.CancelSagaRequest) -> Cancelled:
    reply = await core.call(request)
    return Cancelled(never_started=reply.never_started, phase=phase(reply.phase))


async def get(core: Core, key: _pb.SagaKey, hold: float = 0, while_status: str | None = None) -> SagaInfo:
    saga = (await core.call(_pb.GetSagaRequest(saga=key, with_payloads=True, while_status=while_status), wait=hold)).saga
    outputs = {step.name: step.output for step in saga.steps if step.output}
    return with_codec(SagaInfo(id=key.id, phase=phase(saga.phase), status=saga.status, outputs=outputs), core.codec)


async def wait(core: Core, key: _pb.SagaKey, timeout: float, while_status: str | None) -> SagaInfo | None:
    deadline, pause = monotonic() + timeout, 0.05
    while True:
        asked = monotonic()
        saga = await get(core, key, min(max(0, deadline - asked), _LONGEST_HOLD), while_status)
        if saga.phase in ("completed", "compensated") or while_status not in (None, saga.status):
            return saga
        if monotonic() >= deadline:
            return None
        # A server of version 0.1.0 answers at once.
        await asyncio.sleep(min(asked + pause, deadline) - monotonic())
        pause = min(pause * 1.5, 1)
