"""Which part of the change log is suspect, and how is it taken out of use?

A corrupt member may apply a transaction differently, so a watch on it reports another history.
The suspicion is saved first, and from then on the scheduler's restores and reseeds skip that part.
The follower drops what it has in memory, and stores nothing.  Then the segments are marked at the
target, where every reader sees it.  Only then does the suspicion leave the record.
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
    """Suspect the log since that member last agreed with a majority, if it was watched since."""
    model, cluster_id = context.model, context.model.record.cluster_id
    suspect = SuspectLog(cluster_id=cluster_id, after=0, since=0.0)
    if model.comparison.cluster_id == cluster_id and member in model.comparison.verified:
        revision, at = model.comparison.verified[member]
        suspect = evolve(suspect, after=revision, since=model.unix_time(at))
    elif ours := current_backups(model):
        suspect = _after(next((m for m in ours if m.data_hash), ours[-1]))
    watched = model.follower.may_have_read(member, suspect.after)
    return _save(context, evolve(suspect, member=member)) if watched else context


def suspect_log_after(context: Context, backup: str) -> Context:
    """Suspect the whole log that follows this backup."""
    manifest = installation(context.model).by_name.get(backup)
    return context if manifest is None else _save(context, _after(manifest))


def _after(backup: Manifest) -> SuspectLog:
    revision = (backup.data_hash or backup).revision
    return SuspectLog(cluster_id=backup.cluster_id, after=revision, since=backup.taken_at)


def _save(context: Context, suspect: SuspectLog) -> Context:
    saved = context.model.record.suspect_logs
    if not context.model.settings.change_log or suspect in saved:
        return context
    return context.update_record(suspect_logs=(*saved, suspect))


def plan_marks(context: Context) -> Context:
    """Mark the suspect segments, once the follower can store no more of them."""
    model, follower = context.model, context.model.follower
    if not (model.record.suspect_logs and model.in_charge) or model.backups.catalogue is None:
        return context
    suspect = model.record.suspect_logs[0]
    may_store = follower.cluster_id == suspect.cluster_id and suspect not in follower.discarded
    if (may_store and follower.phase != "waiting") or model.under_way(MarkSuspectLog):
        return context
    return context.ask(MarkSuspectLog(suspect=suspect, backups=_holders(model, suspect)))


def _holders(model: Model, suspect: SuspectLog) -> tuple[str, ...]:
    """The backups whose folders may have suspect segments.  Two older ones are among them, as
    segments go to the previous folder until a backup is complete."""
    ours = [m for m in installation(model).of_cluster(suspect.cluster_id) if not m.survivor]
    older = [m.name for m in ours if m.revision <= suspect.after and m.taken_at <= suspect.since]
    unaffected = set(older[2:])
    return tuple(m.name for m in reversed(ours) if m.name not in unaffected)


def take_marks_outcome(context: Context, command: Command) -> Context:
    """Remove the suspicion from the record once the target has it."""
    assert isinstance(command, MarkSuspectLog)
    if not (isinstance(context.event, CommandDone) and context.model.in_charge):
        return context
    model, saved = context.model, context.model.record.suspect_logs
    context = context.update(
        follower=model.follower.without_older(set(command.backups)),
        checks=evolve(model.checks, outdated=True),
    )
    return context.update_record(suspect_logs=tuple(s for s in saved if s != command.suspect))
