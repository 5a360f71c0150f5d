"""These planted bugs send operations that abort a Mesos master or agent."""

from etcdmesos.cluster.queries import agents
from etcdmesos.cluster.storage import agent_operations
from etcdmesos.simulation.options import Cores
from tests.simulation.planted.registry import planted, scheduler_with, with_patched_module


@planted("others_are_unharmed")
def waits_for_no_agent_to_settle() -> Cores:
    """Plant a bug: the master is believed about an agent that is still repeating its
    registration."""
    return with_patched_module(scheduler_with(), agent_operations, SETTLE_SECONDS=0.0)


@planted("others_are_unharmed")
def waits_for_no_result() -> Cores:
    """Plant a bug: a settled agent gets further operations while earlier ones are open."""
    return with_patched_module(scheduler_with(), agents, blocked_agents=agents.registering_agents)
