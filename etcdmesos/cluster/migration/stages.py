"""A move, in or out: what the operator asks of it, who is to leave, and when it is over.

The exchange itself is that of every replacement (`membership/`).  Here members are only marked: an
outsider that is to leave, or a member here while the cluster moves out.
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.decisions import decide
from etcdmesos.cluster.migration.decisions import (
    MOVE,
    AllInside,
    AllOutside,
)
from etcdmesos.cluster.migration.failures import stopped
from etcdmesos.cluster.queries.members import external_members
from etcdmesos.cluster.state.commands import FindOutsiders
from etcdmesos.cluster.state.migration import MoveStage
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.record import BY_MOVE, Member, Step
from etcdmesos.statemachine.context import SOON

# The operator's requests

NOT_STARTED = (Step.ADDING, Step.LAUNCHING)


# The plan

DIAGNOSE_EVERY = 60.0
"""Seconds between two trial handshakes while the adoption is stopped."""


def plan_move(context: Context) -> Context:
    """Mark those that are to leave, or end the move."""
    context = _forget_the_left(context)
    record = context.model.record
    move, outside = record.move, external_members(record)
    if move is None or record.uninstalling:
        return context
    here = len(record.members) - len(outside)
    enough = len(outside) >= record.target_size
    if move.stage is MoveStage.OUT and enough and not here and record.change is None:
        return decide(MOVE, context, AllOutside()).wake_by(context.now + SOON).check_again()
    if move.stage is not MoveStage.OUT and not outside:
        return _unmarked(decide(MOVE, context, AllInside()))
    for member in record.members:
        context = _mark(context, member, leaves=_leaves(move.stage, member, len(outside)))
    if stopped(context.model) is not None:
        urls = tuple(member.client_url for member in outside if member.client_url)
        return context.ask(FindOutsiders(client_urls=urls), every=DIAGNOSE_EVERY)
    return context


def _leaves(stage: MoveStage, member: Member, outside: int) -> bool:
    """Whether `member` is one of those that leave, when so many run outside."""
    if stage is MoveStage.OUT:
        return member.outside is None
    # Clients may know nobody but the last one.
    return member.outside is not None and (stage is MoveStage.FINISHING or outside > 1)


def _mark(context: Context, member: Member, *, leaves: bool) -> Context:
    if leaves and not member.leaving:
        return context.update_member(evolve(member, leaving=BY_MOVE))
    if member.leaving == BY_MOVE and not leaves:
        return context.update_member(evolve(member, leaving=""))
    return context


def _unmarked(context: Context) -> Context:
    for member in context.model.record.members:
        context = _mark(context, member, leaves=False)
    return context


def _forget_the_left(context: Context) -> Context:
    """Those that left long ago need not be shown any more."""
    record, unix = context.model.record, context.model.unix_time(context.now)
    if not record.left_outside:
        return context
    keep = context.model.settings.keep_for
    left = tuple(one for one in record.left_outside if unix < one.since + keep)
    if left == record.left_outside:
        return context.wake_by(context.now + record.left_outside[0].since + keep - unix)
    return context.update_record(left_outside=left)
