"""A transaction of the inbox in PostgreSQL, whichever driver or ORM has its connection."""

import abc
import asyncio
import contextlib
import inspect
import socket
from collections.abc import Awaitable, Callable, Iterator, Sequence
from datetime import UTC, datetime, timedelta
from functools import partial
from importlib import resources
from time import monotonic
from typing import Any

from . import _causes, _dual_write, _io
from ._cancel import cancelling_statements, cancelling_task
from ._errors import DependencyUnavailableError, RetryError, TaskError
from ._handler import Result
from ._inbox import Change, Record
from ._task import Job

# How long the database may take for a statement that waits for no lock.
SILENCE = 15
READ_COMMITTED = "SET TRANSACTION ISOLATION LEVEL READ COMMITTED"
# A record that PostgreSQL forgets in a crash would have a step carried out twice, or not undone.
_SETTINGS = """SELECT set_config('idle_in_transaction_session_timeout', '{idle}', true),
    CASE current_setting('synchronous_commit') WHEN 'off' THEN set_config('synchronous_commit', 'on', true) END"""
# Times travel as microseconds, so that neither the session's DateStyle nor an ORM's time zone matters.
_MICROS = "CAST(extract(epoch FROM {}) * 1000000 AS bigint)".format
_TIME = "timestamptz 'epoch' + CAST(%s AS bigint) * interval '1 microsecond'"
_EPOCH = datetime.fromtimestamp(0, UTC)
_MICROSECOND = timedelta(microseconds=1)
_LOCK = f"""INSERT INTO ticketrail_inbox AS inbox (key, state) VALUES (%s, 'new')
    ON CONFLICT (key) DO UPDATE SET epoch = inbox.epoch
    RETURNING state, repeated, epoch, result,
    {_MICROS("undoing_since")}, {_MICROS("changed_at")}, {_MICROS("clock_timestamp()")}"""
# The row exists. But an UPDATE would search for it, which makes unrelated SERIALIZABLE transactions conflict.
_WRITE = f"""INSERT INTO ticketrail_inbox (state, repeated, epoch, result, undoing_since, changed_at, key)
    VALUES (%s, %s, %s, %s, {_TIME}, {_TIME}, %s)
    ON CONFLICT (key) DO UPDATE SET (state, repeated, epoch, result, undoing_since, changed_at) =
    (excluded.state, excluded.repeated, excluded.epoch, excluded.result, excluded.undoing_since, excluded.changed_at)"""
# This makes a handler's own COMMIT fail and roll back: PostgreSQL runs the query of such a cursor when it commits, and this one
# fails. The cursor ends with its transaction, so closing it also shows that the transaction is still the same.
_OPEN_GUARD = """DECLARE ticketrail_guard NO SCROLL CURSOR WITH HOLD FOR
    SELECT current_setting('a handler must not commit the transaction of the Ticketrail inbox')"""
_CLOSE_GUARD = "CLOSE ticketrail_guard"
# A handler may set another search path or role. Its deferred checks run under those, and then the inbox gets its own back.
_SAVE_SETTINGS = """SELECT set_config('ticketrail.search_path', current_setting('search_path'), true),
    set_config('ticketrail.role', current_setting('role'), true)"""
AFTER_HANDLER = resources.files(__package__).joinpath("after-handler.sql").read_text(encoding="utf-8")
# The beginnings of the SQLSTATEs that no message is to blame for. All SDKs have this table. It lacks 53200 and 53400, since one
# statement can use up the locks, the memory or the temporary files, and would do so at each attempt.
_OUTAGES = ("080", "25006", "530", "531", "533", "57P", "58", "XX")
# The transaction status of libpq while a statement runs.
_ACTIVE = 1
_CANCEL_TIMEOUT = 3
_READ_ONLY = "25006"
IN_FAILED_TRANSACTION = "25P02"
_NO_SUCH_CURSOR = "34000"
_UNTRANSLATABLE = ("22P05", "22021")
_ESCAPES = {"\t": r"\t", "\r": r"\r", "\n": r"\n", "'": r"\'", '"': r"\"", "\\": r"\\"}


async def resolved(returned: Any) -> Any:
    """Lets a blocking driver and one for asyncio share code."""
    return await returned if inspect.isawaitable(returned) else returned


def outage(error: Exception) -> TaskError:
    return DependencyUnavailableError(f"expected the inbox to answer, but {error}")


def _closed() -> TaskError:
    return RetryError(
        "ROLLED_BACK",
        "expected a handler that leaves its connection open, but it has closed it, and its changes are rolled back; "
        "remove the call that closes it, such as `close()` or Django's `close_old_connections()`",
    )


def _escape(key: str) -> str:
    """As Rust's `escape_default`. No namespace has a backslash, so this is no other step's key."""
    return "\\" + "".join(_ESCAPES.get(c) or (c if " " <= c <= "~" else f"\\u{{{ord(c):x}}}") for c in key)


def _time(micros: int | None) -> datetime:
    return _EPOCH + (micros or 0) * _MICROSECOND


def _micros(time: datetime | None) -> int | None:
    return None if time is None else (time - _EPOCH) // _MICROSECOND


class Transaction(abc.ABC):
    # The errors of the driver or the ORM.
    errors: tuple[type[Exception], ...]
    # What a handler gets.
    db: Any
    # The driver's own connection.
    raw: Any = None
    met_outage = False
    _closed_by_handler = False
    _has_written = False

    def __init__(self, idle: float) -> None:
        """PostgreSQL ends the transaction after `idle`: a worker that stands still must not lock a record for ever."""
        self._idle = idle
        self._lock_wait = idle + SILENCE
        self.settings = _SETTINGS.format(idle=min(max(int(idle * 1_000), 1), 2**31 - 1))

    @abc.abstractmethod
    async def execute(self, sql: str, values: Sequence[object] | None) -> Any:
        """Runs a statement with `%s` for each value, and returns its first row, if it has any."""

    @abc.abstractmethod
    def is_broken(self) -> bool:
        """Whether the connection is lost."""

    @abc.abstractmethod
    def is_closed(self) -> bool:
        """Whether the program has closed the connection, which was not lost before that."""

    def require_nothing_discarded(self) -> None:  # noqa: B027
        """Raises if the handler has had an ORM discard changes, in a way that leaves the transaction open."""

    def flush(self) -> object:
        """Writes what an ORM still holds after the handler. It may return an awaitable."""
        return None

    def hang_up(self) -> None:
        """Makes a statement that waits for the connection fail. It is called on the I/O thread."""
        with socket.socket(fileno=socket.dup(self.raw.fileno())) as copy:
            copy.shutdown(socket.SHUT_RDWR)

    def _cancel_statement(self) -> None:
        # After a handler's `close`, a pool may have lent the connection to someone else.
        if not self.is_closed() and self.raw.info.transaction_status == _ACTIVE:
            self.raw.cancel_safe(timeout=_CANCEL_TIMEOUT) if hasattr(self.raw, "cancel_safe") else self.raw.cancel()

    def sqlstate(self, error: BaseException | None) -> str:
        """That of the error, or of the driver's error that it wraps; empty if there is none."""
        return _causes.sqlstate(error) or _causes.sqlstate(error and error.__cause__)

    def _note_outage(self, error: BaseException) -> bool:
        """Returns whether the error, or the database's error that it wraps, is an outage."""
        cause = error if isinstance(error, self.errors) else error.__cause__
        # A transaction that has written is not on a former primary: the handler has made it read-only.
        if self._has_written and self.sqlstate(cause) == _READ_ONLY:
            return False
        if isinstance(cause, self.errors) and (self.is_broken() or self.sqlstate(cause).startswith(_OUTAGES)):
            self.met_outage = True
            return True
        return False

    def _spoiled(self, error: Exception) -> TaskError | None:
        """The failure of a handler that has left the transaction unusable."""
        state = self.sqlstate(error)
        if state == IN_FAILED_TRANSACTION:
            return RetryError(
                "ROLLED_BACK",
                "expected a handler that raises the error of its failed statement, but it went on, and its changes are rolled "
                "back; put a statement that may fail into a savepoint",
            )
        if state == _NO_SUCH_CURSOR:
            return RetryError("ROLLED_BACK", "expected a handler that leaves its transaction open, but it has ended it")
        if state == _READ_ONLY and self._has_written:
            return RetryError(state, "expected a transaction that can write the inbox, but the handler has made it read-only")
        return None

    async def guarded(self, job: Job, handler: Callable[[], Awaitable[Result]]) -> Result:
        """Runs a handler, and makes sure that it leaves the transaction open. A request to stop cancels its statement."""
        ends = monotonic() + self._idle
        try:
            # A driver for asyncio cancels its statement with its task.
            with cancelling_task(job) if job.thread is None else cancelling_statements(job, self._cancel_statement):
                return await self._guard(handler)
        except DependencyUnavailableError as error:
            # PostgreSQL ends a session that is idle for this long. Its last error, 25P03, may be lost with the connection.
            is_cut_off = isinstance(error.__cause__, self.errors) and self.sqlstate(error.__cause__) in ("25P03", "", "08003")
            if is_cut_off and self.is_broken() and monotonic() >= ends:
                text = f"expected the handler to end within {self._idle:g} s, but it did not, so its transaction is rolled back"
                raise RetryError("TIMEOUT", text) from None
            raise

    async def _guard(self, handler: Callable[[], Awaitable[Result]]) -> Result:
        await self.run(_OPEN_GUARD)
        await self.run(_SAVE_SETTINGS)
        with self._as_handler():
            result = await handler()
        if self._closed_by_handler:
            raise _closed()
        # Before the flush, which some drivers would commit at once if the handler had ended the transaction.
        await self.run(_CLOSE_GUARD)
        # Only now: a handler may have rolled back because of an outage.
        self.require_nothing_discarded()
        with self._as_handler():
            await resolved(self.flush())
        await self._check_handlers_work(partial(self.execute, AFTER_HANDLER, None), self._lock_wait)
        return result

    @contextlib.contextmanager
    def _as_handler(self) -> Iterator[None]:
        """An error in here is the handler's, unless it is an outage."""
        watchdog = _io.submit(self._watch(self._lock_wait))
        try:
            with _dual_write.inbox_transaction():
                yield
        except Exception as error:
            if isinstance(error, TaskError):
                raise
            if self.is_closed():
                if isinstance(error, self.errors) or isinstance(error.__cause__, self.errors):
                    raise _closed() from error
            elif self._note_outage(error):
                raise outage(error) from error
            raise
        finally:
            self._closed_by_handler = self.is_closed()
            watchdog.cancel()

    async def commit(self, action: Callable[[], object]) -> None:
        await self._check_handlers_work(action, SILENCE)

    async def _check_handlers_work(self, action: Callable[[], object], limit: float) -> None:
        """For a statement that finds what the handler has done wrong, such as breaking a deferred constraint."""
        try:
            await self.attempt(action, limit=limit)
        except TaskError as error:
            if not self.met_outage and (state := self.sqlstate(error.__cause__)):
                # The driver's text, to which SQLAlchemy would add the whole statement.
                raise RetryError(state, str(_causes.with_sqlstate(error, state) or error.__cause__)) from error.__cause__
            raise

    async def roll_back(self, action: Callable[[], object], *, limit: float = 1) -> None:
        with contextlib.suppress(TaskError):
            await self.attempt(action, limit=limit)

    async def attempt(self, action: Callable[[], object], *, limit: float = SILENCE) -> Any:
        """An error of the inbox counts no failure, unless the handler has caused it: nothing is wrong with the message."""
        watchdog = _io.submit(self._watch(limit))
        try:
            return await resolved(action())
        except self.errors as error:
            if self._closed_by_handler:
                raise _closed() from error
            self._note_outage(error)
            raise self._spoiled(error) or outage(error) from error
        finally:
            watchdog.cancel()

    async def run(self, sql: str, values: Sequence[object] | None = None, *, limit: float = SILENCE) -> Any:
        return await self.attempt(partial(self.execute, sql, values), limit=limit)

    async def _watch(self, limit: float) -> None:
        """A firewall can forget a connection, and the driver would wait for ever."""
        await asyncio.sleep(limit)
        # The connection may have been closed meanwhile, and each driver has its own error for that.
        with contextlib.suppress(Exception):
            # After a handler's `close`, a pool may have lent it to someone else.
            if not self.is_closed():
                self.hang_up()

    async def _storable(self, key: str) -> str:
        """The key as it is stored: with escapes, if the encoding of the database lacks one of its characters."""
        if "\0" in key:
            return _escape(key)
        if key.isascii():
            return key
        await self.run("SAVEPOINT ticketrail_key")
        try:
            await self.run("SELECT CAST(%s AS text)", [key])
        except TaskError as error:
            if self.sqlstate(error.__cause__) not in _UNTRANSLATABLE:
                raise
            key = _escape(key)
        await self.run("ROLLBACK TO ticketrail_key")
        await self.run("RELEASE ticketrail_key")
        return key

    async def change(self, key: str, change: Change) -> Record:
        key = await self._storable(key)
        state, repeated, epoch, result, since, changed_at, now = await self.run(_LOCK, [key], limit=self._lock_wait)
        self._has_written = True
        if state not in ("new", "begun", "failed", "done", "undoing", "undone"):
            raise DependencyUnavailableError(f"expected a known state in the inbox, but a record has {state!r}")
        # psycopg2 gives a memoryview.
        result = bytes(result or b"") if state == "done" or (state == "undoing" and result is not None) else None
        since = _time(since) if state == "undoing" else None
        old = None if state == "new" else Record(state, max(epoch, 0), _time(changed_at), repeated, result, since)
        new = change(old, _time(now))
        times = [_micros(new.undoing_since), _micros(new.changed_at)]
        await self.run(_WRITE, [new.state, new.repeated, new.epoch, new.result, *times, key])
        return new
