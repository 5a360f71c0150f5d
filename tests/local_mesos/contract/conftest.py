"""A fixture that runs the same scenario on a real and an embedded Mesos, and compares them."""

from collections.abc import Iterator

import pytest

from tests.local_mesos.contract.side_by_side import AssertSame, side_by_side


@pytest.fixture(scope="module")
def assert_same_on_both(tmp_path_factory: pytest.TempPathFactory) -> Iterator[AssertSame]:
    with side_by_side(tmp_path_factory.mktemp("mesos")) as assert_same:
        yield assert_same
