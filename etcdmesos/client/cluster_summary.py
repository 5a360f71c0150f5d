"""Summarises a cluster for its row in the list of clusters."""

from attrs import evolve, frozen

from etcdmesos.client.clusters import Cluster
from etcdmesos.client.status import LEADER, Document
from etcdmesos.cluster.status.entry import phase_and_why
from etcdmesos.cluster.tasks.labels import LEFTOVER, PREFIX
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.units import counted


@frozen(kw_only=True)
class ClusterSummary:
    """One cluster.  What is unknown is empty, as is `phase` if none of its schedulers responds."""

    name: str
    """The framework's name."""
    cluster_name: str
    folder: str = ""
    verdict: str = ""
    phase: str = ""
    serving: str = ""
    version: str = ""
    """The version of the active scheduler."""
    etcd_versions: tuple[str, ...] = ()
    rollout: str = ""
    """none, pending, running, paused or stopped."""
    backups: str = ""
    """on or off."""
    newest_backup: str = ""
    newest_backup_at: str = ""
    dashboard: str = ""
    why: str


def summarize(cluster: Cluster) -> ClusterSummary:
    """Summarise what a cluster's scheduler says, or else what the master says."""
    summary = ClusterSummary(
        name=cluster.name,
        cluster_name=cluster.cluster_name,
        folder=cluster.folder,
        dashboard=cluster.dashboard,
        why=_why_without_status(cluster),
    )
    if (status := cluster.status) is None:
        return summary
    voters = [member for member in status["members"] if member["role"] == "voter"]
    summary = evolve(
        summary,
        verdict=status["verdict"]["label"],
        phase=status["phase"],
        serving=f"{sum(voter['serving'] for voter in voters)} of {len(voters)}",
        version=next((s["version"] for s in status["schedulers"] if s["active"]), ""),
        etcd_versions=tuple(sorted({m["version"] for m in status["members"] if m["version"]})),
        why=phase_and_why(status)[1],
    )
    # A standby lists no backups, and would compare the members with its own settings.
    return _with_rollout_and_backups(summary, status) if status["role"] == LEADER else summary


def _with_rollout_and_backups(summary: ClusterSummary, status: Document) -> ClusterSummary:
    summary = evolve(summary, rollout=status["rollout"])
    if (backups := status["backups"]) is None:
        return evolve(summary, backups="off")
    if (newest := backups["newest"]) is None:
        return summary if backups["count"] is None else evolve(summary, backups="on")
    return evolve(
        summary, backups="on", newest_backup=newest["name"], newest_backup_at=newest["taken_at"]
    )


def _why_without_status(cluster: Cluster) -> str:
    """Return the cluster's problem, after what the master knows about it."""
    if (framework := cluster.framework) is None:
        return cluster.problem
    running = sum(
        task.state is TaskState.RUNNING and PREFIX + LEFTOVER not in task.labels
        for task in framework.tasks
    )
    scheduler = "connected" if framework.connected else "disconnected"
    return f"{counted(running, 'member')} running, scheduler {scheduler}; {cluster.problem}"
