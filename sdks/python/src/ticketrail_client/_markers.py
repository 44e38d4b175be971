"""Processed markers: a plain handler, and the record that its message is done, in one transaction."""

from functools import partial

from . import _contract, _inbox
from ._handler import Handler, Result
from ._sql_inbox import SqlInbox
from ._sql_transaction import Transaction
from ._task import Job, Task


def _keys(job: Job) -> list[str]:
    """No namespace is empty, so they are no step's keys. Another cluster gives out the same ids, but at other times.

    A row of the outbox that is resent arrives as a new message, so it has a marker of its own.
    """
    delivery, message = job.delivery, job.delivery.message
    first = delivery.first_enqueued_at if delivery.HasField("first_enqueued_at") else message.enqueued_at
    names = [f"{message.id}|{first.seconds * 1_000 + first.nanos // 1_000_000}", job.outbox_row]
    return [f"|{message.namespace}|{message.queue}|{name}" for name in names if name]


async def once(inbox: SqlInbox, handler: Handler, job: Job) -> Result:
    # What earlier attempts did was rolled back.
    job.delivery.ClearField("progress")
    return await inbox._transact(job.timeout, handler.is_async, partial(_unless_done, handler, job))


async def _unless_done(handler: Handler, job: Job, db: Transaction) -> Result:
    begun = []
    for key in _keys(job):
        # This locks the marker, so a second worker with the same message waits.
        record = await db.change(key, partial(_inbox.begin, job.delivery.receive_count))
        if record.state == "done":
            stored = record.result or b""
            break
        begun.append(key)
    else:
        result = await db.guarded(job, partial(handler.handle, job, Task(job), db.db))
        stored = _contract.encode(result, in_saga=job.delivery.HasField("saga"))
    for key in begun:
        await db.change(key, partial(_inbox.succeed, stored))
    return _contract.decode(stored)
