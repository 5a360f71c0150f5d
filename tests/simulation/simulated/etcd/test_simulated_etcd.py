"""Tests of the simulated etcd beyond the contract: unknown outcomes, slow disks, lost clusters.

These situations cannot be produced reliably with a real etcd.
"""

from typing import Any

import pytest

from etcdmesos.adapters.etcd.gateway import GatewayError, ListedMember, Outcome
from etcdmesos.adapters.etcd.http import GatewayTimeout
from etcdmesos.etcd.members import MemberHealth
from etcdmesos.simulation.engine.network import Message
from etcdmesos.simulation.invariants import ImpossibleWorld
from etcdmesos.simulation.simulated.etcd import (
    DataDirectory,
    EtcdOptions,
    Snapshot,
    restore,
)
from etcdmesos.simulation.simulated.etcd.bulk_data import BulkData
from etcdmesos.simulation.simulated.etcd.log import Kind
from etcdmesos.simulation.simulated.etcd.members import hex_id
from tests.simulation.simulated.etcd.simulated import World


def url(number: int) -> str:
    return f"http://h{number}:2379"


def leader_and_followers(world: World) -> tuple[int, list[int]]:
    leader = world.leader()
    assert leader is not None
    number = int(leader.options.name[1:])
    others = [int(name[1:]) for name in world.processes if name != leader.options.name]
    return number, others


def test_a_write_whose_reply_is_lost_is_applied_with_an_unknown_outcome() -> None:
    world = World()
    world.bootstrap(3)
    # `fate` returns a message's delay, or None to drop the message.
    world.network.fate = lambda message, *_: None if message is Message.REPLY else 0.0
    answer = world.call_and_wait(world.client.put, url(0), "a")
    assert isinstance(answer, GatewayError)
    assert (answer.outcome, str(answer)) == (Outcome.UNKNOWN, "no answer within 2 s")
    world.network.fate = None
    assert world.call_and_wait(world.client.get, url(1), "a") == 2  # the key's revision


def test_a_write_whose_request_is_lost_is_dropped_with_an_unknown_outcome() -> None:
    world = World()
    world.bootstrap(3)
    # `fate` returns a message's delay, or None to drop the message.
    world.network.fate = lambda message, *_: None if message is Message.REQUEST else 0.0
    answer = world.call_and_wait(world.client.put, url(0), "a")
    assert isinstance(answer, GatewayError)
    assert answer.outcome is Outcome.UNKNOWN
    world.network.fate = None
    assert world.call_and_wait(world.client.get, url(1), "a") == 0  # the key is missing


def test_a_write_without_quorum_commits_when_quorum_comes_back() -> None:
    """The client has timed out, but the entry is still in the leader's log."""
    world = World()
    world.bootstrap(3)
    leader, others = leader_and_followers(world)
    for other in others:
        world.processes[f"m{other}"].kill()
    answers: list[Any] = []
    world.client_with_timeout(0.4).put(url(leader), "late", answers.append)
    world.run(0.5)
    assert isinstance(answers[0], GatewayError)
    assert answers[0].outcome is Outcome.UNKNOWN
    for other in others:
        world.start(other)
    world.until(lambda: all(process.ready for process in world.processes.values()))
    world.run(3.0)
    assert world.call_and_wait(world.client.get, url(others[0]), "late") == 2  # the key's revision


def test_refused_unreachable_and_unanswered_calls_have_different_errors() -> None:
    world = World()
    process = world.bootstrap(1)[0]
    client = world.client

    def outcome() -> tuple[Outcome, str]:
        answer = world.call_and_wait(client.status, url(0))
        assert isinstance(answer, GatewayError)
        return answer.outcome, str(answer)

    process.pause()
    assert outcome() == (Outcome.UNKNOWN, "no answer within 2 s")
    world.network.cut("client", "h0", one_way=True)
    assert outcome() == (Outcome.UNREACHABLE, "no connection within 2 s")
    world.network.heal_all()
    answers: list[Any] = []
    client.status(url(0), answers.append)
    world.run(0.1)
    process.kill()
    world.run(0.1)
    assert answers[0].outcome is Outcome.UNKNOWN
    assert "cut before the answer was complete" in str(answers[0])
    assert outcome() == (Outcome.UNREACHABLE, "connection refused")
    process.host.power_off()
    assert outcome() == (Outcome.UNREACHABLE, "no connection within 2 s")


def test_only_the_first_of_two_concurrent_membership_changes_is_applied() -> None:
    """The second change becomes an empty entry, and its client gets no response."""
    world = World()
    world.bootstrap(3)
    world.run(6.0)  # etcd allows changes only after peers have been connected for 5 s
    leader, _ = leader_and_followers(world)
    answers: list[Any] = []
    for new in (7, 8):
        world.client.add_member(url(leader), (f"http://h{new}:2380",), answers.append)
    world.run(3.0)
    assert [type(answer) for answer in answers] == [ListedMember, GatewayTimeout]
    assert answers[1].outcome is Outcome.UNKNOWN
    listed = world.call_and_wait(world.client.list_members, url(leader)).members
    assert sum(member.learner for member in listed) == 1


def test_a_leader_whose_disk_stalls_is_replaced() -> None:
    """The loop that writes also sends the heartbeats.

    After the stall, the member is a follower.
    """
    world = World()
    world.bootstrap(3)
    leader, others = leader_and_followers(world)
    disk = world.hosts[f"h{leader}"].disk
    disk.stalled_until = world.clock.now + 5.0
    world.client.put(url(leader), "a", lambda _: None)
    world.run(4.0)
    assert leader_and_followers(world)[0] in others
    world.run(3.0)
    assert world.processes[f"m{leader}"].raft.leadership is None
    assert isinstance(world.call_and_wait(world.client.put, url(leader), "b"), int)


def test_an_idle_leader_whose_disk_stalls_stays_the_leader() -> None:
    """The leader has nothing to write, so the stall does not delay its heartbeats."""
    world = World()
    world.bootstrap(3)
    leader, _ = leader_and_followers(world)
    world.hosts[f"h{leader}"].disk.stalled_until = world.clock.now + 5.0
    world.run(6.0)
    assert leader_and_followers(world)[0] == leader


def test_without_pre_vote_a_member_back_from_a_partition_forces_a_new_election() -> None:
    """The member returns with a higher term.  etcd 3.4 has no pre-vote by default."""
    for pre_vote, deposed in ((False, True), (True, False)):
        world = World()
        world.bootstrap(3, pre_vote=pre_vote)
        leader, others = leader_and_followers(world)
        term = world.processes[f"m{leader}"].raft.term
        world.network.isolate(f"h{others[0]}")
        world.run(20.0)
        world.network.heal_all()
        world.run(5.0)
        current_leader = world.leader()
        assert current_leader is not None
        assert (current_leader.raft.term > term) is deposed


def test_a_member_removed_during_a_partition_exits_only_after_the_partition_heals() -> None:
    world = World()
    world.bootstrap(3)
    world.run(6.0)  # etcd allows changes only after peers have been connected for 5 s
    leader, others = leader_and_followers(world)
    removed = world.processes[f"m{others[0]}"]
    world.network.isolate(removed.host.name)
    world.run(7.0)
    member_id = hex_id(removed.member_id)
    assert world.call_and_wait(world.client.remove_member, url(leader), member_id) is None
    world.run(30.0)
    assert removed.running
    world.network.heal_all()
    world.run(1.0)
    assert removed.status == 0  # its exit status
    assert "permanently removed" in removed.log[-1]


def test_a_member_with_no_data_and_a_different_cluster_token_starts_a_second_cluster() -> None:
    """Member 5 bootstraps alone beside the running member 0, and etcd does nothing to prevent
    that."""
    world = World()
    world.bootstrap(1)
    other = world.start(5, [5], token="another")
    world.until(lambda: other.ready)
    health = world.call_and_wait(world.client.status, url(5))
    assert isinstance(health, MemberHealth)
    assert health.is_serving_voter
    assert health.cluster_id != world.call_and_wait(world.client.status, url(0)).cluster_id


def test_a_process_on_another_members_directory_takes_that_members_id() -> None:
    """The write-ahead log decides, not the name or the ports, as observed with real etcd.

    A copy of a dead follower's data starts as m9 on another host.  The two cannot both serve under
    that ID.
    """
    world = World()
    processes = world.bootstrap(3)
    _, others = leader_and_followers(world)
    victim = processes[others[0]]
    victim.kill()
    world.hosts.add("h9")
    directory = victim.host.disk.read("/data")
    assert isinstance(directory, DataDirectory)
    world.hosts["h9"].disk.write("/data", directory.copy())
    impostor = world.start(9, [9])
    world.until(lambda: impostor.ready)
    assert impostor.member_id == victim.member_id
    assert isinstance(world.call_and_wait(world.client.put, url(9), "a"), int)
    restarted = world.start(others[0])
    world.run(5.0)
    assert not restarted.ready or not impostor.running


def test_two_etcd_processes_cannot_share_a_data_directory_or_port() -> None:
    """`second` has its own ports, and waits for the lock on the directory of `first`.

    `third` has the same ports as `first`, and exits with status 1.
    """
    world = World()
    first = world.bootstrap(1)[0]
    options = EtcdOptions(
        name="m0", data_directory="/data", peer_url="http://h0:1", client_url="http://h0:2"
    )
    second = world.etcd.start(first.host, options, "3.5.30")
    third = world.start(0, [0])
    world.run(30.0)
    assert second.running
    assert not second.serving_peers
    assert third.status == 1
    world.etcd.check()


def test_the_simulation_rejects_states_that_a_real_etcd_cannot_reach() -> None:
    """A process cannot run on a host that is down, use another host's address, or commit entries
    that it lacks."""
    world = World()
    world.bootstrap(1)
    world.hosts["h0"].power_off()
    with pytest.raises(ImpossibleWorld, match="down"):
        world.start(0)
    world.hosts["h0"].power_on()
    with pytest.raises(ImpossibleWorld, match="not on h0"):
        world.etcd.start(world.hosts["h0"], world.options(1), "3.5.30")
    process = world.start(0)
    world.until(lambda: process.ready)
    process.raft.commit += 1000
    with pytest.raises(ImpossibleWorld, match="does not have"):
        world.etcd.check()


def test_a_damaged_directory_cannot_be_started() -> None:
    world = World()
    process = world.bootstrap(1)[0]
    process.kill()
    directory = process.host.disk.read("/data")
    assert isinstance(directory, DataDirectory)
    directory.damaged = True
    restarted = world.start(0)
    world.run(1.0)
    assert restarted.status == 1


def restore_snapshot(snapshot: Snapshot) -> DataDirectory:
    return restore(snapshot, name="m5", initial_cluster="m5=http://h5:2380", token="g2")


def test_a_member_that_joins_by_raft_snapshot_often_serves_clients_only_after_a_delay() -> None:
    """The snapshot contains the member's attributes, so it publishes them again after a timeout.

    Meanwhile it is listed by name and votes.  That took 7 s with real etcd 3.4.23 and 3.5.30.
    """
    late = 0
    for seed in range(20):
        world = World(seed)
        world.bootstrap(1)
        snapshot = world.call_and_wait(world.client.snapshot, url(0))
        world.hosts.add("h5")
        world.hosts["h5"].disk.write("/data", restore_snapshot(snapshot))
        world.start(5)
        world.until(lambda world=world: world.processes["m5"].ready)  # type: ignore[misc]
        learner = world.call_and_wait(world.client.add_member, url(5), ("http://h6:2380",))
        joined = world.start(6, [5, 6], initial_cluster_state="existing")
        world.run(1.0)
        assert world.call_and_wait(world.client.promote, url(5), learner.id) is None
        names = [m.name for m in world.call_and_wait(world.client.list_members, url(5)).members]
        assert sorted(names) == ["m5", "m6"]
        late += not joined.ready
        world.run(8.0)
        assert joined.ready
    assert late > 5


def test_a_leader_that_removes_its_only_peer_serves_alone_at_once() -> None:
    world = World()
    world.bootstrap(2)
    world.run(6.0)  # etcd allows changes only after peers have been connected for 5 s
    leader, others = leader_and_followers(world)
    member_id = hex_id(world.processes[f"m{others[0]}"].member_id)
    assert world.call_and_wait(world.client.remove_member, url(leader), member_id) is None
    # None means that a proposal was committed.
    assert world.call_and_wait(world.client.prove_progress, url(leader)) is None


def test_a_member_removal_survives_sigkill_only_once_another_raft_entry_is_committed() -> None:
    """The commit index reaches the disk only with the next entry.

    So if the last voter of two gets SIGKILL right after a removal, it forgets the removal unless
    another entry was committed.  Both cases were observed with real etcd 3.4.23 and 3.5.30.
    """
    for probed in (False, True):
        world = World()
        world.bootstrap(2)
        world.run(6.0)
        leader, others = leader_and_followers(world)
        member_id = hex_id(world.processes[f"m{others[0]}"].member_id)
        assert world.call_and_wait(world.client.remove_member, url(leader), member_id) is None
        if probed:  # commit one more entry
            assert world.call_and_wait(world.client.prove_progress, url(leader)) is None
        world.processes[f"m{leader}"].kill()
        restarted = world.start(leader)
        world.run(10.0)
        assert restarted.ready is probed


def test_member_add_succeeds_until_the_leader_notices_that_a_follower_is_dead() -> None:
    """The leader counts a killed follower as connected for a moment.

    After 0.1 s it has noticed the death, and refuses the add.
    """
    for pause, passes in ((0.0, True), (0.1, False)):
        world = World()
        world.bootstrap(3)
        world.run(6.0)  # etcd allows changes only after peers have been connected for 5 s
        leader, others = leader_and_followers(world)
        world.processes[f"m{others[0]}"].kill()
        world.run(pause)
        answer = world.call_and_wait(world.client.add_member, url(leader), ("http://h5:2380",))
        assert isinstance(answer, ListedMember) is passes


def test_the_executors_flags_are_parsed_and_unknown_flags_are_rejected() -> None:
    arguments = [
        "--name=etcd-1",
        "--data-dir=/sandbox/data",
        "--initial-cluster=etcd-1=http://a:1",
        "--initial-cluster-token=g1",
        "--initial-cluster-state=new",
        "--listen-peer-urls=http://a:1",
        "--initial-advertise-peer-urls=http://a:1",
        "--listen-client-urls=http://a:2",
        "--advertise-client-urls=http://a:2",
        "--quota-backend-bytes=1000",
        "--strict-reconfig-check=true",
        "--pre-vote=true",
        "--logger=zap",
        "--log-outputs=stderr",
    ]
    options = EtcdOptions.from_arguments(arguments)
    assert (options.name, options.peer_url, options.client_url) == (
        "etcd-1",
        "http://a:1",
        "http://a:2",
    )
    assert (options.pre_vote, options.quota_bytes, options.token) == (True, 1000, "g1")
    with pytest.raises(ImpossibleWorld, match="unheard-of"):
        EtcdOptions.from_arguments([*arguments, "--unheard-of=1"])


def test_an_idle_cluster_schedules_no_events() -> None:
    """The simulation skips idle heartbeats, so no timer is pending.

    Each log still ends with the entry in which a member published its attributes at startup.
    """
    world = World()
    world.bootstrap(3)
    world.run(10.0)
    assert world.clock.next_time() is None
    assert all(p.raft.log.entries[-1].kind is Kind.PUBLISH for p in world.processes.values())


def test_hashing_blocks_a_member_for_a_second_per_million_keys() -> None:
    """While the leader hashes 9 million keys, it commits writes but cannot apply or read them."""
    world = World()
    world.etcd.bulk_data = BulkData(keys=9_000_000)
    world.bootstrap(3)
    leader, (follower, _) = leader_and_followers(world)
    hashes: list[Any] = []
    started_at = world.clock.now
    # Revision 0 means the newest.
    world.client_with_timeout(20.0).hash_at(url(leader), 0, hashes.append)
    world.run(0.1)
    assert world.call_and_wait(world.client.put, url(follower), "a") == 2  # the revision
    status = world.call_and_wait(world.client.status, url(leader))
    assert status.database_blocked
    assert status.applied_index < status.commit_index
    read = world.call_and_wait(world.client.get, url(leader), "a", serializable=True)
    assert isinstance(read, GatewayError)
    world.until(lambda: hashes)
    assert round(world.clock.now - started_at) == 9
    assert world.call_and_wait(world.client.get, url(leader), "a") == 2


def test_a_new_member_receives_a_large_database_at_the_rate_of_the_link() -> None:
    """400 MB take 40 s at 10 MB/s."""
    world = World()
    world.etcd.bulk_data = BulkData(size=400_000_000, link_rate=10e6)
    world.bootstrap(3)
    world.run(6.0)  # etcd allows changes only after peers have been connected for 5 s
    world.call_and_wait(world.client.add_member, url(0), ("http://h3:2380",))
    learner = world.start(3, range(4), initial_cluster_state="existing")
    world.run(39.0)
    assert learner.receiving_snapshot
    assert not learner.raft.state.applied
    world.until(lambda: learner.ready, 10.0)
    assert not learner.receiving_snapshot
