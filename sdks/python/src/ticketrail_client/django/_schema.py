"""How Django creates the outbox and the inbox."""

from typing import Any

from django.db import connections, migrations, router
from django.db.migrations.loader import MigrationLoader
from django.db.migrations.recorder import MigrationRecorder

from .. import schema
from .._notices import logging_warnings


class Install(migrations.RunSQL):
    def database_forwards(self, app_label: str, schema_editor: Any, from_state: Any, to_state: Any) -> None:
        if schema_editor.connection.vendor == "postgresql":
            schema_editor.connection.ensure_connection()
            with logging_warnings(schema_editor.connection.connection):
                super().database_forwards(app_label, schema_editor, from_state, to_state)


def install_unless_pending(*, app_config: Any, using: str, **_: object) -> None:
    """Installs at each `migrate` that has no migration left to do so.

    One that has left a busy table as it was counts as applied. And tests often turn migrations off.
    """
    connection = connections[using]
    if connection.vendor != "postgresql" or not router.allow_migrate(using, app_config.label):
        return
    module, _is_explicit = MigrationLoader.migrations_module(app_config.label)
    if module is None or (app_config.label, "0002_upgrade") in MigrationRecorder(connection).applied_migrations():
        with connection.cursor() as cursor, logging_warnings(connection.connection):
            cursor.execute(schema.INBOX)
            cursor.execute(schema.OUTBOX)
