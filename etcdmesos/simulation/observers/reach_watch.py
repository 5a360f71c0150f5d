"""Watches since when faults have kept each machine, and the backup target, unreachable.

An outage of the Mesos master, of ZooKeeper or of a scheduler makes no copy unreachable: it only
keeps the scheduler from looking.  Nothing is judged here.
"""

import itertools
import math
from collections import defaultdict

from attrs import define

from etcdmesos.simulation.engine.hosts import Host
from etcdmesos.simulation.simulated.backups.storage import BACKUP_ENDPOINT as BACKUPS
from etcdmesos.simulation.simulated.mesos.master import MASTER
lazy from etcdmesos.simulation.world import World

POLL_SECONDS = 1.0
DETECTION_SECONDS = 10.0
"""Seconds that a scheduler may take to notice that something is back, and to change its plan."""


@define
class Outage:
    """The latest outage of a machine, a link or the backup target.  Brief returns do not end it."""

    began: float = -math.inf
    ended: float = -math.inf
    ongoing: bool = False
    visibly_back_for: float = DETECTION_SECONDS
    """The seconds for which a scheduler could have seen that the outage has ended."""
    longest: float = 0.0
    """The longest outage so far, in seconds."""

    def update(self, now: float, *, down: bool, watched: float) -> None:
        """Start, extend or end the outage with the result of one reachability poll.

        `watched` is the number of seconds since the last poll, or 0 if no scheduler can act.
        If the last outage ended too recently for a scheduler to notice, it is extended.
        """
        self.ongoing = down
        if not down:
            self.visibly_back_for += watched
            return
        if self.is_over:
            self.began = now
        self.ended = now
        self.visibly_back_for = 0.0
        self.longest = max(self.longest, self.seconds)

    @property
    def is_over(self) -> bool:
        """Return whether the outage ended long enough ago for a scheduler to have noticed."""
        return self.visibly_back_for >= DETECTION_SECONDS

    @property
    def seconds(self) -> float:
        """Return an upper bound on the outage's duration, or 0 once it is over."""
        return 0.0 if self.is_over else self.ended - self.began + 2 * POLL_SECONDS


class ReachWatch:
    """Polls the reachability of a world's machines, links and backup target every second."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._polled_at = 0.0
        # Four kinds of outage: an unreachable endpoint, an agent that launches no task, a machine
        # whose etcd hangs or whose disk is impaired, and an impaired link between two endpoints.
        self._outages: defaultdict[str, Outage] = defaultdict(Outage)
        self._launch_outages: defaultdict[str, Outage] = defaultdict(Outage)
        self._hangs: defaultdict[str, Outage] = defaultdict(Outage)
        self._link_outages: defaultdict[tuple[str, str], Outage] = defaultdict(Outage)
        self._restarted: set[Host] = set()
        world.clock.call_after(POLL_SECONDS, self._tick)

    def outage(self, endpoint: str) -> Outage:
        """Return the latest outage of a machine, or of the backup target."""
        return self._outages[endpoint]

    def could_launch(self, host: Host) -> bool:
        """Return whether a task could recently be launched on this machine."""
        return self._launch_outages[host.name].is_over

    def can_work_together(self, hosts: tuple[str, ...]) -> bool:
        """Return whether etcds on these machines could recently run and reach each other."""
        each_works = all(
            self._outages[host].is_over and self._hangs[host].is_over for host in hosts
        )
        pairs = itertools.combinations(sorted(set(hosts)), 2)
        return each_works and all(
            self._link_outages[pair].is_over for pair in pairs if pair in self._link_outages
        )

    def _tick(self) -> None:
        self._world.clock.call_after(POLL_SECONDS, self._tick)
        self.poll()

    def poll(self) -> None:
        """Update the outages of all machines, links and the backup target."""
        world = self._world
        now = self._world.clock.now
        # Only time in which a scheduler can act counts towards noticing that an outage has ended.
        watched = now - self._polled_at if self.scheduler_can_act() else 0.0
        self._polled_at = now
        schedulers = [scheduler.host for scheduler in world.schedulers]
        hanging = self._hosts_hung_after_restart()
        for host in world.hosts.all():
            if host in schedulers:
                continue
            self._outages[host.name].update(now, down=not self._reachable(host), watched=watched)
            launches = self._launches_tasks(host)
            self._launch_outages[host.name].update(now, down=not launches, watched=watched)
            stalled = host in hanging or host.disk.impaired
            self._hangs[host.name].update(now, down=stalled, watched=watched)
        if world.storage is not None:
            self._outages[BACKUPS].update(now, down=not self._target_works(), watched=watched)
        impaired = world.network.impaired_links()
        for pair in impaired | self._link_outages.keys():
            self._link_outages[pair].update(now, down=pair in impaired, watched=watched)

    def on_declared_dead(self, host: Host) -> None:
        """Backdate the machine's outage by the reseed timeout, which `declare-dead` skips."""
        self._outages[host.name].began -= self._world.initial_settings.reseed_timeout

    def on_hold_released(self, host: Host) -> None:
        """Note that the scheduler restarts the etcd that it had stopped on this machine."""
        self._restarted.add(host)

    def on_cluster_healthy(self) -> None:
        """Forget which etcds were restarted, so that a later hang counts as curable again."""
        self._restarted.clear()

    def _hosts_hung_after_restart(self) -> set[Host]:
        """Return the machines where etcd hangs even after a restart.

        Any other etcd that hangs could run if it were restarted.
        """
        world = self._world
        held = {
            executor.container.host
            for executor in world.executors.running
            if executor.core.model.record.held
        }
        paused = {process.host for process in world.etcd.processes if process.paused}
        # An etcd that hung and is now kept stopped (held) still counts as hanging.
        still_hanging = {host for host in held if self._hangs[host.name].ongoing}
        return (paused & self._restarted) | still_hanging

    def scheduler_can_act(self) -> bool:
        """Return whether a scheduler runs, and so do the master and ZooKeeper."""
        world = self._world
        scheduler = world.scheduler
        return (
            scheduler.running
            and not scheduler.paused
            and world.mesos.master.running
            and world.zookeeper.available
        )

    def _reachable(self, host: Host) -> bool:
        """Return whether the scheduler could command an executor on `host`, or launch a task
        there."""
        world = self._world
        mesos = self._world.mesos
        if not host.up:
            return False
        disk = mesos.disks.get(host.name)
        if disk is None:  # the machine of an external member
            return world.network.connected(host.name, world.scheduler.host.name)
        if disk.daemon is None or disk.daemon.paused or world.network.is_cut(host.name, MASTER[0]):
            return False
        if host.disk.stalled_until > world.clock.now or host.disk.delay == math.inf:
            return False
        if self._outages[host.name].ongoing and not self._registered(disk.agent_id):
            return False
        executors = [
            executor for executor in world.executors.running if executor.container.host is host
        ]
        orphans = (e for e in executors if e.container.agent_id != disk.agent_id)
        if any(orphan.core.model.phase != "retired" for orphan in orphans):
            return False  # the agent has a new ID, so no command reaches that executor
        if executors:
            return not any(executor.core.paused for executor in executors)
        return self._launches_tasks(host)

    def _launches_tasks(self, host: Host) -> bool:
        """Return whether no fault withholds the offers of `host`, or makes its launches fail."""
        mesos = self._world.mesos
        disk = mesos.disks.get(host.name)
        if disk is None:
            return True  # an external member needs no task
        if mesos.is_deactivated(host.name):
            return False
        return not disk.launches_to_fail and host.name not in mesos.registry.offered_elsewhere

    def _registered(self, agent_id: str) -> bool:
        master = self._world.mesos.master
        agent = master.records.agents.get(agent_id) if master.running else None
        return agent is not None and agent.connected

    def _target_works(self) -> bool:
        """Return whether the scheduler can read from the backup storage."""
        world = self._world
        storage = self._world.storage
        assert storage is not None
        # `cutting` drops connections, and `bare` means that the storage is not mounted.
        if storage.refusing or storage.stalled or storage.cutting or storage.bare:
            return False
        return not world.network.is_cut(world.scheduler.host.name, BACKUPS)
