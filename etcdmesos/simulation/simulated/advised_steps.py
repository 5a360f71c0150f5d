"""Finds the commands and flags in what an operator reads: `status`, `explain` and refusals."""

import re
from collections.abc import Iterator
from functools import cache

from attrs import evolve, field, frozen

from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status.advice import read_advice
from etcdmesos.cluster.status.why import reasons

_COMMANDS = (
    "reseed|restore -cancel|restore|declare-dead|release|forget|rebuild|acknowledge backup_target"
    "|config set single-instance-per-slave=false"
)
_ARGUMENT = r"-[\w=-]+|latest|BACKUP|[\w-]*\d[\w-]*"
_FLAGS = "-restore-from"
"""Flags that give up all data, such as -start-empty, are left out."""
_STEP = re.compile(
    rf"etcd-mesos-ctl ({_COMMANDS})((?: (?:{_ARGUMENT}))*)"
    rf"|(?:with|and|or|set) ({_FLAGS})(?:=([\w-]+))?"
    r"|(REACTIVATE_AGENT|etcdctl member remove|free resources|stop the old executors"
    r"|(?<=so run )etcdctl alarm disarm)"
)
_CONDITION = re.compile(
    r"\b(if (they|no)|(?<!name it, )or (accept|run|replace|continue|stop|name|etcd))\b"
)
"""The words that introduce a second choice.  "name it, or run" offers two equal choices."""
_COUNTDOWN = re.compile(r"\([1-9]\d* s left\)|\b(up to|in) [1-9]\d* s\b")

_advice = cache(read_advice)


@frozen
class AdvisedStep:
    """A command of etcd-mesos-ctl or another tool, or a flag to restart the schedulers with."""

    name: str
    arguments: tuple[str, ...] = ()
    last_resort: bool = False
    """The text offers the step only as a second choice, or only `explain` mentions it."""
    message: str = field(default="", eq=False)
    """The message that the step belongs to, which may name members or hosts."""

    def __str__(self) -> str:
        return " ".join((self.name, *self.arguments))


def steps_in(message: str, explanation: str = "") -> Iterator[AdvisedStep]:
    """Yield the steps in a message, and then those in the Markdown that explains it."""
    text = f"{message}.  {re.sub(r'[][`]', '', explanation)}"
    for match in _STEP.finditer(text):
        name = match[1] or match[3] or match[5]
        arguments = tuple((match[2] or match[4] or "").split())
        last_resort = match.start() > len(message) or bool(_CONDITION.search(text, 0, match.end()))
        yield AdvisedStep(name, arguments, last_resort, message)


def _counts_down(reason: Reason) -> bool:
    """Return whether `reason` shows a deadline of the scheduler.  A quoted message has none."""
    return bool({"left", "seconds"} & reason.about.keys() and _COUNTDOWN.search(str(reason)))


def _postponed_step(reason: Reason) -> str:
    """Return the name of the step before which `reason` asks to try something else, or ""."""
    if reason.code is Code.DISKS_MAY_BE_NEWER and reason.about["command"]:
        return "restore"
    return "reseed" if reason.code is Code.RECONNECT_FIRST else ""


def advised_steps(model: Model, now: float) -> list[AdvisedStep]:
    """Return the steps that the status advises, in the order in which it shows them.

    Last resorts are left out while the cluster serves, or the status counts down to something.
    """
    shown = reasons(model, now)
    can_wait = assess(model, now).serving or any(map(_counts_down, shown))
    postponed = set(map(_postponed_step, shown))

    def steps_of(reason: Reason) -> Iterator[AdvisedStep]:
        for step in steps_in(str(reason), _advice().action(reason.code)):
            yield evolve(step, last_resort=True) if step.name in postponed else step

    return [
        step
        for reason in shown
        for step in steps_of(reason)
        if not (step.last_resort and can_wait)
        or step.name == "REACTIVATE_AGENT"
        or reason.code is Code.WAITING_FOR_TASK_STATES  # this wait may never end
    ]
