"""Upgrades the outbox and the inbox of 0.3.0 in place."""

from django.db import migrations

from ticketrail_client import schema
from ticketrail_client.django._schema import Install

__all__ = ["Migration"]


class Migration(migrations.Migration):
    """Going back changes nothing: 0.3.0 works with the upgraded tables."""

    dependencies = (("ticketrail", "0001_initial"),)
    # A running handler may hold a lock on one table and wait for the other.
    atomic = False
    operations = (Install([schema.INBOX, schema.OUTBOX], reverse_sql=migrations.RunSQL.noop),)
