"""What is wrong with the cluster: one named finding for each problem, with its reason.

They are worked out anew every time; nothing here is stored, and nothing is decided by it.
"""

from __future__ import annotations

import enum
from collections.abc import Iterator

from attrs import Factory, field, frozen

from etcdmesos.cluster.backups.checks import check_trouble
from etcdmesos.cluster.backups.drills import drill_trouble
from etcdmesos.cluster.backups.schedule import trouble
from etcdmesos.cluster.corruption.alarm import next_step
from etcdmesos.cluster.corruption.comparing import not_compared
from etcdmesos.cluster.data_loss import unacknowledged
from etcdmesos.cluster.health.availability import is_up, moving_leader, planned_absence
from etcdmesos.cluster.queries.addresses import address_changed, is_readdressed
from etcdmesos.cluster.queries.alarms import CORRUPT, NOSPACE
from etcdmesos.cluster.queries.closing_alarm import is_closing
from etcdmesos.cluster.queries.expiry import expired_at
from etcdmesos.cluster.queries.health import (
    FRESH_INTERVALS,
    Assessment,
    health_unknown,
    probed_recently,
    progressing,
)
from etcdmesos.cluster.queries.members import statuses
from etcdmesos.cluster.queries.mixed_versions import mixed_versions_warning
from etcdmesos.cluster.queries.own_data import missing_etcd_blocker, volume_role_blocker
from etcdmesos.cluster.queries.protections import weakened
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.queries.quota import quota_blocker
from etcdmesos.cluster.queries.recovery_attempt import seed_of
from etcdmesos.cluster.queries.versions import running_versions, version_blocker
from etcdmesos.cluster.reason import Code, Reason, of_a_task, of_an_end
from etcdmesos.cluster.state.elections import RISES, WINDOW
from etcdmesos.cluster.state.model import MemberView, Model
from etcdmesos.cluster.state.record import Member, Role
from etcdmesos.cluster.status.certificates import certificate_warnings
from etcdmesos.cluster.status.change_log import log_trouble
from etcdmesos.cluster.status.closing import of_the_closure
from etcdmesos.cluster.status.corruption import corruption
from etcdmesos.cluster.status.defrag import remedy
from etcdmesos.cluster.status.disks import slow_disks
from etcdmesos.cluster.status.leftovers import lost_writes
from etcdmesos.cluster.status.reseed import of_the_loss
from etcdmesos.cluster.status.space import nearly_full, no_room_to_reseed
from etcdmesos.cluster.status.starts import is_held_up, more_memory, not_started
from etcdmesos.cluster.status.timelines import earlier_clusters
from etcdmesos.etcd.errors import distrusts
from etcdmesos.etcd.members import UNKNOWN
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.units import iso

BEHIND = 5000
"""Entries.  etcd refuses requests when it is that far behind (maxGapBetweenApplyAndCommitIndex)."""


class FindingKind(enum.Enum):
    """The names of findings, for tools; they never change."""

    NO_QUORUM = "no_quorum"
    DEAD = "dead"
    OUT_OF_REACH = "out_of_reach"
    SILENT = "silent"
    STARTING = "starting"
    LEARNER = "learner"
    NO_LEADER = "no_leader"
    DIVERGING_LEADERS = "diverging_leaders"
    TERM_FLAPPING = "term_flapping"
    CLUSTER_ID_MISMATCH = "cluster_id_mismatch"
    STUCK_COMMIT_INDEX = "stuck_commit_index"
    STUCK_APPLIED_INDEX = "stuck_applied_index"
    SLOW_DISK = "slow_disk"
    NEAR_QUOTA = "near_quota"
    RESEED_SPACE = "reseed_space"
    NOSPACE = "nospace"
    CORRUPT = "corrupt"
    CLOSED = "closed"
    NOT_COMPARED = "not_compared"
    NO_ACCESS = "no_access"
    BACKUP = "backup"
    EARLIER_CLUSTER = "earlier_cluster"
    DRILL = "drill"
    CHANGE_LOG = "change_log"
    PRINCIPAL = "principal"
    ETCD_VERSION = "etcd_version"
    MIXED_VERSIONS = "mixed_versions"
    QUOTA = "quota"
    RECORD_EXPOSED = "record_exposed"
    CERTIFICATE = "certificate"
    ROLE = "role"
    LOST_WRITES = "lost_writes"
    MEMORY = "memory"
    DATA_LOSS = "data_loss"
    PROTECTION = "protection"


@frozen(kw_only=True)
class Finding:
    """One thing that is wrong."""

    kind: FindingKind
    member: str = ""
    """The name of the member it is about; "" for the whole cluster."""
    text: str
    reason: Reason = field(
        default=Factory(lambda self: Reason(Code.FINDING, said=self.text), takes_self=True)
    )
    """More specific than the kind, and with the details."""


def _finding(kind: FindingKind, reason: Reason, member: str = "") -> Finding:
    return Finding(kind=kind, member=member, text=str(reason), reason=reason)


def findings(model: Model, state: Assessment, now: float) -> list[Finding]:
    """What is wrong at `now`; `state` is the cluster's health then."""
    if model.record.uninstalling:
        return []  # its members are to end
    return [
        *(_finding(FindingKind.NO_QUORUM, reason) for reason in of_the_loss(model, now)[:1]),
        *_of_those_that_do_not_serve(model, state, now),
        *_of_those_out_of_sight(model, state),
        *_of_the_learner(model, now),
        *(_finding(FindingKind.CLOSED, r) for r in filter(None, [of_the_closure(model, now)])),
        *_of_corruption(model),
        *_of_alarms(model, state),
        *(_finding(FindingKind.NEAR_QUOTA, r, name) for name, r in nearly_full(model, state, now)),
        *(_finding(FindingKind.RESEED_SPACE, r, name) for name, r in no_room_to_reseed(model, now)),
        *_of_progress(model, state, now),
        *(_finding(FindingKind.SLOW_DISK, reason, name) for name, reason in slow_disks(model, now)),
        *(_finding(FindingKind.MEMORY, reason, name) for name, reason in more_memory(model)),
        *_of_access(model),
        *_of_the_list(model),
        *_of_the_term(model, now),
        *_of_backups(model, now),
        *(_finding(FindingKind.EARLIER_CLUSTER, reason) for reason in earlier_clusters(model)),
        *_of_the_principal(model),
        *_of_the_role(model),
        *_of_newcomers(model, now),
        *_of_mixed_versions(model),
        *_of_secrets(model, now),
        *(_finding(FindingKind.LOST_WRITES, reason, name) for name, reason in lost_writes(model)),
        *(_finding(FindingKind.DATA_LOSS, reason) for reason in unacknowledged(model.record)),
    ]


def _of_those_that_do_not_serve(model: Model, state: Assessment, now: float) -> Iterator[Finding]:
    """Planned work is not a finding, as long as the cluster commits writes."""
    handover = moving_leader(model, now) and progressing(model, now)
    for member in voters(model.record):
        if member.name in state.agreeing or (handover and is_up(model, member, now)):
            continue
        if not (state.serving and planned_absence(model, member, now)):
            yield trouble_of(model, member, now)


def _of_those_out_of_sight(model: Model, state: Assessment) -> Iterator[Finding]:
    """Members that serve, but that Mesos has lost sight of: they stay, but no order reaches
    them."""
    for member in model.record.members:
        if member.name not in state.agreeing:
            continue
        for status in statuses(model, member):
            if status.out_of_reach:
                reason = of_a_task(Code.AGENT_UNREACHABLE, member.name, status)
                yield _finding(FindingKind.OUT_OF_REACH, reason, member.name)


def _of_the_learner(model: Model, now: float) -> Iterator[Finding]:
    """A learner that ended, can't be reached or is held up; one that is catching up is no
    finding."""
    for member in model.record.members:
        if member.role is not Role.LEARNER or not member.tasks:
            continue
        found, view = trouble_of(model, member, now), model.view(member.name)
        answers = view.latest is not None and view.failing_since is None
        gone = any(s.dead or s.out_of_reach for s in statuses(model, member))
        held_up = found.kind is FindingKind.STARTING and is_held_up(found.reason)
        if gone or (held_up and not answers):
            yield found


def trouble_of(model: Model, member: Member, now: float) -> Finding:
    """Why `member` is not among those that serve."""
    name, view = member.name, model.view(member.name)
    heard = statuses(model, member)
    status = next((one for one in reversed(heard) if not one.dead), heard[-1] if heard else None)
    silent = view.failing_since is not None
    if status is None:
        asked_for = any(task.id in model.mesos.unaccounted for task in member.tasks)
        if silent and (member.outside is not None or asked_for):
            mute = Reason(Code.MEMBER_SILENT, member=name, said=view.failure)
            return _finding(FindingKind.SILENT, mute, name)
        if member.outside is not None:
            return _trouble_of_one_that_answers(model, member, view, now)
        return _finding(FindingKind.STARTING, not_started(model, member, None, now), name)
    if status.dead:
        return _finding(FindingKind.DEAD, of_an_end(name, status), name)
    if status.out_of_reach:
        answer = view.failure if silent else ""
        unreachable = of_a_task(Code.MEMBER_UNREACHABLE, name, status, answer=answer)
        return _finding(FindingKind.OUT_OF_REACH, unreachable, name)
    if is_readdressed(model, member) and member != seed_of(model.record):
        return _finding(FindingKind.SILENT, address_changed(member), name)
    if (until := expired_at(model, member, now)) is not None:
        expired = Reason(Code.MEMBER_EXPIRED, member=name, until=iso(until))
        return _finding(FindingKind.CERTIFICATE, expired, name)
    if status.state in (TaskState.STAGING, TaskState.STARTING):
        return _finding(FindingKind.STARTING, not_started(model, member, status, now), name)
    if silent:
        said = "; ".join(filter(None, (view.failure, status.complaint)))
        return _finding(
            FindingKind.SILENT, Reason(Code.MEMBER_SILENT, member=name, said=said), name
        )
    return _trouble_of_one_that_answers(model, member, view, now)


def _trouble_of_one_that_answers(
    model: Model, member: Member, view: MemberView, now: float
) -> Finding:
    name, latest, ours = member.name, view.latest, model.record.cluster_id
    if view.refusal:
        code = Code.MEMBER_DISTRUSTS if distrusts(view.refusal) else Code.MEMBER_REFUSES
        refuses = Reason(code, member=name, said=view.refusal)
        return _finding(FindingKind.NO_ACCESS, refuses, name)
    if latest is None:
        return _finding(FindingKind.STARTING, Reason(Code.MEMBER_NOT_PROBED, member=name), name)
    if not probed_recently(model, member, now):
        return _finding(FindingKind.SILENT, Reason(Code.MEMBER_NOT_PROBED, member=name), name)
    if ours and latest.cluster_id != ours:
        reseed = model.record.reseed
        if reseed is not None and reseed.seed == name:
            return _finding(FindingKind.STARTING, Reason(Code.SEED_STARTING, member=name), name)
        other = Reason(Code.MEMBER_OF_OTHER_CLUSTER, member=name, cluster_id=latest.cluster_id)
        return _finding(FindingKind.CLUSTER_ID_MISMATCH, other, name)
    if latest.learner:
        return _finding(FindingKind.LEARNER, Reason(Code.MEMBER_IS_LEARNER, member=name), name)
    if not latest.leader:
        return _finding(
            FindingKind.NO_LEADER, Reason(Code.MEMBER_WITHOUT_LEADER, member=name), name
        )
    disagrees = Reason(Code.MEMBER_DISAGREES, member=name, leader=latest.leader, term=latest.term)
    return _finding(FindingKind.DIVERGING_LEADERS, disagrees, name)


_ALARMS = {
    NOSPACE: (FindingKind.NOSPACE, Code.ALARM_NOSPACE),
    CORRUPT: (FindingKind.CORRUPT, Code.ALARM_CORRUPT),
}


def _of_alarms(model: Model, state: Assessment) -> Iterator[Finding]:
    by_id = {member.id: member.name for member in model.record.members if member.id}
    named = {alarm.kind for alarm in state.alarms if alarm.member_id != UNKNOWN}
    if model.record.closure is not None:
        named.add(CORRUPT)
    for alarm in state.alarms:
        if is_closing(alarm):
            continue
        unknown = alarm.member_id == UNKNOWN
        # A member that does not know our token yet tells no more than that there is one.
        if alarm.kind in _ALARMS and not (unknown and alarm.kind in named):
            kind, code = _ALARMS[alarm.kind]
            name = by_id.get(alarm.member_id, "")
            full = code is Code.ALARM_NOSPACE
            unnamed = "a member" if full else ""
            member_name = name or (unnamed if unknown else f"former member {alarm.member_id}")
            step = remedy(model) if full else next_step(model)
            yield _finding(kind, Reason(code, member=member_name, remedy=(step,)), name)


def _of_corruption(model: Model) -> Iterator[Finding]:
    for name, reason in corruption(model):
        yield _finding(FindingKind.CORRUPT, reason, name)
    if said := not_compared(model):
        yield _finding(FindingKind.NOT_COMPARED, Reason(Code.NOT_COMPARED, said=said))


def _of_progress(model: Model, state: Assessment, now: float) -> Iterator[Finding]:
    if state.agreeing and not progressing(model, now):
        if not health_unknown(model, state, now):
            said = model.progress.failure or "not tried yet"
            yield _finding(FindingKind.STUCK_COMMIT_INDEX, Reason(Code.NO_PROGRESS, said=said))
        return
    limit = max(model.settings.stuck_after, FRESH_INTERVALS * model.settings.probe_interval)
    views = {name: model.view(name) for name in state.agreeing}
    committed = max((v.latest.commit_index for v in views.values() if v.latest), default=0)
    for name, view in views.items():
        if view.latest is not None and view.latest.defragmenting:
            continue
        applied = view.latest.applied_index if view.latest else 0
        entries: dict[str, int] = {"applied": applied, "committed": committed}
        if committed - applied > BEHIND:
            reason = Reason(Code.MEMBER_BEHIND, member=name, **entries)
        elif applied < committed and now - view.moved_at > limit:
            reason = Reason(Code.MEMBER_STUCK, member=name, seconds=limit, **entries)
        else:
            continue
        yield _finding(FindingKind.STUCK_APPLIED_INDEX, reason, name)


def _of_access(model: Model) -> Iterator[Finding]:
    listing = model.membership.listing
    if listing is not None and listing.refusal:
        yield _finding(FindingKind.NO_ACCESS, Reason(Code.ETCD_ACCESS_DENIED, said=listing.refusal))


def _of_the_list(model: Model) -> Iterator[Finding]:
    listing, ours = model.membership.listing, model.record.cluster_id
    if listing is not None and ours and listing.cluster_id != ours:
        reason = Reason(Code.LIST_OF_OTHER_CLUSTER, cluster_id=listing.cluster_id)
        yield _finding(FindingKind.CLUSTER_ID_MISMATCH, reason)


def _of_the_term(model: Model, now: float) -> Iterator[Finding]:
    if model.terms.flapping(now):
        reason = Reason(Code.TERM_FLAPPING, rises=RISES, seconds=WINDOW, term=model.terms.highest)
        yield _finding(FindingKind.TERM_FLAPPING, reason)


def _of_backups(model: Model, now: float) -> Iterator[Finding]:
    if (reason := weakened(model)) is not None:
        yield _finding(FindingKind.PROTECTION, reason)
    if (reason := check_trouble(model)) is not None:
        yield _finding(FindingKind.BACKUP, reason)
    if (reason := trouble(model)) is not None:
        yield _finding(FindingKind.BACKUP, reason)
    if (reason := drill_trouble(model)) is not None:
        yield _finding(FindingKind.DRILL, reason)
    if (reason := log_trouble(model, now)) is not None:
        yield _finding(FindingKind.CHANGE_LOG, reason)


def _of_the_principal(model: Model) -> Iterator[Finding]:
    if model.mesos.principal_refused:
        yield _finding(FindingKind.PRINCIPAL, Reason(Code.PRINCIPAL_REFUSED))


def _of_the_role(model: Model) -> Iterator[Finding]:
    if (reason := volume_role_blocker(model, model.record.members)) is not None:
        yield _finding(FindingKind.ROLE, reason)


def _of_newcomers(model: Model, now: float) -> Iterator[Finding]:
    if (reason := missing_etcd_blocker(model, now) or version_blocker(model)) is not None:
        yield _finding(FindingKind.ETCD_VERSION, reason)
    if (reason := quota_blocker(model)) is not None:
        yield _finding(FindingKind.QUOTA, reason)


def _of_mixed_versions(model: Model) -> Iterator[Finding]:
    if (reason := mixed_versions_warning(model, running_versions(model))) is not None:
        yield _finding(FindingKind.MIXED_VERSIONS, reason)


def _of_secrets(model: Model, now: float) -> Iterator[Finding]:
    if model.exposure:
        reason = Reason(Code.RECORD_EXPOSED, said=model.exposure)
        yield _finding(FindingKind.RECORD_EXPOSED, reason)
    for reason in certificate_warnings(model, now):
        yield _finding(FindingKind.CERTIFICATE, reason)
