"""The inbox in PostgreSQL, through psycopg. It needs the extra `postgres`."""

import asyncio
import contextlib
import os
import threading
import weakref
from collections.abc import AsyncIterator, Callable, Sequence
from datetime import timedelta
from functools import partial
from typing import Any

from . import _io, schema
from ._budget import PoolLimit
from ._errors import TaskError
from ._notices import logging_warnings
from ._sql_inbox import KEEP_MARKERS, SqlInbox
from ._sql_transaction import READ_COMMITTED, SILENCE, Transaction, outage, resolved

try:
    import psycopg
    from psycopg.conninfo import conninfo_to_dict
    from psycopg.rows import tuple_row
except ImportError as missing:
    raise ImportError(f"expected psycopg 3, but {missing}; install ticketrail-client[postgres]") from missing

__all__ = ["SCHEMA", "PostgresInbox", "install"]

SCHEMA = schema.INBOX
"""The SQL that creates or upgrades the table, for your own migrations."""

# A process id, and the loop of async connections.
_PoolKey = tuple[int, asyncio.AbstractEventLoop | None]


def install(conninfo: str = "") -> None:
    """Creates, upgrades or repairs the outbox and the inbox. `conninfo` is as for `psql`. It raises psycopg's errors."""
    # A transaction for each, since a running handler may hold a lock on one table and wait for the other.
    with psycopg.connect(conninfo, autocommit=True) as connection, logging_warnings(connection):
        connection.execute(schema.INBOX)
        connection.execute(schema.OUTBOX)


class PostgresInbox(SqlInbox):
    """An inbox in the table `ticketrail_inbox`, which workers in any language can share.

    `conninfo` is as for `psql`, or a function that returns it for each new connection. The inbox connects at first use, and
    opens up to `connections` for `def` handlers, and as many for `async def` ones. It works through a pooler in transaction mode.
    A handler's transaction has the connection's default isolation level. Processed markers are kept for `keep_markers`.
    """

    def __init__(
        self, conninfo: str | Callable[[], str] = "", *, connections: int = 8, keep_markers: float | timedelta = KEEP_MARKERS
    ) -> None:
        super().__init__(keep_markers)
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
        """Creates or upgrades the table. It blocks, and raises psycopg's errors."""
        _io.drive(self._administer(SCHEMA, None, is_async=False))

    def close(self) -> None:
        """Closes the idle connections. A later use opens new ones."""
        _close_pools(self._pools)

    def _pool_limit(self, is_async: bool) -> PoolLimit:
        return PoolLimit((id(self), is_async), self._connections)

    @contextlib.asynccontextmanager
    async def _begin(self, idle: float, is_async: bool, *, for_handler: bool = False) -> AsyncIterator[_Transaction]:
        pool = self._pool(is_async)
        await pool.acquire()
        try:
            db = await self._open(pool, idle, is_async, for_handler)
            try:
                yield db
                await db.commit(partial(db.execute, "COMMIT", None))
            except Exception:
                await db.roll_back(partial(db.execute, "ROLLBACK", None))
                raise
            finally:
                pool.give_back(db.raw)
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

    async def _open(self, pool: _Pool, idle: float, is_async: bool, for_handler: bool) -> _Transaction:
        while True:
            used = pool.take()
            db = _Transaction(used or await self._connect(is_async), idle)
            try:
                if not for_handler:
                    await db.run(READ_COMMITTED)
                await db.run(db.settings)
                return db
            except BaseException as error:
                db.raw.pgconn.finish()
                # An idle connection may have ended long ago.
                if used is None or not isinstance(error, TaskError):
                    raise

    async def _connect(self, is_async: bool) -> Any:
        try:
            conninfo = self._conninfo if isinstance(self._conninfo, str) else self._conninfo()
            # With autocommit, what a handler runs after its own ROLLBACK would stay.
            options: dict[str, Any] = {"autocommit": False, "prepare_threshold": None, "client_encoding": "utf8"}
            if "connect_timeout" not in conninfo_to_dict(conninfo) and "PGCONNECT_TIMEOUT" not in os.environ:
                options["connect_timeout"] = SILENCE
            return (
                await psycopg.AsyncConnection.connect(conninfo, **options) if is_async else psycopg.connect(conninfo, **options)
            )
        except Exception as error:
            raise outage(error) from error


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


class _Transaction(Transaction):
    errors = (psycopg.Error,)

    def __init__(self, connection: Any, idle: float) -> None:
        super().__init__(idle)
        self.db = self.raw = connection
        # No SET LOCAL comes before the handler, so its search path and role can be restored for the session.
        self.settings += ", set_config('ticketrail.of_session', 'on', true)"

    async def execute(self, sql: str, values: Sequence[object] | None) -> Any:
        cursor = self.raw.cursor(row_factory=tuple_row, binary=values is not None)
        await resolved(cursor.execute(sql, values))
        return await resolved(cursor.fetchone()) if cursor.description else None

    def is_broken(self) -> bool:
        return bool(self.raw.broken)

    def is_closed(self) -> bool:
        return bool(self.raw.closed and not self.raw.broken)
