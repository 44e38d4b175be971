"""What the inboxes in PostgreSQL share. They differ in where their connections come from."""

from __future__ import annotations

import abc
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager
from datetime import timedelta
from typing import Any

from . import _io, _time
from ._bodies import Codec
from ._errors import TaskError
from ._handler import Handler
from ._inbox import Change, Inbox, Record
from ._sql_transaction import Transaction

KEEP_MARKERS = timedelta(days=30)
# How long the inbox may stand still between two statements of its own.
_IDLE = 60
# The most markers that one transaction deletes.
_PRUNED = 10_000
_COUNTED = "WITH deleted AS ({} RETURNING 1) SELECT count(*) FROM deleted".format
_FORGET = _COUNTED("""DELETE FROM ticketrail_inbox WHERE changed_at < now() - make_interval(secs => %s) AND left(key, 1) <> '|'
    AND (state IN ('failed', 'done', 'undone') OR changed_at < now() - interval '400 days')""")
_PRUNE = _COUNTED(f"""DELETE FROM ticketrail_inbox WHERE key IN (SELECT key FROM ticketrail_inbox
    WHERE left(key, 1) = '|' AND changed_at < now() - make_interval(secs => %s) LIMIT {_PRUNED} FOR UPDATE SKIP LOCKED)""")


def _age(name: str, given: float | timedelta) -> float:
    return float(_time.seconds(name, given, most=100 * _time.LONGEST_DELAY))


class SqlInbox(Inbox):
    # Whether a handler is in the transaction by running on its thread, and so need not take `db`.
    _is_bound_to_thread = False

    def __init__(self, keep_markers: float | timedelta) -> None:
        self._keep_markers = _age("keep_markers", keep_markers)

    @abc.abstractmethod
    def _begin(self, idle: float, is_async: bool) -> AbstractAsyncContextManager[Transaction]:
        """A transaction that commits at the end, unless there is an error. Unless `is_async`, it blocks and never suspends."""

    def forget(self, keep: float | timedelta) -> int:
        """Deletes the records of steps that changed last longer than `keep` ago, and returns their number. It blocks.

        Make `keep` longer than the longest saga, such as 30 days. Calls that did not end are kept for at least 400 days.
        """
        return int(_io.drive(self._administer(_FORGET, [_age("keep", keep)], is_async=False))[0])

    async def forget_async(self, keep: float | timedelta) -> int:
        """As `forget`, for an inbox that serves `async def` handlers."""
        return int((await self._administer(_FORGET, [_age("keep", keep)], is_async=True))[0])

    async def _prune(self, is_async: bool) -> None:
        while (await self._administer(_PRUNE, [self._keep_markers], is_async))[0] == _PRUNED:
            pass

    async def _administer(self, sql: str, values: Sequence[object] | None, is_async: bool) -> Any:
        self._require_support(is_async)
        try:
            async with self._begin(_IDLE, is_async) as db:
                return await db.run(sql, values, limit=3_600)
        except TaskError as error:
            raise error.__cause__ or error from None

    async def _change(self, key: str, change: Change, is_async: bool) -> Record:
        async with self._begin(_IDLE, is_async) as db:
            return await db.change(key, change)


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
