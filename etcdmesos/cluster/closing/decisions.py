"""Decisions about closing: the events of `statecharts/closure.yaml`, and what each changes."""

from __future__ import annotations

from attrs import evolve, frozen

from etcdmesos.cluster.decisions import Decision, Machine
from etcdmesos.cluster.state.closure import ClosingView, Closure, ClosureStage
from etcdmesos.cluster.state.model import Context
from etcdmesos.statemachine.context import event_of


@frozen(kw_only=True)
class CloseOrdered(Decision):
    """The operator wants the cluster closed."""


@frozen(kw_only=True)
class AlarmFound(Decision):
    """A quorum reports the closing alarm, and the record does not know of it."""


@frozen(kw_only=True)
class StopRefused(Decision):
    """etcd does not let the scheduler raise the alarm."""


@frozen(kw_only=True)
class RevisionProven(Decision):
    """A member that has applied the alarm has this revision."""

    revision: int


@frozen(kw_only=True)
class MarkStored(Decision):
    """The target has every revision, the present users, and the mark."""


@frozen(kw_only=True)
class MarkWithdrawn(Decision):
    """The target lacks something that the cluster has."""


@frozen(kw_only=True)
class ReopenOrdered(Decision):
    """The operator wants writes again."""


@frozen(kw_only=True)
class ReopenForced(Decision):
    """The operator wants writes again, even if the mark stays at the target."""


@frozen(kw_only=True)
class MarkRemoved(Decision):
    """The newest segment at the target has no mark."""


@frozen(kw_only=True)
class AlarmDisarmed(Decision):
    """No member that serves reports the alarm."""


def record_closure(context: Context) -> Context:
    """Begin to close, and forget how an earlier attempt went."""
    closure = Closure(stage=ClosureStage.STOPPING, began=context.model.unix_time(context.now))
    return context.update_record(closure=closure).update(closing=ClosingView())


def record_revision(context: Context) -> Context:
    """Save the cluster's last revision."""
    closure, revision = context.model.record.closure, event_of(context, RevisionProven).revision
    assert closure is not None
    return context.update_record(closure=evolve(closure, revision=revision))


def resume_repairs(context: Context) -> Context:
    """Members that failed while the cluster was closed get their time from now on."""
    return context.update(apart_since={})


CLOSURE: Machine[Context] = Machine(
    "closure",
    actions={one.__name__: one for one in (record_closure, record_revision, resume_repairs)},
)
