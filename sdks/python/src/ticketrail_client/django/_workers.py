"""The workers of a project: those of `TICKETRAIL["WORKERS"]`, and those of its task backends."""

import itertools
from typing import Any

import django
from django.conf import settings
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.utils.module_loading import import_string

from .._command.child import workers_in
from .._run import INBOX_TIMEOUT
from .._time import seconds
from .._worker import BaseWorker
from ._project import configured, imported


def _in_transaction(backend: Any) -> bool:
    return bool(backend.options.get("TRANSACTION"))


def _timeouts(backends: list[Any]) -> dict[str, list[float | None]]:
    """For each queue, the TIMEOUT of each backend that has it, in seconds."""
    found: dict[str, list[float | None]] = {}
    for backend in backends:
        timeout = backend.options.get("TIMEOUT")
        for queue in backend.queues:
            found.setdefault(queue, []).append(None if timeout is None else seconds("timeout", timeout, 0.001))
    return found


def _timeouts_differ(backends: list[Any], queue: str) -> bool:
    sharing = [backend for backend in backends if queue in backend.queues]
    default = INBOX_TIMEOUT if _in_transaction(sharing[0]) else None
    return len({timeout or default for timeout in _timeouts(sharing)[queue]}) > 1


def _task_backends() -> list[Any]:
    entries = getattr(settings, "TASKS", None) or {}
    kinds = {alias: import_string(entry["BACKEND"]) for alias, entry in entries.items()}
    # By this method, because the backend's module needs a package that a project without tasks may lack.
    backends = [kind(alias, entries[alias]) for alias, kind in kinds.items() if hasattr(kind, "_ticketrail_workers")]
    for one, other in itertools.combinations(backends, 2):
        shared = set(one.queues) & set(other.queues)
        if shared and _in_transaction(one) != _in_transaction(other):
            raise ImproperlyConfigured(
                f"expected the same TRANSACTION for {one.alias!r} and {other.alias!r} in TASKS, since the workers of "
                f"both take any task from the queue {min(shared)!r}, but they differ; give each backend QUEUES of its own"
            )
    return backends


def check_task_backends(**_: object) -> list[Any]:
    try:
        backends = _task_backends()
        uneven = [queue for queue in sorted(_timeouts(backends)) if _timeouts_differ(backends, queue)]
    except ImportError, KeyError, TypeError, ValueError:
        # Django reports a backend that it cannot load, if the project uses it, and a worker reports an invalid option.
        return []
    except ImproperlyConfigured as error:
        return [checks.Error(str(error), id="ticketrail.E003")]
    text = "the backends of the queue {!r} differ in TIMEOUT, so all its tasks get the longest"
    return [checks.Warning(text.format(queue), "Give each backend QUEUES of its own.", id="ticketrail.W002") for queue in uneven]


def of_project() -> list[BaseWorker]:
    named = configured().get("WORKERS")
    workers = [] if named is None else workers_in(imported(named), "TICKETRAIL['WORKERS']")
    backends = _task_backends()
    for backend in backends:
        workers += backend._ticketrail_workers(_timeouts(backends))
    if not workers:
        raise ImproperlyConfigured("expected workers in TICKETRAIL['WORKERS'], or a backend of Ticketrail in TASKS, but got none")
    return workers


def load() -> list[BaseWorker]:
    """In a new process of the worker command."""
    django.setup()
    return of_project()
