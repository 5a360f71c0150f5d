"""This module moves etcd's leadership to another member.

That is done when the operator requests it, and before the leader is removed, restarted or stalled
for long.  A transfer takes milliseconds, while an election takes a second or more.  It is not saved
in the record, because the cluster serves whichever member leads.

etcd drops the writes that arrive during a transfer.  So a planned one is first announced in /stats,
and the proxies hold new requests at that time.
"""

from attrs import evolve

from etcdmesos.cluster.membership.notice import notice_ends_at
from etcdmesos.cluster.queries.alarms import corrupt_ids
from etcdmesos.cluster.queries.busy_members import is_stalled_as_planned
from etcdmesos.cluster.queries.health import Assessment, assess
from etcdmesos.cluster.reason import Reason, refusal
from etcdmesos.cluster.state.commands import Command, MoveLeader
from etcdmesos.cluster.state.events import CommandDone
from etcdmesos.cluster.state.model import Context, LeaderTransferView, Model
from etcdmesos.cluster.state.record import Member, Step

MAX_TRANSFER_ATTEMPTS = 3
"""After this many failed transfers the leader is stopped anyway, and the others elect a new one."""


def best_successor(model: Model, state: Assessment, now: float) -> Member | None:
    """Return the best follower to become the leader, or None if no follower can lead."""
    return next(iter(ranked_successors(model, state, now)), None)


def ranked_successors(model: Model, state: Assessment, now: float) -> list[Member]:
    """Return the followers that can become the leader, best first.

    The best one is not suspected of corruption, leaving or slow, and has applied the most entries.
    """
    followers = [
        member
        for member in model.record.members
        if member.name in state.agreeing
        and member.id != state.leader
        and member.step is not Step.REMOVING
        and member.id not in corrupt_ids(model, now)
        and not is_stalled_as_planned(model, member)
    ]
    return sorted(
        followers,
        key=lambda m: (
            m.name in model.comparison.last_result.differing,
            bool(m.replace_reason),
            not state.performance.keeps_up(m.name),
            -_applied_index(model, m),
        ),
    )


def _applied_index(model: Model, member: Member) -> int:
    """Return the member's last known applied index, or 0 if it has not answered."""
    latest = model.member_view(member.name).latest
    return latest.applied_index if latest is not None else 0


def leader_transfer_blocker(model: Model, now: float, name: str) -> Reason | None:
    """Return why the member `name` cannot become the leader, or None.  "" means any follower."""
    state = assess(model, now)
    if not state.serving:
        return refusal("the cluster is not serving, so it has no leader")
    if is_transferring(model, now):
        return refusal(f"leadership is already being moved to {model.leader_transfer.member}")
    if all(member.id != state.leader for member in model.record.members):
        return refusal("cannot move leadership from a member that this scheduler did not add")
    if not name:
        has_successor = best_successor(model, state, now) is not None
        return None if has_successor else refusal("no other member can become the leader")
    member = model.record.member(name)
    if member is None:
        return refusal(model.record.unknown_member_blocker(name))
    if member.id == state.leader:
        return refusal(f"{name} is already the leader")
    if name not in state.agreeing or member.step is Step.REMOVING:
        return refusal(f"{name} is not serving as a voter")
    if is_stalled_as_planned(model, member):
        work = "hashed" if model.comparison.hashing == name else "defragmented"
        return refusal(f"{name} is being {work} and cannot answer clients")
    return None


def seconds_until_transfer(model: Model, now: float) -> float | None:
    """Return how soon the announced transfer is due, or None if there is none.

    An announcement expires if the scheduler cannot act on it, as during a pause.
    """
    due_at = model.leader_transfer.due_at
    return None if due_at is None or now > due_at + model.settings.drain_seconds else due_at - now


def is_transferring(model: Model, now: float) -> bool:
    """Return whether a transfer is announced or in progress."""
    return bool(model.under_way(MoveLeader)) or seconds_until_transfer(model, now) is not None


def announce_transfer(context: Context, member: Member) -> Context:
    """Tell the proxies that `member` will become the leader, with as much notice as for a drain."""
    due_at = notice_ends_at(context.model, context.now)
    view = evolve(context.model.leader_transfer, member=member.name, due_at=due_at)
    return plan_leader_transfer(context.update(leader_transfer=view))


def plan_leader_transfer(context: Context) -> Context:
    """Begin the announced transfer when it is due, unless it has become needless or impossible."""
    view, now = context.model.leader_transfer, context.now
    if view.due_at is None or seconds_until_transfer(context.model, now) is None:
        return context
    if now < view.due_at:
        # A fault shortens the notice, so that its repair does not wait.
        due_at = min(view.due_at, notice_ends_at(context.model, now))
        return context.update(leader_transfer=evolve(view, due_at=due_at)).wake_by(due_at)
    context = context.update(leader_transfer=evolve(view, due_at=None))
    state = assess(context.model, now)
    member = context.model.record.member(view.member)
    if member is not None and member.id == state.leader:
        return context.update(leader_transfer=LeaderTransferView(done_at=now))
    if member is None or leader_transfer_blocker(context.model, now, member.name):
        return context.update(leader_transfer=LeaderTransferView(tries=view.tries + 1))
    return transfer_leadership(context, state, member)


def transfer_leadership(context: Context, state: Assessment, member: Member) -> Context:
    """Ask the leader to transfer its leadership to `member`.  Followers reject that request."""
    leader = next(m for m in context.model.record.members if m.id == state.leader)
    view = evolve(context.model.leader_transfer, member=member.name)
    command = MoveLeader(member=member.name, id=member.id, **leader.connection_args)
    return context.update(leader_transfer=view).ask(command)


def transfer_leadership_before_stop(
    context: Context, member: Member, state: Assessment, *, announce: bool
) -> Context | None:
    """Move the leadership away from `member` before it is stopped.

    Return the context if the caller must wait for a transfer, or None if it may stop the member.
    """
    model = context.model
    view = context.model.leader_transfer
    # After a transfer, `state.leader` may be outdated until all members have been probed again.
    leader_is_known = view.done_at is None or all_probed_since(model, state, view.done_at)
    if is_transferring(model, context.now) or not leader_is_known:
        return context
    if member.id != state.leader or view.tries >= MAX_TRANSFER_ATTEMPTS:
        return None
    next_leader = best_successor(model, state, context.now)
    if next_leader is None:
        return None
    if announce:
        return announce_transfer(context, next_leader)
    return transfer_leadership(context, state, next_leader)


def all_probed_since(model: Model, state: Assessment, moment: float) -> bool:
    """Return whether every member that serves has answered a probe after `moment`."""
    return all(model.member_view(name).latest_at > moment for name in state.agreeing)


def handle_leader_transfer_outcome(context: Context, _command: Command) -> Context:
    """After a leadership transfer, probe all members to see which leads, or count the failure."""
    model = context.model
    if isinstance(context.event, CommandDone):
        context = context.update_member_views(next_probe_at=context.now)
        return context.update(leader_transfer=LeaderTransferView(done_at=context.now))
    tries = model.leader_transfer.tries + 1
    return context.update(leader_transfer=LeaderTransferView(tries=tries))
