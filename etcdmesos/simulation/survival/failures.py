"""The failures in the report.  Each hits a healthy cluster."""

import math
from collections import Counter
from collections.abc import Callable, Iterable
from functools import partial

from attrs import frozen

from etcdmesos.cluster.queries.quorum import quorum
from etcdmesos.config.master import zookeeper_url
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.simulation.faults.gray import delay_disks
from etcdmesos.simulation.faults.machines import erase_data
from etcdmesos.simulation.simulated.etcd import EtcdProcess
from etcdmesos.simulation.simulated.scheduler.configuration import record_is_in_zookeeper
from etcdmesos.simulation.survival.clients import WRITE_TIMEOUT
from etcdmesos.simulation.survival.timing import (
    OUTAGE_SECONDS,
    Timing,
    beyond_failover,
    beyond_reseed,
    beyond_reseed_after_boot,
    until_replaced,
)
from etcdmesos.simulation.world import World
from etcdmesos.units import duration

BOOT_SPREAD_SECONDS = 30.0
"""After a power cut, the first agents return within this many seconds."""
SLOW_FSYNC_SECONDS = 1.5
CUT_OFF_CLIENT = "cut-off-client"


@frozen
class Failure:
    """One row of the report."""

    description: str
    """What happens.  {} stands for the length."""
    inject: Callable[[World], None]
    timing: Callable[[SchedulerConfig], Timing] = Timing
    victims: Callable[[World], list[str]] = lambda _world: []
    """Returns the agents whose data the cluster may have to do without."""
    takes_scheduler: bool = False
    """Whether the active scheduler is lost even if no majority is."""
    write_timeout: float = WRITE_TIMEOUT

    def describe(self, config: SchedulerConfig) -> str:
        """Return what happens to a cluster with `config`."""
        timing = self.timing(config)
        return self.description.format(duration(timing.seconds + timing.skipped))


def _kill_member(world: World) -> None:
    """Kill a follower's container.  The leader comes first in the list."""
    member = _members_leader_first(world)[-1]
    next(executor for executor in world.executors.running if executor.etcd is member).kill()


def _lose_machine(world: World) -> None:
    _power_off(world, _follower_host(world))


def _lose_leader_machine(world: World) -> None:
    _power_off(world, _leader_host(world))


def _lose_zone(world: World) -> None:
    _power_off(world, _fullest_zone(world))


def _lose_majority(world: World) -> None:
    _power_off(world, _majority_hosts(world))


def _lose_all_data(world: World) -> None:
    for executor in tuple(world.executors.running):
        executor.kill()
    for agent in world.mesos.agents:
        erase_data(world, agent)


def lose_active_scheduler(world: World) -> None:
    """Destroy its machine, with the changes that it has not stored, and a record in a file."""
    world.scheduler.host.power_off()
    if not record_is_in_zookeeper(world.config):
        _lose_record(world)


def _cut_power(world: World) -> None:
    """Power off everything.  A majority's machines return long after the others."""
    late = _majority_hosts(world)
    late_delay = beyond_reseed_after_boot(world.config).seconds
    _power_off(world, world.mesos.agents)
    for agent in world.mesos.agents:
        delay = OUTAGE_SECONDS + world.random.uniform(0.0, BOOT_SPREAD_SECONDS)
        power_on = partial(world.mesos.power_on, agent)
        world.undo_after(late_delay if agent in late else delay, power_on)
    _stop_master(world, OUTAGE_SECONDS)
    _stop_record_store(world, OUTAGE_SECONDS)
    for scheduler in world.schedulers:
        scheduler.kill(downtime=OUTAGE_SECONDS)


def _cut_off_majority(world: World) -> None:
    """Partition a majority, with a client of its own, from everything else for a while."""
    network = world.network
    network.add_endpoint(CUT_OFF_CLIENT)
    cut_off = (*_majority_hosts(world), CUT_OFF_CLIENT)
    network.partition(
        cut_off, tuple(endpoint for endpoint in network.endpoints if endpoint not in cut_off)
    )
    world.undo_after(beyond_reseed(world.config).seconds, network.heal_all)


def _slow_down_leader(world: World) -> None:
    delay_disks(world, [_members_leader_first(world)[0].host], SLOW_FSYNC_SECONDS, math.inf)


def _stop_schedulers(world: World) -> None:
    for scheduler in world.schedulers:
        scheduler.kill(downtime=beyond_failover(world.config).seconds)


def _stop_zookeeper(world: World) -> None:
    """Stop the ensemble that has the record, or else that of the masters."""
    seconds = beyond_failover(world.config).seconds
    _stop_record_store(world, seconds)
    masters = zookeeper_url("master", world.config.master)
    record = zookeeper_url("zk-framework-persist", world.config.zk_framework_persist)
    if masters and (record is None or set(masters.hosts) & set(record.hosts)):
        _stop_master(world, seconds)  # the masters cannot elect a leader


def _stop_record_store(world: World, seconds: float) -> None:
    if record_is_in_zookeeper(world.config):
        world.zookeeper.stop_servers()
        world.undo_after(seconds, world.zookeeper.start_servers)


def _stop_master(world: World, seconds: float) -> None:
    world.mesos.kill_master()
    world.undo_after(seconds, world.mesos.start_master)


def _lose_record(world: World) -> None:
    """Delete the scheduler's stored record."""
    world.records.restore(None)


def _members_leader_first(world: World) -> list[EtcdProcess]:
    """Return the running members, with the leader first."""
    return sorted(world.etcd.processes, key=lambda process: process.raft.leadership is None)


def _member_hosts(world: World) -> list[str]:
    """Return each running member's machine, with the leader's first."""
    return [member.host.name for member in _members_leader_first(world)]


def _leader_host(world: World) -> list[str]:
    return _member_hosts(world)[:1]


def _follower_host(world: World) -> list[str]:
    """Return the machine with most members, and not the leader's if there is a choice."""
    hosts = _member_hosts(world)
    return [max(reversed(hosts), key=hosts.count)]


def _majority_hosts(world: World) -> list[str]:
    """Return the machines of the smallest majority that includes the leader."""
    hosts = _member_hosts(world)
    return list(dict.fromkeys(hosts[: quorum(len(hosts))]))


def _fullest_zone(world: World) -> list[str]:
    """Return all agents in the zone that has most members."""
    zone_of = {agent: disk.spec.zone for agent, disk in world.mesos.disks.items()}
    [(fullest, _)] = Counter(zone_of[host] for host in _member_hosts(world)).most_common(1)
    return [agent for agent, zone in zone_of.items() if zone == fullest]


def _power_off(world: World, agents: Iterable[str]) -> None:
    for agent in agents:
        world.mesos.power_off(agent)


FAILURES = {
    "member": Failure("a follower's task is killed", _kill_member),
    "machine": Failure(
        "a follower's machine is lost", _lose_machine, until_replaced, _follower_host
    ),
    "leader-machine": Failure(
        "the leader's machine is lost", _lose_leader_machine, until_replaced, _leader_host
    ),
    "zone": Failure(
        "the zone with most members is lost",
        _lose_zone,
        until_replaced,
        _fullest_zone,
        takes_scheduler=True,
    ),
    "majority": Failure("a majority's machines are lost", _lose_majority, victims=_majority_hosts),
    "power-cut": Failure(
        "all machines are off for 7m, a majority for {}",
        _cut_power,
        beyond_reseed_after_boot,
        _majority_hosts,
    ),
    "all-data": Failure("all members lose their data", _lose_all_data, victims=_member_hosts),
    "partition": Failure("a majority is cut off for {}", _cut_off_majority, beyond_reseed),
    "slow-member": Failure("the leader's disk becomes slow", _slow_down_leader, write_timeout=5.0),
    "schedulers": Failure("all schedulers are down for {}", _stop_schedulers, beyond_failover),
    "zookeeper": Failure("ZooKeeper is down for {}", _stop_zookeeper, beyond_failover),
    "record": Failure("the scheduler's record is deleted", _lose_record),
}
