"""Keeps a database with two replicas writable: written from docs/library/statemachine.md alone."""

from pathlib import Path

from attrs import field, frozen

from etcdmesos.statemachine.context import Durable
from etcdmesos.statemachine.controller import Controller
from etcdmesos.statemachine.definition import parse
from etcdmesos.statemachine.step import Command, Event

SERVERS = ("a", "b", "c")
CHECK_INTERVAL, TIMEOUT = 1.0, 5.0


@frozen(kw_only=True)
class ToServer(Command):
    """A command for one server, which rejects earlier terms.  The term counts promotions."""

    server: str
    term: int


class Check(ToServer): ...


class Fence(ToServer): ...


class ReadPosition(ToServer): ...


class Promote(ToServer): ...


@frozen(kw_only=True)
class Follow(ToServer):
    primary: str


@frozen(kw_only=True)
class PositionRead(Event):
    ends = ReadPosition
    server: str
    position: int


@frozen(kw_only=True)
class Database(Durable):
    on_record = ("primary", "term", "chosen")
    primary: str = SERVERS[0]
    term: int = 0
    chosen: str = ""
    positions: dict[str, int] = field(factory=dict)
    answered_at: float


def start(record, now):
    return Database(phase="serving", answered_at=now).resumed(record)


def replicas(model):
    return [server for server in SERVERS if server != model.primary]


def silent(context):
    """Return whether the primary has not responded within the timeout."""
    return context.now >= context.model.answered_at + TIMEOUT


def all_read(context):
    """Return whether the log position of every replica is known."""
    return len(context.model.positions) == len(replicas(context.model))


def note_answer(context):
    return context.update(answered_at=context.now)


def note_position(context):
    event = context.event
    return context.update(positions={**context.model.positions, event.server: event.position})


def choose(context):
    """Choose the replica with the longest log as the next primary."""
    positions = context.model.positions
    return context.update(chosen=max(positions, key=positions.get), positions={})


def note_promotion(context):
    model = context.model
    return context.update(primary=model.chosen, term=model.term + 1, answered_at=context.now)


def check(context):
    model = context.model
    context = context.ask(Check(server=model.primary, term=model.term), every=CHECK_INTERVAL)
    return context.wake_by(model.answered_at + TIMEOUT)


def lead(context):
    """Ask each replica to follow the primary, and repeat that every minute."""
    model = context.model
    follow = (Follow(server=s, term=model.term, primary=model.primary) for s in replicas(model))
    return context.ask(*follow, every=60.0)


def fence(context):
    return context.ask(Fence(server=context.model.primary, term=context.model.term))


def read_positions(context):
    unread = set(replicas(context.model)) - set(context.model.positions)
    return context.ask(*(ReadPosition(server=s, term=context.model.term) for s in sorted(unread)))


def promote(context):
    return context.ask(Promote(server=context.model.chosen, term=context.model.term + 1))


CHART = Path(__file__).with_name("database.yaml")
controller = Controller(parse(CHART.read_text(), CHART.name), functions=globals())
