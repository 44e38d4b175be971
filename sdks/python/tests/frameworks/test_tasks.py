"""The backend for Django's tasks."""

import contextlib
import functools
import importlib
import math
from collections.abc import Iterator
from datetime import datetime, timedelta
from decimal import Decimal
from typing import Any

import django
import pytest
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.core.handlers.base import BaseHandler
from django.db import connection, connections, transaction
from django.db.models.signals import post_delete, post_save
from django.http import HttpRequest
from django.urls import ResolverMatch
from django.utils import timezone

from shop.models import LedgerEntry
from support import stats
from ticketrail_client.django import _databases, _workers, get_client
from ticketrail_client.django.backend import _priority
from ticketrail_client.django.testing import running_server
from ticketrail_client.testing import Server

tasks = importlib.import_module("django.tasks" if django.VERSION >= (6,) else "django_tasks")


@tasks.task
def note(kind: str, *, times: int = 1) -> str:
    return LedgerEntry.objects.create(kind=kind * times).kind


@tasks.task(backend="once", queue_name="once", takes_context=True)
async def flaky(context: Any) -> None:
    await LedgerEntry.objects.acreate(kind=f"attempt {context.attempt}")
    if context.attempt == 1:
        raise ConnectionRefusedError


@tasks.task
def echo(value: object) -> object:
    return value


@tasks.task
def unsendable() -> object:
    return object()


@tasks.task(takes_context=True)
def note_backend(context: Any) -> None:
    LedgerEntry.objects.create(kind=context.task_result.backend)


@tasks.task(backend="once", queue_name="once", takes_context=True)
def query(context: Any, sql: str) -> None:
    with connection.cursor() as cursor:
        cursor.execute(sql)
        LedgerEntry.objects.create(kind=f"{cursor.fetchone()[0]} at attempt {context.attempt}")


@pytest.fixture
def node(transactional_db: None) -> Iterator[Server]:
    with running_server("queues: { default: { outcome_retention: 2d, dedup_window: 2d } }") as server:
        yield server


def kinds_after(node: Server, **time: float) -> list[str]:
    node.advance(timedelta(**time), patience=30)
    return sorted(LedgerEntry.objects.values_list("kind", flat=True))


def test_a_task_runs_if_its_transaction_commits(node: Server) -> None:
    with contextlib.suppress(KeyError), transaction.atomic():
        note.enqueue("rolled back")
        raise KeyError
    with transaction.atomic():
        enqueued = note.enqueue("a", times=2)
    note.enqueue("without a transaction")
    note.using(run_after=timezone.now() + timedelta(days=1), priority=100).enqueue("tomorrow")
    assert kinds_after(node, hours=23) == ["aa", "without a transaction"]
    assert kinds_after(node, hours=2) == ["aa", "tomorrow", "without a transaction"]
    assert get_client().queue("default").result(dedup_id=enqueued.id).output() == "aa"


@pytest.mark.parametrize("use_tz", [True, False])
def test_run_after_is_a_time_on_the_nodes_clock(node: Server, settings: Any, use_tz: bool) -> None:
    settings.USE_TZ = use_tz
    node.advance(timedelta(days=1))
    note.using(run_after=timezone.now() + timedelta(hours=12)).enqueue("past")
    note.using(run_after=timezone.now() + timedelta(hours=26)).enqueue("soon")
    assert kinds_after(node, hours=1) == ["past"]
    assert kinds_after(node, hours=2) == ["past", "soon"]


def test_a_task_can_run_in_one_transaction_with_its_marker(node: Server) -> None:
    finished = []

    def listen(task_result: Any, **_: object) -> None:
        finished.append((task_result.id, task_result.status, [error.exception_class for error in task_result.errors]))

    tasks.signals.task_finished.connect(listen)
    id = flaky.enqueue().id
    assert kinds_after(node, minutes=1) == ["attempt 2"]
    assert finished == [(id, "FAILED", [ConnectionRefusedError]), (id, "SUCCESSFUL", [])]


def test_a_task_has_the_isolation_level_of_its_database(node: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(connection.settings_dict["OPTIONS"], "isolation_level", connection.Database.IsolationLevel.SERIALIZABLE)
    query.enqueue("SHOW transaction_isolation")
    assert kinds_after(node, minutes=1) == ["serializable at attempt 1"]


@pytest.mark.django_db(transaction=True, databases="__all__")
def test_a_task_follows_only_the_outboxs_database(
    node: Server, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_databases, "_warned_of_tasks", set())
    refused = functools.partial(pytest.raises, RuntimeError, match="but it is of 'billing'")

    def after_ours() -> None:
        note.enqueue("after ours")
        with transaction.atomic("billing"), refused():
            note.enqueue("in a block of the callback")

    with transaction.atomic(), transaction.atomic("billing"):
        with refused():
            note.enqueue("theirs is the innermost")
        with transaction.atomic():
            note.enqueue("ours is the innermost")
        transaction.set_rollback(True, "billing")
    with transaction.atomic("billing"):
        with transaction.atomic():
            transaction.on_commit(after_ours)
            transaction.on_commit(after_ours)
        with refused():
            note.enqueue("only theirs is open")
        transaction.on_commit(functools.partial(note.enqueue, "after theirs"), "billing")
    assert "a task is enqueued" not in caplog.text
    assert kinds_after(node, minutes=1) == ["after ours", "after ours", "after theirs", "ours is the innermost"]


@pytest.mark.django_db(transaction=True, databases="__all__")
def test_the_blocks_that_django_opens_do_not_count(
    node: Server, request: pytest.FixtureRequest, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    def receive(instance: LedgerEntry, using: str, **_: object) -> None:
        if using == "billing":
            note.enqueue(instance.kind)

    def write(kind: str) -> None:
        entries.get_or_create(kind=kind)
        entries.update_or_create(kind=kind, defaults={"kind": kind})
        entries.filter(kind=kind).delete()

    monkeypatch.setattr(_databases, "_warned_of_tasks", set())
    entries = LedgerEntry.objects.using("billing")
    for signal in (post_save, post_delete):
        signal.connect(receive, LedgerEntry)
        request.addfinalizer(functools.partial(signal.disconnect, receive, LedgerEntry))
    for kind in ("kept", "rolled back"):
        with transaction.atomic():
            write(kind)
            transaction.set_rollback(kind == "rolled back")
    with pytest.raises(RuntimeError, match="but it is of 'billing'"), transaction.atomic(), transaction.atomic("billing"):
        write("in a block of the program")
    assert "a task is enqueued" not in caplog.text
    write("at once")
    assert caplog.text.count("a task is enqueued in a transaction of the database 'billing'") == 1
    assert kinds_after(node, minutes=1) == ["at once"] * 3 + ["kept"] * 3


@pytest.mark.django_db(transaction=True, databases="__all__")
def test_a_view_enqueues_with_atomic_requests_in_any_order(node: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    def view(request: HttpRequest) -> None:
        note.enqueue("at once")
        transaction.on_commit(functools.partial(note.enqueue, "on commit"))

    for order in (("default", "billing"), ("billing", "default")):
        with monkeypatch.context() as patch:
            for alias in order:
                patch.setitem(connections[alias].settings_dict, "ATOMIC_REQUESTS", True)
            patch.setattr(connections, "settings", {alias: connections[alias].settings_dict for alias in order})
            # Django's handler sets this before it calls a view.
            request = HttpRequest()
            request.resolver_match = ResolverMatch(view, (), {})
            BaseHandler().make_view_atomic(view)(request)
    assert kinds_after(node, minutes=1) == ["at once", "at once", "on commit", "on commit"]


@pytest.mark.parametrize(
    ("options", "problems"),
    [
        ({"TIMEOUT": timedelta(minutes=1), "CONCURRENCY": 2, "LEASE": 5, "DRAIN": 1, "NAME": "b", "REUSE_THREADS": True}, []),
        ({"TIMEOUT": 5}, ["ticketrail.W002"]),
        ({}, ["ticketrail.W002"]),
        ({"TIMEOUT": 60, "TRANSACTION": True}, ["ticketrail.E003"]),
    ],
)
def test_only_options_that_change_a_result_are_compared(settings: Any, options: dict[str, object], problems: list[str]) -> None:
    settings.TASKS = {
        "default": {"BACKEND": settings.BACKEND, "OPTIONS": {"TIMEOUT": 60}},
        "twin": {"BACKEND": settings.BACKEND, "OPTIONS": options},
    }
    assert [problem.id for problem in checks.run_checks()] == problems


@pytest.mark.parametrize(
    ("timeouts", "in_transaction", "of_command", "longest"),
    [
        ((5, 600), False, None, 600),
        ((5, None), False, None, 0),
        ((600, None), False, 2, 600),
        ((5, None), False, 300, 300),
        ((5, None), True, None, 60),
        ((90, None), True, None, 90),
    ],
)
def test_a_shared_queue_gets_the_longest_timeout(
    transactional_db: None, settings: Any, timeouts: Any, in_transaction: bool, of_command: Any, longest: int
) -> None:
    settings.TASKS = {
        alias: {"BACKEND": settings.BACKEND, "OPTIONS": {"TIMEOUT": timeout, "TRANSACTION": in_transaction}}
        for alias, timeout in zip(("default", "twin"), timeouts, strict=True)
    }
    with running_server(workers=False):
        for worker in _workers.of_project()[-2:]:
            # As the worker command does with --timeout.
            worker._settings.timeout = worker._settings.timeout or of_command
            with worker:
                assert worker._run._timeout == longest


def test_a_default_timeout_equals_the_same_explicit_one(settings: Any) -> None:
    settings.TASKS = {
        "default": {"BACKEND": settings.BACKEND, "OPTIONS": {"TRANSACTION": True}},
        "twin": {"BACKEND": settings.BACKEND, "OPTIONS": {"TRANSACTION": True, "TIMEOUT": 60}},
    }
    assert checks.run_checks() == []


def test_backends_share_a_queue_only_with_the_same_options(transactional_db: None, settings: Any) -> None:
    settings.TASKS = {**settings.TASKS, "twin": {"BACKEND": settings.BACKEND, "OPTIONS": {"TRANSACTION": False}}}
    with running_server(workers=False) as node, _workers.of_project()[-1]:
        note_backend.enqueue()
        note_backend.using(backend="twin").enqueue()
        assert kinds_after(node, minutes=1) == ["default", "twin"]
    settings.TASKS = {**settings.TASKS, "twin": {"BACKEND": settings.BACKEND, "OPTIONS": {"TRANSACTION": True}}}
    assert [problem.id for problem in checks.run_checks()] == ["ticketrail.E003"]
    with pytest.raises(ImproperlyConfigured, match="QUEUES of its own"):
        _workers.of_project()


@pytest.mark.parametrize(
    "value", [Decimal("19.99"), datetime.now(), math.nan, object()], ids=["Decimal", "time", "NaN", "object"]
)
def test_an_argument_that_json_would_change_is_refused(db: None, value: object) -> None:
    with pytest.raises((TypeError, ValueError)):
        echo.enqueue(value)


def test_arguments_and_results_keep_their_values(node: Server) -> None:
    value = {"z": 2**53 + 1, "a": 19.99 / 1.19}
    id = echo.enqueue(value).id
    node.advance(0, patience=30)
    assert list(get_client().queue("default").result(dedup_id=id).output().items()) == list(value.items())


def test_what_no_retry_can_mend_is_dead_lettered(node: Server) -> None:
    with pytest.raises(TypeError):
        note.enqueue(object())
    unsendable.enqueue()
    fields = {"id": "1", "args": [], "kwargs": {}, "priority": 0, "enqueued_at": "2030-01-01T00:00:00"}
    get_client().queue("default").send_many(["no task", {**fields, "task": "os.getpid"}])
    assert kinds_after(node, minutes=1) == []
    assert (stats(node, "default")["failed"], stats(node, "default.dlq")["ready"]) == (3, 3)


def test_priorities_keep_their_order() -> None:
    assert [_priority(given) for given in (-100, -26, -25, -1, 0, 1, 20, 21, 100)] == [0, 2, 3, 3, 4, 5, 5, 6, 9]
