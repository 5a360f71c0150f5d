"""A fixture that runs the same scenario on a real and an embedded Mesos, and compares them."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.local_mesos.contract.side_by_side import Compare, side_by_side


@pytest.fixture(scope="module")
def compare(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Compare]:
    with side_by_side(tmp_path_factory.mktemp("mesos")) as both:
        yield both
