"""How many connections of a pool the handlers of all workers may hold. A budget is used only on the I/O thread."""

import os
import weakref
from collections.abc import Callable, Hashable
from typing import NamedTuple

from ._task import Job


class PoolLimit(NamedTuple):
    pool: Hashable
    handlers: int


def shared_with_application(pool: Hashable, size: int) -> PoolLimit:
    """Leaves a fifth of the connections to the application, and at least one, unless that is the only one."""
    return PoolLimit(pool, max(1, size - max(1, size // 5)))


class Budget:
    def __init__(self, size: int) -> None:
        self._size = size
        self._holders: set[Job] = set()
        # A long poll reserves nothing, or idle workers would starve busy ones. So several polls can bring too many jobs.
        self._waiting: dict[Job, Callable[[], None]] = {}
        # One for each worker. They hear of each connection that becomes free.
        self.listeners: set[Callable[[], None]] = set()

    def room(self) -> int:
        """How many messages one of the workers may ask for."""
        free = self._size - len(self._holders)
        return free and max(1, free // len(self.listeners))

    def is_all_overdue(self) -> bool:
        return len(self._holders) == self._size and all(job.timed_out is not None for job in self._holders)

    def take(self, job: Job, begin: Callable[[], None]) -> None:
        self._waiting[job] = begin
        self._admit()

    def is_waiting(self, job: Job) -> bool:
        return job in self._waiting

    def give_back(self, job: Job) -> None:
        self._waiting.pop(job, None)
        if job in self._holders:
            self._holders.remove(job)
            self._admit()
            for listener in self.listeners:
                listener()

    def _admit(self) -> None:
        if self._waiting and len(self._holders) < self._size:
            job = next(iter(self._waiting))
            self._holders.add(job)
            self._waiting.pop(job)()


_budgets: weakref.WeakValueDictionary[tuple[int, PoolLimit], Budget] = weakref.WeakValueDictionary()


def budget_of(limit: PoolLimit) -> Budget:
    return _budgets.setdefault((os.getpid(), limit), Budget(limit.handlers))
