"""An inbox whose transactions are those of Django's ORM."""

import contextlib
from collections.abc import AsyncIterator, Sequence
from datetime import timedelta
from functools import partial
from typing import Any

from django.db import Error, connections, transaction

from .. import _django_connections
from .._adapters import suggesting_migrate
from .._budget import PoolLimit, shared_with_application
from .._core import log
from .._sql_inbox import KEEP_MARKERS, SqlInbox
from .._sql_transaction import IN_FAILED_TRANSACTION, READ_COMMITTED, Transaction
from ._databases import noting_other_writes
from ._project import database

# psycopg's default.
_POOL_SIZE = 4


class DjangoInbox(SqlInbox):
    """The inbox in a database of the project, by default that of `TICKETRAIL["DATABASE"]`. It serves `def` handlers.

    A handler in its transaction runs inside `transaction.atomic`, so what it writes with the ORM to that database commits with
    the inbox's record. Processed markers are kept for `keep_markers`.
    """

    _is_bound_to_thread = True

    def __init__(self, using: str | None = None, *, keep_markers: float | timedelta = KEEP_MARKERS) -> None:
        super().__init__(keep_markers)
        self._using = using

    def _require_support(self, is_async: bool) -> None:
        if is_async:
            raise TypeError("expected blocking code for a DjangoInbox, but got `async def`; Django has no transactions for that")

    def _pool_limit(self, is_async: bool) -> PoolLimit | None:
        alias = database(self._using)
        if not (pool := connections.settings.get(alias, {}).get("OPTIONS", {}).get("pool")):
            return None
        options = {} if pool is True else pool
        return shared_with_application(alias, options.get("max_size") or options.get("min_size", _POOL_SIZE))

    @contextlib.asynccontextmanager
    async def _begin(self, idle: float, is_async: bool, *, for_handler: bool = False) -> AsyncIterator[Transaction]:
        connection = connections[database(self._using)]
        db, block = _Transaction(connection, idle), transaction.atomic(using=connection.alias)
        try:
            await db.attempt(partial(db.enter, block))
            try:
                if not for_handler:
                    await db.attempt(db.read_committed)
                await db.run(db.settings)
                with noting_other_writes(connection):
                    yield db
            except BaseException as error:
                await db.roll_back(partial(block.__exit__, type(error), error, None))
                raise
            # They would run within the commit, whose time is limited, and whose errors say that nothing took effect.
            callbacks, connection.run_on_commit = connection.run_on_commit, []
            await db.commit(partial(block.__exit__, None, None, None))
        finally:
            if db.met_outage:
                db.discard()
                _django_connections.close_kept()
        for _, callback, _ in callbacks:
            try:
                callback()
            except Exception:
                log.exception("an on_commit callback has failed, but the handler's transaction is committed")


class _Transaction(Transaction):
    errors = (Error,)

    def __init__(self, connection: Any, idle: float) -> None:
        super().__init__(idle)
        self.db, self.raw = connection, connection.connection

    def enter(self, block: Any) -> None:
        if not self.db.get_autocommit():
            raise RuntimeError("expected the inbox to begin a transaction of its own, but one is open, or AUTOCOMMIT is off")
        block.__enter__()
        self.raw = self.db.connection

    def read_committed(self) -> None:
        # On the driver's cursor: an `execute_wrapper` may run a query first, after which the level is fixed.
        with self.db.wrap_database_errors, self.raw.cursor() as cursor:
            cursor.execute(READ_COMMITTED)

    async def execute(self, sql: str, values: Sequence[object] | None) -> Any:
        with suggesting_migrate(), self.db.cursor() as cursor:
            cursor.execute(sql, values)
            return cursor.fetchone() if cursor.description else None

    def is_broken(self) -> bool:
        return self.raw is None or bool(self.raw.closed)

    def is_closed(self) -> bool:
        is_given_up = self.db.closed_in_transaction or self.db.connection is not self.raw
        # psycopg2 does not remember that a closed connection was lost before.
        return is_given_up and not getattr(self.raw, "broken", False)

    def sqlstate(self, error: BaseException | None) -> str:
        # Django refuses by itself to go on in a transaction that it will roll back.
        is_spoiled = isinstance(error, transaction.TransactionManagementError) and not self.is_broken()
        return IN_FAILED_TRANSACTION if is_spoiled else super().sqlstate(error)

    def discard(self) -> None:
        """The connection may lead to a former primary, which is read-only now. A pool must not hand it out again."""
        if self.db.connection is not None:
            self.db.connection.close()
        with contextlib.suppress(Error):
            self.db.close()
