"""These are the events and actions of `statecharts/closure.yaml`."""

from attrs import evolve, frozen

from etcdmesos.cluster.state.closure import ClosingView, Closure, ClosureStage
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.steps.decisions import Decision, Machine
from etcdmesos.statemachine.context import event_of


@frozen(kw_only=True)
class CloseAccepted(Decision):
    """The scheduler has accepted the operator's request to close the cluster."""


@frozen(kw_only=True)
class AlarmFound(Decision):
    """A quorum reports the closing alarm, but the record does not show the cluster as closed."""


@frozen(kw_only=True)
class StopRefused(Decision):
    """etcd has denied the scheduler's request to raise the closing alarm."""


@frozen(kw_only=True)
class FinalRevisionRead(Decision):
    """A member has applied the closing alarm, and reports `revision` as its last revision."""

    revision: int


@frozen(kw_only=True)
class MarkStored(Decision):
    """The backup target has every revision, the current users, and the closing mark."""


@frozen(kw_only=True)
class MarkOutdated(Decision):
    """The closed cluster has changes that the backup target lacks."""


@frozen(kw_only=True)
class ReopenAccepted(Decision):
    """The scheduler has accepted the operator's request to reopen the cluster."""


@frozen(kw_only=True)
class ReopenForced(Decision):
    """The operator reopens the cluster, even if the closing mark stays at the backup target."""


@frozen(kw_only=True)
class MarkRemoved(Decision):
    """The newest segment at the backup target has no closing mark."""


@frozen(kw_only=True)
class AlarmDisarmed(Decision):
    """No serving member reports the closing alarm."""


def record_closure(context: Context) -> Context:
    """Save that the cluster is being made read-only for a move, and forget earlier failures."""
    closure = Closure(stage=ClosureStage.STOPPING, began=context.model.unix_time(context.now))
    return context.update_record(closure=closure).update(closing=ClosingView())


def record_revision(context: Context) -> Context:
    """Save the last revision of the cluster that is being made read-only for a move."""
    closure = context.model.record.closure
    revision = event_of(context, FinalRevisionRead).revision
    assert closure is not None
    return context.update_record(closure=evolve(closure, revision=revision))


def reset_absence_timers(context: Context) -> Context:
    """Restart the timeouts of members that failed while the cluster was read-only for a move."""
    return context.update_member_views(disconnected_since=None)


CLOSURE: Machine[Context] = Machine(
    "closure",
    actions={
        action.__name__: action
        for action in (record_closure, record_revision, reset_absence_timers)
    },
)
