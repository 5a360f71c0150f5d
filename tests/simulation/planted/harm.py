"""These planted bugs disrupt a large or busy cluster that has no fault."""

from attrs import evolve

from etcdmesos.cluster.corruption import schedule
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.record import BY_OPERATOR
from etcdmesos.locator.choice import Cluster
from etcdmesos.locator.finder import Finder
from etcdmesos.simulation.options import Cores, real_cores
from tests.simulation.planted.registry import planted, scheduler_with, with_patched_module


@planted("no_disruption_without_a_fault")
def disconnects_instead_of_draining() -> Cores:
    """Plant a bug: the proxy forgets a member that is drained, which closes its connections."""

    class Buggy(Finder):
        def find(self) -> Cluster:
            """Leave out the drained members, which is the deliberate bug."""
            return super().find().without(self.advice.draining)

    return evolve(real_cores(), finder=Buggy)


@planted("no_disruption_without_a_fault")
def moves_the_leader_for_every_comparison() -> Cores:
    """Plant a bug: each routine comparison of a large database moves the leadership."""
    return with_patched_module(scheduler_with(), schedule, is_spared=lambda *_: False)


@planted("no_disruption_without_a_fault")
def replaces_a_member_that_hashes() -> Cores:
    """Plant a bug: a member is replaced as soon as its database does not respond."""

    def plan(context: Context) -> Context:
        members = context.model.record.members
        for member in members:
            latest = context.model.member_view(member.name).latest
            if latest and latest.database_blocked and not any(m.replace_reason for m in members):
                return context.update_member(evolve(member, replace_reason=BY_OPERATOR))
        return context

    return scheduler_with(actions={"plan_slow_members": plan})
