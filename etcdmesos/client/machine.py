"""Decides whether a machine is free: no cluster has a member, or a former member's data, there.

The master and every cluster's scheduler must agree.  Only the master knows all clusters.  Only a
scheduler knows that a stopped member is about to restart with the data in its sandbox.
"""

from collections.abc import Iterator, Sequence
from functools import cache

from attrs import evolve, frozen

from etcdmesos.adapters.mesos.master_reading import AGENTS_PATHS
from etcdmesos.client.clusters import Cluster, ask_schedulers, on_mesos
from etcdmesos.client.master import read_master
from etcdmesos.client.status import LEADER, Document
from etcdmesos.cluster.tasks.labels import CLUSTER, LEFTOVER, PREFIX
from etcdmesos.config.master import MasterConfig
from etcdmesos.mesos.machines import ListedAgent, MasterSummary, SummaryParser, names_host
from etcdmesos.mesos.master_state import ListedFramework
from etcdmesos.mesos.resources import claim_of, volume_id
from etcdmesos.mesos.tasks import TaskState

UNKNOWN = "unknown"


@frozen(kw_only=True)
class Blocker:
    """A reason why a machine is not known to be free."""

    kind: str
    """member, leftover, volume or unknown."""
    cluster_name: str = ""
    member: str = ""
    text: str


def check_machines(
    machines: Sequence[str],
    config: MasterConfig,
    named: Sequence[Cluster],
    admin_ca_file: str,
    *,
    try_https: bool,
) -> Iterator[tuple[str, Blocker]]:
    """Yield why each machine is not free, for the `named` clusters and all others at the master.

    The master and the schedulers are asked once for all machines.  Raises BadUsage and Unreadable.
    """
    with read_master(config, machines, try_https=try_https) as (reader, summary):
        clusters = []
        if summary.agents:
            clusters = ask_schedulers(named)
            others = [f for f in summary.frameworks if not any(_is_same(c, f) for c in clusters)]
            clusters += on_mesos(others, admin_ca_file)
        # Scripts repeat this check, so the long list with volumes is read only if it can matter.
        read_agents = cache(lambda: reader.read(AGENTS_PATHS, SummaryParser(machines)).agents)
        for machine in machines:
            if agents := _agents_on(machine, summary.agents):
                blockers = _cluster_blockers(evolve(summary, agents=agents), clusters) or list(
                    _agent_blockers(_agents_on(machine, read_agents()), clusters)
                )
            else:
                advice = "check the name, or wait until its agent has registered"
                text = f"Mesos lists no agent on {machine}: {advice}"
                blockers = [Blocker(kind=UNKNOWN, text=text)]
            yield from ((machine, blocker) for blocker in blockers)


def _agents_on(machine: str, agents: Sequence[ListedAgent]) -> tuple[ListedAgent, ...]:
    return tuple(agent for agent in agents if names_host(machine, agent.hostname, agent.ip))


def _is_same(cluster: Cluster, framework: ListedFramework) -> bool:
    """Return whether `cluster` stands for `framework`.  Several frameworks may have one name."""
    if cluster.status is None:
        return cluster.name == framework.name
    return bool(cluster.status["framework_id"] == framework.id)


def _cluster_blockers(summary: MasterSummary, clusters: Sequence[Cluster]) -> list[Blocker]:
    """Return what the schedulers report on the machine, and then what only the master reports."""
    agents = summary.agents
    blockers = [blocker for cluster in clusters for blocker in _status_blockers(cluster, agents)]
    reported = {(blocker.cluster_name, blocker.member) for blocker in blockers}
    blockers += (b for b in _task_blockers(summary) if (b.cluster_name, b.member) not in reported)
    blockers += hidden_framework_blockers(summary)
    return sorted(blockers, key=lambda blocker: blocker.cluster_name)


def _status_blockers(cluster: Cluster, agents: Sequence[ListedAgent]) -> Iterator[Blocker]:
    """Yield the members and former members that the cluster's scheduler has on the machine."""
    name = cluster.cluster_name or cluster.name
    status = cluster.status
    if status is None:
        yield Blocker(kind=UNKNOWN, cluster_name=name, text=cluster.problem)
        return
    reasons = {reason["reason"] for reason in status["reasons"]}
    if "uninstalled" in reasons and "members_not_stopped" not in reasons:
        return  # The record still lists the members, but they will never restart.
    if not _knows_members(status):
        text = f"its scheduler cannot confirm the members: {status['why']}"
        yield Blocker(kind=UNKNOWN, cluster_name=name, text=text)
        return
    # An agent gets a new ID if it loses its metadata, so the IDs are not compared.
    addresses = {address for agent in agents for address in (agent.hostname, agent.ip)}
    for member in status["members"]:
        if addresses & {member["hostname"], member["host"]}:
            text = (
                f"it is being replaced: {status['why']}"
                if member["leaving"]
                else "its replacement has not started: schedule the maintenance in Mesos, or wait"
            )
            yield Blocker(kind="member", cluster_name=name, member=member["name"], text=text)
    for leftover in status["leftovers"]:
        if leftover["hostname"] in addresses and not leftover["released"]:
            text = "this former member's data is kept there: see its cluster's status"
            yield Blocker(kind="leftover", cluster_name=name, member=leftover["member"], text=text)


def _knows_members(status: Document) -> bool:
    """Return whether `status` is from an active scheduler whose record is neither lost nor old."""
    return status["role"] == LEADER and bool(status["knows_cluster"])


def _task_blockers(summary: MasterSummary) -> Iterator[Blocker]:
    """Yield the tasks of any cluster that may be running on the machine."""
    agent_ids = {agent.id for agent in summary.agents}
    for framework in summary.frameworks:
        for task in framework.live_tasks:
            # An agent that was removed and returns reports its LOST tasks again, if they still run.
            may_run = task.state is not TaskState.LOST
            if may_run and task.agent_id in agent_ids and CLUSTER in task.labels:
                former_member = task.labels.get(PREFIX + LEFTOVER)
                yield Blocker(
                    kind="leftover" if former_member else "member",
                    cluster_name=task.labels[CLUSTER],
                    member=former_member or task.labels.get(f"{PREFIX}member", ""),
                    text=f"Mesos lists its task {task.id} as {task.state.value}",
                )


def hidden_framework_blockers(summary: MasterSummary) -> Iterator[Blocker]:
    """Yield the frameworks that have used the agents, but whose tasks the master does not show."""
    visible = {framework.id for framework in summary.frameworks if framework.tasks}
    on_machine = {id_ for agent in summary.agents for id_ in agent.framework_ids}
    for framework_id in sorted(on_machine - visible):
        advice = "use a principal with the ACLs view_frameworks and view_tasks"
        yield Blocker(kind=UNKNOWN, text=f"Mesos hides the framework {framework_id}: {advice}")


def _agent_blockers(
    agents: Sequence[ListedAgent], clusters: Sequence[Cluster]
) -> Iterator[Blocker]:
    """Yield the agents that the master cannot vouch for, and the volumes that may be needed."""
    if not agents or not all(agent.connected for agent in agents):
        text = "an agent on the machine is not connected to the master: wait until it registers"
        yield Blocker(kind=UNKNOWN, text=text)
    if any(agent.has_hidden_disk for agent in agents):
        advice = "use a principal with the ACL view_roles for any role"
        yield Blocker(kind=UNKNOWN, text=f"Mesos hides reserved disks and their volumes: {advice}")
    # Mesos offers nothing of a drained agent, so its scheduler cannot destroy such a volume yet.
    rows = (row for cluster in clusters for row in (cluster.status or {}).get("volumes", ()))
    unneeded = {row.get("id") for row in rows if row["state"] == "to be destroyed"}
    for volume in (volume for agent in agents for volume in filter(volume_id, agent.reserved)):
        if (claim := claim_of(volume)) and claim.volume_id not in unneeded:
            advice = "see its cluster's volumes, or free it with the Mesos operator API"
            text = f"its persistent volume {claim.volume_id} may still be needed: {advice}"
            yield Blocker(kind="volume", cluster_name=claim.cluster, member=claim.member, text=text)
