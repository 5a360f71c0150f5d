"""A controller that rings a bell once on request."""

from attrs import frozen

from etcdmesos.statemachine.context import Durable
from etcdmesos.statemachine.controller import Controller
from etcdmesos.statemachine.definition import parse
from etcdmesos.statemachine.environment import Environment, happens
from etcdmesos.statemachine.step import Command, Event

CHART = """
name: bell
about: Rings once.
initial: quiet
states: {quiet: x, ringing: x, rung: x}
final: rung
events: {pressed: x, ring_done: x}
transitions:
  - {trigger: pressed, source: quiet, dest: ringing, before: count, why: x}
  - {trigger: pressed, source: [ringing, rung], before: count, why: x}
  - {trigger: ring_done, source: ringing, dest: rung, why: x}
reconcile:
  - {source: ringing, actions: ring, why: x}
  - {source: rung, actions: rest, why: x}
impossible:
  - {trigger: ring_done, source: elsewhere, why: x}
"""


class Ring(Command): ...


class Pressed(Event): ...


@frozen(kw_only=True)
class Bell(Durable):
    on_record = ("presses",)
    presses: int = 0
    unsaved: object = None


def start(record, _now):
    return Bell(phase="quiet").resumed(record)


def count(context):
    return context.update(presses=context.model.presses + 1)


def ring(context):
    return context.ask(Ring())


def rest(context):
    return context


controller = Controller(parse(CHART, "bell.yaml"), functions=globals())


class Visitor(Environment):
    @happens()
    def presses(self):
        return Pressed()
