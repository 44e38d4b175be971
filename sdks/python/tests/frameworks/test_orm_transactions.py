"""The table of transactions, for Django and SQLAlchemy."""

import asyncio
import contextlib
import functools
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from asgiref.sync import async_to_sync
from django import test
from django.db import connection, connections, transaction
from django.db.backends.signals import connection_created
from django.db.models.signals import post_delete
from django.http import HttpRequest, HttpResponse, StreamingHttpResponse
from django.urls import path
from sqlalchemy import create_engine, event, exc, text
from sqlalchemy.ext.asyncio import async_sessionmaker, create_async_engine
from sqlalchemy.orm import Session, sessionmaker

from shop.models import LedgerEntry
from support import column
from test_transactions import (  # noqa: F401
    EFFECTS,
    GROUPS,
    each_place,
    test_a_handlers_search_path_ends_with_it,
    test_a_table_lock_is_refused_at_repeatable_read,
    test_a_timeout_cancels_the_statement,
    test_a_timeout_is_kept,
    test_no_row_outlives_an_ended_transaction,
    test_nothing_is_written_in_a_read_only_transaction,
    test_savepoints_are_kept,
    test_the_inbox_itself_reads_committed,
    test_the_isolation_level_is_kept,
)
from test_transactions import test_a_call_follows_the_transaction_that_it_is_given as follows_its_transaction
from ticketrail_client import AsyncClient, Client, Inbox, Outbox, _io
from ticketrail_client._sql_transaction import resolved
from ticketrail_client.django import DjangoInbox, _databases, outbox
from ticketrail_client.django.testing import _url, running_server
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

    def choose(self, level: str) -> None:
        self._set(isolation_level=connection.Database.IsolationLevel[level.upper().replace(" ", "_")])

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

    def choose(self, level: str) -> None:
        self.level = level.upper()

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
def test_the_innermost_block_must_be_of_the_outboxs_database(stack: Django) -> None:
    refused = functools.partial(pytest.raises, RuntimeError, match="but it is of 'billing'")
    with block("default"):
        with block("billing", rolls_back=True):
            with refused():
                send("theirs is the innermost")
            send("ours by name", "default")
            with block("default"):
                send("ours is the innermost again")
            with refused():
                send("theirs is the innermost again")
        send("theirs has ended")
    with block("billing"), block("default"), block("billing"), refused():
        send("their savepoint is the innermost")
    with block("billing", rolls_back=True), block("default"):
        send("ours is inside theirs")
    with block("billing"), block("default", rolls_back=True):
        send("ours rolls back")
    with block("billing"), refused():
        send("ours is not open")
    assert column(stack.url, GROUPS) == [
        "ours by name",
        "ours is the innermost again",
        "theirs has ended",
        "ours is inside theirs",
    ]


@pytest.fixture(params=["wsgi", "asgi"])
def get(request: pytest.FixtureRequest, settings: Any) -> Callable[..., Any]:
    """Requests a view through Django's test client."""

    def get(view: Callable[..., Any], **arguments: object) -> Any:
        settings.ROOT_URLCONF = type("Urls", (), {"urlpatterns": [path("", view, arguments)]})
        return test.Client().get("/") if request.param == "wsgi" else async_to_sync(test.AsyncClient().get)("/")

    return get


@only_django
@pytest.mark.parametrize("order", [("default", "billing"), ("billing", "default")])
def test_atomic_requests_work_in_any_order(
    stack: Django, monkeypatch: pytest.MonkeyPatch, order: tuple[str, str], get: Callable[..., Any]
) -> None:
    def view(request: HttpRequest, fails: bool) -> HttpResponse:
        send(f"fails: {fails}")
        with block("billing"), pytest.raises(RuntimeError, match="but it is of 'billing'"):
            send("in a block of the view")
        if fails:
            raise KeyError
        return HttpResponse()

    for alias in order:
        monkeypatch.setitem(connections[alias].settings_dict, "ATOMIC_REQUESTS", True)
    monkeypatch.setattr(connections, "settings", {alias: connections[alias].settings_dict for alias in order})
    get(view, fails=False)
    with pytest.raises(KeyError):
        get(view, fails=True)
    assert column(stack.url, GROUPS) == ["fails: False"]


@only_django
def test_a_programs_decorator_is_not_taken_for_atomic_requests(
    stack: Django, monkeypatch: pytest.MonkeyPatch, get: Callable[..., Any]
) -> None:
    def charge(request: HttpRequest) -> HttpResponse:
        send("in their block")
        return HttpResponse()

    def with_helper(request: HttpRequest) -> HttpResponse:
        return transaction.atomic("billing")(charge)(request)

    for alias in connections:
        monkeypatch.setitem(connections[alias].settings_dict, "ATOMIC_REQUESTS", True)
    exempt = transaction.non_atomic_requests("billing")
    for view in (exempt(transaction.atomic("billing")(charge)), exempt(with_helper), transaction.atomic("billing")(charge)):
        with pytest.raises(RuntimeError, match="but it is of 'billing'"):
            get(view)
    assert column(stack.url, GROUPS) == []


@pytest.mark.django_db(databases="__all__")
def test_the_transaction_of_a_test_does_not_count_in_a_request(monkeypatch: pytest.MonkeyPatch, get: Callable[..., Any]) -> None:
    def view(request: HttpRequest) -> HttpResponse:
        send("from a view")
        return HttpResponse()

    monkeypatch.setitem(connection.settings_dict, "ATOMIC_REQUESTS", True)
    assert get(view).status_code == 200
    with pytest.raises(RuntimeError, match=r"transaction\.atomic"):
        get(transaction.non_atomic_requests(lambda request: view(request)))
    assert view(HttpRequest()).status_code == 200


@pytest.mark.django_db(databases="__all__")
def test_an_unread_streamed_response_leaves_no_request_open(monkeypatch: pytest.MonkeyPatch, get: Callable[..., Any]) -> None:
    def chunks() -> Iterator[str]:
        send("after the view's transaction")
        yield "chunk"

    monkeypatch.setitem(connection.settings_dict, "ATOMIC_REQUESTS", True)
    response = get(lambda request: StreamingHttpResponse(chunks()))
    send("as from a view that is called directly")
    with pytest.raises(RuntimeError, match=r"transaction\.atomic"):
        response.getvalue()


@only_django
def test_a_block_leaves_its_callers_locals_alone(stack: Django) -> None:
    def create(email: str) -> dict[str, Any]:
        fields = locals()
        fields["email"] = email.lower()
        with transaction.atomic():
            explicit.__enter__()
            explicit.__exit__(None, None, None)
            return dict(fields)

    explicit = transaction.atomic()
    assert create("A@example.com") == {"email": "a@example.com", "explicit": explicit}


@only_django
def test_a_library_may_wrap_the_entry_of_a_block(stack: Django, monkeypatch: pytest.MonkeyPatch) -> None:
    def named(self: transaction.Atomic) -> None:
        enter(self)

    def receiver(**_: object) -> None:
        send("in Django's block")

    enter = transaction.Atomic.__enter__
    monkeypatch.setattr(transaction.Atomic, "__enter__", lambda *arguments: named(*arguments))
    with block("default"):
        # Deleting opens a block of Django's own, and sends this signal in it.
        entry = LedgerEntry.objects.using("billing").create(kind="paid")
        post_delete.connect(receiver, LedgerEntry)
        try:
            entry.delete()
        finally:
            post_delete.disconnect(receiver, LedgerEntry)
        with block("billing"), pytest.raises(RuntimeError, match="but it is of 'billing'"):
            send("in the program's block")
    assert column(stack.url, GROUPS) == ["in Django's block"]


@only_django
def test_atomic_requests_excuse_no_block_outside_a_request(stack: Django, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(connections["billing"].settings_dict, "ATOMIC_REQUESTS", True)
    with block("default"):
        with block("billing"), pytest.raises(RuntimeError, match="but it is of 'billing'"):
            send("in a block")
        with pytest.raises(RuntimeError, match="but it is of 'billing'"):
            transaction.atomic("billing")(send)("in a decorated function")
    assert column(stack.url, GROUPS) == []


@only_django
def test_the_inbox_removes_only_its_own_execute_wrapper(stack: Django) -> None:
    def theirs(execute: Any, *arguments: object) -> object:
        return execute(*arguments)

    def install(connection: Any, **_: object) -> None:
        if connection is billing:
            connection.execute_wrappers.append(theirs)

    async def handle() -> None:
        async with DjangoInbox()._begin(60, False, for_handler=True):
            LedgerEntry.objects.using("billing").count()

    billing = connections["billing"]
    billing.close()
    stack.closing.callback(billing.execute_wrappers.clear)
    connection_created.connect(install)
    stack.closing.callback(connection_created.disconnect, install)
    _io.drive(handle())
    assert billing.execute_wrappers == [theirs]


@only_sqlalchemy
def test_a_call_after_a_sessions_block_is_in_its_next_transaction(stack: SQLAlchemy) -> None:
    def outbox_after_block(**options: bool) -> tuple[Session, Outbox]:
        with sessionmaker(stack.engine, **options).begin() as db:
            return db, stack.outbox(db)

    db, kept = outbox_after_block()
    for end in (db.rollback, db.commit):
        kept.queue("mail").send(1, group=end.__name__)
        end()
    for option in ("close_resets_only", "autobegin"):
        with pytest.raises(exc.InvalidRequestError):
            outbox_after_block(**{option: False})[1].queue("mail").send(1, group=option)
    assert column(stack.url, GROUPS) == ["commit"]


@only_django
def test_every_statement_can_be_prepared(server: Server, name: str, stack: Django) -> None:
    stack._set(server_side_binding=True, prepare_threshold=0)
    assert DjangoInbox().forget(1_000) == 0
    assert first_attempt(server, name, stack.inbox(), "step", lambda body, db: send("prepared")) is None
    assert column(stack.url, GROUPS) == ["prepared"]
    with running_server(workers=False):
        assert column(stack.url, GROUPS) == []


async def levels(inbox: Any, is_async: bool = False) -> list[str]:
    """Of a transaction of the inbox's own, and then of a handler's."""
    found = []
    for for_handler in (False, True):
        async with inbox._begin(60, is_async, for_handler=for_handler) as db:
            found.append((await db.run("SHOW transaction_isolation"))[0])
    return found


@only_django
def test_an_execute_wrapper_may_run_a_query_first(stack: Django) -> None:
    def query_first(execute: Any, sql: str, params: object, many: bool, context: Any) -> object:
        context["cursor"].cursor.execute("SELECT 1")
        return execute(sql, params, many, context)

    stack.choose("serializable")
    with connection.execute_wrapper(query_first):
        assert _io.drive(levels(DjangoInbox())) == ["read committed", "serializable"]


@pytest.mark.parametrize("driver", ["psycopg", "psycopg2", "asyncpg"])
def test_listeners_keep_their_isolation_level(rail_database_url: str, driver: str) -> None:
    def choose(raw: Any, _: object) -> None:
        raw.cursor().execute("SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL SERIALIZABLE")
        raw.commit()

    queries = {
        "close": lambda *_: None,
        "checkout": lambda raw, *_: raw.cursor().execute("SELECT 1"),
        "engine_connect": lambda db: db.scalar(text("SELECT 1")),
        "begin": lambda db: db.connection.cursor().execute("SELECT 1"),
        "before_cursor_execute": lambda db, *_: db.connection.cursor().execute("SELECT 1"),
    }

    async def levels_with(listened: str) -> list[str]:
        is_async = driver == "asyncpg"
        url = rail_database_url.replace("postgresql:", f"postgresql+{driver}:")
        engine = (create_async_engine if is_async else create_engine)(url, pool_size=1)
        blocking = engine.sync_engine if is_async else engine
        event.listen(blocking, "connect", choose)
        event.listen(blocking, listened, queries[listened])
        try:
            return await levels(SQLAlchemyInbox((async_sessionmaker if is_async else sessionmaker)(engine)), is_async)
        finally:
            await resolved(engine.dispose())

    expected = {listened: ["serializable"] * 2 for listened in queries} | {"close": ["read committed", "serializable"]}
    assert {listened: asyncio.run(levels_with(listened)) for listened in queries} == expected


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
            with pytest.raises(RuntimeError, match="but it is of 'billing'"):
                send("refused")
        LedgerEntry.objects.using("billing").create(kind="kept")

    monkeypatch.setattr(_databases, "_warned", set())
    assert first_attempt(server, name, stack.inbox(), place, work) is None
    assert [LedgerEntry.objects.using(alias).get().kind for alias in connections] == ["ours", "kept"]
    assert (caplog.text.count("writes to the database 'billing'"), column(stack.url, GROUPS)) == (1, [])
