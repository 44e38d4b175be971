"""Durations. The API takes seconds or a timedelta."""

from __future__ import annotations

import math
from datetime import timedelta

from . import _pb

Seconds = float | timedelta
LONGEST_DELAY = 366 * 86_400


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
