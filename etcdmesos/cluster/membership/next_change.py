"""This module chooses the next membership change: a removal, a promotion or a new member.

If a change is needed but cannot start, it returns the reason.  It only decides: `reconcile.py`
carries out the change, and the status shows the reason.
"""

from attrs import frozen

from etcdmesos.cluster.backups.before_changes import removal_backup_blocker
from etcdmesos.cluster.membership.client_drain import drain_blocker
from etcdmesos.cluster.membership.departure import max_members
from etcdmesos.cluster.membership.replacement import Repair, foreign_entries, next_repair
from etcdmesos.cluster.migration.failures import adoption_retry_blocker
from etcdmesos.cluster.placement.offered import (
    excluded_agent_reasons,
    placements_for,
    usable_offers,
)
from etcdmesos.cluster.placement.zones import is_second_choice
from etcdmesos.cluster.queries.agreement import members_disagree
from etcdmesos.cluster.queries.failures import reason_to_replace, reasons_to_replace
from etcdmesos.cluster.queries.health import Assessment, assess
from etcdmesos.cluster.queries.launch_blockers import launch_blocker
from etcdmesos.cluster.queries.members import leader_ended
from etcdmesos.cluster.queries.own_data import describe_restart_wait, members_expected_back
from etcdmesos.cluster.queries.quorum import learner
from etcdmesos.cluster.queries.replication import peers_cannot_connect, serves_unseen
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.constraints import describe_exclusions
from etcdmesos.cluster.state.migration import Invitation
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.placement import Placement
from etcdmesos.cluster.state.record import Member


@frozen(kw_only=True)
class Blocked:
    """A change is needed, but cannot start."""

    why: Reason
    until: float | None = None
    """The change can start at this time if nothing else happens.  None means that it is unknown."""


NextChange = Repair | Placement | Invitation | Blocked | None


def next_change(model: Model, state: Assessment, now: float) -> NextChange:
    """Return the membership change that is due, or None if none is needed.

    The result is a `Repair` to remove or promote a member, a `Placement` for a new member, an
    `Invitation` for an external member, or `Blocked` if the change cannot start yet.
    """
    listing = model.membership.member_list
    if listing is not None:
        if (repair := next_repair(model, listing, state, now)) is not None:
            return repair
        if foreign := foreign_entries(model.record, listing):
            # etcd lists members that the record lacks.  A new learner would not be told about them,
            # and so could not join.  The list may also be full.
            entries = tuple(f"{entry.name} ({entry.id})" for entry in foreign)
            return Blocked(why=Reason(Code.FOREIGN_MEMBERS, members=entries))
    return _next_addition(model, state, now)


def _next_addition(model: Model, state: Assessment, now: float) -> NextChange:
    """Return the member to add, why an addition or replacement waits, or None if none is due."""
    # A new member copies the leader's data, which may be the wrong copy if members disagree.
    if members_disagree(model) and (
        should_add_learner(model, state, now) or _external_member_to_add(model, state, now)
    ):
        return Blocked(why=Reason(Code.WAITING_FOR_EQUAL_DATA))
    if should_add_learner(model, state, now):
        return _place_new_learner(model, now)
    if failed_members := reasons_to_replace(model, now):
        # These members should be replaced, but `next_repair` has allowed no removal.
        return Blocked(why=Reason(Code.REMOVAL_UNSAFE, members=tuple(failed_members)))
    if awaited := members_expected_back(model, now):
        why, until = describe_restart_wait(model, awaited, now)
        return Blocked(why=why, until=until)
    if (invitation := _external_member_to_add(model, state, now)) is not None:
        return invitation  # to add a member that the operator will start outside Mesos
    lacks_member = len(model.record.members) < max_members(model.record)
    if not lacks_member or learner(model.record) is not None:
        return None  # The cluster is complete, or a new member is already joining.
    # A learner is needed but was refused above, for example because another member does not serve.
    return Blocked(why=_missing_member_reason(model, state, now))


def _missing_member_reason(model: Model, state: Assessment, now: float) -> Reason:
    """Return why a member that the cluster lacks cannot be added yet."""
    if (reason := adoption_retry_blocker(model)) is not None:
        return reason
    blocker = launch_blocker(model)  # The status reports the blocker itself as a finding.
    if blocker is None:
        return Reason(Code.WAITING_FOR_OTHERS, members=_not_serving(model, state, now))
    if blocker.code is Code.QUOTA_TOO_SMALL:
        return Reason(Code.WAITING_FOR_LARGER_QUOTA)
    return Reason(Code.WAITING_FOR_OTHER_ETCD)


def _external_member_to_add(model: Model, state: Assessment, now: float) -> Invitation | None:
    """Return the member outside Mesos that the operator asked to add, if it can be added now."""
    record = model.record
    has_room = learner(record) is None and len(record.members) <= record.target_size
    if record.move is not None and has_room and not _not_serving(model, state, now):
        return record.move.invited
    return None


def membership_change_blocker(model: Model, now: float) -> Reason | None:
    """Return why a needed membership change has not started, or None if none is waiting."""
    state = assess(model, now)
    listing = model.membership.member_list
    if model.record.change is not None or not state.serving:
        return None
    if listing is not None and (listing.refusal or listing.cluster_id != model.record.cluster_id):
        # etcd denied access to the list, or it is another cluster's.  The status already says so.
        return None
    if leader_ended(model, state.leader):
        return Reason(Code.WAITING_FOR_NEW_LEADER)
    change = next_change(model, state, now)
    if isinstance(change, Placement):  # a place for a new member
        return Reason(Code.ADDING_MEMBER_SOON)
    if isinstance(change, Repair) and change.planned:
        # This removes a healthy member, which first waits for its clients to move to the others.
        return drain_blocker(model, now)
    if isinstance(change, Blocked):
        return change.why
    # The only other wait is for a backup before a member's removal.  Without one, this is None.
    return removal_backup_blocker(model, now)


def _place_new_learner(model: Model, now: float) -> Placement | Blocked:
    """Return the placement for the next learner, or why there is none yet."""
    attempts = model.add_attempts
    if now < attempts.until:
        backoff = Reason(Code.MEMBER_BACKOFF, failures=attempts.failures)
        return Blocked(why=backoff, until=attempts.until)
    placements = placements_for(model, usable_offers(model, now), count=1, now=now)
    if not placements:
        return Blocked(why=_no_placement_reason(model, now))
    if is_second_choice(model, placements[0], now):
        offers = [model.offers[i] for i in placements[0].offer_ids]
        max_hold_seconds = model.settings.elsewhere
        deadline = min(held.since for held in offers) + max_hold_seconds
        if now < deadline:
            hosts = tuple(sorted({held.offer.hostname for held in offers}))
            return Blocked(why=Reason(Code.WAITING_FOR_OTHER_AGENT, hosts=hosts), until=deadline)
    return placements[0]


def _no_placement_reason(model: Model, now: float) -> Reason:
    """Return why no offer can be used for a new member."""
    excluded_agents = describe_exclusions(excluded_agent_reasons(model, count=1, now=now))
    if model.agents_with_former_members():
        # An agent gets no new member while the task of a former member may still run there.
        tasks = tuple(sorted(model.pending_kills))
        return Reason(Code.WAITING_FOR_OLD_TASKS, tasks=tasks, excluded=excluded_agents)
    return Reason(Code.WAITING_FOR_ROOM, excluded=excluded_agents)


def should_add_learner(model: Model, state: Assessment, now: float) -> bool:
    """Return whether a learner should be added: a member is missing, and all others serve."""
    record = model.record
    return (
        record.served
        and len(record.members) < max_members(record)
        and learner(record) is None
        and not _not_serving(model, state, now)
        and launch_blocker(model) is None
        and adoption_retry_blocker(model) is None
    )


def _not_serving(model: Model, state: Assessment, now: float) -> tuple[str, ...]:
    """Return the names of the members that neither probes nor a quorum of peers show to serve."""

    def works_with_quorum(member: Member) -> bool:
        if not state.serving or peers_cannot_connect(model):
            return False
        has_failed = model.has_exited(member) or reason_to_replace(model, member, now)
        return not has_failed and serves_unseen(model, member, now)

    unconfirmed = (m for m in model.record.members if m.name not in state.agreeing)
    return tuple(member.name for member in unconfirmed if not works_with_quorum(member))
