"""Accidents after which Mesos' bookkeeping, or a running task, misrepresents what the disks hold.

Their damage outlasts `World.heal`, so the scheduler or its advice must lead back to the data.
"""

from collections.abc import Iterable
from functools import partial
from typing import ClassVar

from attrs import frozen

from etcdmesos.local_mesos.model.resources import Resources
from etcdmesos.simulation.facts import ClusterAnnounced
from etcdmesos.simulation.faults.base import Fault, chosen
from etcdmesos.simulation.faults.machines import LONG_DOWNTIME_SECONDS, erase_data
from etcdmesos.simulation.faults.majorities import hosts_with_executors
from etcdmesos.simulation.faults.members import ForeignListener
from etcdmesos.simulation.faults.outages import OUTAGE_SECONDS
from etcdmesos.simulation.faults.records import RecordLost, has_served
from etcdmesos.simulation.faults.returning_data import BOOT_SECONDS, all_or_all_but_one
from etcdmesos.simulation.simulated.etcd.data_directory import DataDirectory
lazy from etcdmesos.simulation.world import World

GC_DELAY_SECONDS = 300.0
"""The agents' `--gc_delay`.  Mesos' default of a week would outlast every run."""
CRASH_LOOP_SECONDS = 15.0
"""The time after a boot in which a member with a damaged database starts and panics."""
DRAIN_SECONDS = 0.5
"""This is too short to replace a member."""


class _DeadEnd:
    """The group and the condition that the faults of this module share."""

    name: ClassVar[str]
    group: ClassVar[str] = "dead_ends"

    def available(self, world: World) -> bool:
        """Return whether members of a cluster that has served run, and this has not hit it yet."""
        is_first = self.name not in world.faults_injected
        return is_first and has_served(world) and bool(world.executors.running)


@frozen(kw_only=True)
class ReseededMemberDies(_DeadEnd, Fault):
    """The machines of all members but one lose power.  Just after the reseed, the new cluster's
    machine is destroyed.  The former members' machines return `seconds` later."""

    def available(self, world: World) -> bool:
        return super().available(world) and len(hosts_with_executors(world)) > 1

    def inject(self, world: World) -> None:
        survivor = chosen(hosts_with_executors(world), self.pick)
        former = [host for host in hosts_with_executors(world) if host != survivor]
        _reboot(world, former, LONG_DOWNTIME_SECONDS)

        def destroy_survivor() -> None:
            _reboot(world, [survivor], LONG_DOWNTIME_SECONDS)
            erase_data(world, survivor)
            world.mesos.delete_meta(survivor)
            for host in former:
                world.undo_after(self.seconds, partial(world.mesos.power_on, host))

        world.when(ClusterAnnounced, 1, destroy_survivor)


@frozen(kw_only=True)
class DatabasesDamaged(_DeadEnd, Fault):
    """The members' machines lose power, which damages all databases, or all but one with an odd
    `pick`.  The raft logs stay readable, but etcd panics at each start."""

    def inject(self, world: World) -> None:
        victims = all_or_all_but_one(world, self.pick)
        _reboot(world, hosts_with_executors(world), self.seconds)
        for host in victims:
            for data in _member_data(world, host).values():
                data.damage_database()


@frozen(kw_only=True)
class DataMovedAside(_DeadEnd, Fault):
    """The databases are damaged as in `DatabasesDamaged`.  15 s after the boot, the operator moves
    the damaged directories away, while their executors wait to start etcd again."""

    def inject(self, world: World) -> None:
        def move_aside() -> None:
            for host in world.mesos.agents:
                for path, data in _member_data(world, host).items():
                    if data.damaged and data.holder is None:
                        world.say(host, f"the operator moves {path} away")
                        world.hosts[host].disk.delete(path)

        DatabasesDamaged(pick=self.pick, seconds=self.seconds).inject(world)
        world.undo_after(self.seconds + CRASH_LOOP_SECONDS, move_aside)


@frozen(kw_only=True)
class AgentsGetNewIds(_DeadEnd, Fault):
    """All agents restart with new IDs, or only some members' agents with an odd `pick`.  Their
    executors keep running, but get no messages.  After 300 s plus `seconds`, Mesos deletes the old
    sandboxes, even if etcd still runs in them."""

    def inject(self, world: World) -> None:
        members = hosts_with_executors(world)
        agents = members[self.pick // 2 % len(members) :] if self.pick % 2 else world.mesos.agents
        for agent in agents:
            delete = partial(world.executors.delete_forgotten_sandbox, world.hosts[agent])
            for sandbox in world.mesos.forget_agent_id(agent):
                world.clock.call_after(GC_DELAY_SECONDS + self.seconds, delete, sandbox)
            world.mesos.start_agent(agent)


@frozen(kw_only=True)
class PortsTakenAfterPowerCut(_DeadEnd, Fault):
    """The members' machines lose power.  Another framework then takes the ports of all members, or
    of all but one with an odd `pick`, until an operator frees them.  It cannot take reserved ports.
    """

    def inject(self, world: World) -> None:
        victims = all_or_all_but_one(world, self.pick)
        _reboot(world, hosts_with_executors(world), self.seconds)
        for host in victims:
            for executor in world.mesos.disks[host].executors.values():
                ranges = executor.first_task.amount.ranges.get("ports", ())
                world.mesos.take_ports(host, Resources(ranges={"ports": ranges}))
                for port in (port for first, last in ranges for port in range(first, last + 1)):
                    world.network.listen(world.hosts[host].address, port, ForeignListener())


@frozen(kw_only=True)
class VolumesForgotten(_DeadEnd, Fault):
    """The members' machines lose power.  The operator deletes the `meta` folders of their agents,
    or of all but one with an odd `pick`.  Mesos forgets the volumes, but their folders stay."""

    def available(self, world: World) -> bool:
        return super().available(world) and world.settings.volumes is not None

    def inject(self, world: World) -> None:
        victims = all_or_all_but_one(world, self.pick)
        _reboot(world, hosts_with_executors(world), self.seconds)
        for host in victims:
            world.mesos.delete_meta(host)
            if world.disk_neighbour is not None:
                world.disk_neighbour.forget_disk(host, self.seconds)


@frozen(kw_only=True)
class FrameworkRemoved(_DeadEnd, Fault):
    """No scheduler runs for `seconds`, which stands for the failover timeout.  Mesos then removes
    the framework and kills its tasks, but keeps its volumes."""

    def available(self, world: World) -> bool:
        return super().available(world) and world.settings.volumes is not None

    def inject(self, world: World) -> None:
        record = world.ledger.saved_record
        assert record is not None
        for scheduler in world.schedulers:
            scheduler.kill(downtime=self.seconds + BOOT_SECONDS)
        world.undo_after(self.seconds, partial(world.mesos.remove_framework, record.framework_id))
        world.operator.rebuild_when_asked()


@frozen(kw_only=True)
class DrainedAgentsReboot(_DeadEnd, Fault):
    """The operator drains the agents of all members, or of all but one with an odd `pick`, and
    reboots their machines.  The agents stay deactivated until an operator reactivates them."""

    def available(self, world: World) -> bool:
        return super().available(world) and world.mesos.master.running

    def inject(self, world: World) -> None:
        victims = all_or_all_but_one(world, self.pick)
        for host in victims:
            world.mesos.drain_agent(host)
        world.undo_after(DRAIN_SECONDS, partial(_reboot, world, victims, self.seconds))


@frozen(kw_only=True)
class RecordLostWithoutTarget(_DeadEnd, Fault):
    """The record and all members' disks are lost at once.  The backup target rejects requests
    for 200 s plus `seconds`, so only the master's completed tasks show that the cluster existed."""

    def available(self, world: World) -> bool:
        return super().available(world) and bool(world.operator.restorable_backups())

    def inject(self, world: World) -> None:
        storage = world.storage
        assert storage is not None
        storage.refusing = True
        world.undo_after(OUTAGE_SECONDS + self.seconds, lambda: setattr(storage, "refusing", False))
        for host in hosts_with_executors(world):
            _reboot(world, [host], BOOT_SECONDS)
            erase_data(world, host)
            world.mesos.delete_meta(host)
        # The agents must return first, or the master would still list the tasks as running.
        for scheduler in world.schedulers:
            scheduler.kill(downtime=2 * BOOT_SECONDS)
        RecordLost().inject(world)


@frozen(kw_only=True)
class RecordLostWithAgentGone(_DeadEnd, Fault):
    """All agents' machines lose power, the Mesos master fails over, and the record is lost.  The
    operator marks one agent as gone, which the master keeps listing as recovered.  The other
    machines return."""

    def available(self, world: World) -> bool:
        return super().available(world) and world.mesos.master.running

    def inject(self, world: World) -> None:
        mesos = world.mesos
        gone = chosen(mesos.agents, self.pick)
        for agent in mesos.agents:
            _reboot(world, [agent], LONG_DOWNTIME_SECONDS if agent == gone else self.seconds)
        mesos.kill_master()
        mesos.start_master()
        mesos.mark_agent_gone(gone)
        RecordLost().inject(world)


NEED_VOLUMES = (ReseededMemberDies, VolumesForgotten, FrameworkRemoved, RecordLostWithAgentGone)
"""The faults for which `swarm` gives a world volumes."""
NEED_BACKUPS = (DatabasesDamaged, DataMovedAside, RecordLostWithoutTarget)
"""The faults for which `swarm` gives a world backups."""


def _reboot(world: World, hosts: Iterable[str], downtime: float) -> None:
    for host in hosts:
        world.mesos.power_off(host)
        world.undo_after(downtime, partial(world.mesos.power_on, host))


def _member_data(world: World, host: str) -> dict[str, DataDirectory]:
    """Return a machine's data directories by path, except those that a reseed has set aside."""
    return {
        path: data
        for path, data in world.hosts[host].disk.all_contents().items()
        if isinstance(data, DataDirectory) and not data.empty and "/data/" in path
    }
