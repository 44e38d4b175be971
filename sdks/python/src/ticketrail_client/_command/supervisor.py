"""Keeps the processes of the worker command running, and ends those whose handlers exceed their time."""

import contextlib
import multiprocessing
import multiprocessing.connection
import threading
from time import monotonic
from typing import Any

from .. import _signals
from .._core import log
from .._run import WorkerState
from . import child, health, reload
from .options import CUT, DRAIN, STATES, Options, Status, log_to_stderr

_TICK = 0.1
# How long a process may take to release its messages and end, before it is killed.
_LAST_WORDS = 5
# A process that has not written its state for this long counts as stalled.
_SILENCE = 10
# The least time between two starts in one place, so that a process which always crashes does not spin.
_RESTART_EVERY = 1
# Not a fork: a new process must import the program anew, and inherit none of its connections.
_spawning = multiprocessing.get_context("spawn")


class _Child:
    def __init__(self, options: Options) -> None:
        self.status: Any = _spawning.RawValue(Status)
        theirs, self._orders = _spawning.Pipe(duplex=False)
        self.process = _spawning.Process(target=child.main, args=(options, theirs, self.status), name="ticketrail-worker")
        self.process.start()
        theirs.close()
        self.started_at = monotonic()
        self.kill_at: float | None = None
        self.has_ended = False

    @property
    def state(self) -> WorkerState:
        if self.has_ended:
            return "stopped"
        if not self.status.heartbeat:
            return "starting"
        return "stalled" if monotonic() - self.status.heartbeat > _SILENCE else STATES[int(self.status.state)]

    def tell(self, order: bytes) -> None:
        # It may have ended.
        with contextlib.suppress(OSError):
            self._orders.send_bytes(order)
        if not self.status.heartbeat:
            # It is still importing the program, and does not listen yet.
            self.process.terminate()

    def cut(self) -> None:
        if self.kill_at is None:
            self.kill_at = monotonic() + _LAST_WORDS
            self.tell(CUT)

    def enforce(self, kill_after: float) -> None:
        now, deadline = monotonic(), self.status.earliest_deadline
        if self.kill_at is None and deadline and now >= deadline + kill_after:
            log.warning("a handler in process %d is %g s past its timeout, so that process ends", self.process.pid, kill_after)
            self.cut()
        elif self.kill_at is not None and now >= self.kill_at:
            self.process.kill()

    def reap(self) -> None:
        self.process.join()
        self._orders.close()
        self.has_ended = True


class _Supervisor:
    def __init__(self, options: Options) -> None:
        self._options = options
        self._children: list[_Child] = []
        self._signals = 0
        self._exit_code = 0
        self._is_draining = False
        # When the program's files last changed.
        self._changed_at = 0.0
        self.changed = threading.Event()

    def on_signal(self) -> None:
        self._signals += 1

    def states(self) -> list[WorkerState]:
        return [each.state for each in self._children] or ["starting"]

    def run(self) -> int:
        try:
            for _ in range(self._options.processes):
                self._children.append(_Child(self._options))
            while not self._is_draining or self._living():
                multiprocessing.connection.wait([each.process.sentinel for each in self._living()], _TICK)
                self._give_orders()
                self._reap()
                self._replace()
        finally:
            for each in self._living():
                each.process.kill()
                each.reap()
        return self._exit_code

    def _living(self) -> list[_Child]:
        return [each for each in self._children if not each.has_ended]

    def _give_orders(self) -> None:
        if (self._signals or self._exit_code) and not self._is_draining:
            self._is_draining = True
            for each in self._living():
                each.tell(DRAIN)
        if self.changed.is_set() and not self._is_draining:
            self.changed.clear()
            self._changed_at = monotonic()
            log.info("a file has changed, so the workers restart")
        for each in self._living():
            if self._signals > 1 or each.started_at < self._changed_at:
                each.cut()
            each.enforce(self._options.kill_after)

    def _reap(self) -> None:
        for each in self._living():
            if each.process.exitcode is None:
                continue
            each.reap()
            if each.status.is_hopeless and not self._options.reload:
                log.error("process %d cannot work, so the command ends", each.process.pid)
                self._exit_code = 1
            elif each.status.is_hopeless:
                log.error("process %d cannot work; it starts again when a file changes", each.process.pid)
            elif not self._is_draining and not self._signals and each.kill_at is None:
                log.warning("process %d has ended with %d, and is replaced", each.process.pid, each.process.exitcode)

    def _replace(self) -> None:
        for place, each in enumerate(self._children):
            if not each.has_ended or self._is_draining or self._signals or self._exit_code:
                continue
            is_due = not each.status.is_hopeless and monotonic() >= each.started_at + _RESTART_EVERY
            if is_due or each.started_at < self._changed_at:
                self._children[place] = _Child(self._options)


def supervise(options: Options) -> int:
    """Works until Ctrl-C or SIGTERM, and returns the exit code. A second signal cuts the drain short."""
    log_to_stderr()
    supervisor = _Supervisor(options)
    with contextlib.ExitStack() as running:
        running.enter_context(_signals.listen(supervisor.on_signal))
        if options.health is not None:
            running.enter_context(health.serving(options.health, supervisor.states))
        if options.reload:
            running.enter_context(reload.watching(supervisor.changed))
        return supervisor.run()
