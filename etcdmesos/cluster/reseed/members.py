"""The members in a reseed: who is held, and which of them becomes the seed.

Found from the states of their tasks and their executors' reports.  A report is valid only for the
attempt and the epoch that it answers.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from attrs import frozen

from etcdmesos.cluster.health.assessment import STOPPED, copying, last_report, statuses
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.reseed.record import Reseed, ReseedStage
from etcdmesos.cluster.restore.record import RestoreStage
from etcdmesos.cluster.state.model import TAKES_ORDERS, Model
from etcdmesos.cluster.state.record import Member, Record, Role, Step, number_of
from etcdmesos.etcd.raft_log import LogPosition
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.protocol import orders
from etcdmesos.protocol.orders import COPIED, ExecutorState, Order, Report, SavedSnapshot

OUT_OF_THE_WAY = (*STOPPED, ExecutorState.SEEDING, ExecutorState.SEEDED)
"""Executor states in which the member can't vote in the old cluster."""


def dead(model: Model) -> frozenset[str]:
    """Members whose tasks are all proven to have ended."""
    return frozenset(m.name for m in model.record.members if model.ended(m))


def nobody_left(model: Model) -> bool:
    """Whether every member has ended."""
    # A member that is being added has neither a task nor data yet, nor has one outside that has yet
    # to be started.
    members = [
        m
        for m in model.record.members
        if m.step is not Step.ADDING and (m.outside is None or m.client_url or m.tasks)
    ]
    return all(model.ended(member) for member in members)


def in_reach(model: Model) -> tuple[Member, ...]:
    """Members whose executors take orders, in the order of the record."""
    return tuple(
        member
        for member in model.record.members
        if any(status.state in TAKES_ORDERS for status in statuses(model, member))
    )


def out_of_reach(model: Model, member: Member) -> bool:
    """Whether Mesos has given up all tasks of the member that are not known to be dead.

    UNKNOWN and LOST mean that only if the agent is not registered.
    """
    state = model.mesos.state
    heard = [status for status in statuses(model, member) if not status.dead]
    return bool(heard) and all(
        status.state is TaskState.UNREACHABLE
        or (
            status.out_of_reach
            and state is not None
            and status.agent_id not in state.registered_agents
        )
        for status in heard
    )


def learns(model: Model, member: Member) -> bool:
    """Whether the member is a learner, both on record and by its own status.

    If it was just being promoted, only the member may know that it is a voter.
    """
    if member.role is not Role.LEARNER:
        return False
    latest = model.view(member.name).latest
    return latest is None or latest.learner or latest.cluster_id != model.record.cluster_id


def only_learners(model: Model) -> tuple[Member, ...]:
    """The members in reach, if all of them are learners, which may lack most of the data; else
    ()."""
    reach = in_reach(model)
    return reach if all(learns(model, member) for member in reach) else ()


def only_left(learners: Iterable[Member]) -> Reason:
    """Why no new cluster is started from `learners` unless the operator asks for it."""
    return Reason(Code.ONLY_LEARNERS_LEFT, members=tuple(member.name for member in learners))


def silent(model: Model, member: Member) -> bool:
    """Whether the member's etcd did not answer its last probe.

    A member that this scheduler has not probed yet, as it has just taken over, is not silent.
    """
    return model.ended(member) or model.view(member.name).failing_since is not None


def report_of(model: Model, member: Member) -> Report | None:
    """The last report of the member's executor about the present reseed or restore, in answer to
    this scheduler."""
    attempt = model.record.reseed or model.record.restore
    report = last_report(model, member)
    if report is None or attempt is None or model.ended(member):
        return None
    current = (report.epoch, report.generation) == (model.record.epoch, attempt.generation)
    return report if current else None


def stands(model: Model, member: Member, *standings: ExecutorState) -> bool:
    """Whether the member's executor reported one of the states `standings`."""
    report = report_of(model, member)
    return report is not None and report.standing in standings


def held(model: Model) -> frozenset[str]:
    """Members that have confirmed that they do not vote in the old cluster."""
    return frozenset(m.name for m in model.record.members if stands(model, m, *OUT_OF_THE_WAY))


def not_held(model: Model) -> tuple[Member, ...]:
    """Members in reach that have not confirmed that etcd is stopped."""
    return tuple(m for m in in_reach(model) if not stands(model, m, *STOPPED))


def not_released(model: Model) -> tuple[Member, ...]:
    """Members that may still be held, without those that never answer."""
    reseed = model.record.reseed
    left_alone = reseed.disobedient if reseed is not None else ()
    return tuple(
        member
        for member in model.record.members
        if member.name not in left_alone
        and member.tasks
        and not model.ended(member)
        and not stands(model, member, ExecutorState.UNHELD)
    )


def pending(model: Model) -> bool:
    """Whether there is anything left to do for the attempt on record; not if only members out of
    reach have yet to be released."""
    reseed = model.record.reseed
    if reseed is None or reseed.stage is not ReseedStage.RELEASING:
        return reseed is not None
    reach = {member.name for member in in_reach(model)}
    return any(member.name in reach for member in not_released(model))


def seed_of(record: Record) -> Member | None:
    """The member that was told to start as a new cluster, in a reseed or a restore."""
    reseed, restore = record.reseed, record.restore
    if reseed is not None and reseed.stage is ReseedStage.SEEDING:
        return record.member(reseed.seed)
    seeding = restore is not None and restore.stage is RestoreStage.SEEDING
    return record.members[0] if seeding else None


def seed_restarted(record: Record) -> bool:
    """Whether the seed runs in a later task than the one that restored it.  Its executor then
    knows nothing of the attempt."""
    if record.reseed is not None:
        return record.reseed.restarted
    seed = seed_of(record)
    return seed is not None and number_of(seed.tasks[-1].id) > 1


def seed_started(model: Model, seed: Member) -> bool:
    """Whether etcd was started on the restored data."""
    return seed_restarted(model.record) or stands(model, seed, ExecutorState.SEEDED)


def addressed(model: Model, member: Member) -> dict[str, Any]:
    """The fields that every order to `member` has in the present reseed or restore."""
    attempt = model.record.reseed or model.record.restore
    assert attempt is not None
    task_id, epoch = member.tasks[-1].id, model.record.epoch
    return {"task_id": task_id, "epoch": epoch, "generation": attempt.generation}


# Which member becomes the seed: the held ones, in the order in which they are tried.
#
# The member with the most up-to-date log has the most acknowledged writes, so it comes first.  Ties
# are decided by the applied index, then by the revision.


@frozen(kw_only=True)
class Candidate:
    """A held member, and what a cluster started from it would contain."""

    member: Member
    position: LogPosition
    snapshot: SavedSnapshot | None
    """None if it gave none, or one that lacks entries of its log; where a backup is to be restored,
    if it has yet to fetch that.  It is the extended one if the change log has added to it."""
    own_revision: int = 0
    """The committed revision of its snapshot without the change log; 0 if it gave none."""

    learns: bool
    """It is a learner, so a voter with the same log comes first."""

    def rank(self, among: Iterable[Candidate]) -> tuple[int, bool, int, int]:
        """Smallest first."""
        taken = self.snapshot
        applied, revision = (taken.applied_index, taken.revision) if taken else (0, 0)
        ahead = sum(other.position.ahead_of(self.position) for other in among)
        return (ahead, self.learns, -applied, -revision)


def candidates(model: Model) -> list[Candidate]:
    """The members that can still be tried, best first.  The data of a corrupt one is used only if
    the operator names it."""
    reseed = model.record.reseed
    assert reseed is not None
    found = [
        candidate
        for member in model.record.members
        if member.name not in reseed.failures
        and reseed.member in ("", member.name)
        and (not member.corrupt or reseed.member or reseed.point is not None)
        and (candidate := candidate_of(model, member)) is not None
    ]
    return sorted(found, key=lambda candidate: candidate.rank(found))


def candidate_of(model: Model, member: Member) -> Candidate | None:
    """`member` as a candidate; None unless it is held with data of this cluster."""
    reseed, report = model.record.reseed, report_of(model, member)
    if reseed is None or report is None or report.standing not in STOPPED:
        return None
    if report.cluster_id not in ("", model.record.cluster_id):
        return None
    return _candidate(member, report, learns(model, member), reseed)


def _candidate(member: Member, report: Report, learns: bool, reseed: Reseed) -> Candidate:
    taken, point = report.snapshot, reseed.point
    if point is not None:
        # Its own data does not matter: whoever has the backup comes first.
        fetched = taken if taken is not None and taken.sha256 == point.sha256 else None
        return Candidate(member=member, position=LogPosition(), snapshot=fetched, learns=learns)
    position = report.position
    if reseed.member and failed(report, orders.MeasureCopy):
        # Only a copy has the log's tail.  The operator has accepted this member without it.
        position = LogPosition(commit_index=position.commit_index, last_index=position.commit_index)
    whole = taken is not None and taken.reaches(position.last_index)
    return Candidate(
        member=member,
        position=position,
        snapshot=(report.extended or taken) if whole else None,
        own_revision=taken.committed if taken is not None else 0,
        learns=learns,
    )


# How long each stage may take


def measure_limit(model: Model) -> float:
    """How long survivors may take to save a snapshot."""
    return model.settings.measure_limit + _longer(model)


def copy_limit(model: Model) -> float:
    """How long the best candidate may take until it has a snapshot."""
    return model.settings.copy_limit + _longer(model)


def seed_limit(model: Model) -> float:
    """How long a seed may take from the order until it serves."""
    return model.settings.seed_limit + _longer(model)


def _longer(model: Model) -> float:
    """The time for the size of a backup, or of the database."""
    reseed = model.record.reseed
    if reseed is not None and reseed.point is not None:
        return reseed.point.size / model.settings.restore.slowest
    reports = [report_of(model, member) for member in model.record.members]
    saved = [report.snapshot.size for report in reports if report and report.snapshot]
    return max(copying(model), max(saved, default=0) // COPIED)


def to_measure(model: Model, member: Member) -> bool:
    """Whether the member's running etcd has yet to give a snapshot, and may do so."""
    report = report_of(model, member)
    if report is not None and (report.snapshot is not None or failed(report, orders.TakeSnapshot)):
        return False
    return not silent(model, member)


def unmeasured(model: Model) -> tuple[Member, ...]:
    """Members in reach that have yet to give a snapshot."""
    return tuple(member for member in in_reach(model) if to_measure(model, member))


def failed(report: Report | None, kind: type[Order]) -> str:
    """Why the executor could not carry out the last order of this kind; "" if it did not fail."""
    if report is None or report.failed != orders.name_of(kind):
        return ""
    return report.reason or "no reason given"
