"""The pytest fixtures. pytest finds them when the package is installed."""

from collections.abc import Iterator

import pytest

from .testing import Server


@pytest.fixture
def rail_server() -> Iterator[Server]:
    """A real Ticketrail node for this test alone: see `ticketrail_client.testing.Server`."""
    with Server() as server:
        yield server


@pytest.fixture
def rail_server_with_relay(rail_database_url: str) -> Iterator[Server]:
    """As `rail_server`, and it runs the outbox relay. Define the fixture `rail_database_url` with your database's URL."""
    with Server(database_url=rail_database_url) as server:
        yield server
