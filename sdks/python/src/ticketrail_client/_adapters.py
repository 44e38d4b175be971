"""Writes a row of the outbox in the transaction that a program has. It imports no library that the program has not.

A transaction must have begun. Drivers would begin one by themselves, but after the caller's commit nobody would commit that.
"""

from __future__ import annotations

import inspect
import sys
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Protocol

from ._rows import OutboxRow

_INSERT = (
    "INSERT INTO ticketrail_outbox (queue, aggregate, type, body_bytes, created_at) VALUES ({}, {}, {}, {}, clock_timestamp())"
)
_POSITIONAL = _INSERT.format(*["%s"] * 4)
_NAMED = _INSERT.format(*(f":{column}" for column in OutboxRow._fields))
# In `Session.info`: the inbox commits this session.
COMMITTED_BY_INBOX = "ticketrail_inbox"


class OutboxAdapter(Protocol):
    """What `Client.outbox` needs of the transaction of another driver."""

    def insert_outbox_row(self, row: OutboxRow) -> None:
        """Inserts the row. Raises if the transaction is not open."""


class AsyncOutboxAdapter(Protocol):
    """`OutboxAdapter` for `AsyncClient.outbox`."""

    async def insert_outbox_row(self, row: OutboxRow) -> None:
        """Inserts the row. Raises if the transaction is not open."""


def _is(value: object, module: str, *names: str) -> bool:
    return module in sys.modules and isinstance(value, tuple(getattr(sys.modules[module], name) for name in names))


def _require_open(is_open: object, how: str) -> None:
    if not is_open:
        raise RuntimeError(f"expected an open transaction for the outbox, but there is none; make the call inside `{how}`")


def _psycopg(given: Any, row: OutboxRow) -> Any:
    psycopg = sys.modules["psycopg"]
    is_block = isinstance(given, psycopg.Transaction | psycopg.AsyncTransaction)
    connection = given.connection if is_block else given
    # A block has a status since psycopg 3.3.
    has_ended = is_block and getattr(given, "status", "active") != "active"
    is_idle = connection.info.transaction_status == psycopg.pq.TransactionStatus.IDLE
    _require_open(not (has_ended or is_idle or connection.closed), "connection.transaction()")
    # Not the connection's own kind of cursor, which may have other placeholders.
    cursor = psycopg.AsyncCursor if isinstance(connection, psycopg.AsyncConnection) else psycopg.Cursor
    return cursor(connection).execute(_POSITIONAL, row, prepare=False)


def _django(connection: Any, row: OutboxRow) -> None:
    _require_open(connection.in_atomic_block or not connection.get_autocommit(), "transaction.atomic()")
    with connection.cursor() as cursor:
        cursor.execute(_POSITIONAL, row)


def require_no_autocommit(connection: Any) -> None:
    """With the isolation level AUTOCOMMIT, SQLAlchemy's `begin` begins nothing."""
    if getattr(connection.connection.dbapi_connection, "autocommit", False):
        raise RuntimeError("expected a connection with transactions, but its isolation level is AUTOCOMMIT")


def _sqlalchemy(given: Any, row: OutboxRow) -> None:
    is_session = _is(given, "sqlalchemy.orm", "Session")
    _require_open(given.in_transaction() or (is_session and given.info.get(COMMITTED_BY_INBOX)), "begin()")
    connection = given.connection() if is_session else given
    require_no_autocommit(connection)
    connection.execute(sys.modules["sqlalchemy"].text(_NAMED), row._asdict())


def _unknown(given: object, expected: str, other: str) -> TypeError:
    return TypeError(f"expected {expected}, or an adapter, but got a {type(given).__name__}; {other}")


def blocking(given: Any) -> Callable[[OutboxRow], object]:
    if _is(given, "psycopg", "Connection", "Transaction"):
        return partial(_psycopg, given)
    if _is(given, "django.db.backends.base.base", "BaseDatabaseWrapper") or _is(
        given, "django.utils.connection", "ConnectionProxy"
    ):
        return partial(_django, given)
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
        return partial(_psycopg, given)
    if _is(given, "sqlalchemy.ext.asyncio", "async_scoped_session"):
        return partial(given().run_sync, _sqlalchemy)
    if _is(given, "sqlalchemy.ext.asyncio", "AsyncSession", "AsyncConnection"):
        return partial(given.run_sync, _sqlalchemy)
    if not inspect.iscoroutinefunction(getattr(given, "insert_outbox_row", None)):
        expected = "an AsyncConnection of psycopg or SQLAlchemy, an AsyncSession"
        raise _unknown(given, expected, "blocking ones go to Client.outbox")
    adapter: AsyncOutboxAdapter = given
    return adapter.insert_outbox_row
