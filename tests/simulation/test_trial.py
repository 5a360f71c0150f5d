"""The simulation for any controller: the world on docs/library/simulation.md runs unchanged."""

import importlib
import sys

import pytest

from etcdmesos.simulation.accidents import ACCIDENTS
from etcdmesos.simulation.judging import ImpossibleWorld
from tests.support.pages import blocks


@pytest.fixture
def example(tmp_path, monkeypatch):
    """All names of the page, beside the controller of docs/library/statemachine.md."""
    chart, controller, *_ = blocks("library/statemachine.md")
    (tmp_path / "failover.yaml").write_text(chart)
    (tmp_path / "failover.py").write_text(controller)
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    scope = {"__name__": "databases"}
    exec("\n".join(blocks("library/simulation.md")), scope)  # noqa: S102 - what the page tells people to write
    yield scope
    del sys.modules["failover"]


def test_the_example(example):
    """Its tests pass: nothing breaks it, and planted bugs are found."""
    tests = [test for name, test in example.items() if name.startswith("test_")]
    assert len(tests) == 5
    for test in tests:
        test()


def test_the_controller_hears_what_is_observed(example):
    """As in `faulty_world`; while it is dead, nobody does."""
    world = example["Databases"]()
    asked = importlib.import_module("failover").FailoverAsked()
    world.hear(asked)
    world.program.start()
    world.run(3.0)
    assert world.model.primary == "db-1"
    world.hear(asked)
    world.run(30.0)
    assert (world.model.phase, world.model.primary) == ("serving", "db-2")


def test_one_seed_gives_one_trace(example):
    def trace():
        lines = []
        example["Databases"](3, lines.append).go()
        return lines

    assert trace() == trace()
    assert any(" fault " in line for line in trace())


def test_a_trial_without_machines_says_who_is_missing(example):
    class Nowhere(example["Databases"]):
        machines = ()

    with pytest.raises(ImpossibleWorld, match="'db-1' is none of the machines"):
        Nowhere().go()


@pytest.mark.parametrize("kind", ACCIDENTS, ids=lambda kind: kind.name)
def test_every_accident_can_happen_and_heals(kind, example):
    """Alone, at any target."""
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
