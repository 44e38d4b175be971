import asyncio
import contextlib
import gc
from collections.abc import Callable
from typing import Any

import psycopg
import pytest
from sqlalchemy import create_engine, exc, select, text
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, mapped_column, scoped_session, sessionmaker

from support import column, stats, until
from ticketrail_client import AsyncClient, Call, Client, RetryError, Task, schema
from ticketrail_client.sqlalchemy import SQLAlchemyInbox
from ticketrail_client.testing import Server

EFFECTS = "SELECT key FROM effects ORDER BY key"
GROUPS = "SELECT aggregate FROM ticketrail_outbox ORDER BY id"
BLOCKING = ["psycopg", "psycopg2"]
FOR_ASYNCIO = ["psycopg", "asyncpg"]


class Base(DeclarativeBase):
    pass


class Effect(Base):
    __tablename__ = "effects"
    key: Mapped[str] = mapped_column(primary_key=True)


def url_of(url: str, driver: str) -> str:
    return url.replace("postgresql:", f"postgresql+{driver}:")


def handled(
    server: Server, name: str, url: str, driver: str, work: Callable[[Session, Task], object], attempts: int = 1, **options: Any
) -> Any:
    """Runs `work` in a handler that is `async def` if the driver's name says so."""

    async def handle_async(body: object, task: Task, db: Any) -> None:
        await db.run_sync(work, task)

    def handle(body: object, task: Task, db: Session) -> None:
        work(db, task)

    async def main() -> Any:
        is_async = "async" in driver
        engine = (create_async_engine if is_async else create_engine)(url_of(url, driver))
        inbox = SQLAlchemyInbox((async_sessionmaker if is_async else sessionmaker)(engine, **options))
        queue = server.async_client().queue(name)
        async with queue.worker(handle_async if is_async else handle, inbox=inbox):
            result = await queue.result((await queue.send({}, max_attempts=attempts)).id)
        assert engine.pool.checkedout() == 0
        await engine.dispose() if is_async else engine.dispose()
        return result

    server.apply(f"queues: {{ {name}: {{ outcome_retention: 1h, backoff_base: 1ms }} }}")
    return asyncio.run(main())


each_driver = pytest.mark.parametrize("driver", [*BLOCKING, "psycopg_async", "asyncpg"])


@pytest.mark.parametrize("driver", BLOCKING)
def test_the_outbox_takes_sessions_and_connections(rail_database_url: str, dead_address: str, driver: str) -> None:
    client, engine = Client(dead_address), create_engine(url_of(rail_database_url, driver))
    with engine.begin() as connection:
        client.outbox(connection).queue("mail").send(1, group="connection")
    scoped = scoped_session(sessionmaker(engine))
    for end in (scoped.rollback, scoped.commit):
        scoped.add(Effect(key="a"))
        client.outbox(scoped).queue("mail").send(1, group=end.__name__)
        end()
    client.outbox(scoped()).queue("mail").send(1, group="fresh")
    scoped.commit()
    with (
        engine.execution_options(isolation_level="AUTOCOMMIT").begin() as connection,
        pytest.raises(RuntimeError, match="AUTOCOMMIT"),
    ):
        client.outbox(connection).queue("mail").send(1, group="autocommit")
    engine.dispose()
    assert column(rail_database_url, GROUPS) == ["connection", "commit", "fresh"]


@pytest.mark.parametrize("driver", FOR_ASYNCIO)
def test_the_outbox_takes_those_for_asyncio(rail_database_url: str, dead_address: str, driver: str) -> None:
    async def main() -> None:
        client, engine = AsyncClient(dead_address), create_async_engine(url_of(rail_database_url, driver))
        async with engine.begin() as connection:
            await connection.execute(text("CREATE SCHEMA other"))
            await connection.execute(text("SET LOCAL search_path = other"))
            await connection.execute(text(schema.INSTALL))
            await client.outbox(connection).queue("mail").send(1, group="connection")
        async with async_sessionmaker(engine)() as session:
            for end in (session.rollback, session.commit):
                await session.begin()
                await client.outbox(session).queue("mail").send(1, group=end.__name__)
                await end()
            await client.outbox(session).queue("mail").send(1, group="fresh")
            await session.commit()
        async with engine.execution_options(isolation_level="AUTOCOMMIT").begin() as connection:
            with pytest.raises(RuntimeError, match="AUTOCOMMIT"):
                await client.outbox(connection).queue("mail").send(1)
        await engine.dispose()

    asyncio.run(main())
    assert column(rail_database_url, GROUPS) == ["commit", "fresh"]
    assert column(rail_database_url, "SELECT aggregate FROM other.ticketrail_outbox") == ["connection"]


@each_driver
def test_a_session_commits_only_with_the_marker(
    server: Server, client: Client, rail_database_url: str, name: str, driver: str
) -> None:
    def work(db: Session, task: Task) -> None:
        client.outbox(db).queue("mail").send(1, group=f"attempt {task.receive_count}")
        db.add(Effect(key=f"committed {task.receive_count}"))
        db.commit()
        db.add(Effect(key=f"pending {task.receive_count}"))
        if task.receive_count == 1:
            raise RetryError("BUSY")
        if task.receive_count == 2:
            db.execute(text("SELECT pg_terminate_backend(pg_backend_pid())"))

    assert handled(server, name, rail_database_url, driver, work, attempts=2).failure is None
    assert column(rail_database_url, EFFECTS) == ["committed 3", "pending 3"]
    assert (column(rail_database_url, GROUPS), stats(server, name)["failed"]) == (["attempt 3"], 1)


@each_driver
@pytest.mark.parametrize(
    ("sql", "code"),
    [
        ("SELECT 1 / 0", "ROLLED_BACK"),
        ("ROLLBACK", "ROLLED_BACK"),
        ("COMMIT", "ROLLED_BACK"),
        ("INSERT INTO seats VALUES (1), (1)", "23505"),
    ],
)
def test_a_handler_cannot_leave_the_transaction_unnoticed(
    server: Server, rail_database_url: str, name: str, driver: str, sql: str, code: str
) -> None:
    def work(db: Session, task: Task) -> None:
        db.add(Effect(key="lost"))
        db.flush()
        db.execute(text("CREATE TABLE seats (n int UNIQUE INITIALLY DEFERRED)"))
        with contextlib.suppress(exc.DBAPIError):
            db.execute(text(sql))
        db.add(Effect(key="pending"))

    assert (handled(server, name, rail_database_url, driver, work).failure.code, column(rail_database_url, EFFECTS)) == (code, [])


@pytest.mark.parametrize(("call", "code"), [("flush", "PendingRollbackError"), ("commit", "ROLLED_BACK")])
def test_an_error_that_sqlalchemy_remembers_is_the_handlers(
    server: Server, rail_database_url: str, name: str, call: str, code: str
) -> None:
    def work(db: Session, task: Task) -> None:
        db.execute(text("ALTER TABLE effects ADD CHECK (key <> 'wrong')"))
        db.add(Effect(key="wrong"))
        with contextlib.suppress(exc.DBAPIError):
            db.flush() if call == "flush" else db.connection().commit()

    assert handled(server, name, rail_database_url, "psycopg", work).failure.code == code


@pytest.mark.parametrize("driver", BLOCKING)
def test_a_step_and_its_undo(server: Server, client: Client, rail_database_url: str, name: str, driver: str) -> None:
    steps = f"[{{ name: a, queue: {name}, undo: {name}.undo }}, {{ name: b, signal: true, status: DONE }}]"
    server.apply(f"saga: {name}\ndeadline: 1h\nsteps: {steps}")
    engine = create_engine(url_of(rail_database_url, driver), isolation_level="SERIALIZABLE")
    participant, sagas = client.participant(SQLAlchemyInbox(sessionmaker(engine))), client.saga(name)

    @participant.step(name, transaction=True)
    def step(input: object, call: Call, db: Session) -> str:
        with db.begin():
            db.add(Effect(key=db.scalar(text("SHOW transaction_isolation"))))
        sagas.cancel("é")
        return "shelf 7"

    @participant.undo(f"{name}.undo", transaction=True)
    def undo(input: object, call: Call, db: Session) -> None:
        db.add(Effect(key=call.own_output(str)))

    with participant:
        sagas.start("é", {})
        assert sagas.wait("é").phase == "compensated"
    engine.dispose()
    assert column(rail_database_url, EFFECTS) == ["serializable", "shelf 7"]


def test_a_handler_must_fit_its_sessions(client: Client) -> None:
    with pytest.raises(TypeError, match="an inbox with a sessionmaker"):
        client.queue("q").worker(lambda body, task, db: None, inbox=SQLAlchemyInbox(async_sessionmaker()))


def closes_with_a_new_object(db: Session) -> None:
    with db:
        db.add(Effect(key="lost"))


def closes_with_a_changed_object(db: Session) -> None:
    with db:
        effect = db.scalars(select(Effect)).one()
        effect.key = "lost"


def closes_after_a_statement(db: Session) -> None:
    with db, db.begin_nested():
        db.execute(text("WITH added AS (INSERT INTO effects VALUES ('lost') RETURNING 1) SELECT * FROM added"))


def resets(db: Session) -> None:
    db.add(Effect(key="lost"))
    db.reset()


def rolls_back(db: Session) -> None:
    db.add(Effect(key="lost"))
    try:
        db.execute(text("SELECT 1 / 0"))
    except exc.DBAPIError:
        db.rollback()
    db.commit()


def goes_on_without_a_connection(db: Session) -> None:
    db.connection().close()
    db.execute(text("SELECT 1"))


@pytest.mark.parametrize("driver", ["psycopg2", "asyncpg"])
@pytest.mark.parametrize(
    ("then", "cause"),
    [
        (closes_with_a_new_object, "closed its session"),
        (closes_with_a_changed_object, "closed its session"),
        (closes_after_a_statement, "closed its session"),
        (resets, "closed its session"),
        (rolls_back, "begin_nested()"),
        (lambda db: db.connection().close(), "leaves its connection open"),
        (lambda db: db.connection().connection.close(), "leaves its connection open"),
        (lambda db: db.connection() and db.invalidate(), "leaves its connection open"),
        (goes_on_without_a_connection, "leaves its connection open"),
    ],
)
def test_a_handler_that_discards_its_changes_fails(
    server: Server, rail_database_url: str, name: str, driver: str, then: Callable[[Session], object], cause: str
) -> None:
    def work(db: Session, task: Task) -> None:
        db.add(Effect(key="committed"))
        db.commit()
        then(db)

    failure = handled(server, name, rail_database_url, driver, work).failure
    assert (failure.code, column(rail_database_url, EFFECTS)) == ("ROLLED_BACK", [])
    assert cause in failure.text


@each_driver
def test_savepoints_and_a_close_that_loses_nothing_succeed(
    server: Server, rail_database_url: str, name: str, driver: str
) -> None:
    def work(db: Session, task: Task) -> None:
        with db:
            db.add(effect := Effect(key="kept"))
            with contextlib.suppress(exc.DBAPIError), db.begin_nested():
                db.add(Effect(key="dropped"))
                db.execute(select(Effect).where(text("1 / 0 = 1")))
            db.commit()
            db.refresh(effect)

    assert handled(server, name, rail_database_url, driver, work, close_resets_only=False).failure is None
    assert column(rail_database_url, EFFECTS) == ["kept"]


@each_driver
def test_an_outage_stays_one_if_the_handler_cleans_up(
    server: Server, client: Client, rail_database_url: str, name: str, driver: str, caplog: pytest.LogCaptureFixture
) -> None:
    def work(db: Session, task: Task) -> None:
        client.outbox(db).queue("mail").send(1)
        client.outbox(db.connection()).queue("mail").send(1)
        if task.receive_count == 1:
            with db, contextlib.suppress(exc.DBAPIError):
                db.execute(text("SELECT pg_terminate_backend(pg_backend_pid())"))

    assert handled(server, name, rail_database_url, driver, work).failure is None
    assert stats(server, name)["failed"] == 0 and "outbox calls are lost" not in caplog.text


def test_a_step_that_closes_its_session_is_not_done(server: Server, rail_database_url: str, name: str) -> None:
    async def step(input: object, call: Call, db: Any) -> None:
        async with db:
            db.add(Effect(key=f"attempt {call.task.receive_count}"))
            if call.task.receive_count > 1:
                await db.commit()

    async def main() -> None:
        client, engine = server.async_client(), create_async_engine(url_of(rail_database_url, "asyncpg"))
        participant = client.participant(SQLAlchemyInbox(async_sessionmaker(engine)))
        participant.step(name, transaction=True)(step)
        async with participant:
            await client.saga(name).start("1", {})
            assert (await client.saga(name).wait("1")).phase == "completed"
        await engine.dispose()

    server.apply(f"saga: {name}\ndeadline: 1h\nsteps: [{{ name: a, queue: {name}, retry: {{ backoff_base: 1ms }} }}]")
    asyncio.run(main())
    assert (column(rail_database_url, EFFECTS), stats(server, name)["failed"]) == (["attempt 2"], 1)


def lost(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.args[0] for record in caplog.records if "outbox calls are lost" in record.message]


@pytest.mark.parametrize("kind", ["session", "connection"])
def test_a_call_that_nobody_commits_is_logged(
    rail_database_url: str, dead_address: str, kind: str, caplog: pytest.LogCaptureFixture
) -> None:
    client, engine = Client(dead_address), create_engine(url_of(rail_database_url, "psycopg2"))
    connect = sessionmaker(engine) if kind == "session" else engine.connect
    with connect() as db:
        with contextlib.suppress(KeyError), db.begin():
            client.outbox(db).saga("order").start("raised", {})
            raise KeyError
        for end in (db.rollback, db.commit):
            client.outbox(db).saga("order").start(end.__name__, {})
            end()
        with db.begin_nested():
            client.outbox(db).saga("order").start("closed", {})
        db.begin_nested().rollback()
    assert lost(caplog) == ["`start order` for 'closed'"]
    client.outbox(connect()).queue("mail").send("never closed")
    gc.collect()
    engine.dispose()
    assert (lost(caplog)[1:], column(rail_database_url, GROUPS)) == (["`send mail`"], ["commit"])


@pytest.mark.parametrize("kind", ["session", "connection"])
def test_a_call_that_nobody_commits_is_logged_with_asyncio(
    rail_database_url: str, dead_address: str, kind: str, caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        client, engine = AsyncClient(dead_address), create_async_engine(url_of(rail_database_url, "asyncpg"))
        async with async_sessionmaker(engine)() if kind == "session" else engine.connect() as db:
            for end in (db.rollback, db.commit):
                await client.outbox(db).saga("order").start(end.__name__, {})
                await end()
            await db.execute(text(EFFECTS))
            await client.outbox(db).saga("order").start("closed", {})
        assert lost(caplog) == ["`start order` for 'closed'"]
        await engine.dispose()

    asyncio.run(main())
    assert column(rail_database_url, GROUPS) == ["commit"]


def test_handlers_leave_a_part_of_the_pool(server: Server, name: str, rail_database_url: str) -> None:
    begun, gate = [], asyncio.Event()

    async def handle(body: object, task: Task, db: Any) -> None:
        begun.append(body)
        await gate.wait()

    async def main() -> None:
        engine = create_async_engine(url_of(rail_database_url, "asyncpg"), pool_size=2, max_overflow=1)
        queue = server.async_client().queue(name)
        first, second = (queue.worker(handle, inbox=SQLAlchemyInbox(async_sessionmaker(engine))) for _ in range(2))
        async with first, second:
            await queue.send_many(range(10))
            await asyncio.to_thread(until, lambda: len(begun) >= 2)
            async with engine.connect():
                assert len(begun) == 2
            gate.set()
            await asyncio.to_thread(until, lambda: len(begun) == 10)
        await engine.dispose()

    asyncio.run(main())


@pytest.mark.parametrize("driver", FOR_ASYNCIO)
def test_a_timeout_cancels_the_flush(server: Server, name: str, rail_database_url: str, driver: str) -> None:
    async def handle(body: object, task: Task, db: Any) -> None:
        db.add(Effect(key="waits"))

    def waits() -> bool:
        return bool(column(rail_database_url, "SELECT 1 FROM pg_locks WHERE relation = 'effects'::regclass AND NOT granted"))

    async def main() -> None:
        engine = create_async_engine(url_of(rail_database_url, driver))
        queue = server.async_client().queue(name)
        await queue.send(1, max_attempts=1)
        async with queue.worker(handle, inbox=SQLAlchemyInbox(async_sessionmaker(engine)), timeout=3):
            await asyncio.to_thread(until, lambda: stats(server, name)["failed"] and not waits())
        await engine.dispose()

    with psycopg.connect(rail_database_url) as other:
        other.execute("LOCK TABLE effects")
        asyncio.run(main())
