"""One process of the worker command."""

import asyncio
import contextlib
import logging
import os
import pkgutil
import signal
import sys
import threading
from collections.abc import Iterable
from multiprocessing.connection import Connection
from time import monotonic, sleep
from typing import Any

from .._errors import RefusedError
from .._run import Run, release_before_exit
from .._task import Job
from .._worker import AsyncWorker, BaseWorker
from .options import CUT, STATES, Options, Status, log_to_stderr

_TICK = 0.1


def workers_in(found: object, source: str) -> list[BaseWorker]:
    found = found() if callable(found) else found
    workers: list[Any] = list(found) if isinstance(found, Iterable) else [found]
    if wrong := [each for each in workers if not isinstance(each, BaseWorker)]:
        raise TypeError(f"expected workers or participants from {source}, but got a {type(wrong[0]).__name__}")
    return workers


def _load(options: Options) -> list[BaseWorker]:
    workers = workers_in(pkgutil.resolve_name(options.target), options.target)
    queues = {worker: set(worker._plan().queues) for worker in workers}
    if unknown := set(options.queues).difference(*queues.values()):
        raise ValueError(f"expected a worker of the queue {min(unknown)}, but there is none")
    chosen = [worker for worker in workers if not options.queues or queues[worker] & set(options.queues)]
    if not chosen:
        raise ValueError(f"expected at least one worker from {options.target}, but there is none")
    return chosen


class _Deadlines:
    def __init__(self, status: Status) -> None:
        self._status, self._pid = status, os.getpid()
        self._by_job: dict[Job, float] = {}
        self._lock = threading.Lock()

    def note(self, job: Job) -> None:
        # The child of a handler that forks shares the memory.
        if os.getpid() == self._pid:
            with self._lock:
                if job.deadline is None:
                    self._by_job.pop(job, None)
                else:
                    self._by_job[job] = job.deadline
                self._status.earliest_deadline = min(self._by_job.values(), default=0)


def _exit_code(runs: list[Run], status: Status) -> int:
    errors = [error for run in runs if (error := run.ended.exception())]
    status.is_hopeless = any(isinstance(error, RefusedError) for error in errors)
    return 1 if errors else 0


def _obey(runs: list[Run], orders: Connection, status: Status) -> None:
    """On a thread of its own, because a handler may block the event loop."""
    has_supervisor = True
    while not all(run.ended.done() for run in runs):
        status.state, status.heartbeat = max(STATES.index(run.state) for run in runs), monotonic()
        order = None
        try:
            if has_supervisor:
                order = orders.recv_bytes() if orders.poll(_TICK) else None
            else:
                sleep(_TICK)
        except EOFError, OSError:
            has_supervisor, order = False, CUT
        if order is not None or any(run.ended.done() for run in runs):
            for run in runs:
                run.stop(cut=order == CUT)
    if any(run.has_handlers for run in runs):
        # An ordinary exit might wait for them.
        code = _exit_code(runs, status)
        release_before_exit()
        logging.shutdown()
        with contextlib.suppress(OSError, ValueError):
            sys.stdout.flush()
        os._exit(code)


async def _work(workers: list[BaseWorker], orders: Connection, status: Status) -> int:
    loop = asyncio.get_running_loop()
    runs = [worker._start(loop if isinstance(worker, AsyncWorker) else None) for worker in workers]
    control = threading.Thread(target=_obey, args=(runs, orders, status), name="ticketrail-control", daemon=True)
    control.start()
    while control.is_alive():
        await asyncio.sleep(_TICK)
    return _exit_code(runs, status)


def main(options: Options, orders: Connection, status: Status) -> None:
    # Ctrl-C reaches the supervisor too, which decides. SIG_IGN would be passed on to the programs that a handler runs.
    signal.signal(signal.SIGINT, lambda *_: None)
    try:
        workers = _load(options)
    except BaseException:
        status.is_hopeless = True
        raise
    log_to_stderr()
    deadlines, pid = _Deadlines(status), os.getpid()
    for worker in workers:
        worker._settings.on_deadline = deadlines.note
        worker._settings.timeout = worker._settings.timeout or options.timeout

    def terminate(number: int, frame: object) -> None:
        if os.getpid() != pid:
            # The child of a handler that forks must die of it as usual.
            signal.signal(number, signal.SIG_DFL)
            signal.raise_signal(number)
        for worker in workers:
            worker.stop()

    signal.signal(signal.SIGTERM, terminate)
    sys.exit(asyncio.run(_work(workers, orders, status)))
