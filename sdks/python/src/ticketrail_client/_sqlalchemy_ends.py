"""How SQLAlchemy's transactions end. It begins one by itself, and a `close` discards that without a word.

Sessions and connections here are the blocking ones, which those for asyncio wrap.
"""

import weakref
from collections.abc import Callable
from typing import Any, Literal

from sqlalchemy import Connection, event

from ._core import log
from ._rows import OutboxRow

End = Literal["commit", "rollback", "close"]
# The most calls that a warning names.
_NAMED = 5
# The calls that wait for a commit, by session or connection. None for those of an inbox, which ends their transaction.
_uncommitted: weakref.WeakKeyDictionary[Any, list[str] | None] = weakref.WeakKeyDictionary()


def on_end(session: Any, tell: Callable[[End], None]) -> None:
    """Tells how each outermost transaction of the session ends."""
    end: End = "close"

    def note(how: End, session: Any) -> None:
        nonlocal end
        if not session.in_nested_transaction():
            end = how

    def ended(session: Any, transaction: Any) -> None:
        nonlocal end
        if transaction.parent is None:
            how, end = end, "close"
            tell(how)

    event.listen(session, "after_commit", lambda session: note("commit", session))
    event.listen(session, "after_rollback", lambda session: note("rollback", session))
    event.listen(session, "after_transaction_end", ended)


def before(subject: Any, method: str, first: Callable[..., None]) -> None:
    """Runs `first` before a method of this one object, where SQLAlchemy has no event."""
    original = getattr(subject, method)

    def both(*arguments: object, **keywords: object) -> object:
        first(*arguments, **keywords)
        return original(*arguments, **keywords)

    setattr(subject, method, both)


def _settle(calls: list[str], end: End) -> None:
    if calls and end == "close":
        more = f" and {len(calls) - _NAMED} more" if len(calls) > _NAMED else ""
        log.warning(
            "outbox calls are lost, because their session or connection ended without a commit: %s%s; "
            "commit after the call, or roll back if you mean to discard it",
            ", ".join(calls[:_NAMED]),
            more,
        )
    calls.clear()


def _watch(subject: Any) -> list[str]:
    calls: list[str] = []
    if isinstance(subject, Connection):
        # Its `close` has the event of a rollback.
        before(subject, "close", lambda: _settle(calls, "close"))
        event.listen(subject, "commit", lambda _: _settle(calls, "commit"))
        event.listen(subject, "rollback", lambda _: _settle(calls, "rollback"))
    else:
        on_end(subject, lambda end: _settle(calls, end))
    weakref.finalize(subject, _settle, calls, "close")
    return calls


def expect_commit(subject: Any, row: OutboxRow) -> None:
    """Warns if the session or connection that has written the row ends without a commit or a rollback."""
    if subject not in _uncommitted:
        _uncommitted[subject] = _watch(subject)
    if (calls := _uncommitted[subject]) is not None:
        calls.append(f"`{row.type} {row.queue.partition(' ')[2]}`" + (f" for {row.aggregate!r}" if row.aggregate else ""))


def leave_to_inbox(subject: Any) -> None:
    _uncommitted[subject] = None


def take_from_inbox(subject: Any) -> None:
    _uncommitted.pop(subject, None)
