"""Describes a loss of quorum and a reseed for the admin API and the history.

A reseed starts a new cluster from the data of one surviving member, the seed.  A rollback of a
running cluster to a backup goes through the same stages.  No code parses the texts.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any

from attrs import evolve

from etcdmesos.cluster.health.availability import (
    voters_hidden_from_scheduler,
    voters_missed_by_scheduler,
)
from etcdmesos.cluster.membership.new_agents import has_outlived_agent
from etcdmesos.cluster.queries.health import writes_stopped_at
from etcdmesos.cluster.queries.members import last_report, seconds_silent, statuses
from etcdmesos.cluster.queries.own_data import deactivated_agents_blocker, lacks_usable_quorum
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.queries.quorum_loss import unreachable_majority
from etcdmesos.cluster.queries.recovery_attempt import (
    members_needing_snapshot,
    members_not_stopped,
    unreleased_members,
)
from etcdmesos.cluster.queries.revisions import highest_revision
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.reseed.seed import seed_verification_blocker
from etcdmesos.cluster.reseed.stages import decide_after_stop, seed_exited_or_timed_out
from etcdmesos.cluster.safety import change_log, gate
from etcdmesos.cluster.safety.acts import (
    BeginReseed,
    DiscardSeed,
    StopOldCluster,
    Wait,
)
from etcdmesos.cluster.state.codec import by_stored_key
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.cluster.state.reseed import CompletedReseed, Reseed, ReseedStage
from etcdmesos.cluster.state.restore import (
    CompletedRestore,
)
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.cluster.status.restore import (
    data_left_behind_reasons,
    detailed_reason,
    restore_history_entry,
    restore_point_fields,
)
from etcdmesos.cluster.steps.cutover import describe_data_locations
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.units import iso


def quorum_loss_reasons(model: Model, now: float) -> tuple[Reason, ...]:
    """Return since when quorum is lost and what the reseed waits for, or () if it is not lost."""
    if model.quorum_watch is None:
        return ()
    verdict = gate.permit(model, BeginReseed(), now)
    since = iso(model.unix_time(writes_stopped_at(model, now)))
    reasons = [Reason(Code.QUORUM_LOST, since=since, seconds=_seconds_without_quorum(model, now))]
    if not isinstance(verdict, Wait):
        reasons.append(Reason(Code.RESEEDING_SOON))
    elif (harmless := harmless_remedy(model, now)) and harmless != verdict.reason:
        reasons.append(harmless)  # it goes before any advice to reseed
    if verdict.reason is not None:
        reasons.append(verdict.reason)
    return tuple(reasons)


def harmless_remedy(model: Model, now: float) -> Reason | None:
    """Return how the operator may get the quorum back without losing a write, or None."""
    remedy = deactivated_agents_blocker(model) or next(last_copy_warnings(model, now), None)
    if remedy is not None or not (away := unreachable_majority(model)):
        return remedy
    hosts = tuple(m.hostname or m.host for m in model.record.members if m.name in away)
    return Reason(Code.RECONNECT_FIRST, hosts=hosts, members=away, revision=highest_revision(model))


def last_copy_warnings(model: Model, now: float) -> Iterator[Reason]:
    """Yield a warning if there is no quorum, and no task keeps Mesos from deleting the data."""
    all_exited = all(model.has_exited(member) for member in model.record.members if member.tasks)
    if all_exited and model.phase in ("lost", "paused") and not model.settings.volumes:
        yield from data_left_behind_reasons(model.record)
    members = [member for member in model.record.members if has_outlived_agent(model, member)]
    if members and lacks_usable_quorum(model, now):
        places = describe_data_locations(model.record, members)
        in_sandboxes = _names(member for member in members if not member.volume_size)
        yield Reason(Code.OLD_TASKS_HOLD_DATA, places=places, members=in_sandboxes)


def _seconds_without_quorum(model: Model, now: float) -> float:
    """Return the seconds since writes stopped, or 0 unless the loss of quorum is confirmed."""
    return 0.0 if model.quorum_watch is None else round(now - writes_stopped_at(model, now), 3)


def unreported_loss_reasons(model: Model, now: float) -> Iterator[Reason]:
    """Yield that the scheduler waits for Mesos to report silent members as lost.

    This applies while too few voters answer for a quorum, but Mesos still reports running tasks.
    """
    all_voters = voters(model.record)
    missed = voters_missed_by_scheduler(model)
    silent = [m for m in all_voters if seconds_silent(model, m, now) and m.name not in missed]
    running = _names(
        member
        for member in silent
        if any(status.state is TaskState.RUNNING for status in statuses(model, member))
    )
    quorum_responds = has_quorum(len(all_voters) - len(silent), len(all_voters))
    loss_is_confirmed = model.quorum_watch is not None
    if not running or quorum_responds or loss_is_confirmed:
        return
    # If only this scheduler cannot reach the members, Mesos will never report them as lost.
    if not voters_hidden_from_scheduler(model, now):
        yield Reason(Code.MESOS_TO_REPORT, members=running)


def reseed_reasons(model: Model, now: float) -> tuple[Reason, ...]:
    """Return what the reseed or rollback in progress is waiting for, or () if there is none."""
    reseed = model.record.reseed
    if reseed is None:
        return ()
    if reseed.stage is ReseedStage.RELEASING:
        # The reseed was abandoned, so the members that it stopped must start etcd again.
        abandoned = Reason(Code.RESEED_ABANDONED, said=reseed.why)
        unreleased = _names(unreleased_members(model))
        return (abandoned, Reason(Code.WAITING_FOR_RELEASE, members=unreleased))
    seed_failures = (
        Reason(Code.SEED_FAILED, member=name, said=failure)
        for name, failure in reseed.failures.items()
    )
    headline = Reason(Code.RESEEDING, generation=reseed.generation, said=reseed.why)
    if reseed.cluster_was_serving and reseed.restore_point is not None:
        # This is not a loss of quorum, but a rollback of the running cluster to a backup.
        headline = Reason(Code.SETTING_BACK, **restore_point_fields(reseed.restore_point))
    return (headline, *_REASONS_BY_STAGE[reseed.stage](model, reseed, now), *seed_failures)


def _names(members: Iterable[Member]) -> tuple[str, ...]:
    return tuple(member.name for member in members)


def _measuring_reasons(model: Model, _reseed: Reseed, _now: float) -> Iterator[Reason]:
    """Yield which survivors have yet to report a snapshot of their data."""
    pending = _names(members_needing_snapshot(model))
    if pending:
        yield Reason(Code.WAITING_FOR_SNAPSHOTS, members=pending)
    else:
        yield Reason(Code.HOLDING_SOON)  # the next stage stops etcd on the members


def _holding_reasons(model: Model, reseed: Reseed, now: float) -> Iterator[Reason]:
    """Yield which members the reseed still has to stop, or else what blocks its next stage."""
    if pending := _names(members_not_stopped(model)):
        yield Reason(Code.WAITING_FOR_HOLD, members=pending)
        return
    next_action = decide_after_stop(model, reseed, now)
    if isinstance(next_action, Wait):
        yield next_action.reason
        return
    # The reseed is about to move on.  Report the gate's view of whether the old cluster, including
    # its unreachable members, may be given up.
    verdict = gate.permit(model, StopOldCluster(), now)
    if verdict.reason is not None:
        yield verdict.reason


def _copying_reasons(model: Model, reseed: Reseed, _now: float) -> Iterator[Reason]:
    """Yield what a reseed waits for while it gets the snapshot for the new cluster.

    That is the backup that can undo a rollback, a copy of the chosen member's data, or the download
    of a backup.
    """
    if reseed.undo_pending:
        yield Reason(Code.BACKING_UP_FIRST)
        return
    if reseed.restore_point is None:
        yield Reason(Code.WAITING_FOR_COPY, member=reseed.seed)
        return
    details = {**restore_point_fields(reseed.restore_point), "said": model.restore_view.failure}
    yield Reason(Code.WAITING_FOR_FETCH, member=reseed.seed, **details)


def _extending_reasons(model: Model, reseed: Reseed, _now: float) -> Iterator[Reason]:
    """Yield that the reseed is adding the change log's newer writes to the chosen snapshot."""
    search = change_log.last_search(model)
    last_revision = search.continuation.last if search is not None else ""
    yield Reason(Code.WAITING_FOR_EXTENSION, member=reseed.seed, revision=last_revision)


def _seeding_reasons(model: Model, reseed: Reseed, now: float) -> Iterator[Reason]:
    """Yield which check the reseeded cluster's first member (the seed) has yet to pass."""
    seed = model.record.member(reseed.seed)
    failed_check = seed_verification_blocker(model, seed) if seed is not None else None
    yield Reason(Code.WAITING_FOR_SEED, member=reseed.seed)
    if failed_check is not None:
        yield failed_check
    if seed is not None and seed_exited_or_timed_out(model, seed, now):
        yield from _discard_blockers(model, DiscardSeed(seed, model.reseed_view.since), now)
    if not reseed.proven_stopped:
        yield Reason(Code.OLD_MEMBERS_MAY_SERVE)


def _discard_blockers(model: Model, act: DiscardSeed, now: float) -> Iterator[Reason]:
    """Yield any reason why it is unsafe to abandon the reseeded cluster's first member."""
    if (reason := gate.blocker(model, act, now)) is not None:
        yield reason


_REASONS_BY_STAGE: Mapping[ReseedStage, Callable[[Model, Reseed, float], Iterator[Reason]]] = {
    ReseedStage.MEASURING: _measuring_reasons,
    ReseedStage.HOLDING: _holding_reasons,
    ReseedStage.COPYING: _copying_reasons,
    ReseedStage.EXTENDING: _extending_reasons,
    ReseedStage.SEEDING: _seeding_reasons,
}


def describe_reseed(reseed: CompletedReseed) -> str:
    """Describe a successful reseed, and which writes may be missing."""
    return f"{iso(reseed.at)}: {_describe_reseed_action(reseed)}.  {_describe_reseed_data(reseed)}"


def _describe_reseed_action(reseed: CompletedReseed) -> str:
    """Return a phrase such as "reseeded from etcd-2 at an operator's request"."""
    why = "at an operator's request" if reseed.by_operator else f"because {reseed.why}"
    source = (
        f"backup {reseed.backup} (newer than every survivor)" if reseed.backup else reseed.member
    )
    return f"reseeded from {source} {why}"


def _describe_reseed_data(reseed: CompletedReseed) -> str:
    """Say which writes the reseed recovered, and which may be missing."""
    sentences = []
    if reseed.recovered_revisions:
        source = "the backup and the change log" if reseed.backup else "the change log"
        count = (
            "1 more was"
            if reseed.recovered_revisions == 1
            else f"{reseed.recovered_revisions} more were"
        )
        survivor_text = f"The best survivor had revision {reseed.survivor_revision}"
        sentences.append(f"{survivor_text}, and {count} recovered from {source}.")
    if reseed.log_fault:
        sentences.append(f"Warning: {reseed.log_fault}.")
    if reseed.highest_revision > reseed.revision:
        sentences.append(f"The highest revision seen was {reseed.highest_revision}.")
    else:
        sentences.append("No lost writes were seen.")
    sentences.append(f"Writes after revision {reseed.revision} may be missing.")
    if not reseed.proven_stopped:
        sentences.append("A second cluster may have served until its members were stopped.")
    return "  ".join(sentences)


def _reseed_json(reseed: CompletedReseed) -> dict[str, Any]:
    """Describe a successful reseed for /stats.  Omit the change log's fields if empty."""
    fields = {**by_stored_key(reseed), "recovered": reseed.recovered_revisions}
    empty_names = {
        name for name in ("survivor_revision", "recovered", "log_fault") if not fields[name]
    }
    fields = {name: value for name, value in fields.items() if name not in empty_names}
    return {
        **fields,
        "at": iso(reseed.at),
        "past": list(reseed.former_data_locations),
        "text": describe_reseed(reseed),
    }


def reseed_history(before: Record, after: Record) -> Iterator[HistoryEntry]:
    """Yield the history entries about quorum and reseeding for a change of the record."""
    had_quorum = not before.quorum_lost_at
    has_quorum_now = not after.quorum_lost_at
    about: dict[str, str | bool] = {}
    if had_quorum != has_quorum_now:
        about["quorum"] = has_quorum_now
    from_backup = after.reseed is not None and after.reseed.restore_point is not None
    kind = HistoryKind.RESTORE if from_backup else HistoryKind.RESEED
    for text in _quorum_change_texts(before, after):
        yield HistoryEntry(kind=kind, text=text, warning=True, about=about)
    if after.reseed is not None:
        for subject, text in _reseed_progress_texts(before.reseed, after.reseed):
            # Attempts count as repeats until one succeeds, which changes the record's generation.
            topic = f"{subject} after generation {after.generation}"
            yield HistoryEntry(kind=kind, text=text, warning=True, about=about, topic=topic)
    if after.reseeds:
        latest = after.reseeds[-1]
        just_completed = all(known.generation != latest.generation for known in before.reseeds)
        if just_completed:
            result = recovery_history_entry(latest)
            yield evolve(result, about={**about, **result.about})


def recovery_history_entry(recovery: CompletedReseed | CompletedRestore) -> HistoryEntry:
    """Return the history entry for a successful reseed or restore."""
    if isinstance(recovery, CompletedReseed):
        about = {
            "repair": _describe_reseed_action(recovery),
            "data": _describe_reseed_data(recovery),
        }
        text = describe_reseed(recovery)
        return HistoryEntry(kind=HistoryKind.RESEED, text=text, warning=True, about=about)
    return restore_history_entry(recovery)


def _quorum_change_texts(before: Record, after: Record) -> Iterator[str]:
    """Yield a text if quorum is lost or back."""
    if after.quorum_lost_at and not before.quorum_lost_at:
        yield "quorum is lost"
    elif before.quorum_lost_at and not after.quorum_lost_at and before.reseeds == after.reseeds:
        yield "quorum is back"  # without a reseed, which has its own entry


def _reseed_progress_texts(old: Reseed | None, new: Reseed) -> Iterator[tuple[str, str]]:
    """Yield (subject, text) for a new attempt or stage, and for each newly rejected source."""
    # Each attempt has a higher generation than the one before.
    if old is None or old.generation < new.generation:
        text = f"generation {new.generation}: {new.stage.value}, because {detailed_reason(new)}"
        yield f"attempt {new.restore_point.name if new.restore_point else ''}", text
    elif old.stage is not new.stage:
        seed = f" from {new.seed}" if new.seed else ""
        yield new.stage.value, f"generation {new.generation}: {new.stage.value}{seed}"
    for name, failure in new.failures.items():
        if old is None or old.failures.get(name) != failure:
            yield name, f"{name} {failure}"


def _active_reseed_json(reseed: Reseed) -> dict[str, Any]:
    """Describe the reseed in progress for /stats."""
    return {
        "generation": reseed.generation,
        "stage": reseed.stage.value,
        "began": iso(reseed.began),
        "why": detailed_reason(reseed),
        "by_operator": reseed.by_operator,
        "seed": reseed.seed,
        "proven": reseed.proven_stopped,
        "failures": dict(reseed.failures),
    }


def reseed_stats(model: Model, now: float) -> dict[str, Any]:
    """Return the fields of /stats about the loss of quorum and reseeds."""
    record = model.record
    reseed = record.reseed
    return {
        "quorum_lost_at": iso(record.quorum_lost_at) if record.quorum_lost_at else "",
        "quorum_lost_seconds": _seconds_without_quorum(model, now),
        "reseed": None if reseed is None else _active_reseed_json(reseed),
        "reseeds": [_reseed_json(finished) for finished in record.reseeds],
        # The files that each executor still keeps from earlier reseeds.
        "kept": {
            member.name: list(report.kept)
            for member in record.members
            if (report := last_report(model, member)) is not None and report.kept
        },
    }
