"""The table of transactions, for Django and SQLAlchemy."""

import asyncio
import contextlib
import functools
from collections.abc import Iterator
from typing import Any

import pytest
from django.db import connection, connections, transaction
from sqlalchemy import create_engine, text
from sqlalchemy.ext.asyncio import create_async_engine
from sqlalchemy.orm import Session, sessionmaker

from shop.models import LedgerEntry
from support import column
from test_transactions import (  # noqa: F401
    EFFECTS,
    GROUPS,
    each_place,
    test_a_timeout_is_kept,
    test_no_row_outlives_an_ended_transaction,
    test_nothing_is_written_in_a_read_only_transaction,
    test_savepoints_are_kept,
    test_the_inbox_itself_reads_committed,
    test_the_isolation_level_is_kept,
)
from test_transactions import test_a_call_follows_the_transaction_that_it_is_given as follows_its_transaction
from ticketrail_client import AsyncClient, Client, Inbox, Outbox
from ticketrail_client.django import DjangoInbox, _databases, outbox
from ticketrail_client.django.testing import _url
from ticketrail_client.sqlalchemy import SQLAlchemyInbox
from ticketrail_client.testing import Server
from transactions import Psycopg, first_attempt

pytestmark = pytest.mark.django_db(transaction=True, databases="__all__")
only_django = pytest.mark.parametrize("stack", ["django"], indirect=True)
only_sqlalchemy = pytest.mark.parametrize("stack", ["sqlalchemy+psycopg2"], indirect=True)


class Django(Psycopg):
    def __init__(self, client: Client, closing: contextlib.ExitStack) -> None:
        self.run(None, "DELETE FROM ticketrail_outbox; DROP TABLE IF EXISTS effects; CREATE TABLE effects (key text)")
        super().__init__(_url(connection), client, closing)
        closing.callback(connection.close)
        closing.callback(connection.settings_dict["OPTIONS"].clear)
        self._set(options=self.options)

    def _set(self, **options: object) -> None:
        connection.settings_dict["OPTIONS"].update(options)
        connection.close()

    def choose_serializable(self) -> None:
        self._set(isolation_level=connection.Database.IsolationLevel.SERIALIZABLE)

    def inbox(self) -> Inbox:
        return DjangoInbox()

    def transaction(self) -> Any:
        return transaction.atomic()

    def savepoint(self, db: Any) -> Any:
        return transaction.atomic()

    def run(self, db: Any, sql: str) -> Any:
        with connection.cursor() as cursor:
            cursor.execute(sql)
            return cursor.fetchone()[0] if cursor.description else None

    def outbox(self, db: Any) -> Outbox:
        return outbox()


class SQLAlchemy(Psycopg):
    handler_is_in_savepoint = True
    level = "READ COMMITTED"

    @functools.cached_property
    def engine(self) -> Any:
        engine = create_engine(self.engine_url, isolation_level=self.level, connect_args={"options": self.options})
        self.closing.callback(engine.dispose)
        return engine

    def __init__(self, url: str, driver: str, client: Client, closing: contextlib.ExitStack) -> None:
        super().__init__(url, client, closing)
        self.engine_url = url.replace("postgresql:", f"postgresql+{driver}:")

    def choose_serializable(self) -> None:
        self.level = "SERIALIZABLE"

    def inbox(self) -> Inbox:
        return SQLAlchemyInbox(sessionmaker(self.engine))

    def transaction(self) -> Any:
        return sessionmaker(self.engine).begin()

    def savepoint(self, db: Session) -> Any:
        return db.begin_nested()

    def run(self, db: Session, sql: str) -> Any:
        result = db.connection().execute(text(sql))
        return result.scalar() if result.returns_rows else None


@pytest.fixture(params=["django", "sqlalchemy+psycopg", "sqlalchemy+psycopg2"])
def stack(request: pytest.FixtureRequest, client: Client, transactional_db: None) -> Iterator[Psycopg]:
    with contextlib.ExitStack() as closing:
        if request.param == "django":
            yield Django(client, closing)
        else:
            yield SQLAlchemy(request.getfixturevalue("rail_database_url"), request.param.partition("+")[2], client, closing)


@each_place
@only_sqlalchemy
def test_a_call_follows_the_session_that_it_is_given(server: Server, name: str, stack: SQLAlchemy, place: str) -> None:
    follows_its_transaction(server, name, stack, place)


@only_sqlalchemy
def test_an_inbox_needs_one_engine_that_can_write(stack: SQLAlchemy) -> None:
    with pytest.raises(TypeError, match="exactly one engine"):
        SQLAlchemyInbox(sessionmaker(stack.engine, binds={object: stack.engine})).forget(0)
    with pytest.raises(TypeError, match="postgresql_readonly"):
        SQLAlchemyInbox(sessionmaker(stack.engine.execution_options(postgresql_readonly=True))).forget(0)


@pytest.mark.parametrize("end", ["ROLLBACK", "COMMIT"])
def test_asyncpg_refuses_an_ended_transaction(rail_database_url: str, dead_address: str, end: str) -> None:
    async def main() -> None:
        engine = create_async_engine(rail_database_url.replace("postgresql:", "postgresql+asyncpg:"))
        async with engine.connect() as db:
            await db.execute(text(end))
            with pytest.raises(RuntimeError, match="expected an open transaction"):
                await AsyncClient(dead_address).outbox(db).queue("mail").send(1)
        await engine.dispose()

    asyncio.run(main())
    assert column(rail_database_url, GROUPS) == []


@contextlib.contextmanager
def block(using: str, *, rolls_back: bool = False) -> Iterator[None]:
    with contextlib.suppress(KeyError), transaction.atomic(using):
        yield
        if rolls_back:
            raise KeyError


def send(group: str, using: str | None = None) -> None:
    outbox(using).queue("mail").send(1, group=group)


@only_django
def test_a_call_follows_the_block_of_another_database_inside_ours(stack: Django) -> None:
    with block("default"):
        with block("billing"):
            send("both commit")
            with block("billing", rolls_back=True):
                send("its savepoint rolls back")
        with block("billing", rolls_back=True):
            send("it rolls back")
            send("ours by name", "default")
    with block("billing"), block("default"), block("billing", rolls_back=True):
        send("its savepoint inside ours rolls back")
    with block("billing", rolls_back=True), block("default"):
        send("ours is the innermost")
    with block("default", rolls_back=True), block("billing"):
        send("ours rolls back")
    with block("billing"), pytest.raises(RuntimeError, match="using='default'"):
        send("ours is not open")
    assert column(stack.url, GROUPS) == ["both commit", "ours by name", "ours is the innermost"]


@each_place
@only_django
def test_a_handlers_writes_to_another_database_are_named(
    server: Server, name: str, stack: Django, place: str, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    def work(body: object, db: object) -> None:
        LedgerEntry.objects.create(kind="ours")
        LedgerEntry.objects.using("billing").count()
        assert "writes to the database" not in caplog.text
        with block("billing", rolls_back=True):
            LedgerEntry.objects.using("billing").create(kind="dropped")
            send("dropped")
        LedgerEntry.objects.using("billing").create(kind="kept")

    monkeypatch.setattr(_databases, "_warned", set())
    assert first_attempt(server, name, stack.inbox(), place, work) is None
    assert [LedgerEntry.objects.using(alias).get().kind for alias in connections] == ["ours", "kept"]
    assert (caplog.text.count("writes to the database 'billing'"), column(stack.url, GROUPS)) == (1, [])
