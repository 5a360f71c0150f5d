"""A test fails if its Mesos aborts, even if the daemon runs again at the end."""

from pathlib import Path

import pytest

from tests.support.mesos_aborts import abort_and_restart, aborts_in
from tests.support.real_mesos import mesos


@pytest.mark.real
def test_an_abort_fails_the_test_although_the_agent_has_restarted(tmp_path: Path):
    with (
        pytest.raises(AssertionError, match=r"Mesos aborted on agent1: F.*slave\.cpp"),
        mesos(tmp_path, agents=1) as real,
    ):
        abort_and_restart(real.agents[0])


@pytest.mark.parametrize(
    ("line", "counts"),
    [
        ("F0108 17:24:01.123456  4711 hierarchical.cpp:1669] Check failed: a.contains(b)", True),
        ("F20270108 17:24:01.123456 4711 slave.cpp:9371] CHECK_SOME(resources): no", True),
        ("ABORT: (try.hpp:118): Try::get() but state == ERROR: Invalid resources", True),
        ("E0108 17:24:01.123456  4711 slave.cpp:8000] EXIT with status 1: Failed", False),
        ("F0108 17:24:01.123456  4711 slave.cpp:100] CHECK_SOME: No space left on device", False),
        ("F0108 17:24:01.123456  4711 master.cpp:1] Failed to perform fetch within 1mins", False),
    ],
)
def test_every_fatal_line_counts_unless_an_injected_fault_explains_it(line: str, counts: bool):
    assert aborts_in(f"an earlier line\n{line}\na later line\n") == [line] * counts
