"""The SQL of the outbox and of the inbox, for PostgreSQL."""

from importlib import resources

__all__ = ["INBOX", "INSTALL", "OUTBOX"]

OUTBOX = resources.files(__package__).joinpath("outbox.sql").read_text(encoding="utf-8")
"""The statements that create the outbox. They fail if it exists."""

INBOX = resources.files(__package__).joinpath("postgres.sql").read_text(encoding="utf-8")
"""The statement that creates the inbox, unless it exists."""

# The locks make two programs that install at the same time take turns.
INSTALL = f"""DO $install$ BEGIN
PERFORM pg_advisory_xact_lock(hashtext('ticketrail_outbox'));
PERFORM pg_advisory_xact_lock(hashtext('ticketrail_inbox'));
IF to_regclass('ticketrail_outbox') IS NULL THEN
EXECUTE $outbox$
{OUTBOX}$outbox$;
END IF;
EXECUTE $inbox$
{INBOX}$inbox$;
END $install$"""
"""A single statement that creates whichever of the two is missing. Any driver or migration tool can run it."""
