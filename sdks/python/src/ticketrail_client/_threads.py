"""The threads of `def` handlers."""

import contextlib
import itertools
import os
import queue
import threading
from collections.abc import Callable

from . import _io


def _start(target: Callable[[], None], name: str) -> None:
    thread = threading.Thread(target=target, name=name, daemon=True)
    # `start` would wait until the thread runs. That hands the GIL there and back, and nothing here needs it.
    # Where the event is missing or cannot be changed, as under gevent, it does wait.
    with contextlib.suppress(KeyError, AttributeError):
        vars(thread)["_started"].wait = lambda timeout=None: True
    thread.start()


class Threads:
    """One spare thread waits for the next job, and starts its successor before it runs that job.

    So in a burst each thread finds a job at once, and few compete for the GIL.
    """

    def __init__(self, reuse: bool) -> None:
        self._reuse, self._pid = reuse, os.getpid()
        self._jobs: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        self._numbers = itertools.count(1)
        # Has an entry for each thread that will take a job. A list needs no lock.
        self._spares: list[None] = []

    def run(self, job: Callable[[], None]) -> None:
        """Raises RuntimeError if it has no thread, and cannot start one."""
        self._jobs.put(job)
        if not self._spares:
            with _io.hidden_loop():
                self._start_spare()

    def has_backlog(self) -> bool:
        return not self._jobs.empty()

    def close(self) -> None:
        self._jobs.put(None)

    def _start_spare(self) -> None:
        self._spares.append(None)
        try:
            _start(self._serve, f"ticketrail-handler-{next(self._numbers)}")
        except RuntimeError:
            self._spares.pop()
            raise

    def _keep_a_spare(self) -> bool:
        """False if no thread can start, as while the interpreter exits."""
        if not self._spares:
            try:
                self._start_spare()
            except RuntimeError:
                return False
        return True

    def _serve(self) -> None:
        while job := self._jobs.get():
            self._spares.pop()
            has_successor = self._keep_a_spare()
            job()
            # The child of a handler that forks must not go on with its parent's messages.
            if os.getpid() != self._pid:
                return
            # Thread locals end with their thread.
            if not self._reuse and (has_successor or self._keep_a_spare()):
                return
            self._spares.append(None)
        self.close()
