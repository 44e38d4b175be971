"""The app's configuration."""

from django.apps import AppConfig
from django.core import checks
from django.db import connections
from django.db.models.signals import pre_migrate

from ._databases import keep_order_of_blocks
from ._project import check_settings
from ._schema import install_unless_migrated
from ._workers import check_task_backends

__all__ = ["TicketrailConfig"]


class TicketrailConfig(AppConfig):
    """The app has the migrations of the outbox and the inbox, and the command `ticketrail_worker`."""

    name = "ticketrail_client.django"
    label = "ticketrail"
    verbose_name = "Ticketrail"

    def ready(self) -> None:
        """Registers the checks of the settings, and the creation of the tables where migrations are turned off."""
        checks.register(check_settings)
        checks.register(check_task_backends)
        pre_migrate.connect(install_unless_migrated, sender=self)
        # Those that were opened before this app was imported.
        for connection in connections.all(initialized_only=True):
            keep_order_of_blocks(connection)
