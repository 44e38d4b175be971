"""The workers of a project: those of `TICKETRAIL["WORKERS"]`, and those of its task backends."""

from __future__ import annotations

import django
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.utils.module_loading import import_string

from .._command.child import workers_in
from .._worker import BaseWorker
from ._project import configured, imported


def of_project() -> list[BaseWorker]:
    named = configured().get("WORKERS")
    workers = [] if named is None else workers_in(imported(named), "TICKETRAIL['WORKERS']")
    for alias, entry in (getattr(settings, "TASKS", None) or {}).items():
        # By this method, because the backend's module needs a package that a project without tasks may lack.
        if hasattr(backend := import_string(entry["BACKEND"]), "_ticketrail_workers"):
            workers += backend(alias, entry)._ticketrail_workers()
    if not workers:
        raise ImproperlyConfigured("expected workers in TICKETRAIL['WORKERS'], or a backend of Ticketrail in TASKS, but got none")
    return workers


def load() -> list[BaseWorker]:
    """In a new process of the worker command."""
    django.setup()
    return of_project()
