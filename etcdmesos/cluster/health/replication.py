"""This module asks the leader and the executors about members that are silent or behind.

The leader knows how much of its log each member has, and to which it sends a snapshot.  Only the
executor can see whether that snapshot arrives.  `queries/replication.py` judges the answers.
"""

from attrs import evolve

from etcdmesos.cluster.queries.members import reachable_members
from etcdmesos.cluster.state.events import MemberProbed
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member, Role
from etcdmesos.cluster.tasks.messages import executor_message
from etcdmesos.protocol.orders import CopyReport, DescribeCopy


def members_in_doubt(model: Model) -> list[Member]:
    """Return the running members that are learners, are silent, or apply no writes."""
    return [member for member in model.record.members if _is_in_doubt(model, member)]


def _is_in_doubt(model: Model, member: Member) -> bool:
    view = model.member_view(member.name)
    silent = view.failing_since is not None
    behind = member.role is Role.LEARNER or view.stalled_for > 0
    leaderless = view.leaderless_since is not None
    return (silent or behind or leaderless) and not model.has_exited(member)


def apply_leader_report(context: Context, probe: MemberProbed) -> Context:
    """Store what the leader has reported about the members that are in doubt."""
    model = context.model
    if not probe.followers or probe.health.cluster_id != model.record.cluster_id:
        return context
    for member in members_in_doubt(model):
        if (report := probe.followers.get(member.id)) is not None:
            replication = model.member_view(member.name).replication
            replication = replication.with_leader_report(report, context.now)
            context = context.update_member_view(member.name, replication=replication)
    return context


def plan_snapshot_check(context: Context, member: Member) -> Context:
    """Ask the executor of `member` how much of the leader's snapshot has arrived, if it is due."""
    model, now = context.model, context.now
    replication = model.member_view(member.name).replication
    if not replication.receives_snapshot or now < replication.ask_executor_at:
        return context
    can_send = model.phase != "recovering"
    if not (can_send and _is_in_doubt(model, member) and member in reachable_members(model)):
        return context
    command = DescribeCopy(
        task_id=member.tasks[-1].id, epoch=model.record.epoch, with_incoming=True
    )
    replication = evolve(replication, ask_executor_at=now + 2 * model.settings.probe_interval)
    context = context.update_member_view(member.name, replication=replication)
    return context.emit(executor_message(member, command))


def apply_snapshot_report(context: Context, member: Member, report: CopyReport) -> Context:
    """Store how much of a snapshot the executor of `member` has found."""
    replication = context.model.member_view(member.name).replication
    replication = replication.with_received_bytes(report.incoming_bytes, context.now)
    return context.update_member_view(member.name, replication=replication)
