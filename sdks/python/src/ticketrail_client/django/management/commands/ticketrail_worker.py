"""`manage.py ticketrail_worker`."""

from argparse import ArgumentParser
from typing import Any

from django.core.management.base import BaseCommand, CommandError
from django.db import connections

from ticketrail_client._command import cli

__all__ = ["Command"]


class Command(BaseCommand):
    """`ticketrail-worker` for the project's workers."""

    help = "Runs the workers of TICKETRAIL['WORKERS'], and those of Ticketrail's task backends, in supervised processes."

    def add_arguments(self, parser: ArgumentParser) -> None:
        """Adds the options of `ticketrail-worker`."""
        cli.add_options(parser)

    def handle(self, *args: object, **options: Any) -> None:
        """Works until Ctrl-C or SIGTERM."""
        # The system checks may have opened some, and the supervisor needs none.
        connections.close_all()
        if code := cli.run("ticketrail_client.django._workers:load", options):
            raise CommandError("the workers cannot work: see the log", returncode=code)
