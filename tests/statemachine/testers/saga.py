"""An order that reserves stock, charges a card, waits for a cooling-off period, and ships.

A cancelled or declined order gives the stock and the money back.  Tests plant bugs in this text.
"""

from attrs import frozen

from etcdmesos.simulation.trial import Trial
from etcdmesos.statemachine.context import Durable
from etcdmesos.statemachine.controller import Controller
from etcdmesos.statemachine.definition import parse
from etcdmesos.statemachine.environment import Environment, happens
from etcdmesos.statemachine.step import Command, Event

CHART = """
name: order
about: Ships what was paid, and refunds what is not shipped.
initial: reserving
states:
  {reserving: x, charging: x, waiting: x, shipping: x, shipped: x,
   refunding: x, releasing: x, cancelled: x}
final: [shipped, cancelled]
events:
  {reserve_done: x, charged: x, declined: x, charge_failed: x, charge_unknown: x, ship_done: x,
   refund_done: x, release_done: x, cancel_asked: x}
transitions:
  - {trigger: reserve_done, source: reserving, dest: charging, why: the stock is ours}
  - {trigger: charged, source: charging, dest: waiting, before: note_payment, why: paid}
  - {trigger: declined, source: charging, dest: releasing, why: unpaid}
  - {trigger: charge_failed, source: charging, why: an earlier attempt may have succeeded}
  - {trigger: charge_unknown, source: charging, why: the key makes a retry safe}
  - {trigger: ship_done, source: shipping, dest: shipped, why: sent}
  - {trigger: refund_done, source: refunding, dest: releasing, why: repaid}
  - {trigger: release_done, source: releasing, dest: cancelled, why: undone}
  - {trigger: cancel_asked, source: reserving, dest: releasing, why: nothing was charged}
  - {trigger: cancel_asked, source: [charging, waiting], before: note_cancel, why: maybe paid}
automatic:
  - {source: waiting, dest: refunding, conditions: is_cancelled, why: cancelled in time}
  - {source: waiting, dest: shipping, conditions: is_due, why: too late to cancel}
reconcile:
  - {source: reserving, actions: reserve, why: x}
  - {source: charging, actions: charge, why: x}
  - {source: waiting, actions: wait, why: x}
  - {source: shipping, actions: ship, why: x}
  - {source: refunding, actions: refund, why: x}
  - {source: releasing, actions: release, why: x}
ignored:
  - {trigger: [reserve_done, cancel_asked], source: elsewhere, why: too late}
impossible:
  - trigger:
      [charged, declined, charge_failed, charge_unknown, ship_done, refund_done, release_done]
    source: elsewhere
    why: no other state sends the command
"""


class Reserve(Command):
    order_key = "stock"


class Release(Command):
    order_key = "stock"


@frozen
class Charge(Command):
    key: str


@frozen
class Refund(Command):
    payment: str


class Ship(Command): ...


@frozen
class Charged(Event):
    ends = Charge
    payment: str


class Declined(Event):
    ends = Charge


class CancelAsked(Event): ...


@frozen(kw_only=True)
class Order(Durable):
    on_record = ("key", "payment", "ship_at", "cancel")
    key: str
    payment: str = ""
    ship_at: float = 0.0
    cancel: bool = False


def start(record, now):
    return Order(phase="reserving", key=f"order-{now:.0f}").resumed(record)


def note_payment(context, event):
    return context.update(payment=event.payment, ship_at=context.now + 30)


def note_cancel(context):
    return context.update(cancel=True)


def new_key(context):
    """Only a planted bug uses this action."""
    return context.update(key=f"{context.model.key}+")


def is_cancelled(context):
    return context.model.cancel


def is_due(context):
    return context.now >= context.model.ship_at


def reserve(context):
    return context.ask(Reserve())


def charge(context):
    return context.ask(Charge(context.model.key))


def wait(context):
    return context.wake_by(context.model.ship_at)


def ship(context):
    return context.ask(Ship())


def refund(context):
    return context.ask(Refund(context.model.payment))


def release(context):
    return context.ask(Release())


controller = Controller(parse(CHART, "order.yaml"), functions=globals())


class Services(Environment):
    """What the warehouse and the bank really hold."""

    def __init__(self):
        self.reserved = self.shipped = self.card_blocked = False
        self.responses, self.payments = {}, set()

    def carry_out(self, command):
        match command:
            case Reserve() | Release():
                self.reserved = isinstance(command, Reserve)
            case Charge(key):
                if key not in self.responses and not self.card_blocked:
                    self.payments.add(payment := f"payment-{len(self.responses)}")
                    self.responses[key] = Charged(payment)
                return self.responses.setdefault(key, Declined())
            case Refund(payment):
                self.payments.discard(payment)
            case Ship():
                self.shipped = True
        return None

    @happens()
    def the_customer_cancels(self):
        return CancelAsked()

    @happens(when=lambda services: not services.responses)
    def the_card_is_blocked(self):
        self.card_blocked = True

    def check(self, order):
        assert len(self.payments) < 2, "charged twice"
        assert self.payments or not self.shipped, "shipped unpaid"
        if order.phase == "cancelled":
            assert not self.payments, "cancelled but paid"
            assert not self.reserved, "cancelled but reserved"

    def settled(self, order):
        return order.phase in ("shipped", "cancelled")


class Shop(Trial):
    controller, start, make_environment = controller, staticmethod(start), Services
    machines = ("bank", "warehouse")

    def where(self, command):
        return "bank" if isinstance(command, Charge | Refund) else "warehouse"
