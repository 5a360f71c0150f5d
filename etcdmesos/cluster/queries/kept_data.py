"""These queries say which data is kept, and whether it takes room that a new member needs."""

import re

from etcdmesos.cluster.queries.agents import all_settled_at
from etcdmesos.cluster.queries.damage import is_given_up
from etcdmesos.cluster.queries.leftovers import is_running
from etcdmesos.cluster.queries.stale_record import member_name, newer_than_record
from etcdmesos.cluster.state.model import EXECUTOR_RUNNING_STATES, Model
from etcdmesos.cluster.state.record import Member, Record, task_number

RECENT_TASKS = 3
"""So many of a member's last sandboxes are kept, as a task may take the data and die unheard."""


def is_sandbox_needed(model: Model, task_id: str) -> bool:
    """Return whether the sandbox of an exited task may have data that is still wanted."""
    record, name = model.record, member_name(task_id)
    if record.uninstalling or not task_id.startswith(f"{name}-"):
        return False
    former = (leftover.member for leftover in record.leftovers if not leftover.released)
    lost = (member for member in record.lost_members if member.sandbox)
    owner = next((m for m in (*record.members, *lost, *former) if m.name == name and m.tasks), None)
    if owner is None:
        return model.rebuilding or bool(newer_than_record(model))
    number, last = task_number(task_id), task_number(owner.tasks[-1].id)
    status = model.tasks.get(owner.tasks[-1].id)
    if owner.volume_size or (number < last and status and status.state in EXECUTOR_RUNNING_STATES):
        return False  # a task reports only after it has taken the data over
    data_task = re.search(rf"/executors/{name}-(\d+)/", owner.sandbox)
    return not data_task or number <= int(data_task[1]) or number > last - RECENT_TASKS


def kept_data_hosts(model: Model) -> dict[str, str]:
    """Return the hostname of each former member whose data is kept, by member name."""
    record = model.record
    return {
        **{
            volume.member: volume.hostname
            for volume in record.former_volumes
            if not volume.disposable
        },
        **{leftover.name: leftover.member.hostname for leftover in record.leftovers},
        **{lost.name: lost.hostname for lost in record.lost_members if lost.volume_size},
    }


def names_blocking_placement(model: Model, now: float) -> tuple[str, ...]:
    """Return the former members whose data keeps a new member off a suitable agent."""
    on_full_agents = _former_members_on_full_agents(model, now)
    already_freed = {leftover.name for leftover in model.record.leftovers if leftover.released}
    names_with_data = kept_data_hosts(model).keys() - already_freed
    # Of a member with a doubtful volume, only a running task can be released.
    doubtful = {volume.member for volume in model.record.doubtful_volumes}
    names_with_data -= doubtful - {name for name, _ in running_leftovers(model)}
    # Freeing an agent that already runs a member would not help.
    occupied = _agents_of_members(model)
    names_in_the_way = {name for name, agent in on_full_agents if agent not in occupied}
    return tuple(sorted(names_with_data & names_in_the_way))


def _former_members_on_full_agents(model: Model, now: float) -> list[tuple[str, str]]:
    """Return (name, agent ID) for each former member on an agent with no room for a new member."""
    on_full_agents = [
        (name, agent)
        for agent, names in model.offer_search.blocked_by_former_members.items()
        for name in names
    ]
    if out_of_capacity(model, now):
        # No usable offer has come.  An agent that made no unusable one either has nothing left.
        made_unusable_offer = model.offer_search.ruled_out
        on_full_agents += [
            (name, agent)
            for name, agent in running_leftovers(model)
            if agent not in made_unusable_offer
        ]
    return on_full_agents


def out_of_capacity(model: Model, now: float) -> bool:
    """Return whether a new member has found no agent during two full rounds of Mesos offers."""
    since = model.offer_search.room_wanted_since
    offer_interval = model.settings.refuse  # Mesos repeats a declined offer after this time
    return since is not None and now >= max(since, all_settled_at(model)) + 2 * offer_interval


def running_leftovers(model: Model) -> list[tuple[str, str]]:
    """Return (name, agent ID) for each former member whose task still runs to keep its data."""
    kept = (leftover for leftover in model.record.leftovers if not leftover.released)
    return [
        (leftover.name, leftover.task.agent_id) for leftover in kept if is_running(model, leftover)
    ]


def _agents_of_members(model: Model) -> set[str]:
    """Return the agents that cannot take a new member because they already run a member."""
    if not model.settings.single_instance_per_agent:
        return set()
    return {member.agent_id for member in model.record.members}


def names_with_returned_data(model: Model, now: float) -> tuple[str, ...]:
    """Return the members of a lost cluster whose volumes have reappeared and block its restore.

    Those volumes occupy the capacity that the restored member needs.
    """
    # `earlier_members` are known only from offered volumes, because their record was lost.
    if model.restore_view.earlier_members and not model.record.members:
        return tuple(sorted(model.restore_view.earlier_members))
    intact = {m.name for m in model.record.lost_members if not (m.data_gone or is_given_up(m))}
    intact -= model.offer_search.missing_volumes  # only their reservations take up room
    return tuple(name for name in names_blocking_placement(model, now) if name in intact)


def data_location(record: Record, member: Member) -> str:
    """Return the volume or the sandbox that holds the data of `member`, or "" if unknown."""
    if member.volume_size:  # the sandbox has only a link, which stops working when the task exits
        return f"the volume {record.claim_of(member.name).volume_id}"
    return member.sandbox
