"""What the inboxes in PostgreSQL share. They differ in where their connections come from."""

import abc
import asyncio
import random
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractAsyncContextManager
from datetime import timedelta
from typing import Any

from . import _causes, _io, _time
from ._bodies import Codec
from ._budget import PoolLimit
from ._errors import RetryError, TaskError
from ._handler import Handler, Result
from ._inbox import LONGEST_KEPT, Change, Inbox, Record
from ._notices import logging_warnings
from ._sql_transaction import Transaction

KEEP_MARKERS = timedelta(days=30)
# How long the inbox may stand still between two statements of its own.
_IDLE = 60
# How often a handler's transaction runs before a serialization failure counts, and the longest pause between two runs.
_RUNS = 20
_RERUN_DELAY_MS = 250
_SERIALIZATION_FAILURE = "40001"
# The most rows that one transaction prunes.
_PRUNED = 10_000
# The two kinds of rows, as the index `ticketrail_inbox_age` names them.
_MARKERS = "starts_with(key, '|')"
_SAGAS = f"NOT {_MARKERS}"
_IS_OLD = "changed_at < now() - make_interval(secs => %s)"
_FORGET = f"""WITH deleted AS (DELETE FROM ticketrail_inbox WHERE {_SAGAS} AND {_IS_OLD}
    AND (state IN ('failed', 'done', 'undone') OR changed_at < now() - interval '{LONGEST_KEPT.days} days') RETURNING key)
    SELECT count(*) FROM deleted WHERE split_part(key, '|', 4) !~ '^(saga|undo)'"""
_PRUNE = f"""WITH deleted AS (DELETE FROM ticketrail_inbox WHERE key = ANY (ARRAY(SELECT key FROM ticketrail_inbox
    WHERE {{}} AND {_IS_OLD} LIMIT {_PRUNED} FOR UPDATE SKIP LOCKED)) RETURNING 1) SELECT count(*) = {_PRUNED} FROM deleted"""


def _age(name: str, given: float | timedelta) -> float:
    return float(_time.seconds(name, given, most=100 * _time.LONGEST_DELAY))


class SqlInbox(Inbox):
    # Whether a handler is in the transaction by running on its thread, and so need not take `db`.
    _is_bound_to_thread = False

    def __init__(self, keep_markers: float | timedelta) -> None:
        self._keep_markers = _age("keep_markers", keep_markers)

    @abc.abstractmethod
    def _begin(self, idle: float, is_async: bool, *, for_handler: bool = False) -> AbstractAsyncContextManager[Transaction]:
        """A transaction that commits at the end, unless there is an error. Unless `is_async`, it blocks and never suspends.

        A handler's has the isolation level that the program has chosen. The inbox's own are READ COMMITTED where possible.
        """

    @abc.abstractmethod
    def _pool_limit(self, is_async: bool) -> PoolLimit | None:
        """How many handlers may be in a transaction at one time; None: any number."""

    def forget(self, keep: float | timedelta) -> int:
        """Deletes the records of steps that changed last longer than `keep` ago, and returns their number. It blocks.

        A participant does that by itself after 400 days. Make `keep` longer than the longest saga plus the age of the oldest
        backup that you would restore. Calls that did not end are kept for at least 400 days.
        """
        return int(_io.drive(self._administer(_FORGET, [_age("keep", keep)], is_async=False))[0])

    async def forget_async(self, keep: float | timedelta) -> int:
        """As `forget`, for an inbox that serves `async def` handlers."""
        return int((await self._administer(_FORGET, [_age("keep", keep)], is_async=True))[0])

    async def _prune_markers(self, is_async: bool) -> bool:
        """Deletes a batch of old rows, and returns whether there may be more."""
        return bool((await self._administer(_PRUNE.format(_MARKERS), [self._keep_markers], is_async))[0])

    async def _prune_sagas(self, is_async: bool) -> bool:
        return bool((await self._administer(_PRUNE.format(_SAGAS), [LONGEST_KEPT.total_seconds()], is_async))[0])

    async def _administer(self, sql: str, values: Sequence[object] | None, is_async: bool) -> Any:
        self._require_support(is_async)
        try:
            async with self._begin(_IDLE, is_async) as db:
                with logging_warnings(db.raw):
                    return await db.run(sql, values, limit=3_600)
        except TaskError as error:
            raise error.__cause__ or error from None

    async def _change(self, key: str, change: Change, is_async: bool) -> Record:
        async with self._begin(_IDLE, is_async) as db:
            return await db.change(key, change)

    async def _transact(self, timeout: float, is_async: bool, work: Callable[[Transaction], Awaitable[Result]]) -> Result:
        """Runs `work` in a handler's transaction, and both again after a serialization failure."""
        until, runs = time.monotonic() + timeout, 0
        while True:
            runs += 1
            try:
                async with self._begin(timeout, is_async, for_handler=True) as db:
                    return await work(db)
            except Exception as error:
                if (conflict := _causes.with_sqlstate(error, _SERIALIZATION_FAILURE)) is None:
                    raise
                if runs == _RUNS or time.monotonic() >= until:
                    raise RetryError(_SERIALIZATION_FAILURE, str(conflict)) from error
            # Not the shared generator, which a program may have seeded alike in all its processes.
            pause = random.SystemRandom().uniform(0, min(_RERUN_DELAY_MS, 5 << runs)) / 1_000
            if is_async:
                await asyncio.sleep(pause)
            else:
                time.sleep(pause)


def transactional(inbox: object, what: str) -> SqlInbox:
    if not isinstance(inbox, SqlInbox):
        raise TypeError(
            f"expected a PostgresInbox, a DjangoInbox or a SQLAlchemyInbox for {what}, but got a {type(inbox).__name__}"
        )
    return inbox


def handler_in(inbox: SqlInbox, function: Callable[..., object], offered: tuple[str, str], codec: Codec | None) -> Handler:
    """A handler that runs in the transaction of this inbox."""
    handler = Handler(function, (*offered, "db"), 1 if inbox._is_bound_to_thread else 3, codec=codec)
    handler.is_bound_to_thread = inbox._is_bound_to_thread
    return handler
