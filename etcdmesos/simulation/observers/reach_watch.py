"""Watches since when faults have kept each machine, and the backup target, unreachable.

An outage of the Mesos master, of ZooKeeper or of a scheduler makes no copy unreachable: it only
keeps the scheduler from looking.  Nothing is judged here.
"""

from __future__ import annotations

import itertools
import math
from collections import defaultdict
from typing import TYPE_CHECKING

from attrs import define

from etcdmesos.simulation.simulated.backups.storage import PARTY as BACKUPS
from etcdmesos.simulation.simulated.mesos.master import MASTER

if TYPE_CHECKING:
    from etcdmesos.simulation.engine.hosts import Host
    from etcdmesos.simulation.world import World

__all__ = ["LOOKS_EVERY", "Absence", "ReachWatch"]

LOOKS_EVERY = 1.0
"""Seconds."""
NOTICED_WITHIN = 10.0
"""Seconds that a scheduler may take to notice that something is back, and to change its plan."""


@define
class Absence:
    """The latest time in which something could not be used.  Brief returns do not end it."""

    began: float = -math.inf
    ended: float = -math.inf
    lasts: bool = False
    noticed: float = NOTICED_WITHIN
    """For how long a scheduler could have seen that it is over."""
    longest: float = 0.0
    """Of all absences so far, in seconds."""

    def note(self, now: float, *, absent: bool, watched: float) -> None:
        """Take in one look; `watched`: the seconds since the last one, if a scheduler could act."""
        self.lasts = absent
        if not absent:
            self.noticed += watched
            return
        if self.over:
            self.began = now
        self.ended, self.noticed = now, 0.0
        self.longest = max(self.longest, self.seconds)

    @property
    def over(self) -> bool:
        """Whether a scheduler has had time to notice the return."""
        return self.noticed >= NOTICED_WITHIN

    @property
    def seconds(self) -> float:
        """At most how long it has lasted; 0 once it is over."""
        return 0.0 if self.over else self.ended - self.began + 2 * LOOKS_EVERY


class ReachWatch:
    """Looks at one world every second."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._looked = 0.0
        self._absences: defaultdict[str, Absence] = defaultdict(Absence)
        self._frozen: defaultdict[str, Absence] = defaultdict(Absence)
        self._cuts: defaultdict[tuple[str, str], Absence] = defaultdict(Absence)
        self._restarted: set[Host] = set()
        world.clock.call_after(LOOKS_EVERY, self._tick)

    def absence(self, place: str) -> Absence:
        """Of a machine, or of the backup target."""
        return self._absences[place]

    def can_work_together(self, hosts: tuple[str, ...]) -> bool:
        """Whether etcds on these machines could have run and reached each other lately."""
        alone = all(self._absences[one].over and self._frozen[one].over for one in hosts)
        pairs = itertools.combinations(sorted(set(hosts)), 2)
        return alone and all(self._cuts[pair].over for pair in pairs if pair in self._cuts)

    def _tick(self) -> None:
        self._world.clock.call_after(LOOKS_EVERY, self._tick)
        self.look()

    def look(self) -> None:
        """Note how things are now."""
        world, now = self._world, self._world.clock.now
        watched = now - self._looked if self.scheduler_can_act() else 0.0
        self._looked = now
        schedulers = [one.host for one in world.schedulers]
        frozen = self._hanging_again()
        for host in world.hosts.all():
            if host in schedulers:
                continue
            self._absences[host.name].note(now, absent=not self._reachable(host), watched=watched)
            stalled = host in frozen or host.disk.impaired
            self._frozen[host.name].note(now, absent=stalled, watched=watched)
        if world.storage is not None:
            self._absences[BACKUPS].note(now, absent=not self._target_works(), watched=watched)
        impaired = world.network.impaired()
        for pair in impaired | self._cuts.keys():
            self._cuts[pair].note(now, absent=pair in impaired, watched=watched)

    def declared_dead(self, host: Host) -> None:
        """Count the machine's current absence as long enough: the operator has ended the wait."""
        self._absences[host.name].began -= self._world.initial_settings.reseed_timeout

    def restarted(self, host: Host) -> None:
        """The scheduler has the held etcd on this machine started again."""
        self._restarted.add(host)

    def recovered(self) -> None:
        """The cluster is healthy, so earlier restarts excuse nothing."""
        self._restarted.clear()

    def _hanging_again(self) -> set[Host]:
        """The machines where a restart has not kept etcd from hanging.  Any other etcd that hangs
        could run if it were restarted."""
        world = self._world
        held = {one.container.host for one in world.executors.running if one.core.model.record.held}
        paused = {process.host for process in world.etcd.processes if process.paused}
        still = {host for host in held if self._frozen[host.name].lasts}
        return (paused & self._restarted) | still

    def scheduler_can_act(self) -> bool:
        """Whether a scheduler runs, and so do the master and ZooKeeper."""
        world = self._world
        scheduler = world.scheduler
        return (
            scheduler.running
            and not scheduler.paused
            and world.mesos.master.running
            and world.zookeeper.available
        )

    def _reachable(self, host: Host) -> bool:
        """Whether an order of the scheduler would be carried out there, or a task be started."""
        world, mesos = self._world, self._world.mesos
        if not host.up:
            return False
        disk = mesos.disks.get(host.name)
        if disk is None:  # the machine of an external member
            return world.network.connected(host.name, world.scheduler.host.name)
        if disk.daemon is None or disk.daemon.paused or world.network.is_cut(host.name, MASTER[0]):
            return False
        if host.disk.stalled_until > world.clock.now or host.disk.delay == math.inf:
            return False
        if self._absences[host.name].lasts and not self._registered(disk.agent_id):
            return False
        executors = [one for one in world.executors.running if one.container.host is host]
        if executors:
            return not any(one.core.paused for one in executors)
        return not disk.launches_to_fail and host.name not in mesos.registry.offered_elsewhere

    def _registered(self, agent_id: str) -> bool:
        master = self._world.mesos.master
        agent = master.books.agents.get(agent_id) if master.running else None
        return agent is not None and agent.connected

    def _target_works(self) -> bool:
        world, storage = self._world, self._world.storage
        assert storage is not None
        if storage.refusing or storage.stalled or storage.cutting or storage.bare:
            return False
        return not world.network.is_cut(world.scheduler.host.name, BACKUPS)
