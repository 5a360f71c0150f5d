"""Watches which members really have wrong values, and whether a scheduler could find that out.

It never reads the record.  Nothing is judged here: see `oracles/corruption.py`.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from etcdmesos.cluster.queries.quorum import has_quorum
from etcdmesos.simulation.facts import DamageChanged
from etcdmesos.simulation.faults.corruption import DataDiffers
from etcdmesos.simulation.oracles.told import FRESH_INTERVALS
from etcdmesos.simulation.simulated.etcd import EtcdProcess
from etcdmesos.simulation.simulated.etcd.data_directory import Snapshot
from etcdmesos.simulation.simulated.etcd.members import hexadecimal
from etcdmesos.simulation.simulated.etcd.state import CORRUPT

if TYPE_CHECKING:
    from etcdmesos.simulation.observers.member_watch import MemberWatch
    from etcdmesos.simulation.world import World

__all__ = ["DamageWatch"]

LOOKS_EVERY = 1.0
RECOVERS_WITHIN = 30.0
"""Seconds after a disturbance until the requests that it has hit have timed out."""


class DamageWatch:
    """The wrong values in one world."""

    def __init__(self, world: World, members: MemberWatch) -> None:
        self._world = world
        self._members = members
        self._last: dict[int, DamageChanged] = {}
        """By cluster, once one of its members has had a wrong value."""
        self._conditions: object = None
        self._disturbed_at = 0.0
        if world.initial_settings.compare_interval and world.initial_settings.backups:
            world.network.on_change.append(self._disturbed)
            world.clock.call_after(LOOKS_EVERY, self._tick)

    def look_at(self, process: EtcdProcess) -> None:
        """Its data or its member list may have changed."""
        if not process.serving_peers or not (self._last or process.raft.state.flips):
            return
        cluster, member = process.cluster_id, hexadecimal(process.member_id)
        own, last = process.raft.state.damage(cluster), self._last.get(cluster)
        if last is None and not own:
            return
        damage = {**(last.damage if last is not None else {}), member: own}
        fact = DamageChanged(
            cluster=hexadecimal(cluster),
            voters=frozenset(map(hexadecimal, self._members.voters(cluster))),
            damage={one: flips for one, flips in damage.items() if flips},
        )
        if fact != last:
            self._last[cluster] = fact
            self._world.see(fact)

    def owner(self, snapshot: Snapshot) -> str:
        """The id of the member that `snapshot` is of, if it has a wrong value; otherwise ""."""
        return hexadecimal(snapshot.member_id) if snapshot.state.damage(snapshot.cluster_id) else ""

    def outvoted(self) -> tuple[str, ...]:
        """The damaged voters, if the scheduler can compare them with a sound majority now."""
        voters = self.voters() if self._last else []
        damaged = [one for one in voters if one.raft.state.damage(one.cluster_id)]
        if not damaged or not self._may_compare(voters):
            return ()
        size = len(self._members.voters(damaged[0].cluster_id))
        sound = has_quorum(len(voters) - len(damaged), size)
        return tuple(one.options.name for one in damaged) if sound else ()

    def split(self) -> bool:
        """Whether the voters' data differs, and no majority has the same."""
        voters = self.voters() if self._last else []
        alike = Counter(one.raft.state.flips for one in voters)
        if len(alike) < 2:
            return False
        return not has_quorum(max(alike.values()), len(self._members.voters(voters[0].cluster_id)))

    def alarm_raised(self) -> bool:
        """Whether CORRUPT is raised in the cluster that serves, and the scheduler has access."""
        voters = self.voters()
        raised = any(one.raft.state.has_alarm(CORRUPT) for one in voters)
        return raised and self._may_compare(voters)

    def comparable_since(self, time: float) -> bool:
        """Whether a comparison at any moment since `time` would have shown the damaged voters."""
        if not self.outvoted():
            return False
        self._look()
        noticed = RECOVERS_WITHIN + FRESH_INTERVALS * self._world.initial_settings.probe_interval
        return self._disturbed_at + noticed <= time

    def voters(self) -> list[EtcdProcess]:
        """The running voters of the newest cluster that has a leader."""
        cluster = int(self._world.observer.copies.served()[0] or "0", 16)
        ours = (p for p in self._world.etcd.processes if p.ready and p.cluster_id == cluster)
        return [one for one in ours if one.member_id in self._members.voters(cluster)]

    def _may_compare(self, voters: list[EtcdProcess]) -> bool:
        world = self._world
        access = world.has_etcd_user or not any(one.raft.state.users for one in voters)
        return bool(world.initial_settings.compare_interval) and access

    # Disturbances

    def _tick(self) -> None:
        self._world.clock.call_after(LOOKS_EVERY, self._tick)
        self._look()

    def _look(self) -> None:
        world, voters = self._world, self.voters()
        faults = sum(n for name, n in world.faults_injected.items() if name != DataDiffers.name)
        conditions = (faults, world.scheduler.process, [(one, one.raft.term) for one in voters])
        if conditions != self._conditions or not self._all_answer(voters):
            self._disturbed()
        self._conditions = conditions

    def _all_answer(self, voters: list[EtcdProcess]) -> bool:
        world, network = self._world, self._world.network
        if not voters or network.fate is not None or network.impaired():
            return False
        whole = len(voters) == len(self._members.voters(voters[0].cluster_id))
        slow = any(voter.host.disk.impaired for voter in voters)
        paused = (
            any(one.paused for one in voters) or not world.observer.copies.reach.scheduler_can_act()
        )
        return whole and not slow and not paused and self._may_compare(voters)

    def _disturbed(self) -> None:
        self._disturbed_at = self._world.clock.now
