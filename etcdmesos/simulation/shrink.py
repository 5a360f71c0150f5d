"""Reduces a failing run to the faults that matter, and prints it as a test."""

from attrs import fields

from etcdmesos.simulation import schedule
from etcdmesos.simulation.engine.virtual_world import FaultPlan
from etcdmesos.simulation.options import Cores, Options
from etcdmesos.simulation.outcome import Outcome, Script

__all__ = ["as_test", "shrink"]


def shrink(failure: Outcome, cores: Cores | None = None) -> Outcome:
    """Drop the faults of `failure` one by one, as long as the same oracle still fails."""
    for dropped in reversed(failure.script.faults):
        others = tuple(entry for entry in failure.script.faults if entry != dropped)
        attempt = schedule.run(failure.options, cores, script=Script(others, failure.script.end))
        if attempt.oracle == failure.oracle:
            failure = attempt
    return failure


def as_test(failure: Outcome) -> str:
    """Return the source of a test that repeats `failure`, with the real controllers."""
    default = Options()
    # A script replaces the plan for random faults.
    unused = {field.name for field in fields(FaultPlan)} | {"one_disaster", "early", "first_writes"}
    values = {field.name: getattr(failure.options, field.name) for field in fields(Options)}
    arguments = (
        f"{name}={getattr(value, 'value', value)!r},"
        for name, value in values.items()
        if name not in unused and value != getattr(default, name)
    )
    faults = (
        f'({time!r}, registered()["{fault.name}"](pick={fault.pick}, seconds={fault.seconds!r})),'
        for time, fault in failure.script.faults
    )
    indent = "\n        "
    return f"""\
from etcdmesos.simulation import schedule
from etcdmesos.simulation.faults import registered
from etcdmesos.simulation.options import Options


def test_{failure.oracle}():
    options = Options({indent}{indent.join(arguments)}
    )
    faults = [{indent}{indent.join(faults)}
    ]
    script = schedule.Script(faults, end={failure.script.end!r})
    assert schedule.run(options, script=script).violation == ""
"""
