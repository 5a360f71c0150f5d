"""Decides when a scheduler's start has succeeded."""

from etcdmesos.cluster.state.events import LeaderSeen, RecordLoaded, RecordUnavailable
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.statemachine.step import Event, Exit, Step


def completes_start(event: Event, before: Model, step: Step[Model, Record]) -> bool:
    """Return whether this step makes the scheduler ready, for a supervisor such as systemd.

    The scheduler is ready once it knows whether it is active or a standby, and has read its saved
    state (the record) without exiting.  It is ready even if Mesos or etcd is down, or the record is
    damaged.  Otherwise the supervisor would stop it just when operators need its status.
    """
    if isinstance(event, LeaderSeen):
        return before.record.epoch > 0  # this standby has already read the active one's record
    leadership = step.model.leadership
    knows_role = leadership.held or bool(leadership.holder)
    # A newer version's record is not damaged: this scheduler is too old to run with it.
    is_damaged = isinstance(event, RecordUnavailable) and event.unreadable and not event.too_new
    # A read is stale, and is ignored, if it began before this scheduler became active.
    has_read = (isinstance(event, RecordLoaded) or is_damaged) and not before.store.read_is_stale
    exits = any(isinstance(command, Exit) for command in step.commands)
    return knows_role and has_read and not exits
