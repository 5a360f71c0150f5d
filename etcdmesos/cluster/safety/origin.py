"""The gate allows the bootstrap of an empty cluster only if all of these conditions hold.

1. The record is new: no member has served, and none is launched.
2. Its origin is `empty`.  The origin is saved with the first write of the record: -restore-from
   makes it `backup`, -adopt `adopted`, and -rebuild-record `established`.  So does the sight of
   another framework of this name with tasks.  It never becomes `empty` again, so a scheduler that
   lacks the flag, or no longer sees those tasks, keeps waiting.  -uninstall deletes the record.
3. The master's state shows that no cluster of this name can be running: the master hides no
   frameworks, expects no agent to register again, and has no such framework with tasks.  Only
   an empty cluster also waits while agents have the volumes of such a framework.
4. The backup target has no timeline of this framework name that never ended, except those that the
   operator has abandoned.  The record lists them, so a scheduler that cannot see them waits too.
   A target that cannot be read delays the bootstrap only for a limited time.

The third condition also applies to a new cluster that is restored or adopted.
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.backups.manifest import origin_in
from etcdmesos.cluster.queries.new_cluster import (
    awaits,
    empty_bootstrap_blocker,
    is_new,
    namesake_blocker,
    new_cluster_blocker,
)
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety.acts import Granted, Verdict, Wait
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Origin, Record
from etcdmesos.cluster.state.settings import RunMode, Settings

FAILING_TARGET, SLOW_TARGET = 60.0, 300.0
"""A bootstrap waits this many seconds for the list of backups.

The first value applies after a read has failed, and the second while the first read is in progress.
"""


def may_bootstrap_empty(model: Model, now: float) -> Verdict:
    """Grant `BootstrapEmpty` if the four conditions of this module hold."""
    record = model.record
    if (reason := new_cluster_blocker(model)) is not None:
        return Wait(reason)
    if not awaits(record, Origin.EMPTY):
        return Wait(empty_bootstrap_blocker(record))
    if (reason := blocking_timelines(model)) is not None:
        return Wait(reason)
    return wait_for_target(model, now) or Granted()


def blocking_timelines(model: Model) -> Reason | None:
    """Return a blocker if an earlier cluster's backups forbid the bootstrap, or None."""
    if not (names := unended_backups(model)):
        return None
    missing = "-backup-url" if model.settings.backups is None else ""
    return Reason(Code.EARLIER_CLUSTER_HAS_BACKUPS, backups=",".join(names), flag=missing)


def unended_backups(model: Model) -> tuple[str, ...]:
    """Return the newest backup of each timeline that blocks the bootstrap.

    A timeline that has vanished still blocks it, because its folder may not be mounted.
    """
    if not awaits(model.record, Origin.EMPTY):
        return ()
    catalogue = model.backups.catalogue
    listed = {origin_in(backup.name) for backup in catalogue.backups} if catalogue else set()
    names = {name for name in model.record.unended_backups if origin_in(name) not in listed}
    names.update(backup.name for backup in model.endings.unended)
    return tuple(sorted(name for name in names if not is_abandoned(model, name)))


def is_abandoned(model: Model, backup: str) -> bool:
    """Return whether an operator has ended the timeline whose newest backup is `backup`."""
    return backup in model.settings.start_empty or origin_in(backup) in model.endings.noted


def wait_for_target(model: Model, now: float) -> Wait | None:
    """Return the wait for the first list of backups, or None when that wait is over."""
    view, since = model.backups, model.endings.looking_since
    if model.settings.backups is None or view.catalogue is not None:
        return None
    seconds = FAILING_TARGET if view.failures else SLOW_TARGET
    until = (now if since is None else since) + seconds
    reason = Reason(Code.CHECKING_FOR_BACKUPS, seconds=seconds, said=view.failure)
    return Wait(reason, until) if now < until else None


def with_origin(record: Record, settings: Settings) -> Record:
    """Return `record` with the origin that the flags select.  Only a new record is changed."""
    if not is_new(record) or record.restore is not None:
        return record
    if settings.run_mode is RunMode.REBUILD:
        return evolve(record, starts_from=Origin.ESTABLISHED)
    if settings.adopt:
        return evolve(record, starts_from=Origin.ADOPTED)
    if settings.restore.source is not None:
        return evolve(record, starts_from=Origin.BACKUP)
    return record


def note_existing_cluster(context: Context) -> Context:
    """Save that a cluster with this name exists, because its data outlives its tasks."""
    model = context.model
    if (
        model.in_charge
        and awaits(model.record, Origin.EMPTY)
        and namesake_blocker(model) is not None
    ):
        return context.update_record(starts_from=Origin.ESTABLISHED)
    return context
