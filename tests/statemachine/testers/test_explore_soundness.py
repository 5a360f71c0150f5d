"""`explore` must not merge different states, skip a move, or overstate what it has covered."""

import pytest
from attrs import define

from etcdmesos.statemachine.context import Durable
from etcdmesos.statemachine.controller import Controller
from etcdmesos.statemachine.definition import parse
from etcdmesos.statemachine.environment import Environment
from etcdmesos.statemachine.exploration import explore
from etcdmesos.statemachine.numbering import Numbering
from etcdmesos.statemachine.step import Command

CHART = """
name: appender
about: Appends one line to a file after a second.
initial: appending
states:
  appending: The line is missing.
  done: The line is written.
final: [done]
events:
  append_done: The line was written.
transitions:
  - {trigger: append_done, source: appending, dest: done, why: one line is enough}
reconcile:
  - {source: appending, actions: append, why: the line is missing}
ignored:
  - {trigger: append_done, source: elsewhere, why: it comes too late}
"""


class Append(Command): ...


def append(context):
    return context.wake_by(1.0) if context.now < 1.0 else context.ask(Append())


def start(record, _now):
    return Durable(phase="appending").resumed(record)


APPENDER = Controller(parse(CHART, "appender.yaml"), functions={"append": append, "Append": Append})


class File(Environment):
    local = (Append,)
    lines = 0

    def carry_out(self, _command):
        self.lines += 1
        assert self.lines == 1, "appended twice"

    def settled(self, _model):
        return self.lines == 1


def test_exploration_tries_a_crash_right_after_a_local_command_takes_effect():
    """APPENDER appends one line, and File fails on a second.

    A crash makes it repeat the command.
    """
    assert explore(APPENDER, start, environment=File, crashes=False)
    assert "appended twice" in str(explore(APPENDER, start, environment=File))


def test_exploration_reports_a_state_beyond_its_time_limit_as_unreached():
    """APPENDER waits for a second before it does its work and enters the state "done"."""
    assert explore(APPENDER, start, environment=File, seconds=0).unreached == ("done",)


@define
class Fields:
    count: int = 0


@pytest.mark.parametrize("base", [Fields, list, tuple, dict, set])
def test_states_that_differ_only_in_a_subclass_attribute_are_treated_as_different(base):
    """`explore` identifies states with a Numbering, which gives equal values the same number."""

    class Extended(base): ...

    original, same, other = Extended(), Extended(), Extended()
    original.extra, same.extra, other.extra = 1, 1, 2
    number = Numbering()
    assert number(original) == number(same) != number(other)
