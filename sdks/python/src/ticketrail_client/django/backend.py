"""A backend for Django's tasks: `django.tasks`, or before Django 6 its backport `django-tasks`."""

import importlib
import json
import math
import uuid
from collections.abc import Mapping, Sequence
from datetime import datetime
from traceback import format_exception
from typing import Any

import django
from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.db import connections, transaction
from django.utils import timezone
from django.utils.module_loading import import_string

from .. import _bodies
from .._errors import PermanentError
from .._settings import WorkerOptions
from .._task import Task
from .._worker import Worker
from ._databases import check_enqueue
from ._inbox import DjangoInbox
from ._project import database, get_client, outbox

__all__ = ["TaskBackend"]

_PACKAGE = "django_tasks" if django.VERSION < (6,) or "django_tasks" in settings.INSTALLED_APPS else "django.tasks"
_base = importlib.import_module(f"{_PACKAGE}.base")
_signals = importlib.import_module(f"{_PACKAGE}.signals")
_BaseTaskBackend: Any = import_string(f"{_PACKAGE}.backends.base.BaseTaskBackend")
_normalize_json = import_string(
    "django.utils.json.normalize_json" if _PACKAGE == "django.tasks" else "django_tasks.utils.normalize_json"
)
_OPTIONS = [*(name.upper() for name in WorkerOptions.__annotations__), "TRANSACTION"]


def _priority(of_task: int) -> int:
    """From -100 to 100, to 0 to 9. Only Django's default becomes ours."""
    return 4 + (math.ceil(of_task / 20) if of_task > 0 else math.floor(of_task / 25))


def _update(result: Any, **fields: object) -> None:
    # A TaskResult is frozen, and Django's own backends do the same.
    for name, value in fields.items():
        object.__setattr__(result, name, value)


class TaskBackend(_BaseTaskBackend):
    """Enqueues tasks through the outbox, so one that is enqueued in a transaction runs only if that commits.

    Its `OPTIONS` are a worker's keywords in upper case. With `TRANSACTION`, a task runs in one transaction with its marker.
    """

    supports_defer = True
    supports_async_task = True
    supports_priority = True

    def __init__(self, alias: str, params: Mapping[str, Any]) -> None:
        super().__init__(alias, params)
        if unknown := self.options.keys() - _OPTIONS:
            raise ImproperlyConfigured(f"expected the OPTIONS {', '.join(_OPTIONS)} in TASKS, but got {min(unknown)!r}")
        if not self.queues:
            raise ImproperlyConfigured("expected QUEUES in TASKS, which the workers receive from, but the list is empty")

    def enqueue(self, task: Any, args: Sequence[object], kwargs: Mapping[str, object]) -> Any:
        """Writes the task to the outbox: in the open transaction, or else in one of its own.

        Raises RuntimeError if your innermost `atomic` block is of another database: the task would outlive its rollback.
        """
        self.validate_task(task)
        check_enqueue(connections[database()])
        now = timezone.now()
        result = self._result(task, uuid.uuid4().hex, now, args, kwargs)
        fields = {"id": result.id, "task": task.module_path, "args": result.args, "kwargs": result.kwargs}
        # As bytes, because Django's tasks are JSON whatever codec the client has.
        body, content_type = _bodies.encode({**fields, "priority": task.priority, "enqueued_at": now, "backend": self.alias})
        # Without USE_TZ it is naive, and in the process's time zone.
        available_at = None if task.run_after is None else task.run_after.astimezone()
        with transaction.atomic(using=database()):
            outbox().queue(task.queue_name).send(
                body,
                content_type=content_type,
                type=task.module_path,
                dedup_id=result.id,
                priority=_priority(task.priority),
                available_at=available_at,
            )
        _signals.task_enqueued.send(type(self), task_result=result)
        return result

    def _result(self, task: Any, id: str, enqueued_at: datetime, args: Sequence[object], kwargs: Mapping[str, object]) -> Any:
        return _base.TaskResult(
            task=task,
            id=id,
            status=_base.TaskResultStatus.READY,
            enqueued_at=enqueued_at,
            started_at=None,
            last_attempted_at=None,
            finished_at=None,
            args=args,
            kwargs=kwargs,
            backend=task.backend,
            errors=[],
            worker_ids=[],
        )

    def _ticketrail_workers(self, timeouts: Mapping[str, Sequence[float | None]]) -> list[Worker]:
        """A worker takes any task from its queue, so it gets the longest of that queue's `timeouts`. `None` is the default."""
        options: Any = {name.lower(): value for name, value in self.options.items()}
        inbox = DjangoInbox() if options.pop("transaction", False) else None
        workers = []
        for name in sorted(self.queues):
            own: Any = {**options, "timeout": None} if None in timeouts[name] else options
            worker = get_client().queue(name).worker(self._handle, inbox=inbox, **own)
            worker._settings.least_timeout = max(timeout or 0 for timeout in timeouts[name])
            workers.append(worker)
        return workers

    def _received(self, body: bytes, message: Task) -> Any:
        try:
            sent = json.loads(body)
            path, priority = sent["task"], sent["priority"]
            fields = sent["id"], datetime.fromisoformat(sent["enqueued_at"]), sent["args"], sent["kwargs"]
        except (ValueError, KeyError, TypeError) as error:
            raise PermanentError("DECODE", f"expected a task that Django has enqueued, but got {error!r}") from None
        # An ImportError is a retry: during a deployment, another worker may have the task already.
        if not isinstance(task := import_string(path), _base.Task):
            raise PermanentError("DECODE", f"expected a task at {path}, but it is a {type(task).__name__}")
        # Backends that share a queue have the same TRANSACTION and get the same TIMEOUT, so any of their workers may run it.
        sharing = [alias for alias, entry in settings.TASKS.items() if message.queue in entry.get("QUEUES", ["default"])]
        backend = sent["backend"] if sent.get("backend") in sharing else self.alias
        return self._result(task.using(backend=backend, queue_name=message.queue, priority=priority), *fields)

    def _handle(self, body: bytes, message: Task) -> bytes:
        result, now = self._received(body, message), timezone.now()
        # Django counts attempts by their workers, whose names a delivery does not have.
        worker_ids = ["ticketrail"] * message.receive_count
        _update(result, status=_base.TaskResultStatus.RUNNING, started_at=now, last_attempted_at=now, worker_ids=worker_ids)
        _signals.task_started.send(type(self), task_result=result)
        context = [_base.TaskContext(task_result=result)] if result.task.takes_context else []
        try:
            returned = result.task.call(*context, *result.args, **result.kwargs)
            try:
                value = _normalize_json(returned)
                output = _bodies.encode_output(value)
            except (TypeError, ValueError) as error:
                raise PermanentError("OUTPUT", f"the return value of {result.task.module_path} is no JSON: {error}") from None
        except Exception as error:
            kind = f"{type(error).__module__}.{type(error).__qualname__}"
            result.errors.append(_base.TaskError(exception_class_path=kind, traceback="".join(format_exception(error))))
            self._finish(result, status=_base.TaskResultStatus.FAILED)
            raise
        self._finish(result, status=_base.TaskResultStatus.SUCCESSFUL, _return_value=value)
        return output

    def _finish(self, result: Any, **fields: object) -> None:
        _update(result, finished_at=timezone.now(), **fields)
        # A receiver's error must not make finished work run again. Django logs it.
        _signals.task_finished.send_robust(type(self), task_result=result)
