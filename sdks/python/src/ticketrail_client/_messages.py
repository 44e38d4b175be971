"""The calls about single messages and about a queue's counts. The coroutines run on the I/O thread."""

from datetime import timedelta

from . import _calls, _pb, _texts, _time
from ._core import Core
from ._results import Failure, MessageResult, QueueCounts, with_codec


def named(queue: str, id: str | None, dedup_id: str | None) -> _pb.MessageRef:
    _texts.require(id=id, dedup_id=dedup_id)
    if bool(id) == bool(dedup_id):
        raise TypeError(f"expected either a message's id or its dedup_id, but got {'both' if id else 'neither'}")
    return _pb.MessageRef(message_id=id) if id else _pb.MessageRef(dedup=_pb.DedupRef(queue=queue, dedup_id=dedup_id))


async def counts(core: Core, queue: str) -> QueueCounts:
    stats = (await core.call(_pb.GetQueueRequest(namespace=core.namespace, queue=queue))).queue.stats
    return QueueCounts(ready=stats.ready, delayed=stats.delayed, blocked=stats.blocked, leased=stats.leased)


async def cancel(core: Core, message: _pb.MessageRef) -> bool:
    reply = await core.call(_pb.CancelRequest(namespace=core.namespace, messages=[message]), refusal=_calls.refusal)
    return bool(reply.results[0].HasField("cancelled"))


async def reschedule(core: Core, message: _pb.MessageRef, delay: float | timedelta) -> None:
    change = _pb.Reschedule(message=message, delay=_time.to_wire(_time.seconds("delay", delay)))
    await core.call(_pb.RescheduleRequest(namespace=core.namespace, reschedules=[change]), refusal=_calls.refusal)


def _failure(info: _pb.MessageInfo) -> Failure:
    if info.history:
        return Failure(code=info.history[-1].code, text=info.history[-1].text)
    return Failure(code=_calls.DEAD_LETTER_REASONS.get(info.message.dead_letter.reason, ""), text="")


async def result(core: Core, message: _pb.MessageRef, timeout: float | timedelta) -> MessageResult | None:
    async def ask(hold: float) -> MessageResult | None:
        request = _pb.GetRequest(
            namespace=core.namespace, message_id=message.message_id, queue=message.dedup.queue, dedup_id=message.dedup.dedup_id
        )
        reply = await core.call(request, wait=hold)
        if reply.HasField("outcome"):
            return with_codec(MessageResult(id=reply.outcome.message_id, raw_output=reply.outcome.output), core.codec)
        if reply.message.message.HasField("dead_letter"):
            return MessageResult(id=reply.message.message.id, failure=_failure(reply.message))
        return None

    return await _calls.poll(ask, _time.seconds("timeout", timeout))
