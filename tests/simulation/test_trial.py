"""The example in docs/library/simulation.md, which simulates another controller, runs unchanged."""

import importlib
import sys

import pytest

from etcdmesos.simulation.accidents import ACCIDENTS
from etcdmesos.simulation.judging import ImpossibleWorld
from tests.support.pages import blocks


@pytest.fixture
def example(tmp_path, monkeypatch):
    """Run the page's code with the controller of docs/library/statemachine.md; yield its
    globals."""
    chart, controller, *_ = blocks("library/statemachine.md")
    (tmp_path / "failover.yaml").write_text(chart)
    (tmp_path / "failover.py").write_text(controller)
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    scope = {"__name__": "databases"}
    exec("\n".join(blocks("library/simulation.md")), scope)  # noqa: S102 - our own manual
    yield scope
    del sys.modules["failover"]


def test_the_tests_of_the_documented_example_pass(example):
    """`example` has the globals of the code in docs/library/simulation.md, with its seven tests."""
    tests = [test for name, test in example.items() if name.startswith("test_")]
    assert len(tests) == 7
    for test in tests:
        test()


def test_events_reach_the_controller_only_while_it_runs(example):
    """`Databases` is the manual's simulation of a controller that fails over from db-1 to db-2.

    The first request arrives before the controller starts, so it is lost.
    """
    world = example["Databases"]()
    request = importlib.import_module("failover").FailoverAsked()
    world.hear(request)
    world.program.start()
    world.run(3.0)
    assert world.model.primary == "db-1"
    world.hear(request)
    world.run(30.0)
    assert (world.model.phase, world.model.primary) == ("serving", "db-2")


def test_the_same_seed_gives_the_same_trace(example):
    """`Databases` is the manual's example simulation.

    It takes a seed and a receiver for the trace.
    """

    def trace():
        lines = []
        example["Databases"](3, lines.append).go()
        return lines

    assert trace() == trace()
    assert any(" fault " in line for line in trace())


def test_simulation_that_uses_an_undeclared_machine_fails_with_that_machines_name(example):
    """`Databases` is the manual's example simulation, whose controller sends commands to db-1."""

    class Nowhere(example["Databases"]):
        machines = ()

    with pytest.raises(ImpossibleWorld, match="'db-1' is none of the machines"):
        Nowhere().go()


@pytest.mark.parametrize("kind", ACCIDENTS, ids=lambda kind: kind.name)
def test_every_kind_of_fault_can_be_injected_and_the_example_recovers_from_it(kind, example):
    """`Databases` is the manual's example simulation.

    Each fault is injected alone, and `pick` selects its target.
    """
    for pick in range(8):
        world = example["Databases"]()
        world.program.start()
        world.run(3.0)
        fault = kind(pick=pick, seconds=30.0)
        assert fault.available(world)
        world.inject(fault)
        world.run(60.0)
        world.heal()
        world.run(30.0)
        assert world.settled()
