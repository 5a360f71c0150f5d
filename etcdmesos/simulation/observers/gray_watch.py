"""Watches which members really are stuck or slow, and what the scheduler does meanwhile.

The truth comes from the etcd processes, the disks and the network.  Nothing is judged here: see
`oracles/gray.py`.
"""

import math
from collections import defaultdict
from collections.abc import Iterator

from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.quorum import has_quorum
from etcdmesos.cluster.state.commands import Defragment, Kill
from etcdmesos.cluster.state.record import BY_SLOWNESS, ChangeKind, Role
from etcdmesos.simulation import facts as f
from etcdmesos.simulation.simulated.etcd import EtcdProcess
lazy from etcdmesos.simulation.world import World

POLL_SECONDS = 1.0


class GrayWatch:
    """Measures the members every second, and adds the results to the scheduler's decisions."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._lagging: dict[EtcdProcess, tuple[int, float]] = {}
        """The applied index of each voter that is behind, and since when it has had that index."""
        # By member name: the seconds since it was last paused, starved or on an impaired disk.
        self._seconds_fast: defaultdict[str, float] = defaultdict(float)
        # For how long all voters have been without a fault.  Equally slow disks are no fault.
        self._seconds_without_fault = 0.0
        self._slow_disks = False
        self._voters: list[EtcdProcess] = []
        # The scheduler process, voters and terms at the last poll.  A change resets measurements.
        self._conditions: object = None
        world.clock.call_after(POLL_SECONDS, self._tick)

    def _tick(self) -> None:
        """Measure the voters, and report those that lag while the scheduler calls them serving."""
        world = self._world
        scheduler = world.scheduler
        world.clock.call_after(POLL_SECONDS, self._tick)
        leaders = list(filter(world.observer.clients.can_commit, world.etcd.processes))
        voters = self._visible_voters(leaders[0]) if len(leaders) == 1 else []
        terms = [leader.raft.term for leader in leaders]
        conditions = (scheduler.process, scheduler.is_rebuilding, voters, terms)
        if conditions != self._conditions:
            self._conditions = conditions
            self._voters = voters
            self._lagging = {}
            self._seconds_without_fault = 0.0
        self._measure_speed()
        if not voters or scheduler.model is None:
            return
        self._measure_progress(leaders[0], voters)
        self._measure_disks(leaders[0], voters)
        for name, seconds in self._seconds_stuck().items():
            if name in assess(scheduler.model, scheduler.now).agreeing:
                world.see(f.ServingReported(member=name, stuck_for=seconds))

    def _visible_voters(self, leader: EtcdProcess) -> list[EtcdProcess]:
        """Return the leader's voters, or none if a fault disturbs their links or their probes."""
        world = self._world
        scheduler = world.scheduler
        if scheduler.model is None or scheduler.paused or not scheduler.model.may_change_record:
            return []
        voters = world.observer.clients.connected_voters(leader)
        ready = all(voter.ready for voter in voters)
        return voters if ready and world.observer.clients.links_work(voters) else []

    def _measure_speed(self) -> None:
        """Count for how long the scheduler could have seen that each member is fast."""
        scheduler = self._world.scheduler
        for process in self._world.etcd.processes:
            host = process.host
            if host.starved or host.disk.impaired or process.paused:
                self._seconds_fast[process.options.name] = 0.0
            elif not scheduler.paused and host.network.connected(host.name, scheduler.host.name):
                self._seconds_fast[process.options.name] += POLL_SECONDS

    def _measure_progress(self, leader: EtcdProcess, voters: list[EtcdProcess]) -> None:
        """Find the voters that are behind, while a quorum with good disks commits without them."""
        fast = sum(not voter.host.disk.impaired for voter in voters)
        earlier = self._lagging
        self._lagging = {}
        if not has_quorum(fast, len(leader.raft.state.voters)) or self._auth_blocks_status(leader):
            return
        for voter in voters:
            applied = voter.raft.state.applied
            # An entry is (applied index, since when).  Keep it while the index does not move.
            if voter in earlier and earlier[voter][0] == applied:
                self._lagging[voter] = earlier[voter]
            elif applied < leader.raft.commit:
                self._lagging[voter] = (applied, self._world.clock.now)

    def _auth_blocks_status(self, leader: EtcdProcess) -> bool:
        """Return whether etcd's authentication keeps the scheduler from reading commit indexes."""
        world = self._world
        may_read = world.has_etcd_user or world.etcd.serves_pages_without_login
        guarded = world.etcd.version_of(leader).status_needs_login
        return bool(leader.raft.state.users) and guarded and not may_read

    def _measure_disks(self, leader: EtcdProcess, voters: list[EtcdProcess]) -> None:
        """Count for how long no voter has had a fault, except for a delay that all disks share."""
        delay = leader.host.disk.delay
        # `starved` means short of CPU time.  A disk is `impaired` by a delay or any other slowdown.
        alike = all(
            not voter.host.starved
            and voter.host.disk.delay == delay
            and (delay > 0.0 or not voter.host.disk.impaired)
            for voter in voters
        )
        intact = alike and delay < math.inf and len(voters) == len(leader.raft.state.voters)
        self._seconds_without_fault = self._seconds_without_fault + POLL_SECONDS if intact else 0.0
        self._slow_disks = delay > 0.0

    def _seconds_stuck(self) -> dict[str, float]:
        """Return for how many seconds each voter that is behind has applied nothing, by name."""
        return {
            voter.options.name: self._world.clock.now - since
            for voter, (applied, since) in self._lagging.items()
            if voter.running and voter.raft.state.applied == applied
        }

    def on_scheduler_step(self, fact: f.Stepped) -> None:
        """Report the step's planned stops, actions against slow members, and repairs."""
        world = self._world
        if fact.step.model.record.epoch != fact.before.record.epoch:
            return  # a record that was loaded has the decisions of another scheduler
        for name in _planned_stops(fact):
            others = {other: s for other, s in self._seconds_stuck().items() if other != name}
            world.see(f.StopPlanned(member=name, others_stuck_for=others))
        for name in (*_demoted_for_slowness(fact), *_marked_for_slowness(fact)):
            world.see(f.SlownessBlamed(member=name, fast_for=self._seconds_fast[name]))
        for repair in _repairs(fact):
            # A voter that has stopped since the last poll is a fault that is not counted yet.
            all_run = all(voter.running for voter in self._voters)
            intact_for = self._seconds_without_fault if all_run else 0.0
            world.see(
                f.RepairBegun(repair=repair, slow_disks=self._slow_disks, intact_for=intact_for)
            )


def _planned_stops(fact: f.Stepped) -> Iterator[str]:
    """Yield the members that the step defragments, or begins to stop for a planned restart."""
    for command in fact.step.commands:
        if isinstance(command, Defragment):
            yield command.member
        elif isinstance(command, Kill) and command.task_id not in fact.before.pending_kills:
            member = fact.step.model.record.member_of_task(command.task_id)
            if member is not None and member.restart_reason:
                yield member.name


def _demoted_for_slowness(fact: f.Stepped) -> Iterator[str]:
    """Yield the leader, if the step transfers its leadership because it is slow."""
    model = fact.step.model
    if model.slow_period.transfer_tried_at > fact.before.slow_period.transfer_tried_at:
        leader = assess(model, fact.now).leader
        yield from (member.name for member in model.record.members if member.id == leader)


def _marked_for_slowness(fact: f.Stepped) -> Iterator[str]:
    """Yield the members that the step marks for replacement because they are slow."""
    for member in fact.step.save.members if fact.step.save is not None else ():
        before = fact.before.record.member(member.name)
        if member.replace_reason == BY_SLOWNESS and before and not before.replace_reason:
            yield member.name


def _repairs(fact: f.Stepped) -> Iterator[str]:
    """Describe the automatic reseed and the replacements of intact voters that the step begins."""
    before = fact.before.record
    record = fact.step.save
    if record is None:
        return
    if record.reseed is not None and before.reseed is None and not record.reseed.by_operator:
        yield "a reseed"
    yield from (f"the replacement of {name}" for name in _marked_for_slowness(fact))
    change = record.change
    if change is None or change == before.change or change.kind is not ChangeKind.REMOVE:
        return
    member = record.member(change.member)
    if member is not None and member.role is Role.VOTER and not (change.planned or member.corrupt):
        yield f"the removal of {member.name}"
