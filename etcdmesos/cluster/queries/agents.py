"""These queries say whether an agent may get a RESERVE, CREATE, DESTROY or UNRESERVE."""

import math

from etcdmesos.cluster.state.model import Model

FRESH_SECONDS = 1.0
"""An operation must follow this soon after its agent was read."""


def registering_agents(model: Model, now: float) -> set[str]:
    """Return the agents that were read, and may still be repeating their registration."""
    return {agent_id for agent_id, view in model.mesos.agents.items() if now < view.settled_at}


def blocked_agents(model: Model, now: float) -> set[str]:
    """Return the agents that may still be registering, or have an open operation."""
    return registering_agents(model, now).union(o.agent_id for o in model.record.operations)


def may_operate(model: Model, agent_id: str, now: float) -> bool:
    """Return whether the agent has just been read, and is not blocked."""
    view = model.mesos.agents.get(agent_id)
    is_fresh = view is not None and now < view.read_at + FRESH_SECONDS
    return is_fresh and agent_id not in blocked_agents(model, now)


def all_settled_at(model: Model) -> float:
    """Return when the last of the agents that were read has settled, or will have."""
    return max((view.settled_at for view in model.mesos.agents.values()), default=-math.inf)
