"""The kept data of former members can occupy capacity that a new member needs."""

from __future__ import annotations

from etcdmesos.cluster.queries.leftovers import is_running
from etcdmesos.cluster.state.model import Model


def kept_data_hosts(model: Model) -> dict[str, str]:
    """The former members whose data is kept, each with the name of its machine."""
    record = model.record
    return {
        **{left.member: left.hostname for left in record.volumes_left if not left.disposable},
        **{one.name: one.member.hostname for one in record.leftovers},
        **{lost.name: lost.hostname for lost in record.lost_members if lost.volume},
    }


def blocking_placement(model: Model, now: float) -> tuple[str, ...]:
    """The former members whose data keeps a new member off an agent that could take it."""
    crowded = [(name, agent) for agent, names in model.crowded.items() for name in names]
    if out_of_capacity(model, now):
        # An agent that has nothing left makes no offers.
        crowded += [one for one in running_leftovers(model) if one[1] not in model.ruled_out]
    kept = kept_data_hosts(model).keys() - {x.name for x in model.record.leftovers if x.released}
    taken = _agents_of_members(model)
    return tuple(sorted(kept & {name for name, agent in crowded if agent not in taken}))


def out_of_capacity(model: Model, now: float) -> bool:
    """Whether a new member has waited for so long that every agent has made its offer."""
    since = model.room_wanted_since
    return since is not None and now >= since + 2 * model.settings.refuse


def running_leftovers(model: Model) -> list[tuple[str, str]]:
    """The leftovers whose tasks use resources, each with its agent."""
    kept = (one for one in model.record.leftovers if not one.released)
    return [(one.name, one.task.agent_id) for one in kept if is_running(model, one)]


def _agents_of_members(model: Model) -> set[str]:
    single = model.settings.single_instance_per_agent
    return {member.agent_id for member in model.record.members if single}
