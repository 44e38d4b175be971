"""An inbox whose transactions are those of SQLAlchemy 2, blocking or with asyncio."""

import asyncio
import contextlib
import itertools
import re
from collections.abc import AsyncIterator, Sequence
from datetime import timedelta
from functools import partial
from typing import Any

from sqlalchemy import QueuePool, exc, text
from sqlalchemy.orm import sessionmaker

from . import _adapters, _io, _sqlalchemy_ends
from ._budget import PoolLimit, shared_with_application
from ._errors import RetryError
from ._sql_inbox import KEEP_MARKERS, SqlInbox
from ._sql_transaction import IN_FAILED_TRANSACTION, READ_COMMITTED, SILENCE, Transaction, outage, resolved

__all__ = ["SQLAlchemyInbox"]

# The transaction holds the lock of its own id, and so does each open savepoint in which something was written.
_HAS_WRITTEN = "SELECT count(*) > 1 FROM pg_locks WHERE locktype = 'transactionid' AND pid = pg_backend_pid()"
_LEVEL_IS_FIXED = "25001"
_DISCARDED = {
    "rollback": "expected a handler that keeps its changes, but its session was rolled back; "
    "put a statement that may fail into `begin_nested()`",
    "close": "expected a handler that keeps its changes, but it has closed its session before a commit, which discards them; "
    "remove `close()` or `with db`, or commit first",
}


class SQLAlchemyInbox(SqlInbox):
    """The inbox in the database of a `sessionmaker`, or of an `async_sessionmaker` for `async def` handlers.

    A handler in its transaction gets a session as `db`, which is committed with the inbox's record after the handler returns.
    The session's own `commit` only ends a savepoint. Its `rollback`, or a `close` that discards changes, fails the attempt with
    `ROLLED_BACK`. Processed markers are kept for `keep_markers`.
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

    def _pool_limit(self, is_async: bool) -> PoolLimit | None:
        pool = getattr(self._sessions.kw.get("bind"), "pool", None)
        if not isinstance(pool, QueuePool) or pool.size() == 0 or (overflow := getattr(pool, "_max_overflow", -1)) < 0:
            return None
        return shared_with_application(pool, pool.size() + overflow)

    @contextlib.asynccontextmanager
    async def _begin(self, idle: float, is_async: bool, *, for_handler: bool = False) -> AsyncIterator[Transaction]:
        # Only now, because `configure` may bind it late.
        engine = self._sessions.kw.get("bind")
        if not hasattr(engine, "connect") or self._sessions.kw.get("binds"):
            raise TypeError("expected a sessionmaker that is bound to exactly one engine, but it is not")
        if engine.get_execution_options().get("postgresql_readonly"):
            raise TypeError("expected an engine that can write the inbox, but it has `postgresql_readonly`")
        try:
            connection = await resolved(engine.connect())
        except Exception as error:
            raise outage(error) from error
        session = self._sessions(bind=connection, join_transaction_mode="create_savepoint")
        db = _Transaction(connection, session, idle, is_async)
        try:
            await db.attempt(partial(db.begin, for_handler))
            yield db
            await db.commit(connection.commit)
        finally:
            db.stop_watching()
            if db.met_outage:
                # It may lead to a former primary, which is read-only now.
                await db.roll_back(connection.invalidate)
            await db.roll_back(session.close, limit=SILENCE)
            await db.roll_back(connection.close, limit=SILENCE)


def _is_idle(raw: Any) -> bool:
    """Whether the driver is known to have sent no BEGIN. The first way is asyncpg's, the second that of psycopg and psycopg2."""
    if hasattr(raw, "is_in_transaction"):
        return not raw.is_in_transaction()
    return getattr(getattr(raw, "info", None), "transaction_status", None) == 0


class _Transaction(Transaction):
    # asyncpg lets the errors of its socket through.
    errors = (exc.SQLAlchemyError, OSError)

    def __init__(self, connection: Any, session: Any, idle: float, is_async: bool) -> None:
        super().__init__(idle)
        self.db, self._connection = session, connection
        self._blocking = connection.sync_connection if is_async else connection
        self._loop = asyncio.get_running_loop() if is_async else None
        self.raw = self._blocking.connection.driver_connection
        self._session = session.sync_session if is_async else session
        self._is_watching = True
        self._is_invalidated = self._closes_clean = False
        self._discarded_by: str | None = None

    async def begin(self, for_handler: bool) -> None:
        _adapters.require_no_autocommit(self._blocking)
        if self.db.get_bind() is not self._blocking:
            raise TypeError("expected a session that uses the connection which it is given, but its `get_bind` chooses another")
        if not for_handler:
            await self._read_committed()
        _sqlalchemy_ends.leave_to_inbox(self._session)
        _sqlalchemy_ends.leave_to_inbox(self._blocking)
        _sqlalchemy_ends.on_end(self._session, self._after_end)
        _sqlalchemy_ends.before(self._session, "close", self._before_close)
        _sqlalchemy_ends.before(self._blocking, "invalidate", self._before_invalidate)
        await self.execute(self.settings, None)

    async def _read_committed(self) -> None:
        """If a listener has run a query, the transaction keeps the program's level.

        Not with the option `isolation_level`, after which SQLAlchemy resets the connection to a level that may not be its own.
        """
        if not self._blocking.in_transaction():
            await resolved(self._connection.begin())
        if not _is_idle(self.raw):
            return
        try:
            await self.execute(READ_COMMITTED, None)
        except exc.DBAPIError as error:
            if self.sqlstate(error) != _LEVEL_IS_FIXED:
                raise
            # A listener runs its query before each statement, so it will do so again.
            await resolved(self._connection.rollback())

    def stop_watching(self) -> None:
        self._is_watching = False
        # A handler may have kept it.
        _sqlalchemy_ends.take_from_inbox(self._session)

    def _before_close(self) -> None:
        """A session that has only read since its last commit, as for a `refresh`, loses nothing."""
        session = self._session
        if not self._is_watching or not session.in_transaction() or session.new or session.dirty or session.deleted:
            return
        # Such an error comes again when the inbox goes on, or else the close counts as a loss.
        with contextlib.suppress(*self.errors):
            self._closes_clean = not (self._blocking.in_nested_transaction() and self._blocking.scalar(text(_HAS_WRITTEN)))

    def _after_end(self, end: _sqlalchemy_ends.End) -> None:
        if end == "rollback" or (end == "close" and not self._closes_clean):
            self._discarded_by = self._discarded_by or end
        self._closes_clean = False

    def _before_invalidate(self, exception: BaseException | None = None) -> None:
        # SQLAlchemy gives the exception when it finds the connection lost.
        if self._is_watching and exception is None and not self._blocking.invalidated:
            self._is_invalidated = True

    def require_nothing_discarded(self) -> None:
        if self._discarded_by:
            raise RetryError("ROLLED_BACK", _DISCARDED[self._discarded_by])

    async def execute(self, sql: str, values: Sequence[object] | None) -> Any:
        numbers = itertools.count()
        statement = text(re.sub("%s", lambda _: f":v{next(numbers)}", sql))
        result = await resolved(self._connection.execute(statement, {f"v{n}": value for n, value in enumerate(values or ())}))
        return result.first() if result.returns_rows else None

    def is_broken(self) -> bool:
        return bool(self._blocking.invalidated)

    def is_closed(self) -> bool:
        if self._blocking.invalidated:
            return self._is_invalidated
        return bool(self._blocking.closed or not self._blocking.connection.is_valid)

    def sqlstate(self, error: BaseException | None) -> str:
        # SQLAlchemy refuses by itself to go on in a transaction that has failed.
        is_spoiled = isinstance(error, exc.InvalidRequestError) and not self.is_broken()
        return IN_FAILED_TRANSACTION if is_spoiled else super().sqlstate(error)

    def flush(self) -> object:
        # With `close_resets_only=False`, a closed session refuses even an empty commit.
        return self.db.commit() if self._session.in_transaction() else None

    def hang_up(self) -> None:
        if self._loop is not None and hasattr(self.raw, "terminate"):
            # asyncpg does not show its socket.
            _io.post(self._loop, self.raw.terminate)
        else:
            super().hang_up()
