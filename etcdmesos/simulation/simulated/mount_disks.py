"""Agents with MOUNT disks.  The first disk of each has the data of an unrelated framework."""

from etcdmesos.cluster.state.commands import DestroyVolumes, Launch, Teardown
from etcdmesos.cluster.state.record import task_number
from etcdmesos.local_mesos.model.resources import NONE, Resources
from etcdmesos.mesos.resources import disk_root
from etcdmesos.simulation.facts import Fact, MasterCallExecuted, MountDiskUsed
lazy from etcdmesos.simulation.world import World

RECLAIM_SECONDS = 45.0
"""The neighbour takes this long to reserve its disk again after an agent has forgotten it."""
NEIGHBOUR_FILE = "neighbour.db"


class _NeighbourData:
    def copy(self) -> _NeighbourData:
        return self


class DiskNeighbour:
    """The unrelated framework.  It tells the oracles when a scheduler takes or empties its disk."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.disks_left_to_operator: set[str] = set()
        """The disks that the record called doubtful when the framework was removed."""
        self._first_disks: set[tuple[str, str]] = set()
        """Each member's name, with the disk on which it was first launched."""
        for agent, disk in world.mesos.disks.items():
            disk.host.disk.write(f"{disk.spec.mount_roots[0]}/{NEIGHBOUR_FILE}", _NeighbourData())
            self._claim_disk(agent)
        world.listeners.append(self._check_call)

    def forget_disk(self, agent: str, downtime: float) -> None:
        """Let the agent offer the neighbour's disk, until a while after its `downtime`."""
        self._world.mesos.registry.used_elsewhere[agent] -= self._disk(agent)
        self._world.clock.call_after(downtime + RECLAIM_SECONDS, self._claim_disk, agent)

    def roots(self) -> set[str]:
        """Return the mount points that have the neighbour's data."""
        disks = (disk.host.disk for disk in self._world.mesos.disks.values())
        files = (path.rpartition("/") for disk in disks for path in disk.paths)
        return {folder for folder, _, name in files if name == NEIGHBOUR_FILE}

    def _disk(self, agent: str) -> Resources:
        spec = self._world.mesos.disks[agent].spec
        return spec.mount_disk(spec.mount_roots[0])

    def _claim_disk(self, agent: str) -> None:
        used = self._world.mesos.registry.used_elsewhere
        used[agent] = used.get(agent, NONE) + self._disk(agent)

    def _check_call(self, fact: Fact) -> None:
        command = fact.command if isinstance(fact, MasterCallExecuted) else None
        if isinstance(command, DestroyVolumes):
            for root in map(disk_root, command.volumes):
                self._report(root, emptied=True)
        elif isinstance(command, Teardown) and (record := self._world.ledger.saved_record):
            self.disks_left_to_operator = {volume.disk for volume in record.doubtful_volumes}
        elif isinstance(command, Launch):
            for task in command.tasks:
                for root in map(disk_root, task.create):
                    self._check_creation(task.id, root)

    def _check_creation(self, task_id: str, root: str) -> None:
        member_and_disk = (task_id.rpartition("-")[0], root)
        if task_number(task_id) == 1:
            self._first_disks.add(member_and_disk)
        self._report(root, guessed=member_and_disk not in self._first_disks)

    def _report(self, root: str, **use: bool) -> None:
        self._world.see(MountDiskUsed(disk=root, has_neighbours_data=root in self.roots(), **use))
