"""Writes a row of the outbox in the transaction that a program has. It imports no library that the program has not.

With psycopg and Django, a transaction must have begun. SQLAlchemy begins one at any use, even a read after a commit, so that
would prove nothing there: instead, a row that nobody commits or rolls back is logged.
"""

import contextlib
import contextvars
import inspect
import sys
import traceback
import weakref
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import Any, Protocol

from . import _causes, _dual_write
from ._rows import OutboxRow

_INSERT = "INSERT INTO ticketrail_outbox ({}, created_at) VALUES ({}, clock_timestamp())"
_COLUMNS = ", ".join(OutboxRow._fields)
_POSITIONAL = _INSERT.format(_COLUMNS, "%s, %s, %s, %s")
_NAMED = _INSERT.format(_COLUMNS, ", ".join(f":{column}" for column in OutboxRow._fields))
# psycopg2 and asyncpg do not see a COMMIT or a ROLLBACK that was sent as SQL, and would commit the row at once. These fail then.
_PROBE = ("SAVEPOINT ticketrail_outbox", "RELEASE ticketrail_outbox")
_NO_TRANSACTION = "25P01"
_UNDEFINED_TABLE = "42P01"
_in_run_handler = contextvars.ContextVar("ticketrail_in_run_handler", default=False)
# The blocks of a TestCase in which a request has started, and has not finished.
blocks_around_request: weakref.WeakSet[Any] = weakref.WeakSet()


class OutboxAdapter(Protocol):
    """What `Client.outbox` needs of the transaction of another driver."""

    def insert_outbox_row(self, row: OutboxRow) -> None:
        """Inserts the row. Raises if the transaction is not open, as a `SAVEPOINT` does even after a `ROLLBACK` in SQL."""


class AsyncOutboxAdapter(Protocol):
    """`OutboxAdapter` for `AsyncClient.outbox`."""

    async def insert_outbox_row(self, row: OutboxRow) -> None:
        """Inserts the row. Raises if the transaction is not open."""


def _is(value: object, module: str, *names: str) -> bool:
    return module in sys.modules and isinstance(value, tuple(getattr(sys.modules[module], name) for name in names))


def _require_open(is_open: object, how: str) -> None:
    if not is_open:
        raise RuntimeError(f"expected an open transaction for the outbox, but there is none; make the call inside `{how}`")


def _psycopg_statements(given: Any, row: OutboxRow) -> Iterator[Any]:
    """Yields what each `execute` returns."""
    psycopg = sys.modules["psycopg"]
    is_block = isinstance(given, psycopg.Transaction | psycopg.AsyncTransaction)
    connection = given.connection if is_block else given
    # A block has a status since psycopg 3.3.
    has_ended = is_block and getattr(given, "status", "active") != "active"
    is_idle = connection.info.transaction_status == psycopg.pq.TransactionStatus.IDLE
    _require_open(not (has_ended or is_idle or connection.closed), "connection.transaction()")
    # Not the connection's own kind of cursor, which may have other placeholders.
    cursor = psycopg.AsyncCursor if isinstance(connection, psycopg.AsyncConnection) else psycopg.Cursor
    # In a pipeline, the status lags behind the statements.
    for statement in _PROBE if connection.pgconn.pipeline_status else ():
        yield cursor(connection).execute(statement, prepare=False)
    yield cursor(connection).execute(_POSITIONAL, row, prepare=False)


async def _psycopg_async(given: Any, row: OutboxRow) -> None:
    for executing in _psycopg_statements(given, row):
        await executing


@contextlib.contextmanager
def suggesting_migrate() -> Iterator[None]:
    """For Django's statements on our tables. The error keeps its type and its cause."""
    try:
        yield
    except Exception as error:
        if _causes.sqlstate(error.__cause__) == _UNDEFINED_TABLE:
            advice = 'run `manage.py migrate`, with "ticketrail_client.django" in INSTALLED_APPS'
            error.args = (f"{str(error).splitlines()[0]}; {advice}",)
        raise


@contextlib.contextmanager
def _probing() -> Iterator[None]:
    try:
        yield
    except Exception as error:
        if _causes.sqlstate(error.__cause__) == _NO_TRANSACTION:
            raise RuntimeError(
                "expected an open transaction for the outbox, but a COMMIT or ROLLBACK in SQL has ended it"
            ) from error
        raise


def insert_with_django(connection: Any, row: OutboxRow) -> None:
    _require_open(is_open_in_django(connection), f"transaction.atomic(using={connection.alias!r})")
    with suggesting_migrate(), connection.cursor() as cursor:
        connection.validate_no_broken_transaction()
        # On the driver's cursor, so that a test's `assertNumQueries` counts only the row.
        with _probing(), connection.wrap_database_errors:
            for statement in _PROBE:
                cursor.cursor.execute(statement)
        cursor.execute(_POSITIONAL, row)


@contextlib.contextmanager
def counting_test_transaction() -> Iterator[None]:
    """For `run_handler`, where the transaction of Django's TestCase stands for the one that an inbox gives a handler."""
    token = _in_run_handler.set(True)
    try:
        yield
    finally:
        _in_run_handler.reset(token)


def is_open_in_django(connection: Any) -> bool:
    if not connection.in_atomic_block:
        return not connection.get_autocommit()
    # `commit_on_exit` is false if autocommit was off before the outermost block.
    if _dual_write.is_in_atomic(connection) or not connection.commit_on_exit:
        return True
    # A TestCase's block stands for that of an inbox, or of a view that is called directly. A request has Django's own.
    return _in_run_handler.get() or (connection.settings_dict["ATOMIC_REQUESTS"] and not _is_in_request(connection))


def _is_in_request(connection: Any) -> bool:
    """A request never finishes if nobody reads its streamed response, so Django must also be at work on it."""
    if not any(block in blocks_around_request for block in connection.atomic_blocks):
        return False
    modules = (frame.f_globals.get("__name__", "") for frame, _ in traceback.walk_stack(None))
    if any(module.startswith(("django.core.handlers.", "django.test.client")) for module in modules):
        return True
    # The async client is on another thread's stack. It listens to this signal until it has the response.
    return bool(sys.modules["django.test.signals"].template_rendered.has_listeners())


def require_no_autocommit(connection: Any) -> None:
    """With the isolation level AUTOCOMMIT, SQLAlchemy's `begin` begins nothing."""
    if getattr(connection.connection.dbapi_connection, "autocommit", False):
        raise RuntimeError("expected a connection with transactions, but its isolation level is AUTOCOMMIT")


def _sqlalchemy(given: Any, row: OutboxRow) -> None:
    from ._sqlalchemy_ends import expect_commit

    connection = given.connection() if _is(given, "sqlalchemy.orm", "Session") else given
    require_no_autocommit(connection)
    with _probing():
        for statement in _PROBE:
            connection.exec_driver_sql(statement)
    connection.execute(sys.modules["sqlalchemy"].text(_NAMED), row._asdict())
    expect_commit(given, row)


def _unknown(given: object, expected: str, other: str) -> TypeError:
    return TypeError(f"expected {expected}, or an adapter, but got a {type(given).__name__}; {other}")


def blocking(given: Any) -> Callable[[OutboxRow], object]:
    if _is(given, "psycopg", "Connection", "Transaction"):
        return lambda row: list(_psycopg_statements(given, row))
    if _is(given, "django.db.backends.base.base", "BaseDatabaseWrapper") or _is(
        given, "django.utils.connection", "ConnectionProxy"
    ):
        return partial(insert_with_django, given)
    if _is(given, "sqlalchemy.orm", "scoped_session"):
        return partial(_sqlalchemy, given())
    if _is(given, "sqlalchemy.orm", "Session") or _is(given, "sqlalchemy", "Connection"):
        return partial(_sqlalchemy, given)
    if not hasattr(given, "insert_outbox_row") or inspect.iscoroutinefunction(given.insert_outbox_row):
        expected = "a connection of psycopg, Django or SQLAlchemy, a Session"
        raise _unknown(given, expected, "those for asyncio go to AsyncClient.outbox")
    return partial(_adapted, given)


def _adapted(adapter: Any, row: OutboxRow) -> None:
    if inspect.isawaitable(adapter.insert_outbox_row(row)):
        raise TypeError("expected an adapter that inserts the row, but it returned an awaitable; use AsyncClient.outbox")


def for_asyncio(given: Any) -> Callable[[OutboxRow], Awaitable[object]]:
    if _is(given, "psycopg", "AsyncConnection", "AsyncTransaction"):
        return partial(_psycopg_async, given)
    if _is(given, "sqlalchemy.ext.asyncio", "async_scoped_session"):
        return partial(given().run_sync, _sqlalchemy)
    if _is(given, "sqlalchemy.ext.asyncio", "AsyncSession", "AsyncConnection"):
        return partial(given.run_sync, _sqlalchemy)
    if not inspect.iscoroutinefunction(getattr(given, "insert_outbox_row", None)):
        expected = "an AsyncConnection of psycopg or SQLAlchemy, an AsyncSession"
        raise _unknown(given, expected, "blocking ones go to Client.outbox")
    adapter: AsyncOutboxAdapter = given
    return adapter.insert_outbox_row
