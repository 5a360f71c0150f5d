"""What people are told about a lost quorum, reseeds and restores."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from attrs import asdict, evolve

from etcdmesos.cluster.health.availability import unseen
from etcdmesos.cluster.queries.health import writes_stopped_at
from etcdmesos.cluster.queries.members import last_report, silent_for, statuses
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.queries.recovery_attempt import awaiting_snapshot, not_held, not_released
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.reseed.seed import unverified
from etcdmesos.cluster.reseed.stages import next_in_hold, overdue
from etcdmesos.cluster.safety import change_log, gate
from etcdmesos.cluster.safety.acts import (
    BeginReseed,
    DiscardSeed,
    StopOldCluster,
    Wait,
)
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.cluster.state.reseed import Reseed, Reseeded, ReseedStage
from etcdmesos.cluster.state.restore import (
    Restored,
)
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.cluster.status.restore import (
    detailed_reason,
    restore_point_fields,
    restore_result,
)
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.units import iso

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
        begun = Reason(Code.SETTING_BACK, **restore_point_fields(reseed.point))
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
    about = {**restore_point_fields(reseed.point), "said": model.restoring.failure}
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
    return restore_result(one)


def _reseed_steps(before: Record, after: Record) -> Iterator[str]:
    if after.quorum_lost_at and not before.quorum_lost_at:
        yield "quorum is lost"
    elif before.quorum_lost_at and not after.quorum_lost_at and before.reseeds == after.reseeds:
        yield "quorum is back"
    was, now = before.reseed, after.reseed
    if now is not None and (was is None or was.generation < now.generation):
        yield f"generation {now.generation}: {now.stage.value}, because {detailed_reason(now)}"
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
            "why": detailed_reason(reseed),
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
