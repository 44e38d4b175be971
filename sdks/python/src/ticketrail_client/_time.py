"""Durations and times. The API takes seconds or a timedelta, and a datetime with a time zone."""

import math
from datetime import UTC, datetime, timedelta

from . import _pb

Seconds = float | timedelta
LONGEST_DELAY = 366 * 86_400
_EPOCH = datetime.fromtimestamp(0, UTC)


def seconds(name: str, value: Seconds, least: float = 0, most: float = LONGEST_DELAY) -> float:
    number = value.total_seconds() if isinstance(value, timedelta) else value
    if not isinstance(number, int | float) or math.isnan(number) or not least <= number <= most:
        raise ValueError(f"expected a {name} of {least} to {most} seconds, but got {value!r}")
    return number


def to_wire(value: float) -> _pb.Duration:
    whole, nanos = divmod(round(value * 1e9), 1_000_000_000)
    return _pb.Duration(seconds=whole, nanos=nanos)


def from_wire(value: _pb.Duration) -> float:
    return value.seconds + value.nanos / 1e9


def millis(value: datetime) -> int:
    return (value - _EPOCH) // timedelta(milliseconds=1)


def to_timestamp(name: str, value: datetime | None) -> _pb.Timestamp | None:
    if value is None:
        return None
    if not isinstance(value, datetime) or value.utcoffset() is None:
        raise ValueError(f"expected a datetime with a time zone as `{name}`, but got {value!r}")
    whole, rest = divmod(value - _EPOCH, timedelta(seconds=1))
    return _pb.Timestamp(seconds=whole, nanos=rest.microseconds * 1_000)


def from_timestamp(value: _pb.Timestamp) -> datetime:
    return _EPOCH + timedelta(seconds=value.seconds, microseconds=value.nanos // 1_000)
