"""The SQL of the outbox and of the inbox, for PostgreSQL."""

from importlib import resources

__all__ = ["INBOX", "INSTALL", "OUTBOX"]

OUTBOX = resources.files(__package__).joinpath("outbox.sql").read_text(encoding="utf-8")
"""The statement that creates, upgrades or repairs the outbox."""

INBOX = resources.files(__package__).joinpath("postgres.sql").read_text(encoding="utf-8")
"""The statement that creates, upgrades or repairs the inbox."""

INSTALL = f"""DO $both$ BEGIN
EXECUTE $inbox$
{INBOX}$inbox$;
EXECUTE $outbox$
{OUTBOX}$outbox$;
END $both$"""
"""Both as a single statement, which any driver or migration tool can run.

While workers run, upgrade with `INBOX` and then `OUTBOX`, each in a transaction of its own: this one can deadlock with a handler.
"""
