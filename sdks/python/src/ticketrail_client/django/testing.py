"""Help for the tests of a Django project: a real node with the relay, and the project's workers."""

import contextlib
import os
import re
from collections.abc import Iterator
from typing import Any
from urllib.parse import quote, urlencode

from django.core import mail
from django.db import connections
from django.test import override_settings

from .._adapters import suggesting_migrate
from .._worker import Worker
from ..testing import Server, _isolated
from . import _workers
from ._project import configured, database, get_client

__all__ = ["running_server"]

# The settings that name a real cluster, or say how to reach it.
_OF_CLUSTER = {
    **{name.upper(): value for name, value in _isolated({}).items()},
    "TOKEN_PROVIDER": None,
}
# The relay would create a second outbox if another schema came first.
_SEARCH_PATH = """SELECT concat(CAST(relnamespace AS regnamespace), ',', current_setting('search_path'))
    FROM pg_class WHERE oid = CAST('ticketrail_outbox' AS regclass)"""


def _url(connection: Any, **parameters: str) -> str:
    """Where the connection really leads, whichever settings and variables have chosen that."""
    info = connection.connection.info
    login = ":".join(quote(part, safe="") for part in (info.user, info.password) if part)
    query = urlencode({"host": info.host, "port": info.port, **parameters}, quote_via=quote)
    return f"postgres://{login}@/{quote(info.dbname, safe='')}?{query}"


@contextlib.contextmanager
def running_server(*definitions: str | os.PathLike[str], workers: bool = True) -> Iterator[Server]:
    """Starts a node with the relay of the test database, applies the definitions, and runs the project's workers on threads.

    `get_client` uses that node meanwhile. The outbox and the inbox are emptied first, which Django does not do between tests.
    Only the database of `TICKETRAIL["DATABASE"]` is relayed. The test must commit, as in a `TransactionTestCase`.
    """
    # Django's test environment adds this attribute.
    if not hasattr(mail, "outbox"):
        raise RuntimeError("expected to run in a test, since the outbox and the inbox are emptied, but this is none")
    connection = connections[database()]
    if connection.in_atomic_block:
        raise RuntimeError(
            "expected a test that commits, but it is inside a transaction, whose rows the relay and the workers cannot see; "
            "use TransactionTestCase, or django_db(transaction=True)"
        )
    with suggesting_migrate(), connection.cursor() as cursor:
        cursor.execute("DELETE FROM ticketrail_outbox")
        cursor.execute("DELETE FROM ticketrail_inbox")
        cursor.execute(_SEARCH_PATH)
        search_path = re.sub(r"[\s\\]", r"\\\g<0>", cursor.fetchone()[0])
    with contextlib.ExitStack() as running:
        server = running.enter_context(Server(database_url=_url(connection, options=f"-c search_path={search_path}")))
        running.enter_context(override_settings(TICKETRAIL={**configured(), **_OF_CLUSTER, "ADDRESSES": server.address}))
        running.enter_context(get_client())
        for each in definitions:
            server.apply(each)
        started = _workers.of_project() if workers else []
        for worker in started:
            if not isinstance(worker, Worker):
                raise TypeError("expected the workers of a blocking client, but one is for asyncio; pass workers=False")
            running.enter_context(worker)
        for worker in started:
            # So that they drain at the same time.
            running.callback(worker.stop)
        yield server
