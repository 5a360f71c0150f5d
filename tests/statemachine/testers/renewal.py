"""A controller that renews a certificate every month, written as docs/library describes."""

from attrs import frozen

from etcdmesos.statemachine.context import Durable
from etcdmesos.statemachine.controller import Controller
from etcdmesos.statemachine.definition import parse
from etcdmesos.statemachine.step import Command

DAY = 86_400.0
MONTH = 30 * DAY

CHART = """
name: renewal
about: A certificate that is renewed every month.
initial: valid
states:
  valid: The certificate is less than a month old.
  renewing: A new certificate is being issued.
events:
  renew_done: The new certificate is installed.
transitions:
  - {trigger: renew_done, source: renewing, dest: valid, before: schedule, why: it is new}
automatic:
  - {source: valid, dest: renewing, conditions: due, before: next_serial, why: it expires soon}
reconcile:
  - {source: valid, actions: sleep, why: no event announces the renewal}
  - {source: renewing, actions: renew, why: clients need a valid certificate}
impossible:
  - {trigger: renew_done, source: elsewhere, why: no other state sends the command}
"""


@frozen(kw_only=True)
class Renew(Command):
    serial: int


@frozen(kw_only=True)
class Certificate(Durable):
    on_record = ("serial", "renew_at")
    serial: int = 0
    renew_at: float = MONTH


def start(record, _now):
    return Certificate(phase="valid").resumed(record)


def due(context):
    return context.now >= context.model.renew_at


def next_serial(context):
    return context.update(serial=context.model.serial + 1)


def schedule(context):
    return context.update(renew_at=context.now + MONTH)


def sleep(context):
    return context.wake_by(context.model.renew_at)


def renew(context):
    return context.ask(Renew(serial=context.model.serial))


controller = Controller(parse(CHART, "renewal.yaml"), functions=globals())
