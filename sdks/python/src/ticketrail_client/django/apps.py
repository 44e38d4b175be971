"""The app's configuration."""

from django.apps import AppConfig
from django.core import checks
from django.core.signals import request_finished, request_started
from django.db import connections
from django.db.models.signals import pre_migrate

from .._adapters import blocks_around_request
from ._databases import keep_order_of_blocks
from ._project import check_settings
from ._schema import install_unless_pending
from ._workers import check_task_backends

__all__ = ["TicketrailConfig"]


class TicketrailConfig(AppConfig):
    """The app has the migrations of the outbox and the inbox, and the command `ticketrail_worker`."""

    name = "ticketrail_client.django"
    label = "ticketrail"
    verbose_name = "Ticketrail"

    def ready(self) -> None:
        """Registers the checks of the settings, and the receivers of Django's signals."""
        checks.register(check_settings)
        checks.register(check_task_backends)
        pre_migrate.connect(install_unless_pending, sender=self)
        request_started.connect(_begin_request)
        request_finished.connect(_end_request)
        # Those that were opened before this app was imported.
        for connection in connections.all(initialized_only=True):
            keep_order_of_blocks(connection)


def _begin_request(**_: object) -> None:
    for connection in connections.all(initialized_only=True):
        blocks_around_request.update(connection.atomic_blocks[-1:])


def _end_request(**_: object) -> None:
    blocks_around_request.clear()
