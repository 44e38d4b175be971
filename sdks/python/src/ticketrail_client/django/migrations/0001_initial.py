"""Creates the outbox and the inbox, unless they exist."""

from django.db import migrations

from ticketrail_client import schema
from ticketrail_client.django._schema import Install

__all__ = ["Migration"]


class Migration(migrations.Migration):
    """Going back keeps the tables: they may hold rows that wait, and other programs may share them."""

    initial = True
    # The tables may exist, and a running handler may hold a lock on one and wait for the other.
    atomic = False
    operations = (Install([schema.INBOX, schema.OUTBOX], reverse_sql=migrations.RunSQL.noop),)
