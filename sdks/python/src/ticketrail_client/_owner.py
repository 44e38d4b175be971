"""Which saga a record belongs to.

Once a saga's retention is over, its id can start another one, while the inbox still has the records of the first. So each step
has an owner record, which tells those sagas apart by their start. The first keeps the plain keys, and each later one has its own.
"""

from datetime import datetime
from functools import partial
from typing import NamedTuple

from . import _time
from ._errors import PermanentError
from ._inbox import Change, Record, Store
from ._task import Call

# How far the inbox's clock may be behind the cluster's. It matters only for records without an owner.
_SKEW_MS = 3_600_000
_REUSED = (
    "expected the input of the earlier saga with this id, which this one may repeat, but it has another; "
    "if it is a new saga, start it with another id"
)


class _Start(NamedTuple):
    """What a delivery says about the start of its saga."""

    at: int
    repeats_since: int | None
    repeats_until: int
    checksum: int


class _Owner(NamedTuple):
    """All times are milliseconds since the Unix epoch."""

    # The start of the saga that has the plain keys; 0: one whose records were stored without an owner.
    first: int
    # The start of the newest saga with this id.
    latest: int
    # When this record was created, on the inbox's clock.
    created: int
    # Of the newest saga's input.
    checksum: int = 0

    def origin(self, start: _Start) -> int | None:
        """The start that a saga's records go by: its own, or that of the saga which it repeats. None if either may be right."""
        if (
            start.repeats_since is None
            or self.latest == start.at
            or not start.repeats_since <= self.latest <= start.repeats_until
        ):
            return start.at
        return self.latest if self.checksum == start.checksum else None


def _decode(record: Record | None) -> _Owner | None:
    numbers = (record.result or b"").split()[:4] if record else []
    return _Owner(*map(int, numbers)) if len(numbers) >= 3 and all(map(bytes.isdigit, numbers)) else None


def _enter(start: _Start, is_taken: bool, record: Record | None, now: datetime) -> Record:
    owner = _decode(record) or _Owner(start.at, start.at, _time.millis(now), start.checksum)
    if owner.origin(start) == start.at > owner.latest:
        owner = owner._replace(latest=start.at, checksum=start.checksum)
    return Record("done", 1, now, result=b"%d %d %d %d" % (owner._replace(first=0) if is_taken else owner))


def _unless_older(earliest: int, change: Change, record: Record | None, now: datetime) -> Record:
    return record if record and record.state != "failed" and _time.millis(record.changed_at) < earliest else change(record, now)


async def change_own(store: Store, call: Call, change: Change) -> Record:
    """Gives `call` the keys of its saga, and changes the record of its step."""
    saga = call._job.delivery.saga
    started = _time.millis(_time.from_timestamp(saga.started_at))
    repeats_since = _time.millis(_time.from_timestamp(saga.repeats_since)) if saga.HasField("repeats_since") else None
    start = _Start(started, repeats_since, _time.millis(_time.from_timestamp(saga.repeats_until)), saga.input_checksum)
    is_taken = False
    while True:
        owner = _decode(await store(call._key("saga"), partial(_enter, start, is_taken)))
        assert owner is not None
        if (origin := owner.origin(start)) is None:
            if not call.undo:
                raise PermanentError("SAGA_ID_REUSED", _REUSED)
            # The undo of a refused step must leave the earlier saga's record alone.
            origin = started
        if origin != owner.first:
            call.forward_key = call._key(f"do@{origin}")
            call.idempotency_key = saga.idempotency_key = call._key(f"undo@{origin}") if call.undo else call.forward_key
            return await store(call.forward_key, change)
        # A record that is older than its owner record, and than the saga itself, is that of an earlier saga.
        # One that has failed is as good as none, so this saga takes its place.
        earliest = min(owner.created, (started if repeats_since is None else repeats_since) - _SKEW_MS)
        record = await store(call.forward_key, partial(_unless_older, earliest, change))
        if record.state == "failed" or _time.millis(record.changed_at) >= earliest:
            return record
        is_taken = True
