"""Decides when a scheduler's start has succeeded."""

from __future__ import annotations

from etcdmesos.cluster.state.events import LeaderSeen, RecordLoaded, RecordUnavailable
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.statemachine.step import Event, Exit, Step


def completes_start(event: Event, before: Model, step: Step[Model, Record]) -> bool:
    """Return whether this step makes the scheduler ready, for a supervisor such as systemd.

    It must know whether it is active or a standby, and have read saved state (the record) that fits
    its settings.  A supervisor stops a daemon that is not ready in time.  So neither Mesos nor etcd
    is required, and a damaged record counts: in those outages, operators need the scheduler's
    status.
    """
    if isinstance(event, LeaderSeen):
        return before.record.epoch > 0  # this standby has already read the active one's record
    leadership = step.model.leadership
    knows_role = leadership.held or bool(leadership.holder)
    is_damaged = isinstance(event, RecordUnavailable) and event.unreadable and not event.too_new
    has_read = (isinstance(event, RecordLoaded) or is_damaged) and not before.store.read_is_stale
    exits = any(isinstance(command, Exit) for command in step.commands)
    return knows_role and has_read and not exits
