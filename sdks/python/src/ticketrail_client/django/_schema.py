"""How Django creates the outbox and the inbox."""

from __future__ import annotations

from typing import Any

from django.db import connections, migrations, router
from django.db.migrations.loader import MigrationLoader

from .. import schema
from .._notices import logging_warnings


class Install(migrations.RunSQL):
    def database_forwards(self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any) -> None:
        if schema_editor.connection.vendor == "postgresql":
            schema_editor.connection.ensure_connection()
            with logging_warnings(schema_editor.connection.connection):
                super().database_forwards(app_label, schema_editor, from_state, to_state)


def install_unless_migrated(*, app_config: Any, using: str, **_: object) -> None:
    """Tests often turn migrations off. Django then creates only the tables of models."""
    module, _is_explicit = MigrationLoader.migrations_module(app_config.label)
    if module is None and connections[using].vendor == "postgresql" and router.allow_migrate(using, app_config.label):
        with connections[using].cursor() as cursor:
            cursor.execute(schema.INBOX)
            cursor.execute(schema.OUTBOX)
