"""Members keep a long raft log, and take turns to shorten it if large values fill their memory."""

import signal

import pytest
from attrs import evolve

from etcdmesos.executor import events as ev
from etcdmesos.executor.commands import MeasureLog, Prepare, SignalEtcd, StartEtcd
from etcdmesos.executor.plans import raft_log_arguments
from tests.executor.world import SPEC, World, health, launch_event

GIB = 1024**3
LONG_LOG, SHORT_LOG = 10_000, 500
SMALL_VALUES, LARGE_VALUES = 300_000, 50
"""How many entries fill a file of the write-ahead log."""
LOADING_SECONDS = 10


class LoggingMember(World):
    """An executor whose etcd shares its log with the rest of `cluster`."""

    def __init__(self, cluster, name, memory=2 * GIB, version="3.5.30", options=()):
        super().__init__()
        self.cluster, self.name = cluster, name
        self.health = evolve(health(leader="a"), member_id=name)
        self.catch_up_entries = []
        self.down_until = 0
        self.boot()
        self.feed(launch_event(evolve(SPEC, options=options)))
        self.pending.remove(*self.pending_of(Prepare))
        self.feed(ev.EtcdPrepared(version=version, memory=memory))
        self.settle()

    def complete(self, command):
        if isinstance(command, MeasureLog):
            self.pending.remove(command)
            self.feed(self.cluster.measure(command))
            return
        super().complete(command)
        if isinstance(command, StartEtcd):
            options = [option for option in command.arguments if "catchup" in option]
            self.catch_up_entries += [int(option.partition("=")[2]) for option in options]
        if isinstance(command, SignalEtcd):
            self.down_until = self.now + LOADING_SECONDS
            self.cluster.stops.append((self.name, command.signal, len(self.cluster.serving())))
            if self.etcd_run is not None:
                self.etcd_exits(-command.signal)


class LoggingCluster:
    """Members whose leader is "a"."""

    def __init__(self, names="abc", **options):
        self.files = [0]
        self.stops = []
        """The member, the signal, and the number of members that still served."""
        self.members = [LoggingMember(self, name, **options) for name in names]

    def serving(self):
        return tuple(member.health for member in self.members if member.now >= member.down_until)

    def measure(self, command):
        event = ev.LogMeasured(run=command.run, first_indexes=tuple(self.files[-5:]))
        if not command.peer_url:
            return event
        voters = tuple(member.name for member in self.members)
        return evolve(event, voters=voters, statuses=self.serving())

    def fill_wal_files(self, files, entries, seconds_each=1):
        """Add `files` files with `entries` entries each, whenever a quorum serves."""
        for _ in range(files):
            if len(self.serving()) > len(self.members) / 2:
                self.files.append(self.files[-1] + entries)
            self.wait(seconds_each)

    def wait(self, seconds):
        for _ in range(2 * seconds):
            for member in self.members:
                member.pass_time(0.5)
            # All members measure at the same moment, before any of them stops.
            for member in self.members:
                for command in member.pending_of(MeasureLog):
                    member.complete(command)
            for member in self.members:
                member.settle()


def test_members_keep_a_long_log_while_large_values_are_rare():
    """Runs of 5 WAL files of large values take about 15% of the 2 GiB of memory.

    A restart needs 25%.  `catch_up_entries` has the log length for each start of etcd, so no member
    has restarted.
    """
    cluster = LoggingCluster()
    for _ in range(4):
        cluster.fill_wal_files(2, SMALL_VALUES)
        cluster.fill_wal_files(5, LARGE_VALUES)
    assert [member.catch_up_entries for member in cluster.members] == [[LONG_LOG]] * 3


def test_large_values_restart_each_member_once_and_the_leader_last():
    """Of the members a, b and c, a is the leader.  Each restarts with a short raft log.

    Each entry of `stops` has the member, its signal, and the number of members that still served.
    """
    cluster = LoggingCluster()
    cluster.fill_wal_files(3, SMALL_VALUES)
    cluster.fill_wal_files(35, LARGE_VALUES, seconds_each=4)  # 9 files exceed 25% of the memory
    assert cluster.stops == [(name, signal.SIGTERM, 2) for name in "bca"]
    assert [member.catch_up_entries for member in cluster.members] == [[LONG_LOG, SHORT_LOG]] * 3


def test_members_wait_for_a_missing_voter_and_then_still_take_turns():
    """12 WAL files of large values call for restarts, but c is down for 30 s.  The leader is a.

    Each entry of `stops` has the member, its signal, and the number of members that still served.
    """
    cluster = LoggingCluster()
    missing = cluster.members[2]
    missing.down_until = missing.now + 30
    cluster.fill_wal_files(12, LARGE_VALUES, seconds_each=2)
    assert not cluster.stops
    cluster.wait(40)
    assert cluster.stops == [(name, signal.SIGTERM, 2) for name in "bca"]


def test_a_burst_stops_the_followers_before_their_memory_is_full_but_not_the_leader_too():
    """b restarts in its turn.  c reaches a follower's memory limit before b is back, and is killed.

    The leader, a, has a higher limit.  `stops` has the member, the signal, and how many still
    served.
    """
    cluster = LoggingCluster()
    cluster.fill_wal_files(18, LARGE_VALUES)
    assert cluster.stops == [("b", signal.SIGTERM, 2), ("c", signal.SIGKILL, 1)]


def test_a_single_member_restarts_only_at_the_limit():
    """The limit is 55% of the 2 GiB of memory, or 19 WAL files of 64 MB.

    `catch_up_entries` has the length of the raft log for each start of etcd.
    """
    cluster = LoggingCluster("a")
    cluster.fill_wal_files(18, LARGE_VALUES)
    assert not cluster.stops
    cluster.fill_wal_files(5, LARGE_VALUES)
    assert cluster.members[0].catch_up_entries == [LONG_LOG, SHORT_LOG]


@pytest.mark.parametrize(
    "options",
    [
        {"memory": 0},
        {"memory": GIB // 2},
        {"version": "3.5.13"},
        {"options": ("--experimental-snapshot-catchup-entries=9000",)},
    ],
)
def test_etcd_is_not_restarted_if_its_log_would_not_get_shorter(options):
    """25 WAL files of large values would normally restart etcd with a shorter raft log.

    Here the memory is unlimited, or so small that the log is short already, or etcd lacks the
    option, or the operator has set it.
    """
    cluster = LoggingCluster("a", **options)
    cluster.fill_wal_files(25, LARGE_VALUES)
    assert not cluster.stops


def test_the_log_is_also_long_where_memory_is_not_enforced():
    """The arguments are the memory limit, where 0 means none, the disk size, and etcd's version."""
    assert "--snapshot-catchup-entries=10000" in raft_log_arguments(0, 4 * GIB, "3.6.0")
