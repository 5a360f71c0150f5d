"""Random fault schedules for the simulated etcd, and a checker of raft's invariants.

The properties are named as in the raft paper, section 5, figure 3.
"""

from random import Random
from typing import Any

from etcdmesos.adapters.etcd.gateway import GatewayError
from etcdmesos.simulation.simulated.etcd import DataDirectory, EtcdProcess
from etcdmesos.simulation.simulated.etcd.log import Entry
from etcdmesos.simulation.simulated.etcd.members import quorum
from tests.simulation.simulated.etcd.simulated import World


class InvariantChecker:
    """Records and checks each term's leader, the applied entries and the acknowledged writes."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.leaders: dict[tuple[int, int], int] = {}
        self.applied: dict[tuple[int, int], Entry] = {}
        self.acknowledged: dict[str, int] = {}
        self.highest: dict[int, int] = {}
        world.etcd.on_elected = self._elected
        world.etcd.on_applied = self._applied

    def _elected(self, process: EtcdProcess) -> None:
        """Check election safety and leader completeness.

        A term has at most one leader, and that leader has every committed entry.
        """
        raft = process.raft
        cluster_term = process.cluster_id, raft.term
        assert self.leaders.setdefault(cluster_term, raft.id) == raft.id, (
            f"two leaders in {raft.term}"
        )
        for index in range(raft.log.base_index + 1, self.highest.get(process.cluster_id, 0) + 1):
            entry = self.applied.get((process.cluster_id, index))
            own = raft.log.entry(index) if index <= raft.log.last_index else None
            assert entry is None or own == entry, f"a leader without committed entry {index}"

    def _applied(self, process: EtcdProcess, index: int, entry: Entry) -> None:
        """Check state machine safety: all members apply the same entry at an index."""
        cluster_index = process.cluster_id, index
        assert self.applied.setdefault(cluster_index, entry) == entry, (
            f"two entries applied at {index}"
        )
        self.highest[process.cluster_id] = max(self.highest.get(process.cluster_id, 0), index)

    def check_logs(self) -> None:
        """Check log matching: logs that share an entry's index and term agree up to it."""
        running = [p for p in self.world.etcd.processes if p.serving_peers]
        for number, a in enumerate(running):
            for b in running[number + 1 :]:
                if a.cluster_id == b.cluster_id:
                    _assert_logs_match(a, b)

    def check_acknowledged(self) -> None:
        """Check that the leader of the healed cluster has every acknowledged write."""
        leader = self.world.leader()
        if leader is None:
            # A member that was removed, or never got to start, may have been needed.
            assert not self.quorum_runs(), "no leader once everything is healed"
            return
        for key, revision in self.acknowledged.items():
            assert leader.raft.state.keys.get(key) == revision, f"{key} is lost"

    def quorum_runs(self) -> bool:
        """Return whether a quorum is running according to each running member's own list.

        A restarted member may have forgotten that a removal was committed, and wait for the removed
        member.  The commit index reaches the disk only with the next entry.
        """
        running = {p.member_id: p for p in self.world.etcd.processes if p.serving_peers}
        lists = [process.raft.state.voters for process in running.values()]
        return all(
            sum(voter in running for voter in voters) >= quorum(len(voters)) for voters in lists
        )


def _assert_logs_match(a: EtcdProcess, b: EtcdProcess) -> None:
    log_a, log_b = a.raft.log, b.raft.log
    first = max(log_a.base_index, log_b.base_index) + 1
    last = min(log_a.last_index, log_b.last_index)
    while last >= first and log_a.term_at(last) != log_b.term_at(last):
        last -= 1
    for index in range(first, last + 1):
        assert log_a.entry(index) == log_b.entry(index), f"logs differ at {index}"


class Schedule:
    """One random run of writes, membership changes, and faults that spare a majority's disks."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.world = World(seed, self.random.choice(["3.4.23", "3.5.30"]))
        self.size = self.random.choice([1, 2, 3, 3, 3, 5, 5, 7])
        self.options: dict[str, Any] = {
            "pre_vote": self.random.choice([None, True, False]),
            "snapshot_count": self.random.choice([100_000, 8]),
        }
        self.world.network.retransmit_probability = self.random.choice([0.0, 0.3])
        self.checker = InvariantChecker(self.world)
        self.initial = range(self.size)
        for number in self.initial:
            self.world.start(number, self.initial, **self.options)
        self.next_number = self.size
        self.writes = 0
        self.faults = [
            self.kill, self.restart, self.restart, self.pause, self.resume, self.cut, self.heal,
            self.stall_disk, self.terminate, self.switch_power, self.move_leader,
            self.change_membership, self.change_membership, self.change_membership,
            self.slow_down_link, self.crash_in_write,
            self.change_membership_twice,
            self.crash_in_election,
        ]  # fmt: skip

    def run(self, actions: int = 80) -> None:
        """Inject faults, heal them, and check that no acknowledged write is lost."""
        for _ in range(actions):
            self.act()
            self.world.etcd.check()
            self.checker.check_logs()
        self.heal_everything()
        self.world.run(40.0)
        self.checker.check_logs()
        self.checker.check_acknowledged()

    def act(self) -> None:
        """Send a few writes, maybe inject a fault, and advance the time."""
        for _ in range(self.random.randrange(4)):
            self.put()
        if self.random.random() < 0.7:
            self.random.choice(self.faults)()
        self.world.run(
            self.random.choice([0.001, 0.01, 0.1, 1.0, 3.0, 6.0]) * self.random.random() * 2
        )

    def random_process(self) -> EtcdProcess | None:
        """Return a random running process, or None."""
        processes = self.world.etcd.processes
        return self.random.choice(processes) if processes else None

    def put(self) -> None:
        process = self.random_process()
        if process is None:
            return
        self.writes += 1
        key = f"k{self.writes}"

        def done(answer: Any) -> None:
            if not isinstance(answer, GatewayError):
                self.checker.acknowledged[key] = answer

        self.world.client.put(process.options.client_url, key, done)

    def kill(self) -> None:
        if process := self.random_process():
            process.kill()

    def terminate(self) -> None:
        if process := self.random_process():
            process.terminate()

    def pause(self) -> None:
        if process := self.random_process():
            process.pause()

    def resume(self) -> None:
        if process := self.random_process():
            process.resume()

    def restart(self) -> None:
        """Restart a random member that has exited and was not removed, with its data."""
        ended = [
            process
            for process in self.world.processes.values()
            if not process.running and process.host.up and process.status not in (0, 1)
        ]
        if ended:
            self.start_again(self.random.choice(ended))

    def start_again(self, process: EtcdProcess) -> None:
        number = int(process.options.name[1:])
        directory = process.host.disk.read("/data")
        if isinstance(directory, DataDirectory) and not directory.empty:
            self.world.start(number, **self.options)
        elif number < self.size:
            self.world.start(number, self.initial, **self.options)

    def switch_power(self) -> None:
        host = self.random.choice(self.world.hosts.all())
        if host.up and self.random.random() < 0.5:
            host.power_off()
        else:
            host.power_on()

    def cut(self) -> None:
        endpoints = self.world.network.endpoints
        a, b = self.random.choice(endpoints), self.random.choice(endpoints)
        if self.random.random() < 0.3:
            self.world.network.isolate(a)
        elif a != b:
            self.world.network.cut(a, b, one_way=self.random.random() < 0.3)

    def heal(self) -> None:
        self.world.network.heal_all()

    def stall_disk(self) -> None:
        disk = self.random.choice(self.world.hosts.all()).disk
        disk.stalled_until = self.world.clock.now + self.random.random() * 4

    def slow_down_link(self) -> None:
        """Set a random delay between two hosts, which may outlast a whole election."""
        hosts = self.world.hosts.all()
        a, b = self.random.choice(hosts), self.random.choice(hosts)
        self.world.network.set_extra_latency(a.name, b.name, self.random.choice([0.0, 0.3, 2.0]))

    def crash_in_write(self) -> None:
        """Kill the leader during a write, kill another member, and restart the leader."""
        leader = self.world.leader()
        if leader is None:
            return
        leader.host.disk.stalled_until = self.world.clock.now + 0.4
        self.put()
        self.put()
        self.world.run(0.05 + 0.1 * self.random.random())
        leader.kill()
        self.kill()
        leader.host.disk.stalled_until = 0.0
        if leader.host.up:
            self.start_again(leader)

    def crash_in_election(self) -> None:
        """Kill the leader, and restart a member while votes are slow to be saved and sent."""
        leader = self.world.leader()
        if leader is None:
            return
        for host in self.world.hosts.all():
            host.disk.slowness = 100.0
        self.slow_down_link()
        self.slow_down_link()
        leader.kill()
        self.world.run(1.0 + 1.2 * self.random.random())
        if voter := self.random_process():
            voter.kill()
            self.start_again(voter)
        self.world.run(0.3)
        for host in self.world.hosts.all():
            host.disk.slowness = 1.0

    def change_membership_twice(self) -> None:
        """Request two membership changes at once, and then cut the network."""
        self.change_membership()
        self.change_membership()
        self.world.run(0.01 * self.random.random())
        self.cut()

    def move_leader(self) -> None:
        leader = self.world.leader()
        target = self.random_process()
        if leader is not None and target is not None and target.member_id:
            url = leader.options.client_url
            self.world.client.move_leader(url, f"{target.member_id:016x}", lambda _: None)

    def change_membership(self) -> None:
        """Add a member, remove one, or promote the learners, at random."""
        leader = self.world.leader()
        if leader is None:
            return
        members = leader.raft.state.member_list()
        url = leader.options.client_url
        choice = self.random.random()
        if choice < 0.4 and len(members) <= self.size:
            self.add(url)
        elif choice < 0.7:
            victim = self.random.choice(members)
            self.world.client.remove_member(url, f"{victim.id:016x}", lambda _: None)
        else:
            for member in members:
                if member.learner:
                    self.world.client.promote(url, f"{member.id:016x}", lambda _: None)

    def add(self, url: str) -> None:
        number = self.next_number
        self.next_number += 1
        learner = self.random.random() < 0.7

        def added(answer: Any) -> None:
            leader = self.world.leader()
            if isinstance(answer, GatewayError) or leader is None:
                return
            listed = leader.raft.state.member_list()
            numbers = [int(m.peer_urls[0].split(":")[1].strip("/h")) for m in listed]
            if number in numbers:
                options = {"initial_cluster_state": "existing", **self.options}
                self.world.start(number, numbers, **options)

        self.world.client.add_member(url, (f"http://h{number}:2380",), added, learner=learner)

    def heal_everything(self) -> None:
        self.world.network.heal_all()
        for host in self.world.hosts.all():
            host.power_on()
        for process in tuple(self.world.etcd.processes):
            process.resume()
        self.world.run(0.5)
        for process in self.world.processes.values():
            if not process.running and process.status not in (0, 1):
                self.start_again(process)
