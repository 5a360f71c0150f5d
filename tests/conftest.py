"""Configures all tests: hypothesis profiles, command-line options, and a check for leaked threads.

The profile `dev` is the quick default, and `ci` tries more examples.  Both are deterministic, so a
new failure comes from the change under test.  `fresh` draws new examples each time, for
`make test-slow`.  `explore` draws many more, for overnight runs such as
`HYPOTHESIS_PROFILE=explore pytest tests/simulation/test_machine.py`.  `mutants` only checks
whether a planted bug is found, so it does not shrink examples.
"""

import gc
import os
import threading
import time
import uuid
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, Phase, settings
from hypothesis.internal.conjecture import providers
from hypothesis.internal.entropy import deterministic_PRNG

pytest_plugins = [
    f"tests.support.{name}"
    for name in ("fetching", "flaky", "failures", "suites", "costs", "parallel")
]
# `make test-apps` and `make test-hosts` run these folders by name.
collect_ignore = ["apps", "hosts"]

# As in the scheduler.  gRPC would restart its threads in a forked child, which can abort it.
os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"

# A slow or shared machine must not fail a test, so running and drawing examples have no deadline.
settings.register_profile(
    "dev",
    max_examples=60,
    stateful_step_count=40,
    deadline=None,
    derandomize=True,
    print_blob=True,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.register_profile(
    "ci",
    max_examples=200,
    stateful_step_count=60,
    deadline=None,
    derandomize=True,
    print_blob=True,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.register_profile("fresh", settings.get_profile("dev"), derandomize=False)
settings.register_profile(
    "explore",
    max_examples=20_000,
    stateful_step_count=120,
    deadline=None,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.register_profile(
    "mutants",
    settings.get_profile("dev"),
    phases=[Phase.explicit, Phase.generate],
)
settings.load_profile(os.environ.get("HYPOTHESIS_PROFILE", "dev"))
# hypothesis also draws constants from the project's modules that are imported, so a partial run
# would get other examples than a full one.  It has no setting for that.
providers.is_local_module_file = lambda _path: False


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Turn off garbage collection while pytest collects tests.

    It would take a third of the time, and the collected objects stay alive anyway.
    """
    gc.disable()
    try:
        return (yield)
    finally:
        # hypothesis registers its generator at the first use, and cannot see a frozen owner.
        with deterministic_PRNG():
            gc.freeze()
        gc.set_threshold(20_000)  # simulations create many short-lived objects
        gc.enable()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--rewrite",
        action="store_true",
        help="write what the code says into tests/**/scripts/*.txt; commit it only if you "
        "understand the difference",
    )


@pytest.fixture(scope="session", autouse=True)
def shared_state_folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Do as `state_folder` does, for the daemons that several tests share."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("STATE_DIRECTORY", str(tmp_path_factory.mktemp("state")))
        yield


@pytest.fixture(autouse=True)
def state_folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Name a folder for this test's daemons, which would otherwise write to the user's home."""
    folder = tmp_path_factory.getbasetemp() / f"state-{uuid.uuid4().hex}"
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("STATE_DIRECTORY", str(folder))
        yield folder


_THREAD_EXIT_SECONDS = 60.0


@pytest.fixture(scope="module", autouse=True)
def no_thread_is_left() -> Iterator[None]:
    """Fail if a test module leaves a thread running, which would disturb later modules.

    kazoo's threads draw from `random` while hypothesis watches it.  A probe's thread may keep
    sending requests to a port that now belongs to another server.
    """
    before = set(threading.enumerate())
    yield
    deadline = time.monotonic() + _THREAD_EXIT_SECONDS
    new_threads = [thread for thread in threading.enumerate() if thread not in before]
    for thread in new_threads:
        thread.join(max(0.0, deadline - time.monotonic()))
    assert [thread.name for thread in new_threads if thread.is_alive()] == []
