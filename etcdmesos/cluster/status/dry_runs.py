"""What a reseed or a restore would do now if the operator asked for it, and why it is refused.

Pure; nothing is changed, and nothing read, by asking.
"""

from __future__ import annotations

from typing import Any

from attrs import evolve

from etcdmesos.backups.history import described
from etcdmesos.backups.manifest import Manifest
from etcdmesos.backups.moment import END, Moment
from etcdmesos.backups.source import LATEST, SNAPSHOT_ALONE, NoSuchBackup, Source, Unsound
from etcdmesos.cluster.backups.change_log import restorable
from etcdmesos.cluster.backups.undo import repeat_warning
from etcdmesos.cluster.cutover import highest_revision, published, raises_revisions, revision_of
from etcdmesos.cluster.decisions import refused_in
from etcdmesos.cluster.health.availability import unreported
from etcdmesos.cluster.queries.copies import log_end, newest_backup, of_member
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.members import (
    dead_names,
    is_learner,
    is_unreachable,
    only_learners,
    only_learners_reason,
    reachable_members,
    silent_for,
)
from etcdmesos.cluster.queries.quorum import configurations, may_still_serve, quorum_impossible
from etcdmesos.cluster.queries.quorum_loss import quorum_gone
from etcdmesos.cluster.queries.recovery_attempt import held_names
from etcdmesos.cluster.reseed.stages import objection_to_reseed
from etcdmesos.cluster.restore.permission import (
    known_backup,
    objection_to_restore,
    outside_the_log,
    source_of,
    unfit,
)
from etcdmesos.cluster.restore.rollback import rollback_blocker
from etcdmesos.cluster.restore.users import users_warning
from etcdmesos.cluster.state.events import RestoreAsked
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.status.recovery import to_copy
from etcdmesos.errors import BadUsage
from etcdmesos.units import iso


def dry_run_of_reseed(model: Model, now: float, member: str = "") -> dict[str, Any]:
    """What a reseed with `member` as the seed ("": the best one) would do now.

    `lines` is for people; nothing is changed by asking.
    """
    record = model.record
    possible, ended, stopped = configurations(record), dead_names(model), held_names(model)
    reach = frozenset(m.name for m in _reachable(model, now))
    safe = quorum_impossible(possible, ended, stopped | reach)
    others = [] if safe else list(may_still_serve(possible, ended, stopped | reach))
    refused = objection_to_reseed(model, now, member)
    calculation = {
        "quorum_gone": quorum_gone(model, now),
        "known_dead": sorted(ended),
        "in_reach": sorted(reach),
        "may_serve": others,
        "proven_once_held": safe,
        "highest_revision": highest_revision(model),
        "refused": refused,
    }
    return {
        **calculation,
        "lines": [
            *_calculated(model, now, others),
            *_steps_of_a_reseed(model, now, member, refused),
        ],
    }


def _reachable(model: Model, now: float) -> list[Member]:
    """The members whose executors would answer.  Mesos reports a lost machine only after a
    while."""
    return [member for member in reachable_members(model) if not unreported(model, member, now)]


def _calculated(model: Model, now: float, others: list[str]) -> list[str]:
    lines = []
    for member in model.record.members:
        latest = model.view(member.name).latest
        seen = (
            f"; last seen at revision {latest.revision}, index {latest.commit_index}"
            if latest
            else ""
        )
        how = _condition(model, member, now)
        lines.append(f"{member.name} on {member.hostname} ({member.role.value}) {how}{seen}")
    sizes = sorted({len(one) for one in configurations(model.record)})
    lines.append(f"voters: {' or '.join(map(str, sizes))}")
    if others:
        lines.append(f"a second cluster could serve: {', '.join(others)} cannot be stopped")
    else:
        lines.append("no second cluster can serve once the reachable members are stopped")
    gone = "is not lost" if assess(model, now).serving else "loss is not confirmed yet"
    gone = "is lost" if quorum_gone(model, now) else gone
    lines.append(f"quorum {gone}; the highest revision seen is {highest_revision(model)}")
    return lines


def _condition(model: Model, member: Member, now: float) -> str:
    silence = f"has been silent for {silent_for(model, member, now):.0f} s"
    if model.ended(member):
        return "is dead"
    if unreported(model, member, now):
        return f"{silence}, but Mesos still reports it as running"
    if member not in reachable_members(model):
        lost = is_unreachable(model, member)
        return "is unreachable, and may still serve" if lost else "has not been reported by Mesos"
    last = "; it is a learner, so it may lack most of the data" if is_learner(model, member) else ""
    if silent_for(model, member, now):
        return f"{silence}, but its executor is reachable{last}"
    return f"is reachable, and its etcd would be stopped{last}"


def _steps_of_a_reseed(model: Model, now: float, member: str, refused: str) -> list[str]:
    if refused:
        return [f"nothing would be done: {refused}"]
    seed = member or "the member with the highest commit index"
    backup = None if member else newest_backup(model)
    shown = max((of_member(model, one).revision for one in reachable_members(model)), default=0)
    source = f"backup {backup.name}" if backup and backup.revision > shown else "its snapshot"
    warned = [f"warning: {_warning(model, learners)}"] if (learners := only_learners(model)) else []
    as_they_are = "with the snapshot's revisions, so clients may see them go back"
    raised = "with raised revisions" if raises_revisions(model) else as_they_are
    names = ", ".join(one.name for one in _reachable(model, now))
    return [
        *warned,
        "1. every member that answers saves a snapshot",
        f"2. etcd is stopped on {names}, and the data is kept",
        "3. if the best survivor saved no snapshot, one is made from a copy of its data",
        f"4. {seed} sets its data aside and restores {source} as a new cluster, {raised}",
        "5. once the new cluster commits writes, the other members are stopped",
        "6. new members join it as learners",
        *_of_the_change_log(model, member),
    ]


def _of_the_change_log(model: Model, name: str) -> list[str]:
    """What the change log would add, as far as that is known without reading it."""
    if not model.settings.change_log:
        return []
    seeds = [
        one for one in reachable_members(model) if one.name == name or not (name or one.corrupt)
    ]
    if name and any(one.corrupt for one in seeds):
        return [f"the change log is not used, because {name} is corrupt"]
    has, end = max((of_member(model, one).revision for one in seeds), default=0), log_end(model)
    if not has or end <= has:
        return ["before step 4, any newer revisions in the change log are added to the snapshot"]
    seen = f"{name or 'the best survivor'} was last seen at revision {has}"
    recovered = f"before step 4, up to {end - has} revisions are recovered from it"
    return [f"{seen}, and the change log has revision {end}: {recovered}"]


def _warning(model: Model, learners: tuple[Member, ...]) -> str:
    """What the operator should know before a learner becomes the new cluster."""
    shown = [latest.revision for m in learners if (latest := model.view(m.name).latest)]
    has = f" (it is at revision {max(shown)})" if shown else ""
    return (
        f"{only_learners_reason(learners)}{has}; the voters' data is still in their "
        "sandboxes, and can be restored, like a backup, once this member has stopped"
    )


# A restore

_WITH_LEASED = (
    "locks and other leased keys are restored too, so a former leader of an application can take "
    "over without an election; -without-leased prevents that"
)
_WITHOUT_LEASED = (
    "leases and their keys are left out, so applications lose their locks and elect their leaders "
    "again"
)


def dry_run_of_restore(
    model: Model,
    text: str = LATEST,
    *,
    over_living: bool = False,
    now: float = 0.0,
    at: Moment | None = None,
    without_leased: bool = False,
) -> dict[str, Any]:
    """What a restore from what `text` names would do; `lines` is for people."""
    refused, steps = objection_to_restore(model), _steps_of_a_restore(model)
    living = over_living and bool(refused_in(model.phase, RestoreAsked))
    if living:
        refused, steps = rollback_blocker(model, now), _steps_of_rollback()
    if living or without_leased:
        steps.append(_WITHOUT_LEASED if without_leased else _WITH_LEASED)
    try:
        source = evolve(source_of(model, text), at=at)
        # Which backup leads to a moment is decided at the target.
        known = source.name or at in (None, END)
        backup = known_backup(model, source, living=living and at is None) if known else None
    except (BadUsage, NoSuchBackup, Unsound) as error:
        refused = refused or str(error)
        return {"refused": refused, "backup": None, "lines": [_nothing(refused)]}
    refused = refused or unfit(model, source) or outside_the_log(model, source, now)
    found = _of_the_source(model, source, backup, living=living)
    if warning := users_warning(model, source, backup):
        steps.append(warning)
    lines = [*found, *([_nothing(refused)] if refused else steps)]
    name = backup.name if backup else None
    told = {"refused": refused, "backup": name, "over_living": living, "lines": lines}
    repeat = repeat_warning(model.record.restores, source, backup)
    return {**told, "lines": [*lines, repeat], "already_restored": repeat} if repeat else told


def _of_the_source(
    model: Model, source: Source, backup: Manifest | None, *, living: bool
) -> list[str]:
    if source.path:
        return [f"{source.path}, on this scheduler's host, is checked when it is restored"]
    if source.folder or (backup is None and source.at in (None, END)):
        return [f"{source} is checked when it is restored"]
    if source.at not in (None, END) or backup is None:
        return [f"the moment is {source.at}; {described(restorable(model))}"]
    with_log = source.at == END or (source.newest and not living)
    ours = (one for one in restorable(model) if one.cluster_id == backup.cluster_id)
    log = next((one for one in ours if one.first <= backup.revision < one.last), None)
    if log is None:
        return _of_the_backup(model, backup, backup.revision)
    if with_log:
        extended = f"the change log extends it to revision {log.last}, as of {iso(log.until)}"
        return _of_the_backup(model, backup, log.last, extended)
    unused = SNAPSHOT_ALONE if source.newest else f"-at=end would extend it to revision {log.last}"
    return _of_the_backup(model, backup, backup.revision, unused)


def _nothing(refused: str) -> str:
    return f"nothing would be done: {refused}"


def _of_the_backup(model: Model, backup: Manifest, revision: int, *of_the_log: str) -> list[str]:
    """`revision` is the one that would be restored."""
    said = (
        f"backup {backup.name} of {iso(backup.taken_at)}, revision {backup.revision}, "
        f"{backup.size} bytes, from {backup.member} with etcd {backup.etcd_version}"
        + (", taken without quorum" if backup.survivor else "")
        + (", encrypted: the scheduler needs its private key" if backup.encryption else "")
    )
    highest = highest_revision(model)
    if not highest:
        return [said, *of_the_log]
    missing = _missing(model, backup, revision)
    return [said, *of_the_log, f"the highest revision seen is {highest}: {missing}"]


def _missing(model: Model, backup: Manifest, revision: int) -> str:
    """How much `backup` lacks of the lost cluster, as far as revisions can tell."""
    if backup.cluster_id != model.record.cluster_id:
        return (
            "the backup is from another cluster, or from this one before a reseed or a restore; "
            "everything written since would be missing"
        )
    shown = (revision_of(model, member) for member in model.record.members)
    missing = max([published(model), *shown]) - revision
    if missing <= 0:
        return "no known write would be missing"
    return f"at least {missing} revisions would be missing"


def _steps_of_rollback() -> list[str]:
    return [
        "1. the backup is checked",
        "2. an undo backup is taken: the result shows the command that undoes this",
        "3. all members are stopped, and keep their data; clients cannot connect until step 5",
        "4. one of them restores the backup as a new cluster, with raised revisions",
        "5. once it serves, the other members are replaced with new ones",
        "if the backup cannot be restored, all members restart with their data",
    ]


def _steps_of_a_restore(model: Model) -> list[str]:
    as_they_are = "the backup's revisions, so clients see some of them twice"
    raised = "raised revisions" if raises_revisions(model) else as_they_are
    return [
        "1. the backup is checked: its size, its SHA-256, and the hash that etcd wrote at its end",
        "2. one member is launched without data; it fetches the backup and checks all three again",
        f"3. it restores the backup as a new cluster, with a new cluster ID and {raised}",
        "4. the scheduler verifies that the new cluster commits writes",
        "5. the other members join it as learners",
        *map(str, to_copy(model.record.members)),
    ]
