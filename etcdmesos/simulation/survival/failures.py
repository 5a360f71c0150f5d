"""The failures in the report.  Each hits a healthy cluster."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Iterable
from functools import partial

from attrs import frozen

from etcdmesos.simulation.faults.gray import delay_disks
from etcdmesos.simulation.faults.machines import erase_data
from etcdmesos.simulation.simulated.etcd import EtcdProcess
from etcdmesos.simulation.simulated.scheduler.configuration import record_is_in_zookeeper
from etcdmesos.simulation.world import World

OUTAGE_SECONDS = 420.0
"""How long a temporary failure lasts, in seconds."""
BOOT_SPREAD_SECONDS = 30.0
"""After a power cut, the agents return within this many seconds."""
SLOW_FSYNC_SECONDS = 1.5
CUT_OFF_CLIENT = "cut-off-client"


@frozen
class Failure:
    """One row of the report."""

    description: str
    inject: Callable[[World], None]
    seconds: float = 0.0
    """How long it lasts, or 0 if nothing repairs it."""


def _kill_member(world: World) -> None:
    """Kill a follower's container.  The leader comes first in the list."""
    member = _members_leader_first(world)[-1]
    next(executor for executor in world.executors.running if executor.etcd is member).kill()


def _lose_machine(world: World) -> None:
    """Power off a follower's machine for good.  The leader's comes first in the list."""
    _power_off(world, _hosts(_members_leader_first(world))[-1:])


def _lose_leader_machine(world: World) -> None:
    """Power off the leader's machine, which comes first in the list, for good."""
    _power_off(world, _hosts(_members_leader_first(world))[:1])


def _lose_zone(world: World) -> None:
    """Power off, for good, all agents in the zone that has most members."""
    zone_of = {agent: disk.spec.zone for agent, disk in world.mesos.disks.items()}
    [(fullest, _)] = Counter(
        zone_of[member.host.name] for member in _members_leader_first(world)
    ).most_common(1)
    _power_off(world, (agent for agent, zone in zone_of.items() if zone == fullest))


def _lose_majority(world: World) -> None:
    _power_off(world, _majority_hosts(world))


def _cut_power(world: World) -> None:
    _power_off(world, world.mesos.agents)
    for agent in world.mesos.agents:
        delay = OUTAGE_SECONDS + world.random.uniform(0.0, BOOT_SPREAD_SECONDS)
        world.undo_after(delay, partial(world.mesos.power_on, agent))
    _stop_master(world)
    _stop_zookeeper(world)
    _stop_schedulers(world)


def _lose_all_data(world: World) -> None:
    for executor in tuple(world.executors.running):
        executor.kill()
    for agent in world.mesos.agents:
        erase_data(world, agent)


def _cut_off_majority(world: World) -> None:
    """Partition a majority, with a client of its own, from everything else for a while."""
    network = world.network
    network.add_endpoint(CUT_OFF_CLIENT)
    cut_off = (*_majority_hosts(world), CUT_OFF_CLIENT)
    network.partition(
        cut_off, tuple(endpoint for endpoint in network.endpoints if endpoint not in cut_off)
    )
    world.undo_after(OUTAGE_SECONDS, network.heal_all)


def _slow_down_leader(world: World) -> None:
    delay_disks(world, [_members_leader_first(world)[0].host], SLOW_FSYNC_SECONDS, math.inf)


def _stop_schedulers(world: World) -> None:
    for scheduler in world.schedulers:
        scheduler.kill(downtime=OUTAGE_SECONDS)


def _stop_zookeeper(world: World) -> None:
    if record_is_in_zookeeper(world.config):
        world.zookeeper.stop_servers()
        world.undo_after(OUTAGE_SECONDS, world.zookeeper.start_servers)
    if world.config.master.startswith("zk://") and world.mesos.master.running:
        _stop_master(world)  # the masters cannot elect a leader


def _stop_master(world: World) -> None:
    world.mesos.kill_master()
    world.undo_after(OUTAGE_SECONDS, world.mesos.start_master)


def _lose_record(world: World) -> None:
    """Delete the scheduler's stored record."""
    world.records.restore(None)


def _members_leader_first(world: World) -> list[EtcdProcess]:
    """Return the running members, with the leader first."""
    return sorted(world.etcd.processes, key=lambda process: process.raft.leadership is None)


def _majority_hosts(world: World) -> list[str]:
    """Return the machines of the smallest majority that includes the leader."""
    members = _members_leader_first(world)
    return _hosts(members[: len(members) // 2 + 1])


def _hosts(members: Iterable[EtcdProcess]) -> list[str]:
    return list(dict.fromkeys(member.host.name for member in members))


def _power_off(world: World, agents: Iterable[str]) -> None:
    for agent in agents:
        world.mesos.power_off(agent)


FAILURES = {
    "member": Failure("a follower's task is killed", _kill_member),
    "machine": Failure("a follower's machine is lost", _lose_machine),
    "leader-machine": Failure("the leader's machine is lost", _lose_leader_machine),
    "zone": Failure("the zone with most members is lost", _lose_zone),
    "majority": Failure("a majority's machines are lost", _lose_majority),
    "power-cut": Failure("all machines are off for 7m", _cut_power, OUTAGE_SECONDS),
    "all-data": Failure("all members lose their data", _lose_all_data),
    "partition": Failure("a majority is cut off for 7m", _cut_off_majority, OUTAGE_SECONDS),
    "slow-member": Failure("the leader's disk becomes slow", _slow_down_leader),
    "schedulers": Failure("all schedulers are down for 7m", _stop_schedulers, OUTAGE_SECONDS),
    "zookeeper": Failure("ZooKeeper is down for 7m", _stop_zookeeper, OUTAGE_SECONDS),
    "record": Failure("the scheduler's record is deleted", _lose_record),
}
