"""These functions find a cluster's framework, tasks and volumes in the master's state."""

from attrs import evolve, frozen

from etcdmesos.backups.manifest import origin_of
from etcdmesos.cluster.queries.launch_config import READS_ONLY_KEY
from etcdmesos.cluster.queries.new_cluster import frameworks_with_volumes, is_half_rebuilt
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import (
    Leftover,
    Member,
    Purpose,
    Record,
    RecordedTask,
    task_number,
)
from etcdmesos.cluster.storage.unknown_data import (
    member_from_volume,
    placeholder_task,
    unread_leftover,
)
from etcdmesos.cluster.tasks.labels import Labels
from etcdmesos.mesos.master_state import ListedFramework, ListedTask, MasterState
from etcdmesos.mesos.resources import claim_of
from etcdmesos.mesos.tasks import ALIVE, DEAD, MAY_RUN, PRESUMED_GONE, REFUSED


@frozen(kw_only=True)
class MesosInventory:
    """The master still knows this framework of the cluster, with its tasks and volumes."""

    framework: ListedFramework
    first_framework_id: str = ""
    """The removed framework whose cluster `framework` continues, or ""."""
    tasks: tuple[tuple[ListedTask, Labels], ...] = ()
    """Tasks of every generation are included, because a seed has the former cluster's labels."""
    volumes: tuple[Member, ...] = ()
    """Each volume that no task uses is represented by a member of which nothing else is known."""

    @property
    def etcd_tasks(self) -> list[tuple[ListedTask, Labels]]:
        """Return (task, labels) for each task launched to run etcd, not just to read data."""
        return [(task, labels) for task, labels in self.tasks if not labels.reads_only]

    @property
    def running_tasks(self) -> list[tuple[ListedTask, Labels]]:
        """Return (task, labels) for each etcd task that has not exited."""
        live_tasks = self.framework.live_tasks
        return [(task, labels) for task, labels in self.etcd_tasks if task in live_tasks]

    @property
    def newest_task_ids(self) -> frozenset[str]:
        """Return the IDs of the running tasks that were launched for the latest cluster."""
        # Each bootstrap, reseed and restore starts a cluster with a higher generation.
        highest = max((labels.generation for _, labels in self.running_tasks), default=0)
        return frozenset(
            task.id for task, labels in self.running_tasks if labels.generation == highest
        )

    @property
    def auto_compaction(self) -> str:
        """Return the auto-compaction setting of the member that was added last, or ""."""
        settings = ((labels.number, labels.auto_compaction) for _, labels in self.etcd_tasks)
        _, newest_setting = max(settings, default=(0, ""))
        return newest_setting


def find_mesos_inventory(model: Model) -> MesosInventory | Reason:
    """Return the framework, tasks and volumes to rebuild the record from, or why that must wait."""
    state = model.mesos.master_state
    cluster_name = model.settings.cluster_name
    if state is None:
        return Reason(Code.WAITING_FOR_MASTER_STATE)
    if is_half_rebuilt(model.record):
        return own_inventory(model)  # The rebuild has already chosen its framework.
    candidates = _likeliest_inventories(model)
    # A new master's lists are incomplete until its agents have registered again.  A stopped cluster
    # need not wait for that, because the member lists on its disks show which members are missing.
    if state.outstanding_agents and not _is_stopped_cluster(candidates):
        return Reason(Code.WAITING_FOR_AGENTS, count=state.outstanding_agents)
    if len(candidates) > 1:
        ids = tuple(sorted(inventory.framework.id for inventory in candidates))
        # A teardown removes a framework's tasks, but not its volumes.
        has_tasks = any(inventory.tasks for inventory in candidates)
        origins = () if has_tasks else tuple(map(origin_of, ids))
        return Reason(
            Code.SEVERAL_FRAMEWORKS, frameworks=ids, cluster=cluster_name, origins=origins
        )
    if not candidates:
        return Reason(Code.NO_TASKS_TO_REBUILD_FROM, cluster=cluster_name)
    return candidates[0]


def _is_stopped_cluster(candidates: list[MesosInventory]) -> bool:
    """Return whether frameworks that may own the cluster were found, and none of them runs etcd."""
    # Either all candidates have running tasks or none has, so the first one decides.
    return bool(candidates) and not candidates[0].running_tasks


def own_inventory(model: Model) -> MesosInventory:
    """Return the inventory of the framework that the record names."""
    return _inventory_of(model, model.record.framework_id)


def _likeliest_inventories(model: Model) -> list[MesosInventory]:
    """Return the frameworks with the strongest evidence of owning the cluster."""
    state = model.mesos.master_state
    assert state is not None
    listed = [_inventory_of(model, framework.id) for framework in state.frameworks]
    running = [inventory for inventory in listed if inventory.running_tasks]
    if running:
        return running
    non_empty = [inventory for inventory in listed if inventory.tasks or inventory.volumes]
    if non_empty:
        return non_empty
    # Only its volumes show a framework that the master has removed or forgotten.
    if (own := own_inventory(model)).volumes:
        return [own]
    return [_inventory_of(model, framework_id) for framework_id in frameworks_with_volumes(model)]


def _inventory_of(model: Model, framework_id: str) -> MesosInventory:
    """Collect the tasks and idle volumes of this cluster that belong to `framework_id`."""
    state = model.mesos.master_state
    assert state is not None
    # If the master does not list the framework, use an empty one: its volumes may still exist.
    forgotten = ListedFramework(id=framework_id, name="", active=False, connected=False, tasks=())
    framework = next(
        (listed for listed in state.frameworks if listed.id == framework_id), forgotten
    )
    tasks = []
    for task in (*framework.completed, *framework.tasks):
        labels = Labels.parse_member_or_leftover(
            task.labels, model.settings.cluster_name, framework_id
        )
        if labels:
            tasks.append((task, labels))
    first_id = max((labels.first_framework_id for _, labels in tasks), default="")
    if framework_id == model.record.framework_id:
        first_id = first_id or model.record.first_framework_id
    volumes = _members_from_idle_volumes(state, first_id or framework_id)
    return MesosInventory(
        framework=framework,
        first_framework_id=first_id,
        tasks=tuple(sorted(tasks, key=_recency_key)),
        volumes=volumes,
    )


def _members_from_idle_volumes(state: MasterState, framework_id: str) -> tuple[Member, ...]:
    """Build a member from each unused volume that belongs to `framework_id`."""
    return tuple(
        member_from_volume(agent, claim.member, volume.amount)
        for agent in state.idle_volumes
        for volume in agent.resources
        if (claim := claim_of(volume)) and claim.framework_id == framework_id
    )


def _recency_key(labelled: tuple[ListedTask, Labels]) -> tuple[bool, bool, int, int]:
    """Return a sort key that orders tasks as refused, exited, running, and then oldest first.

    Several tasks may have had the same address.  The task that uses it now must come last.
    """
    task, labels = labelled
    may_run = task.state in (*ALIVE, *MAY_RUN)
    return may_run, task.state not in REFUSED, labels.number, task_number(task.id)


def recorded_task(task: ListedTask) -> RecordedTask:
    """Return the record's entry for a task that the master lists."""
    exit_is_proven = task.state in DEAD and task.state not in PRESUMED_GONE
    return RecordedTask(
        id=task.id,
        purpose=Purpose.SERVER,
        agent_id=task.agent_id,
        executor_id=task.executor_id or task.id,
        final_state=task.state.value if exit_is_proven else "",
    )


def possible_data_copies(
    model: Model, inventory: MesosInventory, record: Record, now: float
) -> dict[str, Leftover]:
    """Return an entry for each sandbox or volume that may have a member's data, by member name.

    `inventory` has the tasks and the unused volumes that the Mesos master lists.  Each entry is a
    `Leftover`, as for a former member, because a leftover's task only reads the data.  A member's
    task would start etcd on it.
    """
    members = _members_from_latest_tasks(inventory)
    destroyed = _names_with_destroyed_volume(model, inventory, members)
    for volume in inventory.volumes:  # each is a `Member` of which only the volume is known
        member = members.get(volume.name)
        if member is None:  # The master has forgotten its tasks.
            member = evolve(volume, tasks=(placeholder_task(volume, record),))
        # The machine's address may have changed since the task was launched.
        members[volume.name] = evolve(member, host=volume.host, hostname=volume.hostname)
    unix_now = model.unix_time(now)
    return {
        name: unread_leftover(member, record, unix_now)
        for name, member in members.items()
        if name not in destroyed
    }


def _names_with_destroyed_volume(
    model: Model, inventory: MesosInventory, members: dict[str, Member]
) -> set[str]:
    """Return the names of the `members` whose volume was presumably destroyed.

    The master lists the unused volumes of a registered agent.  So once a task there has exited, its
    volume should be in `inventory`.
    """
    assert model.mesos.master_state is not None
    registered_agents = model.mesos.master_state.registered_agents
    unused_volumes = {volume.name for volume in inventory.volumes}
    expected_volumes = {
        name
        for name, member in members.items()
        if member.volume_size
        and member.tasks[-1].final_state
        and member.agent_id in registered_agents
    }
    return expected_volumes - unused_volumes


def _members_from_latest_tasks(inventory: MesosInventory) -> dict[str, Member]:
    """Build each member from the labels of its latest task that Mesos lists, by member name."""
    members: dict[str, Member] = {}
    oldest_first = sorted(inventory.tasks, key=lambda labelled: task_number(labelled[0].id))
    for task, labels in oldest_first:
        recorded = recorded_task(task)
        member = evolve(labels.member(), agent_id=task.agent_id, tasks=(recorded,))
        if labels.reads_only:
            # This task only read existing data.  Its label has the record's generation at the
            # launch, not the data's, which is therefore unknown (0).
            reader = evolve(recorded, launch_config={READS_ONLY_KEY: "true"})
            member = evolve(member, generation=0, tasks=(reader,))
        sandbox = recorded.sandbox(inventory.framework.id)
        if task.state in REFUSED and member.name in members:
            sandbox = members[member.name].sandbox  # the task never took the data over
        members[member.name] = evolve(member, sandbox=sandbox)
    return members
