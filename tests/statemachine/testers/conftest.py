import pytest
from hypothesis import HealthCheck, Phase, settings
from hypothesis.stateful import run_state_machine_as_test

from etcdmesos.simulation.judging import Violation
from etcdmesos.simulation.trial import Trial, simulate
from etcdmesos.statemachine.exploration import explore
from etcdmesos.statemachine.testing import faulty_world
from tests.support import pages


@pytest.fixture
def default_settings():
    """Return hypothesis' default settings, but repeatable and without shrinking."""
    return settings(
        settings.get_profile("default"),
        derandomize=True,
        database=None,
        deadline=None,
        phases=[Phase.generate],
        report_multiple_bugs=False,
        suppress_health_check=[HealthCheck.too_slow],
    )


@pytest.fixture
def canary(tmp_path, monkeypatch):
    """Return a function that replaces text in examples/canary and imports its test_canary.py."""

    def load(*replacements):
        pages.write_canary(tmp_path, *replacements)
        pages.load(tmp_path / "canary.py", monkeypatch)
        return pages.load(tmp_path / "test_canary.py", monkeypatch)

    return load


@pytest.fixture(params=["explore", "faulty_world", "simulate"])
def find_error(request, default_settings):
    """Return a function that runs one tester and returns its error, or "" if it finds none."""

    def run(controller, start, environment, runs=None, **bounds):
        if request.param == "explore":
            result = explore(controller, start, environment=environment, **bounds)
            return "" if result else str(result)
        try:
            if request.param == "faulty_world":
                world = faulty_world(controller, start, environment=environment)
                run_state_machine_as_test(
                    world, settings=settings(default_settings, max_examples=runs or 100)
                )
            else:

                class Simulated(Trial):
                    machines, make_environment = ("db-1", "db-2"), environment

                Simulated.controller, Simulated.start = controller, staticmethod(start)
                simulate(Simulated, range(runs or 100))
        except (AssertionError, Violation) as error:
            return str(error)
        return ""

    return run
