"""The pytest fixture. pytest finds it when the package is installed."""

from collections.abc import Iterator

import pytest

from .testing import Server


@pytest.fixture
def rail_server() -> Iterator[Server]:
    """A real Ticketrail node for this test alone: see `ticketrail_client.testing.Server`."""
    with Server() as server:
        yield server
