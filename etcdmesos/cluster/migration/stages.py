"""This planner marks the members that a move replaces, and detects when the move is complete.

During an adoption it marks external members as leaving, and during a move-out those on Mesos.
`membership/` then replaces them like any other member.
"""

from attrs import evolve

from etcdmesos.cluster.migration.decisions import (
    MOVE,
    AllMembersExternal,
    AllMembersOnMesos,
)
from etcdmesos.cluster.migration.failures import adoption_retry_blocker
from etcdmesos.cluster.queries.members import external_members
from etcdmesos.cluster.state.commands import FindOutsiders
from etcdmesos.cluster.state.migration import MoveStage
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.record import BY_MOVE, Member, Record, Step
from etcdmesos.cluster.steps.decisions import decide
from etcdmesos.statemachine.context import NEXT_STEP_DELAY

STEPS_BEFORE_START = (Step.ADDING, Step.LAUNCHING)
"""A member at one of these steps has not started its etcd yet."""
DIAGNOSE_INTERVAL_SECONDS = 60.0
"""While the adoption is stopped, a trial TLS handshake this often may show why learners fail."""


def plan_move(context: Context) -> Context:
    """Advance a move into or out of Mesos: finish it, or mark the members that it must replace."""
    context = _forget_former_external_members(context)
    record = context.model.record
    move = record.move
    external = external_members(record)
    if move is None or record.uninstalling:
        return context
    if move.stage is MoveStage.OUT and _has_left_mesos(record):
        context = decide(MOVE, context, AllMembersExternal())
        return context.wake_by(context.now + NEXT_STEP_DELAY).check_again()
    if move.stage is not MoveStage.OUT and not external:
        return _clear_leaving_marks(decide(MOVE, context, AllMembersOnMesos()))
    for member in record.members:
        context = _set_leaving(
            context, member, leaves=_must_leave(move.stage, member, len(external))
        )
    if adoption_retry_blocker(context.model) is not None:
        # Learners keep failing to join.  Inspect the external members again, because the trial TLS
        # handshake may show why.
        urls = tuple(member.client_url for member in external if member.client_url)
        return context.ask(FindOutsiders(client_urls=urls), every=DIAGNOSE_INTERVAL_SECONDS)
    return context


def _has_left_mesos(record: Record) -> bool:
    """Return whether the cluster has its full size, only external members and no pending change."""
    external = external_members(record)
    all_external = len(external) == len(record.members)
    return all_external and len(external) >= record.target_size and record.change is None


def _must_leave(stage: MoveStage, member: Member, external_count: int) -> bool:
    """Return whether `member` must be replaced at this stage of a move into or out of Mesos."""
    if stage is MoveStage.OUT:
        return not member.is_external
    # The last external member stays until the operator confirms, as clients may know no other URL.
    return member.is_external and (stage is MoveStage.FINISHING or external_count > 1)


def _set_leaving(context: Context, member: Member, *, leaves: bool) -> Context:
    """Mark `member` for replacement because the cluster moves into or out of Mesos, or unmark it.

    A member that is leaving for another reason is not changed.
    """
    if leaves and not member.replace_reason:
        return context.update_member(evolve(member, replace_reason=BY_MOVE))
    if member.replace_reason == BY_MOVE and not leaves:
        return context.update_member(evolve(member, replace_reason=""))
    return context


def _clear_leaving_marks(context: Context) -> Context:
    """Unmark all members that were to be replaced for a move into or out of Mesos."""
    for member in context.model.record.members:
        context = _set_leaving(context, member, leaves=False)
    return context


def _forget_former_external_members(context: Context) -> Context:
    """Drop external members that left long ago, so that the status no longer shows them."""
    record = context.model.record
    if not record.removed_external_members:
        return context
    unix_now = context.model.unix_time(context.now)
    keep_seconds = context.model.settings.keep_for
    recent = tuple(
        former
        for former in record.removed_external_members
        if unix_now < former.since + keep_seconds
    )
    if recent == record.removed_external_members:
        oldest = record.removed_external_members[0]
        return context.wake_by(context.now + oldest.since + keep_seconds - unix_now)
    return context.update_record(removed_external_members=recent)
