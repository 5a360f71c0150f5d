"""TODO."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.queries.alarms import corrupt_ids
from etcdmesos.cluster.queries.busy_members import defragmenting
from etcdmesos.cluster.queries.health import Assessment, assess
from etcdmesos.cluster.reason import Reason, refusal
from etcdmesos.cluster.state.commands import Command, MoveLeader
from etcdmesos.cluster.state.events import CommandDone
from etcdmesos.cluster.state.model import Context, HandoverView, Model
from etcdmesos.cluster.state.record import Member, Step

TRIES = 3
"""After this many failures the leader is stopped all the same, and the others elect a new one."""


def successor(model: Model, state: Assessment, now: float) -> Member | None:
    """The best next leader; None if no follower can lead."""
    return next(iter(successors(model, state, now)), None)


def successors(model: Model, state: Assessment, now: float) -> list[Member]:
    """The followers that can lead, the best first: one that is to stay, has no slow disk, and has
    applied the most."""
    followers = [
        member
        for member in model.record.members
        if member.name in state.agreeing
        and member.id != state.leader
        and member.step is not Step.REMOVING
        and member.id not in corrupt_ids(model, now)
        and not defragmenting(model, member)
    ]
    return sorted(
        followers,
        key=lambda m: (bool(m.leaving), model.view(m.name).disk.slow, -_applied(model, m)),
    )


def _applied(model: Model, member: Member) -> int:
    latest = model.view(member.name).latest
    return latest.applied_index if latest is not None else 0


def leader_transfer_blocker(model: Model, now: float, name: str) -> Reason | None:
    """Return why the member `name` cannot become the leader, or None.  "" means any follower."""
    state = assess(model, now)
    if not state.serving:
        return refusal("the cluster is not serving, so it has no leader")
    if model.under_way(MoveLeader):
        return refusal(f"leadership is already being moved to {model.handover.member}")
    if all(member.id != state.leader for member in model.record.members):
        return refusal("cannot move leadership from a member that this scheduler did not add")
    if not name:
        has_successor = successor(model, state, now) is not None
        return None if has_successor else refusal("no other member can become the leader")
    member = model.record.member(name)
    if member is None:
        return refusal(model.record.unknown(name))
    if member.id == state.leader:
        return refusal(f"{name} is already the leader")
    if name not in state.agreeing or member.step is Step.REMOVING:
        return refusal(f"{name} is not serving as a voter")
    if defragmenting(model, member):
        return refusal(f"{name} is being defragmented and cannot answer clients")
    return None


def hand_over(context: Context, state: Assessment, member: Member) -> Context:
    """Make `member` the leader, by a request to the present one: only that can hand over."""
    leader = next(m for m in context.model.record.members if m.id == state.leader)
    view = evolve(context.model.handover, member=member.name)
    command = MoveLeader(member=member.name, id=member.id, **leader.reached)
    return context.update(handover=view).ask(command)


def hand_over_first(context: Context, member: Member, state: Assessment) -> Context | None:
    """Make another member the leader before `member` is stopped; None when there is nothing to wait
    for."""
    model, view = context.model, context.model.handover
    heard = view.done_at is None or _heard_since(model, state, view.done_at)
    if model.under_way(MoveLeader) or not heard:
        return context
    if member.id != state.leader or view.tries >= TRIES:
        return None
    following = successor(model, state, context.now)
    return None if following is None else hand_over(context, state, following)


def _heard_since(model: Model, state: Assessment, moment: float) -> bool:
    """Whether all members that serve have been probed since then."""
    return all(model.view(name).latest_at > moment for name in state.agreeing)


def take_handover_outcome(context: Context, _command: Command) -> Context:
    """Note the result, and probe all members at once to see who leads."""
    model = context.model
    if isinstance(context.event, CommandDone):
        views = {name: evolve(view, probe_at=context.now) for name, view in model.views.items()}
        return context.update(handover=HandoverView(done_at=context.now), views=views)
    tries = model.handover.tries + 1
    return context.update(handover=HandoverView(tries=tries))
