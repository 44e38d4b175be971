"""Django's connections around a job. It does not import Django.

Django keeps a connection with its thread, and a job's thread ends. So with `CONN_MAX_AGE`, the driver's connection is reset and
kept here. The next job's Django sets it up like a new one, as it does with one from its own pool.
"""

import collections
import contextlib
import os
import sys
from collections.abc import Iterator
from time import monotonic
from typing import Any, NamedTuple

# As DISCARD ALL, but the driver's prepared statements stay: psycopg 3.2 would not notice their loss.
# It is one statement, because the driver may prepare this too.
_RESET = """DO $$
DECLARE
    prepared text;
BEGIN
    EXECUTE 'CLOSE ALL';
    SET SESSION AUTHORIZATION DEFAULT;
    RESET ALL;
    UNLISTEN *;
    PERFORM pg_advisory_unlock_all();
    DISCARD TEMP;
    DISCARD SEQUENCES;
    FOR prepared IN SELECT name FROM pg_prepared_statements WHERE from_sql LOOP
        EXECUTE 'DEALLOCATE ' || quote_ident(prepared);
    END LOOP;
END $$"""


class _Opened(NamedTuple):
    raw: Any
    settings: object
    close_at: float | None
    isolation_level: object


# By process id and alias: a forked child leaves its parent's alone.
_kept: dict[tuple[int, str], collections.deque[_Opened]] = {}


def _taken_from(kept: collections.deque[_Opened]) -> Iterator[_Opened]:
    with contextlib.suppress(IndexError):
        while True:
            yield kept.popleft()


def _succeeds(raw: Any, sql: str) -> bool:
    try:
        # This fails inside a transaction.
        raw.autocommit = True
        with raw.cursor() as cursor:
            cursor.execute(sql)
    except Exception:
        return False
    return True


class _Connector:
    """Takes the place of `get_new_connection` in one thread's wrapper."""

    def __init__(self, wrapper: Any) -> None:
        self._wrapper, self._connect = wrapper, wrapper.get_new_connection
        self._opened: _Opened | None = None

    def _kept(self) -> collections.deque[_Opened]:
        return _kept.setdefault((os.getpid(), self._wrapper.alias), collections.deque())

    def __call__(self, conn_params: dict[str, Any]) -> Any:
        if self._wrapper.connection is not None:
            # The program wants a second one, for itself.
            return self._connect(conn_params)
        self._opened = self._open(conn_params)
        return self._opened.raw

    def _open(self, conn_params: dict[str, Any]) -> _Opened:
        wrapper = self._wrapper
        settings = (dict(conn_params), dict(wrapper.settings_dict["OPTIONS"]))
        for old in _taken_from(self._kept()):
            is_young = old.close_at is None or monotonic() < old.close_at
            if is_young and old.settings == settings and _succeeds(old.raw, "SELECT 1"):
                wrapper.close_at, wrapper.isolation_level = old.close_at, old.isolation_level
                return old
            old.raw.close()
        raw = self._connect(conn_params)
        return _Opened(raw, settings, wrapper.close_at, wrapper.isolation_level)

    def keep(self) -> None:
        wrapper, opened = self._wrapper, self._opened
        if opened is None or wrapper.connection is not opened.raw or wrapper.in_atomic_block or wrapper.errors_occurred:
            return
        if _succeeds(opened.raw, _RESET):
            wrapper.connection = None
            self._kept().append(opened)


def _connections() -> Any:
    """None unless Django is imported and set up."""
    connections = getattr(sys.modules.get("django.db"), "connections", None)
    return connections if connections is not None and sys.modules["django.conf"].settings.configured else None


def _of_thread() -> list[Any]:
    if (connections := _connections()) is not None:
        with contextlib.suppress(Exception):
            return list(connections.all(initialized_only=True))
    return []


def begin_thread() -> None:
    if (connections := _connections()) is None:
        return
    # A job that uses a database with wrong settings gets that error by itself.
    with contextlib.suppress(Exception):
        for alias, settings in connections.settings.items():
            if settings["CONN_MAX_AGE"] == 0:
                continue
            wrapper = connections[alias]
            # A reset would undo what another backend sets up while it connects.
            if wrapper.vendor == "postgresql" and wrapper.get_new_connection.__module__.startswith("django."):
                wrapper.get_new_connection = _Connector(wrapper)


def end_thread(*, keep: bool) -> None:
    for wrapper in _of_thread():
        with contextlib.suppress(Exception):
            if keep and isinstance(wrapper.get_new_connection, _Connector):
                wrapper.get_new_connection.keep()
            wrapper.close()


def close_old() -> None:
    """Closes this thread's connections that are broken or too old, as Django does around a request."""
    if db := sys.modules.get("django.db"):
        # Django may be imported without being set up.
        with contextlib.suppress(Exception):
            db.close_old_connections()


def close_broken() -> None:
    """For a thread whose connections another job may be using."""
    for wrapper in _of_thread():
        with contextlib.suppress(Exception):
            wrapper.health_check_done = False
            if wrapper.connection is not None and wrapper.errors_occurred and not wrapper.is_usable():
                wrapper.close()


def close_kept() -> None:
    for (pid, _), kept in list(_kept.items()):
        if pid == os.getpid():
            for old in _taken_from(kept):
                old.raw.close()
