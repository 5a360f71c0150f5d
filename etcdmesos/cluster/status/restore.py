"""TODO."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from attrs import asdict

from etcdmesos.backups.source import Source
from etcdmesos.cluster.backups.undo import repeat_note
from etcdmesos.cluster.cutover import left_behind
from etcdmesos.cluster.placement.offered import excluded
from etcdmesos.cluster.queries.launch_blockers import restore_blocker
from etcdmesos.cluster.queries.members import reachable_members
from etcdmesos.cluster.queries.new_cluster import new_cluster_blocker
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.reseed.seed import unverified
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import DiscardSeed, RestoreOverLiving
from etcdmesos.cluster.safety.origin import unchecked_flag_blocker
from etcdmesos.cluster.snapshot_download import awaits_answer
from etcdmesos.cluster.state.constraints import tally
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.cluster.state.reseed import Reseed, ReseedStage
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
from etcdmesos.units import iso, iso_ms


def of_the_restore(model: Model, now: float) -> tuple[Reason, ...]:
    """What the restore under way is waiting for."""
    restore = model.record.restore
    assert restore is not None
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
    return {} if restore.point is None else restore_point_fields(restore.point)


def restore_point_fields(point: RestorePoint) -> dict[str, str | int]:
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
        if blocker := gate.blocker(model, DiscardSeed(seed, model.restoring.since), now):
            yield blocker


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
        "why": detailed_reason(restore),
        "past": list(restore.past),
        "text": of_a_restore(restore) + repeat_note(record.restores, restore),
    }


def detailed_reason(operation: Reseed | Restored) -> str:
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


def restore_result(restored: Restored) -> HistoryEntry:
    """Return the history entry for a successful restore."""
    about = {"repair": _restore_action(restored), "data": _restore_data(restored)}
    text = of_a_restore(restored)
    warning = restored.former != CLOSED
    return HistoryEntry(kind=HistoryKind.RESTORE, text=text, warning=warning, about=about)


def restore_news(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """The events about restoring that a step causes."""
    for text in _restore_steps(before, after):
        yield HistoryEntry(kind=HistoryKind.RESTORE, text=text, warning=True)
    for one in after.record.restores[-1:]:
        if all(known.generation != one.generation for known in before.record.restores):
            yield restore_result(one)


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
