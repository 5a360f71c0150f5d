"""The fixture that closes a test's stub servers."""

from collections.abc import Iterator

import pytest

from tests.adapters.locator.servers import Server


@pytest.fixture
def servers() -> Iterator[list[Server]]:
    """Collect the servers that the test starts, and close them at its end."""
    started: list[Server] = []
    yield started
    for server in started:
        server.close()
