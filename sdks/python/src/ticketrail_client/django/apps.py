"""The app's configuration."""

from django.apps import AppConfig
from django.core import checks

from ._project import check_settings

__all__ = ["TicketrailConfig"]


class TicketrailConfig(AppConfig):
    """The app has the migrations of the outbox and the inbox, and the command `ticketrail_worker`."""

    name = "ticketrail_client.django"
    label = "ticketrail"
    verbose_name = "Ticketrail"

    def ready(self) -> None:
        """Registers the check of the settings."""
        checks.register(check_settings)
