"""Watches which members really have wrong values, and whether a scheduler could find that out.

It never reads the record.  Nothing is judged here: see `oracles/corruption.py`.
"""

from collections import Counter

from etcdmesos.cluster.queries.quorum import has_quorum
from etcdmesos.simulation.facts import DamageChanged
from etcdmesos.simulation.faults.corruption import DataDiffers
from etcdmesos.simulation.observers.member_watch import MemberWatch
from etcdmesos.simulation.oracles.knowledge import FRESH_INTERVALS
from etcdmesos.simulation.simulated.etcd import EtcdProcess
from etcdmesos.simulation.simulated.etcd.data_directory import Snapshot
from etcdmesos.simulation.simulated.etcd.members import hex_id
from etcdmesos.simulation.simulated.etcd.state import CORRUPT
lazy from etcdmesos.simulation.world import World

POLL_SECONDS = 1.0
RECOVERY_SECONDS = 30.0
"""Seconds after a disturbance until the requests that it has hit have timed out."""


class DamageWatch:
    """The wrong values in one world."""

    def __init__(self, world: World, members: MemberWatch) -> None:
        self._world = world
        self._members = members
        self._last_reported: dict[int, DamageChanged] = {}
        """The last report to the oracles, for each cluster that has had a wrong value."""
        # The fault count, scheduler process and voters' terms at the last poll.
        self._conditions: object = None
        self._disturbed_at = 0.0
        """When a fault, restart or election last could have made a hash comparison fail."""
        # That time is only needed to judge whether a comparison should have caught a bad backup.
        if world.initial_settings.compare_interval and world.initial_settings.backups:
            world.network.on_change.append(self._note_disturbance)
            world.clock.call_after(POLL_SECONDS, self._tick)

    def update(self, process: EtcdProcess) -> None:
        """Tell the oracles if this member's corrupt values, or its cluster's voters, have
        changed."""
        # `flips` are corrupt values.  There is nothing to report until some member has had one.
        if not process.serving_peers or not (self._last_reported or process.raft.state.flips):
            return
        cluster = process.cluster_id
        member = hex_id(process.member_id)
        own_damage = process.raft.state.corruptions_from(cluster)
        last = self._last_reported.get(cluster)
        if last is None and not own_damage:
            return
        damage = {**(last.damage if last is not None else {}), member: own_damage}
        fact = DamageChanged(
            cluster=hex_id(cluster),
            voters=frozenset(map(hex_id, self._members.voters(cluster))),
            damage={member_id: flips for member_id, flips in damage.items() if flips},
        )
        if fact != last:
            self._last_reported[cluster] = fact
            self._world.see(fact)

    def damaged_source(self, snapshot: Snapshot) -> str:
        """Return the ID of the snapshot's member if the snapshot has a wrong value, or ""."""
        return (
            hex_id(snapshot.member_id)
            if snapshot.state.corruptions_from(snapshot.cluster_id)
            else ""
        )

    def detectably_corrupt_voters(self) -> tuple[str, ...]:
        """Return the corrupt voters that a hash comparison with a sound majority would find."""
        voters = self.voters() if self._last_reported else []
        damaged = [voter for voter in voters if voter.raft.state.corruptions_from(voter.cluster_id)]
        if not damaged or not self._may_compare(voters):
            return ()
        size = len(self._members.voters(damaged[0].cluster_id))
        intact_majority = has_quorum(len(voters) - len(damaged), size)
        return tuple(voter.options.name for voter in damaged) if intact_majority else ()

    def has_no_agreeing_majority(self) -> bool:
        """Return whether the voters' data differs, and no majority has the same."""
        if not self._last_reported:
            return False  # no member has ever had a wrong value
        running_voters = self.voters()
        # Voters have the same data if they have the same corruptions (`flips`).
        group_sizes = Counter(voter.raft.state.flips for voter in running_voters)
        if len(group_sizes) < 2:
            return False
        listed_voters = self._members.voters(running_voters[0].cluster_id)
        return not has_quorum(max(group_sizes.values()), len(listed_voters))

    def alarm_raised(self) -> bool:
        """Return whether a CORRUPT alarm is raised, and the scheduler may compare data hashes."""
        voters = self.voters()
        raised = any(voter.raft.state.has_alarm(CORRUPT) for voter in voters)
        return raised and self._may_compare(voters)

    def was_detectable_since(self, time: float) -> bool:
        """Return whether every hash comparison since `time` would have found the corruption.

        A disturbance (a fault, restart or election) can make comparisons fail until the requests
        that it hit have timed out, and the probe results from that time have expired.
        """
        if not self.detectably_corrupt_voters():
            return False
        self._detect_disturbance()  # brings `_disturbed_at` up to date between polls
        detection_delay = (
            RECOVERY_SECONDS + FRESH_INTERVALS * self._world.initial_settings.probe_interval
        )
        return self._disturbed_at + detection_delay <= time

    def voters(self) -> list[EtcdProcess]:
        """Return the running voters of the newest cluster that has a leader."""
        cluster_hex, _keys = self._world.observer.copies.serving_cluster()
        cluster = int(cluster_hex or "0", 16)
        members = (p for p in self._world.etcd.processes if p.ready and p.cluster_id == cluster)
        return [member for member in members if member.member_id in self._members.voters(cluster)]

    def _may_compare(self, voters: list[EtcdProcess]) -> bool:
        """Return whether hash comparisons are enabled, and etcd's authentication permits them."""
        world = self._world
        access = world.has_etcd_user or not any(voter.raft.state.users for voter in voters)
        return bool(world.initial_settings.compare_interval) and access

    # Disturbances

    def _tick(self) -> None:
        self._world.clock.call_after(POLL_SECONDS, self._tick)
        self._detect_disturbance()

    def _detect_disturbance(self) -> None:
        """Note the time if anything since the last poll could have failed a hash comparison."""
        world = self._world
        voters = self.voters()
        faults = sum(n for name, n in world.faults_injected.items() if name != DataDiffers.name)
        conditions = (
            faults,
            world.scheduler.process,
            [(voter, voter.raft.term) for voter in voters],
        )
        if conditions != self._conditions or not self._all_can_respond(voters):
            self._note_disturbance()
        self._conditions = conditions

    def _all_can_respond(self, voters: list[EtcdProcess]) -> bool:
        """Return whether nothing keeps the scheduler from getting every voter's data hash."""
        world = self._world
        network = self._world.network
        # `fate` is an injected fault that delays or drops messages.
        if not voters or network.fate is not None or network.impaired_links():
            return False
        all_running = len(voters) == len(self._members.voters(voters[0].cluster_id))
        slow = any(voter.host.disk.impaired for voter in voters)
        paused = (
            any(voter.paused for voter in voters)
            or not world.observer.copies.reachability.scheduler_can_act()
        )
        return all_running and not slow and not paused and self._may_compare(voters)

    def _note_disturbance(self) -> None:
        """Remember that a comparison of the members' data hashes could have failed just now."""
        self._disturbed_at = self._world.clock.now
