"""The workers of a project: those of `TICKETRAIL["WORKERS"]`, and those of its task backends."""

from __future__ import annotations

import itertools
import math
from datetime import timedelta
from typing import Any

import django
from django.conf import settings
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.utils.module_loading import import_string

from .._command.child import workers_in
from .._run import INBOX_TIMEOUT
from .._worker import BaseWorker
from ._project import configured, imported


def _in_transaction(backend: Any) -> bool:
    return bool(backend.options.get("TRANSACTION"))


def _timeout(backend: Any) -> Any:
    """In seconds, or infinite."""
    timeout = backend.options.get("TIMEOUT")
    if timeout is None:
        timeout = INBOX_TIMEOUT if _in_transaction(backend) else math.inf
    return timeout.total_seconds() if isinstance(timeout, timedelta) else timeout


def _most_patient(backends: list[Any], queue: str) -> Any:
    """The backend whose TIMEOUT holds in a queue. A worker takes any task from it, and must not cut off another backend's."""
    return max((backend for backend in backends if queue in backend.queues), key=_timeout)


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
    except (ImportError, KeyError):
        # Django reports a backend that it cannot load, if the project uses it.
        return []
    except ImproperlyConfigured as error:
        return [checks.Error(str(error), id="ticketrail.E003")]
    return [
        checks.Warning(
            f"tasks of {backend.alias!r} in the queue {queue!r} get the longer TIMEOUT of {patient.alias!r}, which shares it",
            hint="Give each backend QUEUES of its own.",
            id="ticketrail.W002",
        )
        for backend in backends
        for queue in sorted(backend.queues)
        if _timeout(patient := _most_patient(backends, queue)) != _timeout(backend)
    ]


def of_project() -> list[BaseWorker]:
    named = configured().get("WORKERS")
    workers = [] if named is None else workers_in(imported(named), "TICKETRAIL['WORKERS']")
    backends = _task_backends()
    for backend in backends:
        workers += backend._ticketrail_workers({queue: _most_patient(backends, queue) for queue in backend.queues})
    if not workers:
        raise ImproperlyConfigured("expected workers in TICKETRAIL['WORKERS'], or a backend of Ticketrail in TASKS, but got none")
    return workers


def load() -> list[BaseWorker]:
    """In a new process of the worker command."""
    django.setup()
    return of_project()
