"""A participant's inbox in PostgreSQL. It needs the extra `postgres`."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import threading
import weakref
from collections.abc import AsyncIterator, Awaitable, Callable
from datetime import datetime, timedelta, timezone
from importlib import resources
from time import monotonic
from typing import Any

from . import _io, _time
from ._errors import DependencyUnavailableError, RetryError, TaskError
from ._handler import Result
from ._inbox import Change, Inbox, Record

try:
    import psycopg
    from psycopg.conninfo import conninfo_to_dict
    from psycopg.rows import tuple_row
except ImportError as missing:
    raise ImportError(f"expected psycopg 3, but {missing}; install ticketrail-client[postgres]") from missing

__all__ = ["SCHEMA", "PostgresInbox"]

SCHEMA = resources.files(__package__).joinpath("postgres.sql").read_text(encoding="utf-8")
"""The SQL that creates the table, for your own migrations."""

# How long the inbox may stand still between two statements of its own.
_IDLE = 60
# How long the database may take for a statement that waits for no lock.
_SILENCE = 15
# A record that PostgreSQL forgets in a crash would have a step carried out twice, or not undone.
_BEGIN = """SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SET LOCAL idle_in_transaction_session_timeout = {idle};
    SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'"""
_LOCK = """INSERT INTO ticketrail_inbox AS inbox (key, state) VALUES (%s, 'new')
    ON CONFLICT (key) DO UPDATE SET epoch = inbox.epoch
    RETURNING state, repeated, epoch, result, undoing_since, changed_at, clock_timestamp()"""
_WRITE = """UPDATE ticketrail_inbox SET state = %s, repeated = %s, epoch = %s, result = %s, undoing_since = %s, changed_at = %s
    WHERE key = %s"""
_FORGET = """DELETE FROM ticketrail_inbox WHERE changed_at < now() - make_interval(secs => %s)
    AND (state IN ('failed', 'done', 'undone') OR changed_at < now() - interval '400 days')"""
# This makes a handler's own COMMIT fail and roll back: PostgreSQL runs the query of such a cursor when it commits, and this one
# fails. The cursor ends with its transaction, so closing it also shows that the transaction is still the same.
_OPEN_GUARD = """DECLARE ticketrail_guard NO SCROLL CURSOR WITH HOLD FOR
    SELECT current_setting('a handler must not commit the transaction of the Ticketrail inbox')"""
_CLOSE_GUARD = "CLOSE ticketrail_guard"
# The beginnings of the SQLSTATEs that no message is to blame for. All SDKs have this table.
_OUTAGES = ("080", "25006", "53", "57P", "58", "XX")
_ESCAPES = {"\t": r"\t", "\r": r"\r", "\n": r"\n", "'": r"\'", '"': r"\"", "\\": r"\\"}
# A process id, and the loop of async connections.
_PoolKey = tuple[int, asyncio.AbstractEventLoop | None]


class PostgresInbox(Inbox):
    """An inbox in the table `ticketrail_inbox`, which workers in any language can share.

    `conninfo` is as for `psql`, or a function that returns it for each new connection. The inbox connects at first use, and
    opens up to `connections` for `def` handlers, and as many for `async def` ones. It works through a pooler in transaction mode.
    """

    def __init__(self, conninfo: str | Callable[[], str] = "", *, connections: int = 8) -> None:
        if connections < 1:
            raise ValueError(f"expected at least 1 connection, but got {connections}")
        if isinstance(conninfo, str):
            try:
                conninfo_to_dict(conninfo)
            except psycopg.Error:
                # Its text would quote a password.
                raise ValueError("expected a PostgreSQL URL or `name=value` pairs, but the conninfo is neither") from None
        self._conninfo = conninfo
        self._connections = connections
        self._pools: dict[_PoolKey, _Pool] = {}
        # psycopg warns about a connection that is still open when it is collected. This also runs at exit.
        weakref.finalize(self, _close_pools, self._pools)

    def create_table(self) -> None:
        """Creates the table, unless it exists. It blocks, and raises psycopg's errors."""
        # Two sessions that create the same table at once get an error. So they take turns.
        _io.drive(self._administer(f"SELECT pg_advisory_xact_lock(hashtext('ticketrail_inbox'));\n{SCHEMA}", None))

    def forget(self, keep: float | timedelta) -> int:
        """Deletes the records that changed last longer than `keep` ago, and returns their number. It blocks.

        Make `keep` longer than the longest saga, such as 30 days. Calls that did not end are kept for at least 400 days.
        """
        return _io.drive(self._administer(_FORGET, [float(_time.seconds("keep", keep, most=100 * _time.LONGEST_DELAY))]))

    def close(self) -> None:
        """Closes the idle connections. A later use opens new ones."""
        _close_pools(self._pools)

    async def _administer(self, sql: str, values: list[object] | None) -> int:
        try:
            async with self._begin(_IDLE, is_async=False) as db:
                return int((await db.run(sql, values, limit=3_600)).rowcount)
        except TaskError as error:
            raise error.__cause__ or error from None

    async def _change(self, key: str, change: Change, is_async: bool) -> Record:
        async with self._begin(_IDLE, is_async) as db:
            return await db.change(key, change)

    @contextlib.asynccontextmanager
    async def _begin(self, idle: float, is_async: bool) -> AsyncIterator[_Transaction]:
        """PostgreSQL ends the transaction after `idle`: a worker that stands still must not lock a record for ever."""
        pool = self._pool(is_async)
        await pool.acquire()
        try:
            db = await self._open(pool, idle, is_async)
            try:
                yield db
                await db.commit()
            except Exception:
                with contextlib.suppress(TaskError):
                    await db.run("ROLLBACK", limit=1)
                raise
            finally:
                pool.give_back(db.connection)
                if db.met_outage:
                    # They may all lead to a former primary, which is read-only now.
                    pool.close()
        finally:
            pool.room.release()

    def _pool(self, is_async: bool) -> _Pool:
        # A forked child leaves its parent's connections alone, and an async one belongs to its loop.
        key = (os.getpid(), asyncio.get_running_loop() if is_async else None)
        if key not in self._pools:
            for pid, loop in list(self._pools):
                if pid == key[0] and loop is not None and loop.is_closed() and (old := self._pools.pop((pid, loop), None)):
                    old.close()
        return self._pools.get(key) or self._pools.setdefault(key, _Pool(self._connections, is_async))

    async def _open(self, pool: _Pool, idle: float, is_async: bool) -> _Transaction:
        while True:
            used = pool.take()
            db = _Transaction(used or await self._connect(is_async), idle)
            try:
                await db.run(_BEGIN.format(idle=min(max(int(idle * 1_000), 1), 2**31 - 1)))
                return db
            except BaseException as error:
                db.connection.pgconn.finish()
                # An idle connection may have ended long ago.
                if used is None or not isinstance(error, TaskError):
                    raise

    async def _connect(self, is_async: bool) -> Any:
        try:
            conninfo = self._conninfo if isinstance(self._conninfo, str) else self._conninfo()
            # With autocommit, what a handler runs after its own ROLLBACK would stay.
            options: dict[str, Any] = {"autocommit": False, "prepare_threshold": None, "client_encoding": "utf8"}
            if "connect_timeout" not in conninfo_to_dict(conninfo) and "PGCONNECT_TIMEOUT" not in os.environ:
                options["connect_timeout"] = _SILENCE
            return (
                await psycopg.AsyncConnection.connect(conninfo, **options) if is_async else psycopg.connect(conninfo, **options)
            )
        except Exception as error:
            raise _failed(error) from error


def _failed(error: Exception) -> TaskError:
    """An error of the inbox counts no failure, unless the handler has caused it: nothing is wrong with the message."""
    if isinstance(error, psycopg.errors.InFailedSqlTransaction):
        return RetryError(
            "ROLLED_BACK",
            "expected a handler that raises the error of its failed statement, but it went on, and its changes are rolled back; "
            "put a statement that may fail into `db.transaction()`",
        )
    if isinstance(error, psycopg.errors.InvalidCursorName):
        return RetryError("ROLLED_BACK", "expected a handler that leaves its transaction open, but it has ended it")
    return DependencyUnavailableError(f"expected the inbox to answer, but {error}")


class _Pool:
    """psycopg's own pool has threads, which a fork loses."""

    def __init__(self, size: int, is_async: bool) -> None:
        self.room = asyncio.Semaphore(size) if is_async else threading.Semaphore(size)
        self._idle: list[Any] = []

    async def acquire(self) -> None:
        if isinstance(self.room, asyncio.Semaphore):
            await self.room.acquire()
        else:
            self.room.acquire()

    def take(self) -> Any:
        try:
            return self._idle.pop()
        except IndexError:
            return None

    def give_back(self, connection: Any) -> None:
        if connection.info.transaction_status == psycopg.pq.TransactionStatus.IDLE:
            self._idle.append(connection)
        else:
            connection.pgconn.finish()

    def close(self) -> None:
        while connection := self.take():
            connection.pgconn.finish()


def _close_pools(pools: dict[_PoolKey, _Pool]) -> None:
    for (pid, _), pool in list(pools.items()):
        if pid == os.getpid():
            pool.close()


def _escape(key: str) -> str:
    """As Rust's `escape_default`. No namespace has a backslash, so this is no other step's key."""
    return "\\" + "".join(_ESCAPES.get(c) or (c if " " <= c <= "~" else f"\\u{{{ord(c):x}}}") for c in key)


def _utc(time: datetime) -> datetime:
    # Python subtracts two times of one zone by their wall clocks, which is wrong when summer time begins or ends.
    return time.astimezone(timezone.utc)


class _Transaction:
    def __init__(self, connection: Any, idle: float) -> None:
        self.connection = connection
        self._is_async = isinstance(connection, psycopg.AsyncConnection)
        self._idle = idle
        self._lock_wait = idle + _SILENCE
        self.met_outage = False

    def _note_outage(self, error: BaseException | None) -> bool:
        """Returns whether the error, or the driver's error that it wraps, is an outage."""
        cause = error if isinstance(error, psycopg.Error) else error and error.__cause__
        if isinstance(cause, psycopg.Error) and (self.connection.broken or (cause.sqlstate or "").startswith(_OUTAGES)):
            self.met_outage = True
            return True
        return False

    async def guarded(self, handler: Callable[[], Awaitable[Result]]) -> Result:
        """Runs a handler, and makes sure that it leaves the transaction open."""
        ends = monotonic() + self._idle
        try:
            return await self._guard(handler)
        except DependencyUnavailableError as error:
            # PostgreSQL ends a session that is idle for this long. Its last error, 25P03, may be lost with the connection.
            is_cut_off = isinstance(error.__cause__, psycopg.Error) and error.__cause__.sqlstate in ("25P03", None)
            if is_cut_off and self.connection.broken and monotonic() >= ends:
                text = f"expected the handler to end within {self._idle:g} s, but it did not, so its transaction is rolled back"
                raise RetryError("TIMEOUT", text) from None
            raise

    async def _guard(self, handler: Callable[[], Awaitable[Result]]) -> Result:
        await self.run(_OPEN_GUARD)
        watchdog = _io.submit(self._hang_up(self._lock_wait))
        try:
            result = await handler()
        except Exception as error:
            if not isinstance(error, TaskError) and self._note_outage(error):
                raise _failed(error) from error
            raise
        finally:
            watchdog.cancel()
        await self.run(_CLOSE_GUARD)
        return result

    async def commit(self) -> None:
        try:
            await self.run("COMMIT")
        except TaskError as error:
            # A deferred constraint is checked only now, and it is the handler that has broken it.
            if not self.met_outage and (state := getattr(error.__cause__, "sqlstate", None)):
                raise RetryError(state, str(error.__cause__)) from error.__cause__
            raise

    async def run(self, sql: str, values: list[object] | None = None, *, limit: float = _SILENCE) -> Any:
        watchdog = _io.submit(self._hang_up(limit))
        try:
            # Binary, so that the session's DateStyle does not matter.
            cursor = self.connection.cursor(row_factory=tuple_row, binary=values is not None)
            running = cursor.execute(sql, values)
            return await running if self._is_async else running
        except psycopg.Error as error:
            self._note_outage(error)
            raise _failed(error) from error
        finally:
            watchdog.cancel()

    async def _hang_up(self, after: float) -> None:
        """A firewall can forget a connection, and libpq would wait for ever."""
        await asyncio.sleep(after)
        with contextlib.suppress(OSError, psycopg.Error), socket.socket(fileno=socket.dup(self.connection.fileno())) as copy:
            copy.shutdown(socket.SHUT_RDWR)

    async def _storable(self, key: str) -> str:
        """The key as it is stored: with escapes, if the encoding of the database lacks one of its characters."""
        if "\0" in key:
            return _escape(key)
        if key.isascii():
            return key
        await self.run("SAVEPOINT ticketrail_key")
        try:
            await self.run("SELECT %s::text", [key])
        except TaskError as error:
            if not isinstance(error.__cause__, psycopg.errors.UntranslatableCharacter | psycopg.errors.CharacterNotInRepertoire):
                raise
            key = _escape(key)
        await self.run("ROLLBACK TO ticketrail_key; RELEASE ticketrail_key")
        return key

    async def change(self, key: str, change: Change) -> Record:
        key = await self._storable(key)
        row = (await self.run(_LOCK, [key], limit=self._lock_wait)).fetchone()
        state, repeated, epoch, result, since, changed_at, now = await row if self._is_async else row
        if state not in ("new", "begun", "failed", "done", "undoing", "undone"):
            raise DependencyUnavailableError(f"expected a known state in the inbox, but a record has {state!r}")
        result = result or b"" if state == "done" else result if state == "undoing" else None
        since = _utc(since or datetime.fromtimestamp(0, timezone.utc)) if state == "undoing" else None
        new = change(
            None if state == "new" else Record(state, max(epoch, 0), _utc(changed_at), repeated, result, since), _utc(now)
        )
        await self.run(_WRITE, [new.state, new.repeated, new.epoch, new.result, new.undoing_since, new.changed_at, key])
        return new
