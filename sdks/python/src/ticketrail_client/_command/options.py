"""What the supervisor and its processes share."""

import ctypes
import logging
from dataclasses import dataclass

from .._core import log
from .._run import WorkerState

# From the best to the worst. A process has the worst state of its workers.
STATES: tuple[WorkerState, ...] = ("working", "starting", "draining", "disconnected", "stalled", "stopped")
# What the supervisor can tell a process: to drain, or to release its messages and end at once.
DRAIN = b"drain"
CUT = b"cut"


@dataclass(frozen=True, kw_only=True)
class Options:
    target: str
    queues: tuple[str, ...]
    processes: int
    timeout: float | None
    kill_after: float
    health: tuple[str, int] | None
    reload: bool


class Status(ctypes.Structure):
    """A process writes this into shared memory. Times are of `time.monotonic`, which all processes have in common.

    A deadline is there before its handler begins, so the supervisor knows it even if that handler never releases the GIL.
    """

    _fields_ = (
        # Of its running handlers; 0: none has one.
        ("earliest_deadline", ctypes.c_double),
        # When it last wrote its state; 0: its workers have not started.
        ("heartbeat", ctypes.c_double),
        # An index into STATES.
        ("state", ctypes.c_int),
        # Whether another process would fail in the same way.
        ("is_hopeless", ctypes.c_bool),
    )


def log_to_stderr() -> None:
    """Unless the program has set up logging."""
    if not log.hasHandlers():
        handler = logging.StreamHandler()
        handler.setFormatter(logging.Formatter("%(asctime)s %(levelname)s [%(process)d] %(message)s"))
        log.addHandler(handler)
        log.setLevel(log.level or logging.INFO)
