"""What people are told about a lost quorum, reseeds and restores."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from attrs import asdict, evolve

from etcdmesos.backups.source import Source
from etcdmesos.cluster.backups.undo import repeat_note
from etcdmesos.cluster.cutover import left_behind
from etcdmesos.cluster.health.availability import unseen
from etcdmesos.cluster.placement.offered import excluded
from etcdmesos.cluster.queries.health import writes_stopped_at
from etcdmesos.cluster.queries.launch_blockers import restore_blocker
from etcdmesos.cluster.queries.members import last_report, reachable_members, silent_for, statuses
from etcdmesos.cluster.queries.new_cluster import new_cluster_blocker
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.queries.recovery_attempt import awaiting_snapshot, not_held, not_released
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.reseed.seed import unverified
from etcdmesos.cluster.reseed.stages import next_in_hold, overdue
from etcdmesos.cluster.restore.permission import awaits_answer
from etcdmesos.cluster.safety import change_log, gate
from etcdmesos.cluster.safety.acts import (
    BeginReseed,
    DiscardSeed,
    RestoreOverLiving,
    StopOldCluster,
    Wait,
)
from etcdmesos.cluster.safety.origin import unchecked_flag_blocker
from etcdmesos.cluster.state.constraints import tally
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.cluster.state.reseed import Reseed, Reseeded, ReseedStage
from etcdmesos.cluster.state.restore import (
    CLOSED,
    NOT_CLOSED,
    Restore,
    Restored,
    RestoreDetails,
    RestorePoint,
    RestoreStage,
)
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.units import iso, iso_ms

# What people are told about a lost quorum and reseeding: sentences, and a part of /stats.
#
# Nothing parses the sentences; nothing is decided here.


def of_the_loss(model: Model, now: float) -> tuple[Reason, ...]:
    """For how long quorum has been lost, and what is done about it; () while it is not."""
    if model.quorum_watch is None:
        return ()
    verdict = gate.permit(model, BeginReseed(), now)
    soon = () if isinstance(verdict, Wait) else (Reason(Code.RESEEDING_SOON),)
    since = iso(model.unix_time(writes_stopped_at(model, now)))
    lost = Reason(Code.QUORUM_LOST, since=since, seconds=_without_quorum(model, now))
    return (lost, *soon, *filter(None, [verdict.reason]))


def _without_quorum(model: Model, now: float) -> float:
    """Seconds since writes stopped, once the loss of quorum is confirmed; else 0."""
    return 0.0 if model.quorum_watch is None else round(now - writes_stopped_at(model, now), 3)


def before_the_loss_is_reported(model: Model, now: float) -> Iterator[Reason]:
    """What will happen next while too many members are silent, and Mesos calls them healthy."""
    config = voters(model.record)
    silent = [member for member in config if silent_for(model, member, now)]
    running = _names(
        member
        for member in silent
        if any(status.state is TaskState.RUNNING for status in statuses(model, member))
    )
    quorum = has_quorum(len(config) - len(silent), len(config))
    if running and not quorum and model.quorum_watch is None and not unseen(model, now):
        yield Reason(Code.MESOS_TO_REPORT, members=running)


def of_the_attempt(model: Model, now: float) -> tuple[Reason, ...]:
    """What the attempt under way is waiting for."""
    reseed = model.record.reseed
    if reseed is None:
        return ()
    if reseed.stage is ReseedStage.RELEASING:
        abandoned = Reason(Code.RESEED_ABANDONED, said=reseed.why)
        left = _names(not_released(model))
        return (abandoned, Reason(Code.WAITING_FOR_RELEASE, members=left))
    tried = (Reason(Code.SEED_FAILED, member=m, said=why) for m, why in reseed.failures.items())
    begun = Reason(Code.RESEEDING, generation=reseed.generation, said=reseed.why)
    if reseed.living and reseed.point is not None:
        begun = Reason(Code.SETTING_BACK, **_of_the_point(reseed.point))
    return (begun, *_STAGES[reseed.stage](model, reseed, now), *tried)


def _names(members: Iterable[Member]) -> tuple[str, ...]:
    return tuple(member.name for member in members)


def _measuring(model: Model, _reseed: Reseed, _now: float) -> Iterator[Reason]:
    left = _names(awaiting_snapshot(model))
    yield Reason(Code.WAITING_FOR_SNAPSHOTS, members=left) if left else Reason(Code.HOLDING_SOON)


def _holding(model: Model, reseed: Reseed, now: float) -> Iterator[Reason]:
    if left := _names(not_held(model)):
        yield Reason(Code.WAITING_FOR_HOLD, members=left)
        return
    due = next_in_hold(model, reseed, now)
    verdict = due if isinstance(due, Wait) else gate.permit(model, StopOldCluster(), now)
    yield from filter(None, [verdict.reason])


def _copying(model: Model, reseed: Reseed, _now: float) -> Iterator[Reason]:
    if reseed.undo_pending:
        yield Reason(Code.BACKING_UP_FIRST)
        return
    if reseed.point is None:
        yield Reason(Code.WAITING_FOR_COPY, member=reseed.seed)
        return
    about = {**_of_the_point(reseed.point), "said": model.restoring.failure}
    yield Reason(Code.WAITING_FOR_FETCH, member=reseed.seed, **about)


def _extending(model: Model, reseed: Reseed, _now: float) -> Iterator[Reason]:
    search = change_log.last_search(model)
    last = search.found.last if search is not None else ""
    yield Reason(Code.WAITING_FOR_EXTENSION, member=reseed.seed, revision=last)


def _seeding(model: Model, reseed: Reseed, now: float) -> Iterator[Reason]:
    seed = model.record.member(reseed.seed)
    missing = unverified(model, seed) if seed is not None else None
    yield Reason(Code.WAITING_FOR_SEED, member=reseed.seed)
    if missing is not None:
        yield missing
    if seed is not None and overdue(model, seed, now):
        yield from _kept(model, DiscardSeed(seed, model.reseeding.since), now)
    if not reseed.proven:
        yield Reason(Code.OLD_MEMBERS_MAY_SERVE)


def _kept(model: Model, act: DiscardSeed, now: float) -> Iterator[Reason]:
    if (reason := gate.blocker(model, act, now)) is not None:
        yield reason


_STAGES: Mapping[ReseedStage, Callable[[Model, Reseed, float], Iterator[Reason]]] = {
    ReseedStage.MEASURING: _measuring,
    ReseedStage.HOLDING: _holding,
    ReseedStage.COPYING: _copying,
    ReseedStage.EXTENDING: _extending,
    ReseedStage.SEEDING: _seeding,
}


def of_a_reseeding(one: Reseeded) -> str:
    """A successful reseed, and which writes may be missing."""
    return f"{iso(one.at)}: {_reseed_action(one)}.  {_reseed_data(one)}"


def _reseed_action(one: Reseeded) -> str:
    why = "at an operator's request" if one.by_operator else f"because {one.why}"
    source = f"backup {one.backup} (newer than every survivor)" if one.backup else one.member
    return f"reseeded from {source} {why}"


def _reseed_data(one: Reseeded) -> str:
    said = []
    if one.recovered:
        source = "the backup and the change log" if one.backup else "the change log"
        count = "1 more was" if one.recovered == 1 else f"{one.recovered} more were"
        had = f"The best survivor had revision {one.survivor_revision}"
        said.append(f"{had}, and {count} recovered from {source}.")
    if one.log_fault:
        said.append(f"Warning: {one.log_fault}.")
    if one.highest_revision > one.revision:
        said.append(f"The highest revision seen was {one.highest_revision}.")
    else:
        said.append("No lost writes were seen.")
    said.append(f"Writes after revision {one.revision} may be missing.")
    if not one.proven:
        said.append("A second cluster may have served until its members were stopped.")
    return "  ".join(said)


def _reseeded(one: Reseeded) -> dict[str, Any]:
    """The fields about the change log are left out where it played no part."""
    told = {**asdict(one), "recovered": one.recovered}
    unused = {name for name in ("survivor_revision", "recovered", "log_fault") if not told[name]}
    told = {name: value for name, value in told.items() if name not in unused}
    return {**told, "at": iso(one.at), "past": list(one.past), "text": of_a_reseeding(one)}


def reseed_news(before: Record, after: Record) -> Iterator[HistoryEntry]:
    """The events about quorum and reseeding that a change of the record causes."""
    had, has = not before.quorum_lost_at, not after.quorum_lost_at
    about: dict[str, str | bool] = {} if had is has else {"quorum": has}
    from_backup = after.reseed is not None and after.reseed.point is not None
    kind = HistoryKind.RESTORE if from_backup else HistoryKind.RESEED
    for text in _reseed_steps(before, after):
        yield HistoryEntry(kind=kind, text=text, warning=True, about=about)
    for one in after.reseeds[-1:]:
        if all(known.generation != one.generation for known in before.reseeds):
            result = result_of(one)
            yield evolve(result, about={**about, **result.about})


def result_of(one: Reseeded | Restored) -> HistoryEntry:
    """The event for a successful reseed or restore."""
    if isinstance(one, Reseeded):
        about = {"repair": _reseed_action(one), "data": _reseed_data(one)}
        text = of_a_reseeding(one)
        return HistoryEntry(kind=HistoryKind.RESEED, text=text, warning=True, about=about)
    about = {"repair": _restore_action(one), "data": _restore_data(one)}
    text, warning = of_a_restore(one), one.former != CLOSED
    return HistoryEntry(kind=HistoryKind.RESTORE, text=text, warning=warning, about=about)


def _reseed_steps(before: Record, after: Record) -> Iterator[str]:
    if after.quorum_lost_at and not before.quorum_lost_at:
        yield "quorum is lost"
    elif before.quorum_lost_at and not after.quorum_lost_at and before.reseeds == after.reseeds:
        yield "quorum is back"
    was, now = before.reseed, after.reseed
    if now is not None and (was is None or was.generation < now.generation):
        yield f"generation {now.generation}: {now.stage.value}, because {_detailed_why(now)}"
    elif now is not None and was is not None and was.stage is not now.stage:
        seed = f" from {now.seed}" if now.seed else ""
        yield f"generation {now.generation}: {now.stage.value}{seed}"
    for name, why in now.failures.items() if now is not None else ():
        if was is None or was.failures.get(name) != why:
            yield f"{name} {why}"


def reseed_stats(model: Model, now: float) -> dict[str, Any]:
    """The part of /stats about a lost quorum and reseeding."""
    record = model.record
    reseed = record.reseed
    return {
        "quorum_lost_at": iso(record.quorum_lost_at) if record.quorum_lost_at else "",
        "quorum_lost_seconds": _without_quorum(model, now),
        "reseed": None
        if reseed is None
        else {
            "generation": reseed.generation,
            "stage": reseed.stage.value,
            "began": iso(reseed.began),
            "why": _detailed_why(reseed),
            "by_operator": reseed.by_operator,
            "seed": reseed.seed,
            "proven": reseed.proven,
            "failures": dict(reseed.failures),
        },
        "reseeds": [_reseeded(one) for one in record.reseeds],
        "kept": {
            member.name: list(report.kept)
            for member in record.members
            if (report := last_report(model, member)) is not None and report.kept
        },
    }


# What people are told about restoring: sentences, and a part of /stats.
#
# Nothing parses the sentences; nothing is decided here.


def of_the_restore(model: Model, now: float) -> tuple[Reason, ...]:
    """What the restore under way is waiting for."""
    restore = model.record.restore
    if restore is None:
        return of_the_attempt(model, now)  # a living cluster is set back
    begun = Reason(Code.RESTORING, source=str(restore.source), said=restore.why)
    failed = Reason(Code.PREVIOUS_ATTEMPT_FAILED, because=restore.failure)
    before = (failed,) if restore.failure else ()
    return (begun, *_RESTORE_STAGES[restore.stage](model, restore, now), *before)


def of_the_failure(model: Model) -> Reason | None:
    """Why a restore was given up; None when it was not."""
    restore = model.record.restore
    if restore is None or restore.stage is not RestoreStage.FAILED:
        return None
    return Reason(Code.RESTORE_GIVEN_UP, source=str(restore.source), said=restore.failure)


def _choosing(model: Model, restore: Restore, now: float) -> Iterator[Reason]:
    left = model.restoring.again_at - now
    if (reason := restore_blocker(model)) is not None:
        yield reason
    elif left > 0 and not awaits_answer(model):
        yield Reason(Code.RESTORE_BACKOFF, left=left, attempt=restore.attempts + 1)
    else:
        yield Reason(Code.CHECKING_BACKUP)


def _point(restore: Restore) -> dict[str, str | int]:
    """What is restored."""
    return {} if restore.point is None else _of_the_point(restore.point)


def _of_the_point(point: RestorePoint) -> dict[str, str | int]:
    return {"backup": point.name, "revision": point.revision}


def before_rollback(model: Model, now: float) -> Iterator[Reason]:
    """What an order to set a living cluster back is waiting for."""
    order = model.restore_prepared()
    if order is None:
        return
    yield Reason(Code.SET_BACK_SOON, source=str(order.source))
    if order.point is None:
        yield Reason(Code.CHECKING_BACKUP)
    else:
        yield from filter(None, [gate.blocker(model, RestoreOverLiving(), now)])


def _launching(model: Model, restore: Restore, now: float) -> Iterator[Reason]:
    yield Reason(Code.BACKUP_SOUND, **_point(restore))
    agents = tally(excluded(model, 1, now))
    yield (
        restore_blocker(model)
        or new_cluster_blocker(model)
        or unchecked_flag_blocker(model)
        or Reason(Code.WAITING_FOR_ROOM, excluded=agents)
    )


def _fetching(model: Model, restore: Restore, _now: float) -> Iterator[Reason]:
    said = model.restoring.failure
    yield Reason(Code.WAITING_FOR_FETCH, member=_name(model), said=said, **_point(restore))


def _seeding_a_backup(model: Model, restore: Restore, now: float) -> Iterator[Reason]:
    yield Reason(Code.WAITING_FOR_RESTORED, member=_name(model), **_point(restore))
    seed = model.record.members[0]
    if (missing := unverified(model, seed)) is not None:
        yield missing
        yield from _kept(model, DiscardSeed(seed, model.restoring.since), now)


def _ending(model: Model, _restore: Restore, _now: float) -> Iterator[Reason]:
    yield Reason(Code.WAITING_FOR_END, members=(_name(model),))


def _name(model: Model) -> str:
    return model.record.members[0].name if model.record.members else "a member"


_RESTORE_STAGES: Mapping[RestoreStage, Callable[[Model, Restore, float], Iterable[Reason]]] = {
    RestoreStage.CHOOSING: _choosing,
    RestoreStage.LAUNCHING: _launching,
    RestoreStage.FETCHING: _fetching,
    RestoreStage.SEEDING: _seeding_a_backup,
    RestoreStage.ENDING: _ending,
    RestoreStage.FAILED: lambda *_: (),
}


def of_a_restore(one: Restored) -> str:
    """A successful restore, and which writes are missing."""
    return f"{iso(one.at)}: {_restore_action(one)}.  {_restore_data(one)}"


def _restore_action(one: Restored) -> str:
    what = f"from {one.source} of {iso(one.taken_at)}"
    if one.details.point_in_time:
        what = f"to revision {one.revision} as of {iso(one.taken_at)}, from {one.source}"
    by = "at an operator's request" if one.by_operator else f"because {one.why}"
    return f"restored {what}, {by}"


def _restore_data(one: Restored) -> str:
    caveat, skipped = _caveats(one.details), _skipped(one.details)
    missing = f"Writes after revision {one.revision} are missing."
    if one.former == CLOSED:
        missing = (
            f"It has every write of the old cluster, which was closed at revision {one.revision}."
        )
    elif one.former == NOT_CLOSED:
        missing += "  The old cluster may still be taking writes: make sure that it is down."
    said = (
        missing,
        f"The highest revision seen was {one.highest_revision}." if one.highest_revision else "",
        "" if one.bump else "Clients may see some revisions twice.",
        f"To undo this, run `restore {one.before} -at=end -over-living`." if one.before else "",
        f"Warning: {caveat}." if caveat else "",
        f"Skipped: {skipped}." if skipped else "",
    )
    return "  ".join(filter(None, said))


def places(members: tuple[Member, ...]) -> str:
    """Where the data of `members` lies until it is deleted."""
    return "; ".join(left_behind(members))


def to_copy(members: tuple[Member, ...]) -> tuple[Reason, ...]:
    """That the data of dead `members` will be deleted, and where it lies; () if there is none.

    The fuller an agent's disk, the sooner it deletes old sandboxes: within a minute, if need be.
    """
    where = places(members)
    return (Reason(Code.DATA_LEFT_BEHIND, places=where),) if where else ()


def restore_stats(model: Model) -> dict[str, Any]:
    """The part of /stats about restoring."""
    record = model.record
    restore = record.restore or record.deferred_restore
    return {
        "restore": _rollback(model)
        if restore is None
        else {
            "source": str(restore.source),
            "stage": restore.stage.value,
            "began": iso(restore.began),
            "why": restore.why,
            "by_operator": restore.by_operator,
            "backup": restore.point.name if restore.point else "",
            "revision": restore.point.revision if restore.point else None,
            **_as_of(restore.point),
            **_leases(restore.source),
            "generation": restore.generation,
            "attempts": restore.attempts,
            "failure": restore.failure,
            "refused": dict(restore.refused),
        },
        "restores": [_restored(record, restored) for restored in record.restores],
    }


def _restored(record: Record, restore: Restored) -> dict[str, Any]:
    """Describe a successful restore for the API, which shows its details as part of `why`."""
    omitted = ("details",) if restore.former else ("details", "former")
    return {
        **asdict(restore, filter=lambda field, _: field.name not in omitted),
        "at": iso(restore.at),
        "taken_at": iso(restore.taken_at),
        "why": _detailed_why(restore),
        "past": list(restore.past),
        "text": of_a_restore(restore) + repeat_note(record.restores, restore),
    }


def _detailed_why(operation: Reseed | Restored) -> str:
    """Return the reason for `operation`, followed by the details of what it restores."""
    text, details = operation.why, operation.details
    if details.point_in_time:
        text += " (point in time)"
    if caveats := _caveats(details):
        text += f"; warning: {caveats}"
    if details.skipped:
        text += f"; skipped: {_skipped(details)}"
    return text


def _caveats(details: RestoreDetails) -> str:
    leases = "leases and their keys were left out" if details.without_leased else ""
    return "; ".join(filter(None, [details.caveat, leases]))


def _skipped(details: RestoreDetails) -> str:
    return "; ".join(f"{backup.name} {backup.reason}" for backup in details.skipped)


def _leases(restored: Source | RestorePoint) -> dict[str, Any]:
    return {"without_leased": True} if restored.without_leased else {}


def _as_of(point: RestorePoint | None) -> dict[str, str]:
    """When the cluster had the chosen revision, and how the result will differ from it."""
    return {} if point is None else {"as_of": iso_ms(point.taken_at), "caveat": point.caveat}


def _rollback(model: Model) -> dict[str, Any] | None:
    """The same of a living cluster that is set back, or was not after all; None for neither."""
    order, reseed = model.rollback, model.record.reseed
    told = {"why": "the operator requested it", "by_operator": True}
    if reseed is not None and reseed.is_rollback:
        point = reseed.point
        assert point is not None
        stage = "fetching" if reseed.stage is ReseedStage.COPYING else reseed.stage.value
        if reseed.undo_pending:
            stage = ReseedStage.HOLDING.value
        known = {"backup": point.name, "revision": point.revision, "generation": reseed.generation}
        known |= _as_of(point) | _leases(point)
        return {"source": point.name, "stage": stage, "began": iso(reseed.began), **told, **known}
    if order is None:
        return None
    point = order.point
    stage = "choosing" if point is None else "saving"
    known = {"backup": point.name, "revision": point.revision, **_as_of(point)} if point else {}
    return {
        "source": str(order.source),
        "stage": "failed" if order.failure else stage,
        "began": iso(model.unix_time(order.since)),
        **told,
        **known,
        **_leases(order.source),
        "failure": order.failure,
        "refused": dict(order.refused),
    }


def restore_news(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """The events about restoring that a step causes."""
    for text in _restore_steps(before, after):
        yield HistoryEntry(kind=HistoryKind.RESTORE, text=text, warning=True)
    for one in after.record.restores[-1:]:
        if all(known.generation != one.generation for known in before.record.restores):
            yield result_of(one)


def _restore_steps(before: Model, after: Model) -> Iterator[str]:
    order, former = after.rollback, before.rollback
    if order is not None and order.failure and (former is None or not former.failure):
        yield f"the cluster was not restored from {order.source}: {order.failure}"
    if before.record is after.record:
        return
    was, now = before.record.restore, after.record.restore
    deferred = before.record.deferred_restore
    if deferred and not (now or after.record.deferred_restore) and reachable_members(after):
        yield f"the cluster was not restored from {deferred.source}: a member's data is back"
    if now is not None and (was is None or was.stage is not now.stage):
        why = f": {now.failure}" if now.stage in (RestoreStage.ENDING, RestoreStage.FAILED) else ""
        what = f"{now.source}"
        if now.point is not None and now.point.moment is not None:
            what += f" (revision {now.point.revision}, from {now.point.name})"
        yield f"{now.stage.value}, from {what}, because {now.why}{why}"
    for name, reason in now.refused.items() if now is not None else ():
        if was is None or name not in was.refused:
            yield f"{name} {reason}"
