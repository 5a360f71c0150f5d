"""Looks for copies that are newer than every survivor: the change log, and backups.

This asks for them and takes the answers in.  `safety/seed_choice.py` decides which is used.
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.backups.changes import SEGMENT
from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.moment import END
from etcdmesos.backups.source import Source
from etcdmesos.cluster.decisions import decide
from etcdmesos.cluster.queries.recovery_attempt import not_held
from etcdmesos.cluster.queries.seed_candidates import Candidate, candidates
from etcdmesos.cluster.reseed.decisions import (
    RESEED,
    BackupDropped,
    BackupPreferred,
    CandidateFailed,
)
from etcdmesos.cluster.reseed.timeouts import copy_limit
from etcdmesos.cluster.safety import change_log
from etcdmesos.cluster.safety.seed_choice import newer_backup, revision_beyond
from etcdmesos.cluster.snapshot_download import awaits_answer, room
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.reseed import LogSearch, ReseedStage, UnreadBackup
from etcdmesos.cluster.state.target_notes import notes_of
from etcdmesos.statemachine.context import event_of


def _in_stage(model: Model, stage: ReseedStage) -> bool:
    reseed = model.record.reseed
    return model.in_charge and reseed is not None and reseed.stage is stage


def _best(model: Model) -> Candidate | None:
    """The best candidate, once all members are held and it has a snapshot."""
    if not _in_stage(model, ReseedStage.HOLDING) or not_held(model):
        return None
    best = next(iter(candidates(model)), None)
    return best if best is not None and best.snapshot is not None else None


def is_reading(model: Model) -> bool:
    """Whether a copy that is known to be newer is being read, and that has not failed yet."""
    search = change_log.last_search(model)
    if model.under_way(c.FindStoredChanges) and search is not None and not search.failure:
        return change_log.last_revision(model) > search.found.last
    return bool(model.under_way(c.CheckBackup)) and model.unread_backup is None


def retry_failed_reads(context: Context) -> Context:
    """Between attempts, find out when the backup or the stored log can be read again."""
    model, search = context.model, change_log.failed_search(context.model)
    if model.unread_backup is not None:
        context = _check(context, model.unread_backup.source)
    return context if search is None else _search_target(context, search.found.after)


# The change log


def search_log(context: Context) -> Context:
    """Look in memory first, and at the backup target only if that may have more."""
    model = context.model
    best = _best(model)
    if best is None or not change_log.applies(model, best.member):
        return context
    search, cluster_id = change_log.search_for(model, best.member), model.record.cluster_id
    if search is None:
        return context.ask(c.FindChanges(cluster_id=cluster_id, after=best.own_revision))
    if change_log.is_complete(model, search):
        return context
    return _search_target(context, best.own_revision)


def _search_target(context: Context, after: int) -> Context:
    cluster_id, suspect = context.model.record.cluster_id, context.model.record.suspect_logs
    known = notes_of(context.model.record).newest_backup
    return context.ask(
        c.FindStoredChanges(
            cluster_id=cluster_id, after=after, suspect_logs=suspect, expected=known
        )
    )


def take_changes_found(context: Context) -> Context:
    """Note how far the change log extends the best candidate.  During an extension the answer is
    dropped, and asked for again afterwards."""
    event, model = event_of(context, e.ChangesFound), context.model
    if event.found.stored and change_log.failed_search(model) is not None:
        return context.update(log_search=None)
    best, record = _best(model), model.record
    if best is None or (event.cluster_id, event.after) != (record.cluster_id, best.own_revision):
        return context
    assert record.reseed is not None
    attempt = record.epoch, record.reseed.generation
    search = LogSearch(attempt=attempt, member=best.member.name, found=event.found)
    return context.update(log_search=search)


def take_search_failure(context: Context, _command: c.Command) -> Context:
    """Note why the change log at the backup target was not read."""
    search = change_log.last_search(context.model) or change_log.failed_search(context.model)
    if search is None:
        return context
    return context.update(log_search=evolve(search, failure=getattr(context.event, "reason", "")))


def publish_changes(context: Context) -> Context:
    """Create the address at which the candidate fetches the revisions that were found."""
    model, search = context.model, change_log.last_search(context.model)
    if search is None or model.restoring.url or model.under_way(c.PublishChanges):
        return context
    publishing = c.PublishChanges(
        cluster_id=model.record.cluster_id,
        after=search.found.after,
        last=search.found.last,
        suspect_logs=model.record.suspect_logs,
        seconds=copy_limit(model),
    )
    return context.ask(publishing)


def take_changes_published(context: Context) -> Context:
    """There is an address for the revisions."""
    event, model = event_of(context, e.ChangesPublished), context.model
    search = change_log.last_search(model) if _in_stage(model, ReseedStage.EXTENDING) else None
    if search is None or (search.found.after, search.found.last) != (event.after, event.last):
        return context.emit(c.UnpublishSnapshot())
    return context.update(restoring=evolve(model.restoring, url=event.url))


# Backups


def _better_backup(model: Model) -> Manifest | None:
    """None while the change log in memory may still make the backup unnecessary."""
    best = _best(model)
    if best is None or best.snapshot is None:
        return None
    if change_log.applies(model, best.member) and not change_log.search_for(model, best.member):
        return None
    return newer_backup(model, best.member, best.snapshot)


def _source(model: Model, backup: Manifest) -> Source:
    assert model.record.reseed is not None
    logged = model.settings.change_log
    usable = change_log.NOT_RESTORED not in model.record.reseed.failures
    return Source(name=backup.name, at=END if logged and usable else None)


def check_backup(context: Context) -> Context:
    """Have the backup read back that is better than every survivor."""
    backup = _better_backup(context.model)
    return context if backup is None else _check(context, _source(context.model, backup))


def _check(context: Context, source: Source) -> Context:
    model, settings = context.model, context.model.settings.restore
    if awaits_answer(model):
        return context
    check = c.CheckBackup(
        source=source,
        origin="",
        expected=source.name,
        suspect_logs=model.record.suspect_logs,
        refused=change_log.damaged_segments(model),
        seconds=settings.check_limit,
        room=room(model),
    )
    return context.ask(check, every=settings.again_first)


def wants_backup(model: Model, source: Source) -> bool:
    """Whether the reseed in progress waits for that backup to be checked."""
    backup = _better_backup(model)
    return backup is not None and source == _source(model, backup)


def take_check_failure(context: Context, source: Source, reason: str) -> Context:
    """Note why a backup that is known to be newer was not read."""
    model = context.model
    best, backup, unread = _best(model), _better_backup(model), model.unread_backup
    if unread is not None and unread.source == source:
        return context.update(unread_backup=evolve(unread, failure=reason))
    if best is None or best.snapshot is None or backup is None or source != _source(model, backup):
        return context
    if not (revision := revision_beyond(model, backup, best.snapshot)):
        return context
    unread = UnreadBackup(
        source=source,
        revision=revision,
        survivor=best.member.name,
        survivor_revision=best.snapshot.committed,
        failure=reason,
    )
    return context.update(unread_backup=unread)


def take_backup(context: Context, event: e.BackupChecked) -> Context:
    """Prefer the backup, unless its change log ends too early to be of use."""
    best, point = _best(context.model), event.point
    assert best is not None
    assert best.snapshot is not None
    too_short = point.revision < max(best.snapshot.committed, best.own_revision + 1)
    if event.source.at is not None and too_short:
        why = f"reaches only revision {point.revision}"
        return decide(RESEED, context, CandidateFailed(member=change_log.NOT_RESTORED, why=why))
    return decide(RESEED, context, BackupPreferred(point=point))


def take_damage(context: Context, event: e.BackupDamaged) -> Context:
    """Rule out the backup; or only a segment, so that the log is used up to the damage."""
    known = change_log.damaged_segments(context.model)
    segment = event.name.endswith(SEGMENT) and event.name not in known
    name = event.name if segment else event.source.name
    return decide(RESEED, context, CandidateFailed(member=name, why=event.reason))


def drop_unpublished(context: Context) -> Context:
    """A scheduler that has taken over cannot make a snapshot again whose last revisions were only
    in its predecessor's memory."""
    reseed = context.model.record.reseed
    if reseed is None or not reseed.survivor_revision:
        return context
    return decide(RESEED, context, BackupDropped())
