"""PostgreSQL's warnings, which its drivers drop. An install gives one if it has left a table as it was."""

import contextlib
from collections.abc import Iterator
from typing import Any

from ._core import log


def _log(notice: Any) -> None:
    if notice.severity_nonlocalized == "WARNING":
        log.warning("%s", ". ".join(filter(None, (notice.message_primary, notice.message_hint))))


@contextlib.contextmanager
def logging_warnings(raw: Any) -> Iterator[None]:
    """For a connection of psycopg 3 or psycopg2."""
    with contextlib.ExitStack() as listening:
        if hasattr(raw, "add_notice_handler"):
            raw.add_notice_handler(_log)
            listening.callback(raw.remove_notice_handler, _log)
        # psycopg2 keeps the latest ones, as text.
        earlier = list(getattr(raw, "notices", ()))
        yield
        for text in getattr(raw, "notices", ()):
            if text.startswith("WARNING:") and not any(text is known for known in earlier):
                log.warning("%s", " ".join(text.split()[1:]))
