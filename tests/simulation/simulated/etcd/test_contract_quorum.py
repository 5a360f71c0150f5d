"""The etcd behaviour that the controller relies on: leaders, quorum and quorum loss.

These tests run against real etcd 3.4 and 3.5 and against the simulation, and must pass on all.  Add
a new fact about etcd here before you change the simulation.
"""

from etcdmesos.adapters.etcd.gateway import GatewayError, Outcome
from tests.simulation.simulated.etcd.contract import (
    CALL_TIMEOUT,
    Cluster,
    bootstrap,
    failure_of,
    has_applied_all,
    health,
    is_silent,
    leader_of,
    members_of,
    put_until_acknowledged,
    serves,
    until,
    wait_for_exit,
)


def test_a_new_single_member_cluster_serves_reads_and_writes(cluster: Cluster) -> None:
    """Status and writes work, and a progress probe commits an entry without changing the revision.

    `put` and `get` return the key's revision, or 0 if it is missing.  `progress` returns None on
    success.
    """
    bootstrap(cluster, 1)
    # The cluster's version is agreed on through raft, too, a moment after the first leader.
    until(cluster, lambda: has_applied_all(cluster, 0))
    before = health(cluster, 0)
    assert before.is_serving_voter
    assert before.leader == before.member_id
    assert before.version == cluster.version
    assert (before.revision, before.term) == (1, 2)
    assert cluster.put(0, "a") == 2
    assert cluster.put(0, "b") == 3
    index = health(cluster, 0).commit_index
    assert cluster.progress(0) is None
    after = health(cluster, 0)
    assert (after.revision, after.commit_index) == (3, index + 1)
    assert cluster.get(0, "a", serializable=False) == 2
    assert cluster.get(0, "nothing", serializable=True) == 0


def test_a_killed_leader_is_replaced_and_catches_up_after_a_restart(cluster: Cluster) -> None:
    bootstrap(cluster, 3)
    old = leader_of(cluster, range(3))
    before = health(cluster, old)
    assert cluster.put(old, "a") == 2  # `put` and `get` return the key's revision
    cluster.kill(old)
    others = [number for number in range(3) if number != old]
    until(cluster, lambda: health(cluster, others[0]).leader not in ("", before.member_id))
    revision = put_until_acknowledged(cluster, others[0], "b")
    assert health(cluster, others[0]).term > before.term
    assert failure_of(cluster.status(old))[0] is Outcome.UNREACHABLE
    cluster.start(old, range(3))
    until(cluster, lambda: serves(cluster, old))
    until(cluster, lambda: cluster.get(old, "b", serializable=True) == revision)


def test_without_a_quorum_a_member_serves_only_local_requests(cluster: Cluster) -> None:
    """A member that is restarted without a quorum does not respond at all.

    The three writes get the revisions 2 to 4, which `get` returns.  Outcome.UNKNOWN means that a
    call has timed out.
    """
    bootstrap(cluster, 3)
    for number in range(3):
        assert isinstance(cluster.put(number, f"k{number}"), int)
    until(cluster, lambda: health(cluster, 0).revision == 4)
    cluster.kill(1)
    cluster.kill(2)
    until(cluster, lambda: health(cluster, 0).leader == "")
    alone = health(cluster, 0)
    assert alone.errors == ("etcdserver: no leader",)
    assert not alone.is_serving_voter
    assert alone.revision == 4
    assert cluster.get(0, "k2", serializable=True) == 4
    cluster.timeout = 0.7
    assert failure_of(cluster.progress(0))[0] is Outcome.UNKNOWN
    assert failure_of(cluster.put(0, "lost"))[0] is Outcome.UNKNOWN
    assert len(members_of(cluster.members(0, linearizable=False))) == 3
    answer = cluster.members(0, linearizable=True)
    # etcd 3.4 always lists its members locally.
    if cluster.version.startswith("3.4"):
        assert len(members_of(answer)) == 3
    else:
        assert failure_of(answer)[0] is Outcome.UNKNOWN
    assert health(cluster, 0).term == alone.term
    cluster.snapshot(0)
    cluster.timeout = CALL_TIMEOUT
    cluster.kill(0)
    cluster.start(0, range(3))
    until(cluster, lambda: is_silent(cluster, 0))
    assert is_silent(cluster, 0)
    cluster.start(1, range(3))
    until(cluster, lambda: serves(cluster, 0) and serves(cluster, 1))
    assert cluster.get(1, "k2", serializable=False) == 4
    assert cluster.progress(0) is None


def test_a_frozen_leader_is_replaced_and_resumes_as_a_follower(cluster: Cluster) -> None:
    """SIGSTOP looks like a partition.  After SIGCONT the old leader learns of the new one."""
    bootstrap(cluster, 3)
    old = leader_of(cluster, range(3))
    other = (old + 1) % 3
    old_id = health(cluster, old).member_id
    cluster.pause(old)
    until(cluster, lambda: health(cluster, other).leader not in ("", old_id))
    assert is_silent(cluster, old)
    revision = put_until_acknowledged(cluster, other, "a")
    cluster.resume(old)
    until(cluster, lambda: serves(cluster, old) and health(cluster, old).leader != old_id)
    until(cluster, lambda: cluster.get(old, "a", serializable=True) == revision)


def test_the_leader_transfers_its_leadership_on_request_and_on_sigterm(cluster: Cluster) -> None:
    """Only the leader accepts the request, and only for a voter."""
    bootstrap(cluster, 3)
    old = leader_of(cluster, range(3))
    new = (old + 1) % 3
    new_id = health(cluster, new).member_id
    refusal = Outcome.REFUSED, "etcdserver: not leader"
    assert failure_of(cluster.move_leader(new, new_id)) == refusal
    bad = Outcome.REFUSED, "etcdserver: bad leader transferee"
    assert failure_of(cluster.move_leader(old, "00000000000000ff")) == bad
    assert cluster.move_leader(old, new_id) is None
    until(cluster, lambda: leader_of(cluster, range(3)) == new)
    cluster.terminate(new)
    assert wait_for_exit(cluster, new) == -15  # ended by SIGTERM
    until(cluster, lambda: health(cluster, old).leader not in ("", new_id))


def test_authentication_rejects_anonymous_requests_except_status(cluster: Cluster) -> None:
    """A linearizable read is authorized only after a quorum has confirmed it.

    So without a quorum it times out instead of being rejected.
    """
    bootstrap(cluster, 3)
    cluster.set_auth_enabled(0, True)
    denied = Outcome.REFUSED, "etcdserver: user name is empty"
    until(cluster, lambda: isinstance(cluster.get(1, "a", serializable=True), GatewayError))
    assert failure_of(cluster.get(1, "a", serializable=True)) == denied
    assert failure_of(cluster.put(0, "a")) == denied
    assert failure_of(cluster.get(0, "a", serializable=False)) == denied
    assert failure_of(cluster.remove(0, health(cluster, 1).member_id)) == denied
    assert all(health(cluster, number).is_serving_voter for number in range(3))
    cluster.set_auth_enabled(0, False)
    assert cluster.put(0, "a") == 2
    cluster.set_auth_enabled(0, True)
    for number in (1, 2):
        cluster.kill(number)
    until(cluster, lambda: health(cluster, 0).leader == "")
    cluster.timeout = 0.7
    assert failure_of(cluster.get(0, "a", serializable=False))[0] is Outcome.UNKNOWN
