"""This planner replaces members that outlived their agents.

An agent that loses its state registers with a new ID.  Its executors may keep running, but no
command reaches them, and the agent deletes their sandboxes after `--gc_delay`.  The only sign is an
offer from the new agent.  Without one, the agent may just be unreachable, and its member stays.
"""

from collections.abc import Sequence

from attrs import evolve

from etcdmesos.cluster.placement.places import offers_of_members_machine
from etcdmesos.cluster.queries.members import is_silent, statuses
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import BY_NEW_AGENT, Member
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import port_ranges
from etcdmesos.mesos.tasks import TaskState


def mark_members_of_new_agents(context: Context) -> Context:
    """Mark each running member for replacement if its machine makes offers under a new agent ID."""
    model = context.model
    offers = [held.offer for held in model.offers.values()]
    for member in members_running_without_agent(model) if offers else ():
        if has_new_agent(model, _before_failed_restarts(model, member), offers):
            context = context.update_member(evolve(member, replace_reason=BY_NEW_AGENT))
    return context


def members_running_without_agent(model: Model) -> list[Member]:
    """Return the voters that answer although Mesos has lost them, until their machines offer."""
    return [
        member
        for member in voters(model.record)
        if _has_answered_since_lost(model, member)
        and member.replace_reason != BY_NEW_AGENT
        and not is_silent(model, member)
    ]


def has_outlived_agent(model: Model, member: Member) -> bool:
    """Return whether `member` has answered, or failed to restart, since its agent got a new ID."""
    if len(member.tasks) < 2 or not model.task_view(member.tasks[0].id).unreachable:
        return member.replace_reason == BY_NEW_AGENT and not model.has_exited(member)
    retried = model.member_view(member.name).restart_count > 1
    return (retried or model.known_dead(member.tasks[-1].id)) and not member.data_gone


def _has_answered_since_lost(model: Model, member: Member) -> bool:
    """Return whether `member` has answered a probe since Mesos lost sight of its task."""
    since = model.last_task_view(_before_failed_restarts(model, member)).unreachable_since
    return since is not None and model.member_view(member.name).latest_at > since


def _before_failed_restarts(model: Model, member: Member) -> Member:
    """Return `member` with the task and the agent that it had before any failed restarts.

    A member that was silent for a while is restarted on its new agent, which fails if it runs.
    """
    tasks = tuple(task for task in member.tasks if not model.known_dead(task.id))
    if not tasks or tasks == member.tasks:
        return member
    return evolve(member, tasks=tasks, agent_id=tasks[-1].agent_id)


def has_new_agent(model: Model, member: Member, offers: Sequence[Offer]) -> bool:
    """Return whether `offers` show that another agent has replaced the one that ran `member`.

    A machine may have several agents.  So the other agent must offer the member's peer port, unless
    the master has forgotten the member's own.
    """
    machine_offers = offers_of_members_machine(offers, member, model.record)
    of_other_agents = [offer for offer in machine_offers if offer.agent_id != member.agent_id]
    if any(status.state is TaskState.UNKNOWN for status in statuses(model, member)):
        return any(offer.hostname == member.hostname for offer in of_other_agents)
    ranges = port_ranges(resource for offer in of_other_agents for resource in offer.resources)
    return any(ports.begin <= member.peer_port <= ports.end for ports in ranges)
