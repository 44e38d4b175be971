"""The table of transactions: each attribute is honoured or refused. `frameworks` runs it for Django and SQLAlchemy too."""

import contextlib
import threading
from collections.abc import Iterator
from typing import Any

import psycopg
import pytest

from support import column
from ticketrail_client import Client, DependencyUnavailableError, RetryError, _causes, _inbox, _io, _pb, schema
from ticketrail_client._sql_transaction import resolved
from ticketrail_client._task import Job
from ticketrail_client.postgres import PostgresInbox, install
from ticketrail_client.testing import Server
from transactions import Psycopg, first_attempt

EFFECTS = "SELECT key FROM effects ORDER BY key"
GROUPS = "SELECT aggregate FROM ticketrail_outbox ORDER BY id"
CONFLICT = "DO 'BEGIN RAISE serialization_failure; END'"
each_place = pytest.mark.parametrize("place", ["marker", "step", "undo"])


@pytest.fixture
def stack(rail_database_url: str, client: Client) -> Iterator[Psycopg]:
    with contextlib.ExitStack() as closing:
        yield Psycopg(rail_database_url, client, closing)


@each_place
def test_the_isolation_level_is_kept(server: Server, name: str, stack: Psycopg, place: str) -> None:
    runs = []

    def work(body: dict, db: Any) -> None:
        runs.append((stack.run(db, "SHOW transaction_isolation"), dict(body)))
        body["changed"] = True
        stack.outbox(db).queue("mail").send(1, group=f"run {len(runs)}")
        if len(runs) == 1:
            column(stack.url, "UPDATE effects SET key = key || ', other' RETURNING 1")
        try:
            stack.run(db, "UPDATE effects SET key = key || ', handler'")
        except Exception as error:
            raise RuntimeError("wrapped") from error
        if len(runs) == 2:
            stack.run(db, "CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE serialization_failure; END'")
            stack.run(
                db, "CREATE CONSTRAINT TRIGGER t AFTER INSERT ON effects INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION fail()"
            )
            stack.run(db, "INSERT INTO effects VALUES ('fails at the commit')")

    stack.choose("serializable")
    with stack.transaction() as db:
        stack.run(db, "INSERT INTO effects VALUES ('first')")
        stack.outbox(db).queue("mail").send(1, group=stack.run(db, "SHOW transaction_isolation"))
    assert first_attempt(server, name, stack.inbox(), place, work) is None
    assert runs == [("serializable", {})] * 3
    assert (column(stack.url, EFFECTS), column(stack.url, GROUPS)) == (["first, other, handler"], ["serializable", "run 3"])


def test_the_inbox_itself_reads_committed(stack: Psycopg) -> None:
    async def level(for_handler: bool) -> str:
        async with inbox._begin(60, False, for_handler=for_handler) as db:
            await db.change("key", _inbox.end_undo)
            return (await db.run("SHOW transaction_isolation"))[0]

    stack.choose("serializable")
    inbox: Any = stack.inbox()
    assert [_io.drive(level(each)) for each in (False, True)] == ["read committed", "serializable"]


def test_the_twentieth_serialization_failure_counts(server: Server, name: str, stack: Psycopg) -> None:
    runs = []
    error: Any = first_attempt(server, name, stack.inbox(), "marker", lambda _, db: runs.append(1) or stack.run(db, CONFLICT))
    assert (error.code, len(runs)) == ("40001", 20)


@each_place
def test_nothing_is_written_in_a_read_only_transaction(server: Server, name: str, stack: Psycopg, place: str) -> None:
    def write(body: object, db: Any) -> None:
        stack.run(db, "SET TRANSACTION READ ONLY")
        stack.outbox(db).queue("mail").send(1)

    error: Any = first_attempt(server, name, stack.inbox(), place, write)
    assert _causes.with_sqlstate(error, "25006") and not isinstance(error, DependencyUnavailableError)
    error = first_attempt(server, f"{name}r", stack.inbox(), place, lambda _, db: stack.run(db, "SET TRANSACTION READ ONLY"))
    assert (error and error.code) == (None if stack.handler_is_in_savepoint else "25006")
    with pytest.raises(Exception, match="read-only transaction"), stack.transaction() as db:
        write(None, db)
    assert column(stack.url, GROUPS) == []


@each_place
def test_a_timeout_is_kept(server: Server, name: str, stack: Psycopg, place: str) -> None:
    found = []

    def work(body: dict, db: Any) -> None:
        found.append(stack.run(db, "SHOW statement_timeout"))
        stack.run(db, "INSERT INTO effects VALUES ('lost')")
        stack.run(db, "SET LOCAL statement_timeout = 10")
        stack.run(db, "SELECT pg_sleep(30)")

    error = first_attempt(server, name, stack.inbox(), place, work)
    assert error and _causes.with_sqlstate(error, "57014") and not isinstance(error, DependencyUnavailableError)
    assert (found, column(stack.url, EFFECTS)) == (["77s"], [])
    with psycopg.connect(stack.url) as other:
        other.execute("LOCK TABLE ticketrail_outbox")
        with pytest.raises(Exception, match="lock timeout"), stack.transaction() as db:
            stack.run(db, "SET LOCAL lock_timeout = 10")
            stack.outbox(db).queue("mail").send(1)


@each_place
def test_savepoints_are_kept(server: Server, name: str, stack: Psycopg, place: str) -> None:
    def work(body: object, db: Any) -> None:
        for key in ("dropped", "kept"):
            with contextlib.suppress(KeyError), stack.savepoint(db):
                stack.run(db, f"INSERT INTO effects VALUES ('{key}')")
                stack.outbox(db).queue("mail").send(1, group=key)
                if key == "dropped":
                    raise KeyError

    assert first_attempt(server, name, stack.inbox(), place, work) is None
    with stack.transaction() as db:
        work(None, db)
    assert (column(stack.url, EFFECTS), column(stack.url, GROUPS)) == (["kept"] * 2, ["kept"] * 2)


@each_place
def test_a_call_follows_the_transaction_that_it_is_given(server: Server, name: str, stack: Psycopg, place: str) -> None:
    def work(body: object, db: Any) -> None:
        with contextlib.suppress(KeyError), stack.transaction() as second:
            stack.outbox(second).queue("mail").send(1, group="second")
            stack.outbox(db).queue("mail").send(1, group="first")
            raise KeyError

    assert first_attempt(server, name, stack.inbox(), place, work) is None
    assert column(stack.url, GROUPS) == ["first"]


@each_place
@pytest.mark.parametrize("end", ["ROLLBACK", "COMMIT"])
def test_no_row_outlives_an_ended_transaction(server: Server, name: str, stack: Psycopg, place: str, end: str) -> None:
    def work(body: object, db: Any) -> None:
        stack.run(db, "SELECT 1")
        stack.run(db, end)
        stack.outbox(db).queue("mail").send(1)

    assert first_attempt(server, name, stack.inbox(), place, work) is not None
    # Under an ORM, psycopg 3 begins the next transaction by itself.
    with pytest.raises(RuntimeError, match=r"expected an open transaction|rolls back"), stack.transaction() as db:
        work(None, db)
        raise RuntimeError("rolls back")
    assert column(stack.url, GROUPS) == []


@pytest.mark.parametrize(
    "sql", ["SET LOCAL search_path = tenant", "SET search_path = tenant", "RESET ALL; SET search_path = tenant"]
)
def test_a_handlers_search_path_ends_with_it(server: Server, name: str, stack: Psycopg, sql: str) -> None:
    paths = []

    def work(body: object, db: Any) -> None:
        paths.append(stack.run(db, "SHOW search_path"))
        for statement in sql.split("; "):
            stack.run(db, statement)

    async def next_path() -> str:
        async with inbox._begin(60, False) as db:
            return (await db.run("SHOW search_path"))[0]

    async def handle() -> Any:
        async with inbox._begin(60, False, for_handler=True) as db:
            await db.change("key", _inbox.end_undo)
            job = Job(_pb.Delivery())
            job.thread = threading.get_ident()
            await db.guarded(job, lambda: resolved(work(None, db.db)))

    with psycopg.connect(stack.url) as other:
        other.execute(f"CREATE SCHEMA tenant; SET LOCAL search_path = tenant; {schema.INBOX}")
    try:
        inbox: Any = stack.inbox()
        # On one thread, so that both use the same connection.
        _io.drive(handle())
        assert _io.drive(next_path()) == paths[0]
        assert first_attempt(server, name, inbox, "marker", work) is None
        assert column(stack.url, f"SELECT state FROM ticketrail_inbox WHERE key LIKE '%{name}%'") == ["done"]
        assert column(stack.url, "SELECT key FROM tenant.ticketrail_inbox") == []
    finally:
        with psycopg.connect(stack.url) as other:
            other.execute("DROP SCHEMA tenant CASCADE")


def test_a_table_lock_is_refused_at_repeatable_read(server: Server, name: str, stack: Psycopg) -> None:
    def attempt(queue: str, sql: str) -> Any:
        return first_attempt(server, name + queue, inbox, "marker", lambda _, db: stack.run(db, sql))

    stack.choose("repeatable read")
    inbox = stack.inbox()
    error = attempt("a", "LOCK TABLE effects")
    assert (type(error), error.code) == (RetryError, "25001")
    assert "expected no LOCK TABLE" in error.text and "pg_locks" not in error.text
    assert attempt("b", "TRUNCATE effects") is None


def test_an_install_logs_that_it_has_left_a_busy_table(rail_database_url: str, caplog: pytest.LogCaptureFixture) -> None:
    impatient = psycopg.conninfo.make_conninfo(rail_database_url, options="-c lock_timeout=10")
    with psycopg.connect(rail_database_url) as writer, contextlib.closing(PostgresInbox(impatient)) as inbox:
        writer.execute("DROP INDEX ticketrail_inbox_age")
        writer.commit()
        writer.execute("DELETE FROM ticketrail_inbox")
        install(impatient)
        inbox.create_table()
    assert caplog.text.count("ticketrail_inbox is pruned without an index") == 2


def test_a_timeout_cancels_the_statement(server: Server, name: str, stack: Psycopg) -> None:
    error = first_attempt(server, name, stack.inbox(), "step", lambda _, db: stack.run(db, "SELECT pg_sleep(60)"), timeout=3)
    assert error and "due to user request" in str(_causes.with_sqlstate(error, "57014"))
