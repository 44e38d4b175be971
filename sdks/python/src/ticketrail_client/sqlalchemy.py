"""An inbox whose transactions are those of SQLAlchemy 2, blocking or with asyncio."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import re
from collections.abc import AsyncIterator, Sequence
from datetime import timedelta
from typing import Any

from sqlalchemy import exc, text
from sqlalchemy.orm import sessionmaker

from . import _adapters, _io
from ._sql_inbox import KEEP_MARKERS, SqlInbox
from ._sql_transaction import IN_FAILED_TRANSACTION, SILENCE, Transaction, outage, resolved

__all__ = ["SQLAlchemyInbox"]


class SQLAlchemyInbox(SqlInbox):
    """The inbox in the database of a `sessionmaker`, or of an `async_sessionmaker` for `async def` handlers.

    A handler in its transaction gets a session as `db`, which is committed with the inbox's record after the handler returns.
    The session's own `commit` and `rollback` only end a savepoint. Processed markers are kept for `keep_markers`.
    """

    def __init__(self, sessions: Any, *, keep_markers: float | timedelta = KEEP_MARKERS) -> None:
        super().__init__(keep_markers)
        if not hasattr(sessions, "kw"):
            raise TypeError(f"expected a sessionmaker or an async_sessionmaker, but got a {type(sessions).__name__}")
        self._sessions = sessions
        self._is_async = not isinstance(sessions, sessionmaker)

    def _require_support(self, is_async: bool) -> None:
        if is_async != self._is_async:
            needed, given = ("an async_sessionmaker", "async") if is_async else ("a sessionmaker", "blocking")
            raise TypeError(f"expected an inbox with {needed} for {given} code, but it has the other kind")

    @contextlib.asynccontextmanager
    async def _begin(self, idle: float, is_async: bool) -> AsyncIterator[Transaction]:
        # Only now, because `configure` may bind it late.
        engine = self._sessions.kw.get("bind")
        if not hasattr(engine, "connect") or self._sessions.kw.get("binds"):
            raise TypeError("expected a sessionmaker that is bound to exactly one engine, but it is not")
        try:
            connection = await resolved(engine.connect())
        except Exception as error:
            raise outage(error) from error
        session = self._sessions(bind=connection, join_transaction_mode="create_savepoint")
        db = _Transaction(connection, session, idle, is_async)
        try:
            await db.attempt(db.begin)
            yield db
            await db.commit(connection.commit)
        finally:
            session.info.pop(_adapters.COMMITTED_BY_INBOX, None)
            if db.met_outage:
                # It may lead to a former primary, which is read-only now.
                await db.roll_back(connection.invalidate)
            await db.roll_back(session.close, limit=SILENCE)
            await db.roll_back(connection.close, limit=SILENCE)


class _Transaction(Transaction):
    # asyncpg lets the errors of its socket through.
    errors = (exc.SQLAlchemyError, OSError)

    def __init__(self, connection: Any, session: Any, idle: float, is_async: bool) -> None:
        super().__init__(idle)
        self.db, self._connection = session, connection
        self._blocking = connection.sync_connection if is_async else connection
        self._loop = asyncio.get_running_loop() if is_async else None
        self.raw = self._blocking.connection.driver_connection

    async def begin(self) -> None:
        _adapters.require_no_autocommit(self._blocking)
        if self.db.get_bind() is not self._blocking:
            raise TypeError("expected a session that uses the connection which it is given, but its `get_bind` chooses another")
        self.db.info[_adapters.COMMITTED_BY_INBOX] = True
        await self.execute(self.settings, None)

    async def execute(self, sql: str, values: Sequence[object] | None) -> Any:
        numbers = itertools.count()
        statement = text(re.sub("%s", lambda _: f":v{next(numbers)}", sql))
        result = await resolved(self._connection.execute(statement, {f"v{n}": value for n, value in enumerate(values or ())}))
        return result.first() if result.returns_rows else None

    def is_broken(self) -> bool:
        return bool(self._blocking.invalidated)

    def sqlstate(self, error: BaseException | None) -> str:
        # SQLAlchemy refuses by itself to go on in a transaction that has failed.
        is_spoiled = isinstance(error, exc.InvalidRequestError) and not self.is_broken()
        return IN_FAILED_TRANSACTION if is_spoiled else super().sqlstate(error)

    def flush(self) -> object:
        return self.db.commit()

    def hang_up(self) -> None:
        if self._loop is not None and hasattr(self.raw, "terminate"):
            # asyncpg does not show its socket.
            _io.post(self._loop, self.raw.terminate)
        else:
            super().hang_up()
