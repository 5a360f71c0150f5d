"""This planner keeps restores from using the change log that was read from a corrupt member.

A corrupt member may apply a transaction differently, so a watch on it reports a wrong history.
That part of the log is called suspect, and is taken out of use in this order:

- The suspect range is saved in the record.  From then on, the scheduler's restores and reseeds skip
  it.
- The follower, which reads and stores the change log, drops what it has in memory and stores
  nothing.
- The segments are marked at the backup target, where every reader sees the mark.
- Only then is the range removed from the record.
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.suspect import SuspectLog
from etcdmesos.cluster.queries.copies import current_backups, installation
from etcdmesos.cluster.state.commands import Command, MarkSuspectLog
from etcdmesos.cluster.state.events import CommandDone
from etcdmesos.cluster.state.model import Context, Model


def suspect_log_from(context: Context, member: str) -> Context:
    """Save the change log since `member` last agreed with a majority as suspect.

    If that point is not known, start from the newest backup with an agreed hash, or else from the
    oldest backup.  Nothing is saved if the follower has not read from the member since then.
    """
    model = context.model
    cluster_id = model.record.cluster_id
    suspect = SuspectLog(cluster_id=cluster_id, after=0, since=0.0)
    if model.comparison.cluster_id == cluster_id and member in model.comparison.verified:
        revision, agreed_at = model.comparison.verified[member]
        suspect = evolve(suspect, after=revision, since=model.unix_time(agreed_at))
    elif backups := current_backups(model):
        suspect = _log_after(next((m for m in backups if m.data_hash), backups[-1]))
    read_from_member = model.follower.may_have_read(member, suspect.after)
    return (
        _save_suspect_log(context, evolve(suspect, member=member)) if read_from_member else context
    )


def suspect_log_after(context: Context, backup: str) -> Context:
    """Save the whole change log that follows `backup` as suspect."""
    manifest = installation(context.model).by_name.get(backup)
    return context if manifest is None else _save_suspect_log(context, _log_after(manifest))


def _log_after(backup: Manifest) -> SuspectLog:
    """Return the range of the change log that follows `backup`, or its agreed hash if it has
    one."""
    revision = (backup.data_hash or backup).revision
    return SuspectLog(cluster_id=backup.cluster_id, after=revision, since=backup.taken_at)


def _save_suspect_log(context: Context, suspect: SuspectLog) -> Context:
    saved = context.model.record.suspect_logs
    if not context.model.settings.change_log_interval or suspect in saved:
        return context
    return context.update_record(suspect_logs=(*saved, suspect))


def plan_marking_suspect_log(context: Context) -> Context:
    """Mark the suspect segments at the backup target, once the follower cannot store any more."""
    model, follower = context.model, context.model.follower
    if (
        not (model.record.suspect_logs and model.may_change_record)
        or model.backups.catalogue is None
    ):
        return context
    suspect = model.record.suspect_logs[0]
    may_store = follower.cluster_id == suspect.cluster_id and suspect not in follower.discarded
    if (may_store and follower.phase != "waiting") or model.under_way(MarkSuspectLog):
        return context
    return context.ask(MarkSuspectLog(suspect=suspect, backups=_affected_backups(model, suspect)))


def _affected_backups(model: Model, suspect: SuspectLog) -> tuple[str, ...]:
    """Return the names of the backups whose log folders may have suspect segments, oldest first.

    They include the last two backups from before the suspect range, because segments go to the
    previous backup's folder until a new backup is complete.
    """
    backups = [
        m for m in installation(model).backups_of_cluster(suspect.cluster_id) if not m.survivor
    ]
    older = [m.name for m in backups if m.revision <= suspect.after and m.taken_at <= suspect.since]
    unaffected = set(older[2:])
    return tuple(m.name for m in reversed(backups) if m.name not in unaffected)


def handle_mark_suspect_log_outcome(context: Context, command: Command) -> Context:
    """Remove a suspect range from the record once its segments are marked at the target."""
    assert isinstance(command, MarkSuspectLog)
    if not (isinstance(context.event, CommandDone) and context.model.may_change_record):
        return context
    model, saved = context.model, context.model.record.suspect_logs
    context = context.update(
        follower=model.follower.without_older_logs(set(command.backups)),
        checks=evolve(model.checks, outdated=True),
    )
    return context.update_record(suspect_logs=tuple(s for s in saved if s != command.suspect))
