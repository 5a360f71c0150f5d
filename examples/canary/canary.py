"""A controller that shifts traffic to a new version in steps.  See docs/library/canary.md."""

from pathlib import Path

from attrs import frozen

from etcdmesos.statemachine import (
    Command,
    CommandDone,
    Controller,
    Durable,
    Event,
    Saved,
    StepContext,
)

HOSTS = ("lb-1", "lb-2")
WEIGHTS = (10, 100)
WATCH_SECONDS = 60.0


@frozen(kw_only=True)
class SetWeight(Command):
    host: str
    weight: int

    @property
    def order_key(self) -> str:
        """The commands for one host run in order.  Different hosts are updated in parallel."""
        return self.host


class ReadErrors(Command): ...


@frozen(kw_only=True)
class ErrorsRead(Event):
    ends = ReadErrors
    rate: float


class AbortAsked(Event): ...


@frozen(kw_only=True)
class Rollout(Durable):
    on_record = ("weight", "updated", "watch_until")
    weight: int = WEIGHTS[0]
    updated: frozenset[str] = frozenset()  # the hosts that have confirmed this weight
    watch_until: float = 0.0


Context = StepContext[Rollout]


def start(record: Saved | None, now: float) -> Rollout:
    return Rollout(phase="shifting").resumed(record)


def all_updated(context: Context) -> bool:
    return context.model.updated.issuperset(HOSTS)


def last_step(context: Context) -> bool:
    return context.model.weight == WEIGHTS[-1]


def unhealthy(context: Context, event: ErrorsRead) -> bool:
    return event.rate > 0.01


def note_weight(context: Context, event: CommandDone[SetWeight]) -> Context:
    if event.command.weight != context.model.weight:
        return context  # it was sent before the rollback
    return context.update(updated=context.model.updated | {event.command.host})


def raise_weight(context: Context) -> Context:
    weight = min(step for step in WEIGHTS if step > context.model.weight)
    return context.update(weight=weight, updated=frozenset())


def drop_weight(context: Context) -> Context:
    return context.update(weight=0, updated=frozenset())


def start_watching(context: Context) -> Context:
    return context.update(watch_until=context.now + WATCH_SECONDS)


def set_weights(context: Context) -> Context:
    pending = (host for host in HOSTS if host not in context.model.updated)
    return context.ask(*(SetWeight(host=host, weight=context.model.weight) for host in pending))


def read_errors(context: Context) -> Context:
    if context.now < context.model.watch_until:
        return context.wake_by(context.model.watch_until)
    return context.ask(ReadErrors())


chart = Path(__file__).with_name("canary.yaml")
controller = Controller[Context, Rollout, Saved](chart, functions=globals())
