"""Creates the outbox and the inbox, unless they exist."""

from typing import Any

from django.db import migrations

from ticketrail_client import schema

__all__ = ["Migration"]


class _OnPostgres(migrations.RunSQL):
    def database_forwards(self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any) -> None:
        if schema_editor.connection.vendor == "postgresql":
            super().database_forwards(app_label, schema_editor, from_state, to_state)


class Migration(migrations.Migration):
    """Going back keeps the tables: they may hold rows that wait, and other programs may share them."""

    initial = True
    operations = (_OnPostgres([schema.INSTALL], reverse_sql=migrations.RunSQL.noop),)
