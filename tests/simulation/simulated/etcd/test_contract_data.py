"""The etcd behaviour that the controller relies on: data, restores, forced starts and quotas.

These tests run against real etcd 3.4 and 3.5 and against the simulation, and must pass on all.  Add
a new fact about etcd here before you change the simulation.
"""

from etcdmesos.adapters.etcd.gateway import GatewayError, ListedMember, Outcome
from etcdmesos.etcd.members import Alarm
from tests.simulation.simulated.etcd.contract import (
    Cluster,
    bootstrap,
    failure_of,
    health,
    is_silent,
    leader_of,
    members_of,
    serves,
    until,
    wait_for_exit,
)


def test_a_new_cluster_token_changes_the_ids_only_if_the_member_has_no_data(
    cluster: Cluster,
) -> None:
    cluster.start(0, [0], token="one")  # member 0, with itself as the initial cluster
    until(cluster, lambda: serves(cluster, 0))
    first = health(cluster, 0)
    cluster.kill(0)
    cluster.start(0, [0], token="ignored where there is data")
    until(cluster, lambda: serves(cluster, 0))
    assert health(cluster, 0).cluster_id == first.cluster_id
    cluster.kill(0)
    cluster.wipe(0)
    cluster.start(0, [0], token="two")
    until(cluster, lambda: serves(cluster, 0))
    second = health(cluster, 0)
    assert second.member_id != first.member_id
    assert second.cluster_id != first.cluster_id


def test_a_member_with_a_wiped_data_directory_cannot_rejoin_its_cluster(
    cluster: Cluster,
) -> None:
    """A member without data can only ask its peers who it is, and exits in each of three cases.

    No peer runs, the peers know it as started, or the leader expects log entries that it has lost.
    """
    cluster.start(0, [0, 1], state="existing")
    assert wait_for_exit(cluster, 0) == 1
    assert cluster.logged(0, "cannot fetch cluster info from peer urls")
    cluster.wipe(0)
    bootstrap(cluster, 3)
    follower = (leader_of(cluster, range(3)) + 1) % 3
    assert cluster.put(0, "a") == 2  # `put` returns the revision
    until(cluster, lambda: health(cluster, follower).revision == 2)
    cluster.kill(follower)
    cluster.wipe(follower)
    cluster.start(follower, range(3))
    assert wait_for_exit(cluster, follower) == 1
    assert cluster.logged(follower, "has already been bootstrapped")
    # With "existing" it gets its old ID, and the leader expects the entries it once acknowledged.
    cluster.wipe(follower)
    cluster.start(follower, range(3), state="existing")
    assert wait_for_exit(cluster, follower) == 2
    assert cluster.logged(follower, "Was the raft log corrupted, truncated, or lost?")


def test_restoring_a_snapshot_with_a_new_cluster_token_creates_a_separate_cluster(
    cluster: Cluster,
) -> None:
    """The new cluster has one member and the same data, and no old member can join it.

    A call's first argument is the member that is asked.  `put` and `get` return the key's revision.
    """
    bootstrap(cluster, 3)
    assert cluster.put(0, "a") == 2
    assert cluster.put(0, "b") == 3
    old = health(cluster, 0)
    until(cluster, lambda: health(cluster, 0).revision == 3)
    snapshot = cluster.snapshot(0)
    for number in range(3):
        cluster.kill(number)
    cluster.copy_data(0, 7)  # sets the old data aside, under an unused member number
    cluster.wipe(0)
    cluster.restore(snapshot, 0, "generation-2")
    cluster.start(0, [0])
    until(cluster, lambda: serves(cluster, 0))
    seed = health(cluster, 0)
    assert seed.cluster_id != old.cluster_id
    assert seed.member_id != old.member_id
    assert seed.revision == 3
    assert [member.name for member in members_of(cluster.members(0, linearizable=True))] == ["m0"]
    assert cluster.get(0, "b", serializable=False) == 3
    assert cluster.put(0, "c") == 4
    # An old member that returns finds no peer of its own cluster.
    cluster.start(1, range(3))
    until(cluster, lambda: is_silent(cluster, 1))
    assert is_silent(cluster, 1)
    assert cluster.exit_status(1) is None
    assert len(members_of(cluster.members(0, linearizable=True))) == 1
    cluster.kill(1)
    learner = cluster.add(0, 2)
    assert isinstance(learner, ListedMember)
    cluster.wipe(2)
    cluster.start(2, [0, 2], state="existing")
    # The learner joins through a snapshot, which may already hold its published attributes.  It
    # then takes part in raft at once, but serves clients only after a request timeout makes it
    # publish again.
    until(cluster, lambda: cluster.promote(0, learner.id) is None)
    until(cluster, lambda: cluster.progress(0) is None)
    names = [member.name for member in members_of(cluster.members(0, linearizable=True))]
    assert sorted(names) == ["m0", "m2"]


def test_a_snapshot_can_be_restored_under_a_new_name_and_address(cluster: Cluster) -> None:
    """Member 8, which never existed, restores a snapshot.

    Revisions continue above all earlier ones.  `put` and `get` return the key's revision, or 0 if
    it is missing.
    """
    bootstrap(cluster, 3)
    assert cluster.put(0, "a") == 2
    assert cluster.put(0, "b") == 3
    old = health(cluster, 0)
    follower = next(n for n in range(3) if health(cluster, n).member_id != old.leader)
    until(cluster, lambda: health(cluster, follower).revision == 3)
    snapshot = cluster.snapshot(follower)
    assert cluster.put(0, "missing") == 4
    for number in range(3):
        cluster.kill(number)
    bump = 1000
    cluster.restore(snapshot, 8, "generation-2", bump=bump)
    cluster.start(8, [8])
    until(cluster, lambda: serves(cluster, 8))
    seed = health(cluster, 8)
    assert seed.cluster_id != old.cluster_id
    assert seed.revision == 3 + bump
    assert [member.name for member in members_of(cluster.members(8, linearizable=True))] == ["m8"]
    assert cluster.get(8, "b", serializable=False) == 3
    assert cluster.get(8, "missing", serializable=False) == 0
    assert cluster.put(8, "c") == 4 + bump


def test_force_new_cluster_keeps_the_cluster_id(cluster: Cluster) -> None:
    """The forced member keeps its own ID too, and the others are removed permanently.

    `put` and `get` return the key's revision, and the first write gets revision 2.
    """
    bootstrap(cluster, 3)
    for number in range(40):
        assert cluster.put(0, f"k{number}") == number + 2
    until(cluster, lambda: health(cluster, 1).revision == 41)
    cluster.wait(0.3)
    old = health(cluster, 1)
    for number in range(3):
        cluster.kill(number)
    cluster.start(1, range(3), force=True)
    until(cluster, lambda: serves(cluster, 1))
    forced = health(cluster, 1)
    assert (forced.cluster_id, forced.member_id) == (old.cluster_id, old.member_id)
    assert [member.name for member in members_of(cluster.members(1, linearizable=True))] == ["m1"]
    # The backend had been written, so nothing is missing even if raft's log is cut short.
    assert cluster.get(1, "k39", serializable=False) == 41
    assert cluster.put(1, "new") == 42
    cluster.start(0, range(3))
    assert wait_for_exit(cluster, 0) in (0, 1)
    assert cluster.logged(0, "the member has been permanently removed from the cluster")


def test_force_new_cluster_may_drop_the_last_acknowledged_write(cluster: Cluster) -> None:
    """The commit index reaches the disk only with the next entry.

    So a follower that gets SIGKILL right after a write may not know that the write is committed.
    """
    bootstrap(cluster, 3)
    follower = (leader_of(cluster, range(3)) + 1) % 3
    cluster.wait(0.3)
    for number in range(40):
        assert cluster.put(follower, f"k{number}") == number + 2  # revisions 2 to 41
    for number in (follower, (follower + 1) % 3, (follower + 2) % 3):
        cluster.kill(number)
    cluster.start(follower, range(3), force=True)
    until(cluster, lambda: serves(cluster, follower))
    # The last commit index is on disk or not, as the follower's buffer happened to be written.
    revision = health(cluster, follower).revision
    assert revision in (40, 41)
    assert cluster.get(follower, "k39", serializable=False) == (41 if revision == 41 else 0)


def test_an_exceeded_quota_rejects_writes_but_not_reads_or_progress_probes(
    cluster: Cluster,
) -> None:
    """Values of 300 kB fill a quota of 1 MiB, and Status then reports the NOSPACE alarm.

    `put` and `get` return the key's revision.
    """
    cluster.start(0, [0], quota=1024 * 1024)
    until(cluster, lambda: serves(cluster, 0))
    assert cluster.put(0, "k0", 300_000) == 2
    # A member knows its size only as of its last commit to disk, so it may overrun the quota.
    answers: list[int | GatewayError] = []

    def refused() -> bool:
        answers.append(cluster.put(0, f"k{len(answers) + 1}", 300_000))
        return isinstance(answers[-1], GatewayError)

    until(cluster, refused)
    no_space = Outcome.REFUSED, "etcdserver: mvcc: database space exceeded"
    assert failure_of(answers[-1])[1] == no_space[1]
    assert failure_of(cluster.put(0, "small"))[1] == no_space[1]
    full = health(cluster, 0)
    assert full.alarms == (Alarm(full.member_id, "NOSPACE"),)
    assert full.is_serving_voter
    assert cluster.progress(0) is None  # a proposal that writes no key still commits
    assert health(cluster, 0).revision == full.revision
    assert cluster.get(0, "k0", serializable=False) == 2
    cluster.disarm(0, full.member_id)  # the next large write raises the alarm again
    assert health(cluster, 0).alarms == ()
    assert failure_of(cluster.put(0, "again", 300_000))[1] == no_space[1]
    assert health(cluster, 0).alarms == full.alarms
