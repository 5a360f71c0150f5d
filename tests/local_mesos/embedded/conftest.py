"""Fixtures that run an embedded Mesos for a whole module or for a single test."""

import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.local_mesos.embedded import EmbeddedMesos, running

# Short timeouts keep the tests that wait for them fast.
QUICK: dict[str, Any] = {
    "master_port": 0,
    "agent_port": 0,
    "allocation_interval": 0.1,
    "executor_reregistration_timeout": 2.0,
    "executor_shutdown_grace_period": 0.5,
    "recovery_timeout": 30.0,
    "ping_timeout": 0.2,
    "ping_timeouts_max": 3,
    "registration_backoff": 0.1,
    # An acknowledgement on a busy machine must fit into this, or an update would come twice.
    "update_retry": 3.0,
}

StartMesos = Callable[..., EmbeddedMesos]


@pytest.fixture(scope="module")
def shared_mesos(tmp_path_factory: pytest.TempPathFactory) -> Iterator[EmbeddedMesos]:
    """Run an embedded Mesos with three agents for the whole module.  Tests must not break it."""
    with running(tmp_path_factory.mktemp("shared"), agents=3, **QUICK) as mesos:
        yield mesos


@pytest.fixture
def start_mesos(tmp_path: Path) -> Iterator[StartMesos]:
    """Yield a function that starts an embedded Mesos.  Stop it afterwards, and check for leaks."""
    before = set(threading.enumerate())
    with ExitStack() as stack:

        def start(**options: Any) -> EmbeddedMesos:
            return stack.enter_context(
                running(tmp_path / "mesos", **{"agents": 1, **QUICK, **options})
            )

        yield start
    leaked = [
        thread
        for thread in set(threading.enumerate()) - before
        if thread.name.startswith("embedded")
    ]
    assert leaked == []
