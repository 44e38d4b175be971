"""Processed markers: a plain handler, and the record that its message is done, in one transaction."""

from __future__ import annotations

from functools import partial

from . import _contract, _inbox, _pb
from ._handler import Handler, Result
from ._sql_inbox import SqlInbox
from ._task import Job, Task

# The timeout of a handler, unless its worker has one. It bounds how long a transaction stays open.
TIMEOUT = 60


def _key(delivery: _pb.Delivery) -> str:
    """No namespace is empty, so it is no step's key. Another cluster gives out the same ids, but at other times."""
    message = delivery.message
    first = delivery.first_enqueued_at if delivery.HasField("first_enqueued_at") else message.enqueued_at
    return f"|{message.namespace}|{message.queue}|{message.id}|{first.seconds * 1_000 + first.nanos // 1_000_000}"


async def once(inbox: SqlInbox, timeout: float, handler: Handler, job: Job) -> Result:
    # What earlier attempts did was rolled back.
    job.delivery.ClearField("progress")
    key = _key(job.delivery)
    async with inbox._begin(timeout, handler.is_async) as db:
        # This locks the marker, so a second worker with the same message waits.
        record = await db.change(key, partial(_inbox.begin, job.delivery.receive_count))
        if record.state != "done":
            result = await db.guarded(partial(handler.handle, job, Task(job), db.db))
            encoded = _contract.encode(result, in_saga=job.delivery.HasField("saga"))
            record = await db.change(key, partial(_inbox.succeed, encoded))
        return _contract.decode(record.result)
