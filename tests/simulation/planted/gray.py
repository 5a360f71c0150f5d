"""These planted bugs misjudge members that are stuck or slow, or only seem so."""

from collections.abc import Mapping
from typing import Any

from attrs import evolve

from etcdmesos.cluster.health import measurements
from etcdmesos.cluster.queries import performance
from etcdmesos.cluster.queries.performance import Performance, compare_members
from etcdmesos.cluster.safety import budget
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.observations import MemberView
from etcdmesos.cluster.state.record import BY_SLOWNESS
from etcdmesos.cluster.state.slowness import LATE_SECONDS
from etcdmesos.simulation.options import Cores
from tests.simulation.planted.registry import planted, scheduler_with, with_patched_module


@planted("a_stuck_member_does_not_serve")
def an_answer_is_service() -> Cores:
    """Plant a bug: a member that responds and names the leader counts as serving, even if it has
    stopped applying Raft entries."""
    return with_patched_module(scheduler_with(), measurements, _stalled_since=lambda *_: None)


@planted("no_planned_stop_beside_a_stuck_member")
def restarts_beside_a_stuck_member() -> Cores:
    """Plant a bug: a planned restart proceeds instead of waiting while another member's disk
    hangs."""
    return with_patched_module(scheduler_with(), budget, disruption_blocker=lambda *_: None)


@planted("only_slow_members_are_blamed")
def blames_the_leader_for_a_slow_scheduler() -> Cores:
    """Plant a bug: the leader's response time is compared with a fixed limit instead of its peers'
    times, so the scheduler's own slow link gets the leader blamed."""

    def leads_slowly(view: MemberView) -> bool:
        leads = view.latest is not None and view.latest.leader == view.latest.member_id
        return leads and max(view.responses.delays, default=0.0) >= LATE_SECONDS

    def compare(views: Mapping[str, MemberView], *arguments: Any) -> Performance:
        slow = tuple(name for name, view in views.items() if leads_slowly(view))
        return evolve(compare_members(views, *arguments), slow=slow)

    return with_patched_module(scheduler_with(), performance, compare_members=compare)


@planted("slow_disks_cause_no_repair")
def replaces_every_slow_disk() -> Cores:
    """Plant a bug: a member with a slow disk is replaced even if its peers' disks are as slow."""

    def plan(context: Context) -> Context:
        for member in context.model.record.members:
            if context.model.member_view(member.name).disk.slow and not member.replace_reason:
                context = context.update_member(evolve(member, replace_reason=BY_SLOWNESS))
        return context

    return scheduler_with(actions={"plan_slow_members": plan})
