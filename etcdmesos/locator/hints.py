"""What the Mesos master's state shows about a cluster.

Only the scheduler knows for certain which cluster is current after a reseed or restore.  A client
that cannot reach it must infer that from the generations in the tasks' labels.
"""

import re
from collections.abc import Iterable, Mapping

from attrs import frozen

from etcdmesos.cluster.tasks.labels import Labels
from etcdmesos.etcd.members import MemberList
from etcdmesos.mesos.master_state import ListedFramework
from etcdmesos.mesos.tasks import TaskState

SEED_WAIT_SECONDS = 15.0
"""A seed that has served this long under a connected scheduler is taken as verified, which needs
only one round of probes.  A cluster of one member never gives better evidence."""

_LINK = re.compile(r"(?P<scheme>https?://)([^/?#]*@)?(?P<address>[^/?#]+)")
"""A framework's link may also have a password or a path, such as /stats, which are left out."""


@frozen
class Generation:
    """One of a framework's successive clusters.  Each reseed or restore raises `number`."""

    framework_id: str = ""
    number: int = 0

    def precedes(self, other: Generation) -> bool:
        """Return whether `other` is a later cluster of the same framework."""
        return self.framework_id == other.framework_id and self.number < other.number


@frozen(kw_only=True)
class MemberTask:
    """A member's task that is running or unreachable."""

    client_url: str
    running: bool
    generation: Generation
    """The generation at its launch.  A reseed's seed keeps its task, so its cluster is newer."""


@frozen(kw_only=True)
class MasterView:
    """What the master lists for the frameworks that have the wanted name."""

    framework_ids: frozenset[str] = frozenset()
    scheduler_connected: bool = False
    admin_urls: tuple[str, ...] = ()
    """The URLs at which the cluster's scheduler may be listening."""
    tasks: tuple[MemberTask, ...] = ()

    @property
    def client_urls(self) -> tuple[str, ...]:
        """Return the URLs of the running members, which may be learners or former members."""
        return tuple(task.client_url for task in self.tasks if task.running)

    @property
    def newest_tasks(self) -> tuple[MemberTask, ...]:
        """Return each framework's tasks of the highest generation, which every reseed raises."""
        return tuple(
            task
            for task in self.tasks
            if not any(task.generation.precedes(other.generation) for other in self.tasks)
        )


def build_master_view(frameworks: Iterable[ListedFramework], cluster_name: str) -> MasterView:
    """Collect the scheduler URLs and member tasks of `frameworks`, which all have the same name.

    Inactive frameworks count if no active one has a member.  A cluster keeps serving while its
    scheduler is down, or has lost its saved state and registered a second framework.
    """
    listed = tuple(frameworks)
    active = tuple(framework for framework in listed if framework.active)
    active_tasks = _member_tasks(active, cluster_name)
    return MasterView(
        framework_ids=frozenset(framework.id for framework in listed),
        scheduler_connected=bool(active_tasks),
        admin_urls=tuple(
            link["scheme"] + link["address"]
            for framework in active or listed
            if (link := _LINK.match(framework.webui_url))
        ),
        tasks=active_tasks or _member_tasks(listed, cluster_name),
    )


def _member_tasks(
    frameworks: Iterable[ListedFramework], cluster_name: str
) -> tuple[MemberTask, ...]:
    """Return the running or unreachable tasks whose labels mark them as this cluster's members."""
    return tuple(
        MemberTask(
            client_url=labels.advertised_url,
            running=task.state is TaskState.RUNNING,
            generation=Generation(framework.id, labels.generation),
        )
        for framework in frameworks
        for task in framework.tasks
        if task.state in (TaskState.RUNNING, TaskState.UNREACHABLE)
        and (labels := Labels.parse(task.labels, cluster_name, framework.id)) is not None
    )


def current_cluster_id(
    master_view: MasterView,
    lists_by_url: Mapping[str, MemberList],
    known: Generation,
    stable_seconds: float,
) -> str:
    """Return the ID of the current cluster, or "" if the master's tasks leave doubt.

    `known` is the generation that was current so far, and `lists_by_url` has the members'
    responses.  The same clusters have responded for the last `stable_seconds`.  A seed (the
    one-member cluster that a reseed starts) must not get clients early, because it may still be
    abandoned.
    """
    newest = master_view.newest_tasks
    responding = [task for task in newest if task.running and task.client_url in lists_by_url]
    cluster_ids = {lists_by_url[task.client_url].cluster_id for task in responding}
    if len(cluster_ids) != 1:
        return ""
    [cluster_id] = cluster_ids
    lists = [listing for listing in lists_by_url.values() if listing.cluster_id == cluster_id]

    # The scheduler adds a second member only after it has made the seed the current cluster.
    has_grown = len({member.id for listing in lists for member in listing.members}) > 1
    nothing_known = not known.framework_id
    is_later = nothing_known or known.precedes(responding[0].generation)
    if has_grown and is_later:
        return cluster_id

    # Until a seed is verified, the other survivors keep their tasks, but do not respond.
    all_tasks_respond = len(responding) == len(newest)
    no_other_cluster_responds = len(lists) == len(lists_by_url)
    has_no_rival = all_tasks_respond and no_other_cluster_responds
    # A running scheduler verifies a seed in one round of probes, so assume that it has by now.
    is_verified = master_view.scheduler_connected and stable_seconds >= SEED_WAIT_SECONDS
    return cluster_id if has_no_rival and is_verified else ""
