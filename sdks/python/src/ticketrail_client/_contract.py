"""The contract of participants. It keeps a late worker from charging after its undo.

- A call whose step is undone, or is being undone, is refused.
- The undo of a step that was never called succeeds, and is recorded, so that a late call is refused.
- The undo of a call that did not end finds out what became of it, or waits until it cannot have an effect any more.
- An undo that a migration has added or moved believes its saga, unless the inbox knows of an effect or of an undo.
"""

from collections.abc import Awaitable, Callable
from datetime import datetime, timedelta
from functools import partial
from time import monotonic

from google.protobuf.message import DecodeError

from . import _inbox, _owner, _pb, _time
from ._core import log
from ._errors import PermanentError, RetryError, TaskError
from ._handler import OUTPUT_BYTES, Function, Result, after_work
from ._inbox import Record, Store
from ._task import Call

NOTHING: Result = (b"", None)
_RESULT_BYTES = 1 << 20
# As much as a request to the server.
_UNDO_RESULT_BYTES = 16 << 20


async def step(store: Store, timeout: float, call: Call, handler: Callable[[], Awaitable[Result]]) -> Result:
    # The timeout counts from before the record: an undo takes it for over when this time has passed since.
    until = monotonic() + timeout
    record = await _owner.change_own(store, call, partial(_inbox.begin, call.task.receive_count))
    if record.state == "done":
        return decode(record.result)
    if record.state != "begun":
        raise PermanentError("STEP_UNDONE", f"expected a step to carry out, but {call.step} is undone, or is being undone")
    call.epoch = record.epoch
    try:
        result = await limited(call, until, handler)
    except PermanentError:
        try:
            await store(call.forward_key, partial(_inbox.fail, record.epoch))
        except TaskError as error:
            # Without this record, an undo takes the call for one that did not end. That is safe.
            log.info("the failure of %s is not recorded: %s", call.forward_key, error)
        raise
    record = await store(call.forward_key, partial(_inbox.succeed, encode(result)))
    if record.state != "done":
        log.error("%s took effect while it was undone: is the participant's timeout too short?", call.forward_key)
        raise RetryError("STEP_UNDONE", "expected to end before the undo, but the step is undone")
    return decode(record.result)


async def check(store: Store, call: Call) -> Result:
    """Tells a restored saga whether a step is still done. The saga has the step's result already, so the ack carries nothing."""
    # An inbox must store some record, and one that has failed means the same as none.
    record = await _owner.change_own(store, call, lambda found, now: _or_pruned(call, found, now) or Record("failed", 0, now))
    if record.state == "done":
        return NOTHING
    if record.state in ("undoing", "undone"):
        raise PermanentError("STEP_UNDONE", f"expected {call.step} to be done, but it is undone, or is being undone")
    raise PermanentError("NO_RECORD", f"expected {call.step} to be done, but the inbox has no record of that")


def _or_pruned(call: Call, record: Record | None, now: datetime) -> Record | None:
    return _inbox.or_pruned(_time.from_timestamp(call._job.delivery.saga.started_at), record, now)


def _begin_undo(call: Call, record: Record | None, now: datetime) -> Record:
    saga = call._job.delivery.saga
    if saga.new_undo:
        known = None if saga.step_unknown else encode((saga.outputs.get(saga.step, b""), None))
        record = _inbox.or_assumed(known, record, now)
    skipped = timedelta(seconds=_time.from_wire(saga.skipped))
    return _inbox.begin_undo(call.task.receive_count, _or_pruned(call, record, now), now + skipped)


async def begin_undo(store: Store, timeout: float, call: Call, ask: Function | None, *, in_transaction: bool) -> Result | None:
    """Bars all further calls of the step. Returns the result for the ack if there is nothing to undo."""
    record = await _owner.change_own(store, call, partial(_begin_undo, call))
    if record.undoing_since is None:
        return await _first_result(store, call, NOTHING)
    call.epoch = record.epoch
    if record.result is not None:
        call._own_output = decode(record.result)[0]
        return None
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
            return None
    if left > 0:
        text = f"expected the call to have ended, but it may still take effect for {left:.1f} s"
        raise RetryError("CALL_OPEN", text, delay=max(left, 0.1))
    if ask is not None:
        return await end_undo(store, call, NOTHING)
    # Such a handler counts on the inbox to know, and would undo what may never have happened.
    if in_transaction and call._job.delivery.saga.step_unknown:
        raise PermanentError(
            "NO_RECORD",
            f"expected a record of how {call.step} ended, but it gave no answer and its undo comes from a migration; "
            "check whether it took effect, undo that by hand, and complete the undo",
        )
    return None


async def undo(store: Store, timeout: float, call: Call, handler: Callable[[], Awaitable[Result]]) -> Result:
    return await end_undo(store, call, await limited(call, monotonic() + timeout, handler))


async def end_undo(store: Store, call: Call, result: Result) -> Result:
    """The result comes first: once the step is undone, no attempt runs the handler again."""
    first = await _first_result(store, call, result)
    await store(call.forward_key, _inbox.end_undo)
    return first


async def _first_result(store: Store, call: Call, result: Result) -> Result:
    """Stores the result of an undo under its own key, unless an earlier attempt has. Returns the one that is stored."""
    encoded = encode(result, limit=_UNDO_RESULT_BYTES)
    return decode((await store(call.idempotency_key, partial(_inbox.succeed, encoded))).result)


async def limited[T](call: Call, until: float, handler: Callable[[], Awaitable[T]]) -> T:
    """At `until`, the attempt fails, and the handler is told to stop."""
    if monotonic() >= until:
        raise RetryError("TIMEOUT", "expected the handler to begin within the participant's timeout, but it did not")
    call._job.set_deadline(until)
    try:
        return await handler()
    finally:
        # A job that is overdue stays so until all of it has ended.
        if call._job.timed_out is None:
            call._job.set_deadline(None)


def encode(result: Result, *, in_saga: bool = True, limit: int = _RESULT_BYTES) -> bytes:
    """A result as the inbox keeps it: a commit with the ack in its first place."""
    output, commit = result
    stored = _pb.CommitRequest(settle=[_pb.Settlement(ack=_pb.Ack(output=output))])
    if commit is not None:
        stored.MergeFrom(commit)
    encoded = stored.SerializeToString(deterministic=True)
    if len(output) > OUTPUT_BYTES or len(encoded) > limit:
        limits = f"at most {OUTPUT_BYTES} bytes, and {limit} with its commit"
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
