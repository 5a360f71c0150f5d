"""The faults of a chaos run: failures, and an operator's commands.

A fault is a context manager.  It does its damage on entry.  On exit it waits for its duration and
repairs the damage, or waits for the result.  A second fault inside the block overlaps with it.

A fault that begins with `settle` waits until the cluster is healthy, because it would otherwise
take a majority together with an earlier fault.
"""

import os
import random
import signal
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

from attrs import define, field

from tests.chaos import corruption, network, record
from tests.chaos.clients import put, value_of
from tests.chaos.cluster import NEWEST, RESEED_TIMEOUT, ChaosCluster, NotRecovered
from tests.chaos.hosts import Host
from tests.end_to_end.operators import drain, drained_agents, reactivate
from tests.end_to_end.reseeds import suspended
from tests.end_to_end.stand import etcd_process, executor_process
from tests.support.free_ports import is_listening
from tests.support.gray_failures import hung_disk, slow_disk, slow_disk_blocker, starved
from tests.support.real_etcd import binary
from tests.support.waiting import until

USUAL_SECONDS, MAX_SECONDS = 10.0, 60.0
"""The typical and the longest time for which a victim is down, frozen or cut off."""

ACCIDENTS = (
    "etcd_killed",
    "etcd_frozen",
    "executor_killed",
    "executor_frozen",
    "agent_killed",
    "agent_frozen",
    "master_fails_over",
    "master_frozen",
    "zookeeper_killed",
    "zookeeper_frozen",
    "schedulers_killed",
    "scheduler_frozen",
    "host_cut_off",
    "disk_full",
)
"""Faults that need no healthy cluster, and so can happen during another fault."""
INTERRUPTIBLE = (
    "member_and_data_lost",
    "majority_and_data_lost",
    "all_data_lost",
    "leader_moved",
    "member_replaced",
    "member_restarted",
    "cluster_resized",
    "cluster_rolled_out",
    "scheduler_paused",
    "host_drained",
)
"""Faults that start on a healthy cluster, and during which an accident can happen."""
PLANNED = (
    "leader_moved",
    "member_replaced",
    "member_restarted",
    "cluster_resized",
    "cluster_rolled_out",
)
"""The operator's commands during which clients must keep their leases."""
SOLITARY = (
    "power_cut",
    "power_returns_in_turn",
    "majority_loses_power",
    "majority_stays_off",
    "record_lost",
    "record_rolled_back",
    "cluster_rolled_back",
)
"""Faults that overlap with no other."""
GRAY = (
    "follower_disk_hangs",
    "follower_starved",
    "leader_starved",
    "leader_disk_slow",
    "all_disks_slow",
)
"""Faults that leave members alive but slow.  They check the scheduler's response, which a second
fault would change, so they overlap with no other."""
STALLS = (
    "leader_paused",
    "leader_unplugged",
    "follower_loses_its_peers",
    "leader_restarts_slowly",
    "leader_resets_clients",
)
"""Faults that outlast an election, but not etcd's write timeout.  They overlap with no other."""
STALL_SECONDS = 2.0, 6.0
STALLS_IN_A_ROW = 3
FLIP = "byte_flipped"
"""The corruption fault.  It overlaps with no other, which could spread the damage."""
_PADDING = b"." * 8192
"""Gives a value database pages of its own, which later writes do not rewrite."""
_SLOW_FINDINGS = ("slow_member", "slow_disk")
_NEED_NAMESPACES = (
    "host_cut_off",
    "disk_full",
    "leader_unplugged",
    "follower_loses_its_peers",
    "leader_resets_clients",
)
_NEED_STRACE = ("follower_disk_hangs", "leader_disk_slow", "all_disks_slow")
_SINGLE_SERVERS = ("master", "zookeeper")
"""A run has one of each, so two faults cannot hit it at the same time."""

Fault = Iterator[None]


def possible_faults(names: Sequence[str], cluster: ChaosCluster) -> list[str]:
    """Return the faults among `names` that this machine can produce."""
    impossible = () if cluster.machines.apart else _NEED_NAMESPACES
    impossible += _NEED_STRACE if slow_disk_blocker() else ()
    return [name for name in names if name not in impossible]


def accident_during(first: str, cluster: ChaosCluster, draw: random.Random) -> str:
    """Draw a fault that can overlap with `first`."""
    excluded = tuple(part for part in _SINGLE_SERVERS if first.startswith(part))
    return draw.choice(
        [name for name in possible_faults(ACCIDENTS, cluster) if not name.startswith(excluded)]
    )


@define(eq=False)
class Faults:
    """Injects the faults of one turn.  `random` draws the victims and the durations."""

    cluster: ChaosCluster
    random: random.Random
    _hosts_hit: list[Host] = field(factory=list, init=False)

    def inject(self, first: str, second: str = "") -> None:
        """Run the fault `first`, and `second` while that lasts."""
        if second:
            self.cluster.settle()
        print(first.replace("_", " "), end="", flush=True)
        with contextmanager(getattr(self, first))():
            if second:
                self.cluster.wait(self.random.uniform(0.0, 3.0))
                print("; meanwhile ", end="")
                self.inject(second)

    # Victims and durations

    def _print_detail(self, detail: str) -> None:
        print(f", {detail}", end="", flush=True)

    def _draw_seconds(self) -> float:
        seconds = min(MAX_SECONDS, 1.0 + self.random.expovariate(1 / USUAL_SECONDS))
        self._print_detail(f"{seconds:.0f} s")
        return seconds

    def _hold_for_random_time(self) -> Fault:
        """Yield to the overlapping fault, if any, and then wait for the rest of a drawn
        duration."""
        deadline = time.monotonic() + self._draw_seconds()
        yield
        self.cluster.wait(deadline - time.monotonic())

    def _shuffled_members(self) -> list[str]:
        """Return the members' names in random order."""
        names = sorted(str(member["name"]) for member in self.cluster.members)
        return self.random.sample(names, len(names))

    def _pick_member(self) -> str:
        name = self._shuffled_members()[0]
        self._print_detail(name)
        return name

    def _pick_process(self, find: Callable[[Path, str], int]) -> int:
        """Return the pid that `find` gives for a random member.  Wait if no member has one."""

        def any_process() -> int:
            for name in self._shuffled_members():
                with suppress(AssertionError):
                    pid = find(self.cluster.stand.folder, name)
                    self._print_detail(name)
                    return pid
            return 0

        return self.cluster.wait_for(any_process, "a member runs")

    def _pick_host(self) -> Host:
        """Return a random host that this turn has not hit yet, preferably one with a member."""
        in_use = {str(member["hostname"]) for member in self.cluster.members}
        hosts = [host for host in self.cluster.machines.hosts if host not in self._hosts_hit]
        victim = self.random.choice([host for host in hosts if host.address in in_use] or hosts)
        self._hosts_hit.append(victim)
        self._print_detail(victim.name)
        return victim

    def _freeze(self, pid: int) -> Fault:
        _signal(pid, signal.SIGSTOP)
        yield from self._hold_for_random_time()
        _signal(pid, signal.SIGCONT)

    # Members

    def etcd_killed(self) -> Fault:
        _signal(self._pick_process(etcd_process), signal.SIGKILL)
        yield

    def etcd_frozen(self) -> Fault:
        yield from self._freeze(self._pick_process(etcd_process))

    def executor_killed(self) -> Fault:
        _signal(self._pick_process(executor_process), signal.SIGKILL)
        yield

    def executor_frozen(self) -> Fault:
        yield from self._freeze(self._pick_process(executor_process))

    def member_and_data_lost(self) -> Fault:
        self.cluster.settle()
        self.cluster.witness.destroy(self.cluster.voters(), [self._pick_member()])
        yield

    def majority_and_data_lost(self) -> Fault:
        """Destroy a majority of the members with their data, and wait for the reseed."""
        self.cluster.settle()
        with self.cluster.expecting_new_cluster():
            with self._pick_majority() as (voters, names):
                self.cluster.witness.destroy(voters, names)
            yield
        self.cluster.settle()

    def all_data_lost(self) -> Fault:
        """Destroy all members with their data, and restore the latest backup."""
        cluster = self.cluster
        cluster.settle()
        cluster.back_up()
        cluster.wait(self.random.uniform(0.0, 5.0))
        with cluster.expecting_new_cluster():
            cluster.witness.destroy(cluster.voters(), self._shuffled_members())
            cluster.wait_for_phase("lost")
            cluster.ctl("restore")
            yield
        cluster.settle()

    def byte_flipped(self) -> Fault:
        """Change one byte in a member's database, and take a backup at once.

        The scheduler must remove only that member, and keep its data.
        """
        cluster = self.cluster
        cluster.settle()
        others = set(cluster.voters()) - {name := self._pick_member()}
        key, right = f"{corruption.FLIPPED}{name}", corruption.right_value(name) + _PADDING
        cluster.wait_for(
            lambda: cluster.try_request(partial(put, key, right)), "etcd takes a write"
        )
        cluster.wait(2.0)
        sandbox = Path(f"/proc/{executor_process(cluster.stand.folder, name)}/cwd")
        database = (sandbox / "data" / name / "member" / "snap" / "db").resolve()
        cluster.corruption.flipped.add(name)
        cluster.wait_for(partial(self._flip, name, key, database), f"{name} has the wrong value")
        try:
            cluster.back_up()
        except NotRecovered as error:
            # The scheduler must discard the backup if this member has sent it.
            if f"the backup failed: the data of {name} differs" not in str(error):
                raise
        yield
        cluster.wait_for(lambda: name not in cluster.voters(), f"{name} is removed")
        cluster.settle()
        voters = cluster.voters()
        if gone := others - voters.keys():
            cluster.violations.append(f"{min(gone)} was removed, and {name} had the wrong value")
        for voter in voters:
            read = partial(cluster.try_request, partial(value_of, key), voter)
            if cluster.wait_for(read, f"{voter} answers") != right:
                cluster.violations.append(f"{voter} has the wrong value of {name}")
        if not database.exists() or corruption.wrong_value(name) not in database.read_bytes():
            cluster.violations.append(f"the data of {name} was not kept")
        cluster.ctl("release", name)

    def _flip(self, name: str, key: str, database: Path) -> bool:
        """Flip the byte, and return whether the member now has the wrong value.

        The right value comes back if etcd was about to rewrite the page.
        """
        cluster = self.cluster
        pid = etcd_process(cluster.stand.folder, name)
        _signal(pid, signal.SIGSTOP)
        corruption.flip(database, name)
        _signal(pid, signal.SIGCONT)
        cluster.wait(0.3)
        served = cluster.try_request(partial(value_of, key), name)
        # It does not answer if it was removed in the meantime.
        return served is None or served.startswith(corruption.wrong_value(name))

    @contextmanager
    def _pick_majority(self) -> Iterator[tuple[dict[str, str], list[str]]]:
        """Yield the voters, and the names of a random majority for the fault to hit.

        Some of the others may have fallen behind, and a backup may be newer than they are.  The
        copies then differ, and it matters which one the scheduler chooses.
        """
        cluster, names = self.cluster, self._shuffled_members()
        voters, quorum = cluster.voters(), len(names) // 2 + 1
        behind = names[quorum:][: self.random.randint(0, len(names) - quorum)]
        self._print_detail(" ".join(names[:quorum]))
        executors = [executor_process(cluster.stand.folder, name) for name in behind]
        for name, executor in zip(behind, executors, strict=True):
            self._print_detail(f"{name} is behind")
            # A frozen executor cannot restart its etcd.
            _signal(executor, signal.SIGSTOP)
            _signal(etcd_process(cluster.stand.folder, name), signal.SIGKILL)
        if behind:
            cluster.wait(self.random.uniform(3.0, 5.0))
            if self.random.random() < 0.5:
                self._print_detail("a backup is newer")
                cluster.back_up()
        yield voters, names[:quorum]
        for executor in executors:
            _signal(executor, signal.SIGCONT)

    # Short stalls

    def leader_paused(self) -> Fault:
        yield from self._stall(lambda _, pid: suspended(pid), leader=True)

    def leader_unplugged(self) -> Fault:
        yield from self._stall(lambda name, _: self._cut(name, network.OWN_ADDRESS), leader=True)

    def follower_loses_its_peers(self) -> Fault:
        yield from self._stall(lambda name, _: self._cut(name), leader=False)

    def leader_restarts_slowly(self) -> Fault:
        yield from self._stall(self._killed_and_loading, leader=True)

    def leader_resets_clients(self) -> Fault:
        yield from self._stall(self._paused_behind_firewall, leader=True)

    @contextmanager
    def _killed_and_loading(self, name: str, pid: int) -> Iterator[None]:
        """Kill the member's etcd, and pause the next one as soon as it listens to its peers.

        A large database has the same effect while it is loaded: the followers' writes wait there.
        One follower stalls until then, so that it does not notice the exit first.
        """
        member = self._member(name)
        is_listening_to_peers = partial(is_listening, member["host"], member["rpcPort"])
        etcd_of = partial(etcd_process, self.cluster.stand.folder)
        follower = next(other for other in self._shuffled_members() if other != name)
        with ExitStack() as loading:
            with suspended(etcd_of(follower)):
                _signal(pid, signal.SIGKILL)
                until(lambda: not is_listening_to_peers(), f"{name} exits", pause=0.002)
                until(is_listening_to_peers, f"{name} restarts", pause=0.002)
                loading.enter_context(suspended(etcd_of(name)))
            yield

    @contextmanager
    def _paused_behind_firewall(self, name: str, pid: int) -> Iterator[None]:
        """Pause the member's etcd, and reset its clients' connections as if it had exited."""
        member = self._member(name)
        with network.resetting(member["hostname"], member["clientPort"]), suspended(pid):
            yield

    def _member(self, name: str) -> dict[str, Any]:
        return next(member for member in self.cluster.members if member["name"] == name)

    def _stall(
        self, stall: Callable[[str, int], AbstractContextManager[None]], *, leader: bool
    ) -> Fault:
        """Stall the leader or a follower several times.  `stall` takes a name and a pid."""
        self.cluster.settle()
        with self._expecting_members_kept(cause="a member stalled briefly"):
            for _ in range(STALLS_IN_A_ROW):
                with stall(*self._pick_voter(leader=leader)):
                    seconds = self.random.uniform(*STALL_SECONDS)
                    self._print_detail(f"{seconds:.0f} s")
                    time.sleep(seconds)
                self.cluster.wait(STALL_SECONDS[1])
            yield

    def _cut(self, name: str, *others: str) -> AbstractContextManager[None]:
        """Drop the packets between the member's host and all other hosts, and `others`."""
        own = self._member(name)["hostname"]
        peers = [host.address for host in self.cluster.machines.hosts if host.address != own]
        return network.cut_off(own, [*peers, *others])

    # Gray failures

    def follower_disk_hangs(self) -> Fault:
        """Block a follower's disk until the scheduler has removed the member."""
        cluster = self.cluster
        name, pid = self._pick_voter(leader=False)
        with self._expecting_members_kept(but=name), hung_disk(pid):
            yield
            cluster.wait_for(lambda: name not in cluster.voters(), f"{name} is removed")

    def follower_starved(self) -> Fault:
        """Starve a follower until it is reported as slow.

        On a busy machine it may miss every probe instead, and is then replaced as a silent member.
        """
        cluster = self.cluster
        name, pid = self._pick_voter(leader=False)

        def is_handled() -> bool:
            return self._is_reported(name) or name not in cluster.voters()

        with self._expecting_members_kept(but=name), starved(pid):
            yield
            cluster.wait_for(is_handled, f"{name} is reported as slow or removed")

    def leader_starved(self) -> Fault:
        yield from self._slow_leader(starved)

    def leader_disk_slow(self) -> Fault:
        yield from self._slow_leader(slow_disk)

    def all_disks_slow(self) -> Fault:
        """Slow all disks beyond -member-timeout, and at the longest delay beyond
        -reseed-timeout."""
        cluster = self.cluster
        cluster.settle()
        fsync_seconds, seconds = self.random.choice(
            ((1.5, MAX_SECONDS), (5.0, MAX_SECONDS), (20.0, RESEED_TIMEOUT + 30.0))
        )
        self._print_detail(f"{fsync_seconds:g} s per fsync, {seconds:.0f} s")
        with self._expecting_members_kept(), ExitStack() as disks:
            for name in cluster.voters():
                pid = etcd_process(cluster.stand.folder, name)
                disks.enter_context(slow_disk(pid, fsync_seconds))
            yield
            cluster.wait(seconds)

    def _slow_leader(self, slow_down: Callable[[int], AbstractContextManager[None]]) -> Fault:
        """Keep the leader slow until another member leads.

        The scheduler limits its transfers, so after MAX_SECONDS a finding is enough.
        """
        cluster = self.cluster
        name, pid = self._pick_voter(leader=True)
        deadline = time.monotonic() + MAX_SECONDS

        def is_handled() -> bool:
            overdue = time.monotonic() > deadline
            return cluster.leader() != name or (overdue and self._is_reported(name))

        with self._expecting_members_kept(but=name), slow_down(pid):
            yield
            cluster.wait_for(is_handled, f"{name} loses its leadership or is reported as slow")

    def _is_reported(self, name: str) -> bool:
        findings = self.cluster.stats().get("findings", ())
        return any(f["member"] == name and f["name"] in _SLOW_FINDINGS for f in findings)

    def _pick_voter(self, *, leader: bool) -> tuple[str, int]:
        """Wait for a healthy cluster.  Return the name and pid of its leader, or of a follower."""
        self.cluster.settle()
        leader_name = self.cluster.leader()
        name = next(name for name in self._shuffled_members() if (name == leader_name) == leader)
        self._print_detail(name)
        return name, etcd_process(self.cluster.stand.folder, name)

    @contextmanager
    def _expecting_members_kept(
        self, but: str = "", cause: str = "all disks were slow"
    ) -> Iterator[None]:
        """Report a violation if the block leads to a reseed, or to another member's removal."""
        cluster = self.cluster
        cluster_id = cluster.cluster_id()
        voters = cluster.voters().keys() - {but}
        yield
        cluster.settle()
        cause = f"only {but} was slow" if but else cause
        if cluster.cluster_id() != cluster_id:
            cluster.violations.append(f"the cluster was reseeded when {cause}")
        elif removed := voters - cluster.voters().keys():
            cluster.violations.append(f"{min(removed)} was removed when {cause}")

    # Mesos, ZooKeeper and schedulers

    def agent_killed(self) -> Fault:
        host = self._pick_host()
        host.agent.kill()
        yield from self._hold_for_random_time()
        host.start()

    def agent_frozen(self) -> Fault:
        host = self._pick_host()
        host.agent.pause()
        yield from self._hold_for_random_time()
        host.agent.resume()

    def master_fails_over(self) -> Fault:
        self.cluster.machines.mesos.restart_master()
        yield

    def master_frozen(self) -> Fault:
        master = self.cluster.machines.mesos.master
        master.pause()
        yield from self._hold_for_random_time()
        master.resume()

    def zookeeper_killed(self) -> Fault:
        self.cluster.zookeeper.servers[0].kill()
        yield from self._hold_for_random_time()
        self.cluster.zookeeper.start()

    def zookeeper_frozen(self) -> Fault:
        server = self.cluster.zookeeper.servers[0]
        server.pause()
        yield from self._hold_for_random_time()
        server.resume()

    def schedulers_killed(self) -> Fault:
        """Kill one scheduler or both."""
        for scheduler in self.random.sample(self.cluster.schedulers, self.random.choice((1, 2))):
            scheduler.kill()
        yield

    def scheduler_frozen(self) -> Fault:
        yield from self._freeze(self.random.choice(self.cluster.schedulers).daemon.process.pid)

    def record_lost(self) -> Fault:
        self.cluster.settle()
        self.cluster.kill_schedulers()
        record.delete(self.cluster.zookeeper)
        yield
        self._recover_record()

    def record_rolled_back(self) -> Fault:
        """Roll ZooKeeper back to a record that is older than one of the members."""
        cluster = self.cluster
        cluster.settle()
        cluster.old_records.append(record.copy(cluster.zookeeper))
        cluster.ctl("replace", self._pick_member())
        cluster.settle()
        cluster.kill_schedulers()
        record.put_back(cluster.zookeeper, self.random.choice(cluster.old_records))
        yield
        self._recover_record()

    def _recover_record(self) -> None:
        """Restart the schedulers, and rebuild the record as docs/guide/runbooks.md describes."""
        cluster = self.cluster
        cluster.start_schedulers()
        cluster.wait_for(
            lambda: "etcd-mesos-ctl rebuild" in cluster.stats().get("why", ""),
            "the scheduler asks for a rebuild",
        )
        cluster.wait(self.random.uniform(0.0, 5.0))
        cluster.rebuild_record()

    # Hosts

    def host_cut_off(self) -> Fault:
        """Drop a host's packets in one or both directions.

        It loses the other hosts, and half of the time also the master, schedulers and clients.
        """
        host, machines = self._pick_host(), self.cluster.machines
        hears, speaks = self.random.choice(((False, False), (True, False), (False, True)))
        others = [other.address for other in machines.hosts if other is not host]
        if self.random.random() < 0.5:
            others.append(machines.master.partition(":")[0])
            self._print_detail("from all")
        self._print_detail(
            {(True, False): "hears", (False, True): "speaks"}.get((hears, speaks), "mute")
        )
        network.cut(host.address, others, hears=hears, speaks=speaks)
        yield from self._hold_for_random_time()
        network.mend(host.address)

    def disk_full(self) -> Fault:
        host = self._pick_host()
        host.fill_disk()
        yield from self._hold_for_random_time()
        host.free_disk()

    # Power

    def power_cut(self) -> Fault:
        """Switch all machines off, and later start them all together."""
        starts = self._switch_everything_off()
        yield from self._hold_for_random_time()
        for start in starts:
            start()

    def power_returns_in_turn(self) -> Fault:
        """Switch all machines off, and start them in random order."""
        starts = self._switch_everything_off()
        yield
        self._start_in_turn(starts, self.random.uniform(USUAL_SECONDS, MAX_SECONDS))

    def majority_loses_power(self) -> Fault:
        """Switch a majority's hosts off beyond -reseed-timeout, and start them in random order."""
        self.cluster.settle()
        _, hosts = self._switch_majority_off()
        yield
        self.cluster.wait(RESEED_TIMEOUT + USUAL_SECONDS)
        self._start_in_turn([host.boot for host in hosts], USUAL_SECONDS)

    def majority_stays_off(self) -> Fault:
        """Keep a majority's hosts off, and ask for a reseed without them.

        They then return with their data, because the new cluster may need the hosts.
        """
        cluster = self.cluster
        cluster.settle()
        with cluster.expecting_new_cluster():
            voters, hosts = self._switch_majority_off()
            cluster.witness.survey(voters, given_up=[host.address for host in hosts])
            cluster.wait_for(
                lambda: "ctl reseed" in cluster.stats().get("why", ""),
                "the scheduler advises a reseed",
            )
            cluster.ctl("reseed", "-yes")
            yield
        self._start_in_turn([host.boot for host in hosts], USUAL_SECONDS)
        cluster.settle()

    def _switch_everything_off(self) -> list[Callable[[], None]]:
        """Switch all machines off, and return the functions that start them again."""
        cluster, mesos = self.cluster, self.cluster.machines.mesos
        cluster.settle()
        cluster.machines.switch_off(cluster.machines.hosts)
        starts = [host.boot for host in cluster.machines.hosts]
        cluster.kill_schedulers()
        mesos.master.kill()
        cluster.zookeeper.servers[0].kill()
        return [cluster.zookeeper.start, mesos.restart_master, *starts, cluster.start_schedulers]

    def _switch_majority_off(self) -> tuple[dict[str, str], list[Host]]:
        """Return the voters, and the hosts that are now off."""
        with self._pick_majority() as (voters, names):
            addresses = {voters[name] for name in names}
            hosts = [host for host in self.cluster.machines.hosts if host.address in addresses]
            self.cluster.machines.switch_off(hosts)
        return voters, hosts

    def _start_in_turn(self, starts: Sequence[Callable[[], None]], seconds: float) -> None:
        """Call `starts` in random order, at random moments within `seconds`."""
        self._print_detail(f"back within {seconds:.0f} s")
        began = time.monotonic()
        moments = sorted(self.random.uniform(0.0, seconds) for _ in starts)
        for start, moment in zip(self.random.sample(starts, len(starts)), moments, strict=True):
            self.cluster.wait(began + moment - time.monotonic())
            start()

    # What operators do

    def leader_moved(self) -> Fault:
        self.cluster.settle()
        self.cluster.ctl("move-leader")
        yield

    def member_replaced(self) -> Fault:
        self.cluster.settle()
        self.cluster.ctl("replace", self._pick_member())
        yield

    def member_restarted(self) -> Fault:
        self.cluster.settle()
        self.cluster.ctl("restart", self._pick_member())
        yield

    def cluster_resized(self) -> Fault:
        """Resize the cluster from three members to five, or from five to three."""
        self.cluster.settle()
        self.cluster.ctl("resize", str(8 - len(self.cluster.members)))
        yield

    def cluster_rolled_out(self) -> Fault:
        """Roll out the newest etcd, or a new option if the cluster already runs that version."""
        self.cluster.settle()
        cluster = self.cluster
        if cluster.version != NEWEST:
            cluster.version = NEWEST
            cluster.restart_schedulers("-etcd-bin", str(binary(NEWEST)))
        else:
            count = self.random.randrange(500, 5000)
            cluster.ctl("config", "set", f"etcd-option=snapshot-count={count}")
        cluster.ctl("rollout", "start")
        cluster.needs_rollout = False
        yield

    def cluster_rolled_back(self) -> Fault:
        """Restore a backup over the running cluster."""
        cluster = self.cluster
        cluster.settle()
        if cluster.needs_rollout:
            # This needs executors that are known to support it.
            print("; first ", end="")
            self.inject("cluster_rolled_out")
            cluster.settle()
        backup = cluster.back_up()
        cluster.wait(self.random.uniform(1.0, 5.0))
        with cluster.expecting_new_cluster():
            cluster.witness.accept_rollback(backup)
            cluster.ctl("restore", backup.stem, "-over-living", "-without-leased=false")
            yield
        cluster.settle()

    def scheduler_paused(self) -> Fault:
        """Kill an executor while the scheduler is paused, and check that nothing is launched."""
        cluster = self.cluster
        cluster.settle()
        cluster.ctl("pause", "-wait")
        before = cluster.machines.sandboxes()
        assert before
        _signal(self._pick_process(executor_process), signal.SIGKILL)
        yield from self._hold_for_random_time()
        if launched := cluster.machines.sandboxes() - before:
            cluster.violations.append(f"a paused scheduler launched a task in {min(launched)}")
        cluster.wait_for(lambda: cluster.stats().get("members"), "a scheduler acts")
        cluster.ctl("resume")

    def host_drained(self) -> Fault:
        """Have Mesos drain a member's agent for maintenance, and then reactivate it."""
        cluster, master = self.cluster, self.cluster.machines.master
        cluster.settle()
        name = self._pick_member()
        agent = self._member(name)["slaveID"]
        drain(master, agent)
        yield
        cluster.wait_for(lambda: agent in drained_agents(master), f"{name} leaves its host")
        reactivate(master, agent)


def _signal(pid: int, number: int) -> None:
    with suppress(ProcessLookupError):
        os.kill(pid, number)
