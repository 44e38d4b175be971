import asyncio
import contextlib
from collections.abc import Callable, Iterator
from typing import Any

import psycopg
import pytest
from asgiref.sync import sync_to_async
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.core.management import call_command
from django.db import IntegrityError, OperationalError, ProgrammingError, close_old_connections, connection, transaction

from shop.models import LedgerEntry, Order
from support import ROOT, column, stats, until
from ticketrail_client import AsyncClient, Call, Hook, Outgoing, PermanentError, RetryError, Task, _isolation, schema
from ticketrail_client.django import DjangoInbox, get_client, outbox
from ticketrail_client.django.testing import _url, running_server
from ticketrail_client.testing import Server, run_handler


class Refusing(Hook):
    def send(self, outgoing: Outgoing) -> Iterator[None]:
        raise PermissionError(outgoing.destination)
        yield


@pytest.fixture
def node(transactional_db: None) -> Iterator[Server]:
    with running_server("queues: { jobs: { outcome_retention: 1h, backoff_base: 1ms } }", workers=False) as server:
        yield server


def kinds() -> list[str]:
    return list(LedgerEntry.objects.order_by("id").values_list("kind", flat=True))


def handled(handler: Callable[..., object], attempts: int = 1, **options: Any) -> Any:
    jobs = get_client().queue("jobs")
    with jobs.worker(handler, inbox=DjangoInbox(), **options):
        return jobs.result(jobs.send({}, max_attempts=attempts).id)


def test_the_outbox_needs_an_atomic_block(node: Server) -> None:
    with transaction.atomic():
        get_client().outbox(connection).queue("mail").send(1)
        with contextlib.suppress(KeyError), transaction.atomic():
            outbox().queue("mail").send(2)
            raise KeyError
    with pytest.raises(RuntimeError, match=r"transaction\.atomic"):
        outbox().queue("mail").send(3)
    node.advance(0)
    assert stats(node, "mail")["enqueued"] == 1


@pytest.mark.django_db
def test_the_transaction_of_a_test_is_no_atomic_block(django_assert_num_queries: Any) -> None:
    with pytest.raises(RuntimeError, match=r"transaction\.atomic"):
        outbox().queue("mail").send(1)
    with transaction.atomic(), django_assert_num_queries(1):
        outbox().queue("mail").send(1)


@pytest.mark.django_db
def test_the_transaction_of_a_test_counts_with_atomic_requests(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(connection.settings_dict, "ATOMIC_REQUESTS", True)
    outbox().queue("mail").send(1, group="from a view")
    with connection.cursor() as cursor:
        cursor.execute("SELECT count(*) FROM ticketrail_outbox WHERE aggregate = 'from a view'")
        assert cursor.fetchone() == (1,)


@pytest.mark.django_db
def test_the_transaction_of_a_test_counts_in_run_handler() -> None:
    def handle(body: object) -> None:
        outbox().queue("mail").send(body)

    assert run_handler(handle, 1).verdict == "ack"
    with pytest.raises(RuntimeError, match=r"transaction\.atomic"):
        handle(1)


def test_the_relay_of_a_test_has_the_connections_search_path(transactional_db: None) -> None:
    runs('CREATE SCHEMA "Our app"; SET search_path = "Our app"')()
    try:
        runs(schema.INSTALL)()
        with running_server("queues: { mail: {} }", workers=False) as node:
            with transaction.atomic():
                outbox().queue("mail").send(1)
            node.advance(0)
            assert stats(node, "mail")["enqueued"] == 1
    finally:
        runs('RESET search_path; DROP SCHEMA "Our app" CASCADE')()


def test_migrate_upgrades_the_tables_of_a_release(transactional_db: None) -> None:
    call_command("migrate", "ticketrail", "0001")
    runs("CREATE SCHEMA released; SET search_path = released, public")()
    try:
        for table in ("outbox", "inbox"):
            runs((ROOT / f"cluster-tests/fixtures/schemas/{table}-0.3.0.sql").read_text())()
        with transaction.atomic():
            outbox().queue("mail").send(1)
        call_command("migrate", "ticketrail")
        with connection.cursor() as cursor:
            cursor.execute("""SELECT count(*), to_regclass('released.ticketrail_inbox_age') IS NOT NULL,
                to_regprocedure('released.ticketrail_outbox_commit()') IS NOT NULL FROM released.ticketrail_outbox""")
            assert cursor.fetchone() == (1, True, True)
    finally:
        runs("RESET search_path; DROP SCHEMA released CASCADE")()


def test_migrate_hides_no_table_that_is_later_in_the_search_path(transactional_db: None) -> None:
    call_command("migrate", "ticketrail", "0001")
    runs("CREATE SCHEMA app; SET search_path = app, public")()
    try:
        call_command("migrate", "ticketrail")
        assert column(_url(connection), "SELECT tablename FROM pg_tables WHERE schemaname = 'app'") == []
    finally:
        runs("RESET search_path; DROP SCHEMA app CASCADE")()


def test_the_next_migrate_upgrades_a_table_that_was_busy(transactional_db: None, caplog: pytest.LogCaptureFixture) -> None:
    call_command("migrate", "ticketrail", "0001")
    runs("DROP INDEX ticketrail_inbox_age; SET lock_timeout = 10")()
    try:
        with psycopg.connect(_url(connection)) as writer:
            writer.execute("DELETE FROM ticketrail_inbox")
            call_command("migrate", "ticketrail")
        call_command("migrate")
        assert column(_url(connection), "SELECT to_regclass('ticketrail_inbox_age') IS NOT NULL") == [True]
    finally:
        runs(f"RESET lock_timeout; {schema.INBOX}")()
    assert "ticketrail_inbox is pruned without an index" in caplog.text


def test_the_orm_commits_with_the_marker(node: Server, caplog: pytest.LogCaptureFixture) -> None:
    def after_commit(attempt: int) -> None:
        LedgerEntry.objects.create(kind=f"after {attempt}")
        raise PermanentError("TOO_LATE")

    def handle(body: object, task: Task) -> None:
        LedgerEntry.objects.create(kind=f"attempt {task.receive_count}")
        outbox().queue("mail").send(1)
        transaction.on_commit(lambda: after_commit(task.receive_count))
        if task.receive_count == 1:
            raise RetryError("BUSY")

    assert handled(handle, attempts=2).failure is None
    node.advance(0)
    assert (kinds(), stats(node, "mail")["enqueued"]) == (["attempt 2", "after 2"], 1)
    assert "an on_commit callback has failed" in caplog.text


def swallows() -> None:
    with contextlib.suppress(IntegrityError):
        Order.objects.create(id="o-1", quantity=-1)


def runs(sql: str) -> Callable[[], object]:
    return lambda: connection.cursor().execute(sql) and None


async def later() -> None: ...


@pytest.mark.parametrize(
    ("then", "code"),
    [
        (swallows, "ROLLED_BACK"),
        (lambda: transaction.set_rollback(True), "ROLLED_BACK"),
        (runs("ROLLBACK"), "ROLLED_BACK"),
        (runs("COMMIT"), "ProgrammingError"),
        (runs("CREATE TABLE seats (n int UNIQUE INITIALLY DEFERRED); INSERT INTO seats VALUES (1), (1)"), "23505"),
        (later, "TypeError"),
    ],
)
def test_a_handler_cannot_leave_the_transaction_unnoticed(node: Server, then: Callable[[], object], code: str) -> None:
    def handle(body: object) -> object:
        LedgerEntry.objects.create(kind="lost")
        return then()

    assert (handled(handle).failure.code, kinds()) == (code, [])


@pytest.mark.parametrize("reuse_threads", [False, True])
def test_a_lost_connection_counts_no_failure(node: Server, reuse_threads: bool) -> None:
    def handle(body: object, task: Task) -> None:
        LedgerEntry.objects.create(kind=f"attempt {task.receive_count}")
        if task.receive_count == 1:
            runs("SELECT pg_terminate_backend(pg_backend_pid())")()

    assert handled(handle, concurrency=1, reuse_threads=reuse_threads).failure is None
    assert (kinds(), stats(node, "jobs")["failed"]) == (["attempt 2"], 0)


@pytest.mark.parametrize("goes_on", [False, True])
@pytest.mark.parametrize("close", [lambda: connection.close(), close_old_connections])
def test_a_handler_that_closes_its_connection_fails(node: Server, close: Callable[[], None], goes_on: bool) -> None:
    def handle(body: object) -> None:
        LedgerEntry.objects.create(kind="lost")
        close()
        if goes_on:
            LedgerEntry.objects.create(kind="lost too")

    failure = handled(handle).failure
    assert (failure.code, kinds()) == ("ROLLED_BACK", [])
    assert "close_old_connections" in failure.text


def test_a_step_counts_a_close_but_not_one_after_an_outage(node: Server) -> None:
    def step(input: object, call: Call) -> None:
        LedgerEntry.objects.create(kind=f"attempt {call.task.receive_count}")
        if call.task.receive_count == 1:
            with contextlib.suppress(OperationalError):
                runs("SELECT pg_terminate_backend(pg_backend_pid())")()
        if call.task.receive_count < 3:
            close_old_connections()

    node.apply("saga: s\ndeadline: 1h\nsteps: [{ name: a, queue: steps, retry: { backoff_base: 1ms } }]")
    participant = get_client().participant(DjangoInbox(), concurrency=1, reuse_threads=True)
    participant.step("steps", transaction=True)(step)
    with participant:
        get_client().saga("s").start("1", {})
        assert get_client().saga("s").wait("1").phase == "completed"
    assert (kinds(), stats(node, "steps")["failed"]) == (["attempt 3"], 1)


def test_a_missing_table_suggests_migrate(transactional_db: None) -> None:
    runs("SET search_path = nowhere")()
    try:
        with pytest.raises(ProgrammingError, match=r"ticketrail_outbox.*manage\.py migrate"), transaction.atomic():
            outbox().queue("mail").send(1)
        with pytest.raises(ProgrammingError, match=r"ticketrail_inbox.*manage\.py migrate"):
            DjangoInbox().forget(0)
        with pytest.raises(ProgrammingError, match=r"manage\.py migrate"), running_server():
            pass
    finally:
        runs("RESET search_path")()


def test_a_handlers_connection_is_closed_with_its_thread(node: Server) -> None:
    used = []
    jobs = get_client().queue("jobs")
    jobs.send(1)
    with jobs.worker(lambda _: used.append(kinds() or connection.connection)):
        until(lambda: used)
    assert used[0].closed


@pytest.mark.django_db
def test_a_direct_call_is_refused_only_in_the_applications_atomic(
    server: Server, name: str, django_capture_on_commit_callbacks: Any
) -> None:
    queue = server.client().queue(name)
    queue.send("in the transaction of the test")
    with django_capture_on_commit_callbacks(execute=True), transaction.atomic():
        outbox().queue(name).send("through the outbox")
        transaction.on_commit(lambda: queue.send("after the commit"))
    with transaction.atomic(), pytest.raises(RuntimeError, match="a direct send inside a transaction"):
        queue.send("before the commit")
    assert queue.counts().ready == 2


def test_on_commit_may_make_a_direct_call(node: Server) -> None:
    def handle(body: object) -> None:
        transaction.on_commit(lambda: get_client().queue("mail").send(1))

    with transaction.atomic():
        handle(None)
    handled(handle)
    assert stats(node, "mail")["enqueued"] == 2


@pytest.mark.django_db(transaction=True, databases=["default", "billing"])
def test_on_commit_may_make_a_direct_call_in_the_block_of_another_database(server: Server, name: str) -> None:
    queue = server.client().queue(name)
    with transaction.atomic(using="billing"):
        with transaction.atomic():
            transaction.on_commit(lambda: queue.send("after the commit"))
        with pytest.raises(RuntimeError, match="a direct send inside a transaction"):
            queue.send("before the other commit")
    assert queue.counts().ready == 1


def test_the_settings_are_checked(settings: Any, dead_address: str) -> None:
    settings.TICKETRAIL = {"ADDRESSES": dead_address, "HOOKS": [f"{__name__}.Refusing"]}
    with pytest.raises(PermissionError):
        get_client().queue("mail").send(1)
    settings.TICKETRAIL = {"ADRESSES": dead_address}
    with pytest.raises(ImproperlyConfigured, match="ADRESSES"):
        get_client()
    assert [problem.id for problem in checks.run_checks()] == ["ticketrail.E001"]


def test_an_async_handler_is_refused(dead_address: str) -> None:
    async def handle(body: object) -> None: ...

    with pytest.raises(TypeError, match="Django has no transactions for that"):
        AsyncClient(dead_address).queue("jobs").worker(handle, inbox=DjangoInbox())


@pytest.mark.django_db
def test_a_test_that_never_commits_is_refused() -> None:
    with pytest.raises(RuntimeError, match="TransactionTestCase"), running_server():
        pass


def session() -> list[Any]:
    """The connection's process id, and what an earlier call has left in the session and in Django's wrapper."""
    with connection.cursor() as cursor:
        cursor.execute("SELECT pg_backend_pid(), current_setting('shop.tenant', true), set_config('shop.tenant', 'a', false)")
        pid, tenant, _ = cursor.fetchone()
    left, connection.tenant = bool(tenant) or hasattr(connection, "tenant"), "a"
    return [pid, left]


def test_jobs_keep_a_connection_but_not_its_state(node: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(connection.settings_dict, "CONN_MAX_AGE", 600)
    jobs = get_client().queue("jobs")

    def job() -> Any:
        return jobs.result(jobs.send(1, max_attempts=1).id).output()

    def is_gone(pid: int) -> bool:
        return not column(_url(connection), f"SELECT 1 FROM pg_stat_activity WHERE pid = {pid}")

    with jobs.worker(lambda _: session()):
        first, _ = job()
        assert job() == [first, False]
        runs(f"SELECT pg_terminate_backend({first})")()
        until(lambda: is_gone(first))
        second, _ = job()
    until(lambda: is_gone(second))


def test_a_reset_keeps_only_the_prepared_statements_of_the_driver(node: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(connection.settings_dict, "CONN_MAX_AGE", 600)
    monkeypatch.setitem(connection.settings_dict, "OPTIONS", {"server_side_binding": True, "prepare_threshold": 0})
    jobs = get_client().queue("jobs")

    def handle(body: object) -> Any:
        with connection.cursor() as cursor:
            cursor.execute("SELECT current_user, min(prepare_time)::text FROM pg_prepared_statements")
            found = cursor.fetchone()
            cursor.execute("PREPARE mine AS SELECT 1")
            cursor.execute("CREATE TEMP TABLE mine ()")
            cursor.execute("DECLARE mine CURSOR WITH HOLD FOR SELECT 1")
            cursor.execute("SET ROLE pg_monitor")
        return found

    with jobs.worker(handle):
        first, *later = [jobs.result(jobs.send(1, max_attempts=1).id).output() for _ in range(3)]
    assert later == [first, first]


@pytest.mark.parametrize("threads", [3, 2])
def test_async_jobs_keep_to_their_connections(node: Server, monkeypatch: pytest.MonkeyPatch, threads: int) -> None:
    monkeypatch.setattr(_isolation, "_ORM_THREADS", threads)
    first, all_began = [], asyncio.Event()

    async def handle(body: object) -> bool:
        pid, _ = await sync_to_async(session)()
        first.append(pid)
        all_began.set() if len(first) == 3 else await all_began.wait()
        return await sync_to_async(session)() == [pid, True]

    async def main() -> list[bool]:
        jobs = node.async_client().queue("jobs")
        async with jobs.worker(handle):
            return [(await jobs.result(sent.id)).output() for sent in await jobs.send_many(range(3))]

    assert (asyncio.run(main()), len(set(first))) == ([True] * 3, threads)


@pytest.mark.parametrize(("pool", "handlers"), [(True, 3), ({"min_size": 1}, 1), ({"min_size": 2, "max_size": 10}, 8)])
def test_handlers_leave_a_part_of_the_pool(monkeypatch: pytest.MonkeyPatch, pool: object, handlers: int) -> None:
    monkeypatch.setitem(connection.settings_dict["OPTIONS"], "pool", pool)
    assert DjangoInbox()._pool_limit(False).handlers == handlers
