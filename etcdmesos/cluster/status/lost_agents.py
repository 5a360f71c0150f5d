"""The commands with which an operator tells Mesos that the machines of a lost majority are off.

Mesos accepts MARK_AGENT_GONE before it has noticed the loss, unlike `declare-dead`.  But the call
cannot be undone, and stops all tasks of an agent that still runs.  So it is never suggested for a
machine that shows a sign of life.  A new master ignores the call for an agent that has not
registered again, so the command is `declare-dead` in that case.
"""

import json
import shlex
from typing import Any

from etcdmesos.cluster.health.availability import (
    availability,
    is_silent_without_report,
    voters_hidden_from_scheduler,
)
from etcdmesos.cluster.queries.expiry import expiry_blocks_clients
from etcdmesos.cluster.queries.members import is_silent, reachable_members, statuses
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.queries.replication import is_catching_up, serves_unseen
from etcdmesos.cluster.state.availability import State
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.phases import UNHEALTHY_PHASES
from etcdmesos.cluster.state.record import Member
from etcdmesos.mesos.tasks import TaskState


def mark_gone_advice(model: Model, now: float) -> dict[str, Any] | None:
    """Return advice on marking lost agents as gone, or None if no reseed waits for them.

    This is the field `mark_gone` of /v1/status.
    """
    hosts = _lost_hosts(model, now) if _waits_for_quorum(model, now) else {}
    # Without a survivor there is nothing to reseed from, and only those machines have the data.
    if not hosts or all(member.agent_id in hosts for member in reachable_members(model)):
        return None
    verb = "is" if len(hosts) == 1 else "are"
    names = ", ".join(hosts.values())
    if model.phase == "recovering":
        action = "tell the scheduler to skip the wait.  This can lose the last writes."
        members = (m.name for m in voters(model.record) if m.agent_id in hosts)
        commands = [shlex.join(["etcd-mesos-ctl", "declare-dead", *members])]
    else:
        action = (
            "tell Mesos to skip the wait.  This is permanent, ends the tasks of every framework on "
            "those agents, and can lose the last writes."
        )
        commands = [_mark_gone_command(model, agent_id) for agent_id in hosts]
    return {
        "remedy": f"Start or reconnect these machines, which loses no writes: {names}.",
        "text": f"If you have made sure that {names} {verb} off, {action}",
        "commands": commands,
    }


def _waits_for_quorum(model: Model, now: float) -> bool:
    """Return whether no quorum commits writes, and a reseed or restore has yet to begin."""
    current = availability(model, now)
    # `expiry_blocks_clients` means that the outage is caused by expired certificates instead.
    no_quorum = (
        current.state is State.DOWN
        and not current.commits
        and not expiry_blocks_clients(model, now)
    )
    awaits_master = model.phase == "recovering" and model.mesos.subscribed
    return no_quorum and (awaits_master or model.phase in UNHEALTHY_PHASES)


def _lost_hosts(model: Model, now: float) -> dict[str, str]:
    """Return the hostnames of the voters' machines that may be off, by agent ID."""
    # A machine is not reported if another member on it still appears to be running.
    live_agents = {
        member.agent_id
        for member in model.record.members
        if member.tasks
        and not (model.has_exited(member) or _machine_may_be_off(model, member, now))
    }
    return {
        member.agent_id: member.hostname
        for member in voters(model.record)
        if _machine_may_be_off(model, member, now) and member.agent_id not in live_agents
    }


def _machine_may_be_off(model: Model, member: Member, now: float) -> bool:
    """Return whether the member's machine may be off, so that MARK_AGENT_GONE can be suggested.

    The member must be silent, while Mesos either has noticed nothing yet or cannot reach its agent.
    """
    if not is_silent(model, member) or member.name in voters_hidden_from_scheduler(model, now):
        return False
    if serves_unseen(model, member, now) or is_catching_up(model, member, now):
        return False
    if model.phase == "recovering":  # `declare-dead` refuses a member whose agent reports it
        return any(task.id in model.mesos.unreconciled_tasks for task in member.tasks) or any(
            status.unreachable for status in statuses(model, member)
        )
    # TASK_LOST and TASK_UNKNOWN do not count: the master cannot mark an agent it has forgotten.
    return is_silent_without_report(model, member, now) or any(
        status.state is TaskState.UNREACHABLE and status.agent_id == member.agent_id
        for status in statuses(model, member)
    )


def _mark_gone_command(model: Model, agent_id: str) -> str:
    """Return the shell command that marks the agent as gone at the leading master."""
    url = f"{'https' if model.mesos.secure else 'http'}://{model.mesos.master}/api/v1"
    call = {"type": "MARK_AGENT_GONE", "mark_agent_gone": {"agent_id": {"value": agent_id}}}
    body = json.dumps(call, separators=(",", ":"))
    # Mesos rejects credentials with an empty body, so -i is needed to see the result.
    return shlex.join(["curl", "-i", url, "-H", "Content-Type:application/json", "-d", body])
