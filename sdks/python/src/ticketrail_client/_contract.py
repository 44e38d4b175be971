"""The contract of participants. It keeps a late worker from charging after its undo.

- A call whose step is undone, or is being undone, is refused.
- The undo of a step that was never called succeeds, and is recorded, so that a late call is refused.
- The undo of a call that did not end finds out what became of it, or waits until it cannot have an effect any more.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from time import monotonic
from typing import TypeVar

from google.protobuf.message import DecodeError

from . import _inbox, _pb
from ._core import log
from ._errors import PermanentError, RetryError, TaskError
from ._handler import OUTPUT_BYTES, Function, Result, after_work
from ._inbox import Change, Record
from ._task import Call

T = TypeVar("T")
# Changes the record of one step.
Store = Callable[[Change], Awaitable[Record]]

NOTHING: Result = (b"", None)
_RESULT_BYTES = 1 << 20


async def step(store: Store, timeout: float, call: Call, handler: Callable[[], Awaitable[Result]]) -> Result:
    # The timeout counts from before the record: an undo takes it for over when this time has passed since.
    until = monotonic() + timeout
    record = await store(partial(_inbox.begin, call.task.receive_count))
    if record.state == "done":
        return decode(record.result)
    if record.state != "begun":
        raise PermanentError("STEP_UNDONE", f"expected a step to carry out, but {call.step} is undone, or is being undone")
    call.epoch = record.epoch
    try:
        result = await limited(call, until, handler)
    except PermanentError:
        try:
            await store(partial(_inbox.fail, record.epoch))
        except TaskError as error:
            # Without this record, an undo takes the call for one that did not end. That is safe.
            log.info("the failure of %s is not recorded: %s", call.forward_key, error)
        raise
    record = await store(partial(_inbox.succeed, encode(result)))
    if record.state != "done":
        log.error("%s took effect while it was undone: is the participant's timeout too short?", call.forward_key)
        raise RetryError("STEP_UNDONE", "expected to end before the undo, but the step is undone")
    return decode(record.result)


async def begin_undo(store: Store, timeout: float, call: Call, ask: Function | None) -> bool:
    """Bars all further calls of the step, and returns whether there is something to undo."""
    record = await store(partial(_inbox.begin_undo, call.task.receive_count))
    if record.undoing_since is None:
        return False
    call.epoch = record.epoch
    if record.result is not None:
        call._own_output = decode(record.result)[0]
        return True
    call.in_doubt = True
    # No call has begun for as long as calls have been refused, and each call ends within the timeout.
    left = timeout - max(0, (record.changed_at - record.undoing_since).total_seconds())
    if ask is not None:
        effect = await limited(call, monotonic() + timeout, lambda: ask.call(call._job, call))
        if not isinstance(effect, bool):
            # A forgotten `return` must not skip an undo.
            raise TypeError(f"expected True or False from {ask.name}, but got {effect!r}")
        if effect:
            call.in_doubt = False
            return True
    if left > 0:
        text = f"expected the call to have ended, but it may still take effect for {left:.1f} s"
        raise RetryError("CALL_OPEN", text, delay=max(left, 0.1))
    if ask is not None:
        await store(_inbox.end_undo)
    return ask is None


async def undo(store: Store, timeout: float, call: Call, handler: Callable[[], Awaitable[Result]]) -> Result:
    result = await limited(call, monotonic() + timeout, handler)
    await store(_inbox.end_undo)
    return result


async def limited(call: Call, until: float, handler: Callable[[], Awaitable[T]]) -> T:
    """At `until`, the worker retries the message and tells the handler to stop. If it succeeds later, that is still recorded."""
    if monotonic() >= until:
        raise RetryError("TIMEOUT", "expected the handler to begin within the participant's timeout, but it did not")
    call._job.set_deadline(until)
    try:
        return await handler()
    finally:
        call._job.set_deadline(None)


def encode(result: Result, *, in_saga: bool = True) -> bytes:
    """A result as the inbox keeps it: a commit with the ack in its first place."""
    output, commit = result
    stored = _pb.CommitRequest(settle=[_pb.Settlement(ack=_pb.Ack(output=output))])
    if commit is not None:
        stored.MergeFrom(commit)
    encoded = stored.SerializeToString(deterministic=True)
    if len(output) > OUTPUT_BYTES or len(encoded) > _RESULT_BYTES:
        limits = f"at most {OUTPUT_BYTES} bytes, and {_RESULT_BYTES} with its commit"
        code = "OUTPUT" if len(output) > OUTPUT_BYTES else "COMMIT"
        raise after_work(code, f"expected an output of {limits}, but they have {len(output)} and {len(encoded)}", in_saga=in_saga)
    return encoded


def decode(stored: bytes | None) -> Result:
    try:
        commit = _pb.CommitRequest.FromString(stored or b"")
    except DecodeError as error:
        raise RetryError("INBOX", f"expected a result that an SDK wrote, but {error}") from None
    if not commit.settle or not commit.settle[0].HasField("ack"):
        raise RetryError("INBOX", "expected a result that an SDK wrote, but it has no output")
    output = commit.settle[0].ack.output
    del commit.settle[0]
    # Every commit names its namespace.
    return output, commit if commit.namespace else None
