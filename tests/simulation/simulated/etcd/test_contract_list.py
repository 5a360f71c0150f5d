"""The etcd behaviour that the controller relies on: the member list and its changes.

These tests run against real etcd 3.4 and 3.5 and against the simulation, and must pass on all.  Add
a new fact about etcd here before you change the simulation.
"""

import time

from etcdmesos.adapters.etcd.gateway import ListedMember, Outcome
from tests.simulation.simulated.etcd.contract import (
    HEALTHY_AFTER,
    NOTICED_AFTER,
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


def test_a_learner_joins_and_is_promoted(cluster: Cluster) -> None:
    """etcd allows one learner, and promotes it only after it has caught up.

    A learner rejects nearly every call.  Calls go to the member in their first argument, and return
    a revision or None on success.
    """
    bootstrap(cluster, 1)
    for number in range(20):
        assert cluster.put(0, f"k{number}") == number + 2
    learner = cluster.add(0, 1)  # asks member 0 to add member 1
    assert isinstance(learner, ListedMember)
    assert (learner.name, learner.learner) == ("", True)
    assert failure_of(cluster.add(0, 2)) == (
        Outcome.REFUSED,
        "etcdserver: too many learner members in cluster",
    )
    assert failure_of(cluster.promote(0, learner.id)) == (
        Outcome.REFUSED,
        "etcdserver: can only promote a learner member which is in sync with leader",
    )
    # A learner that never started does not count: the single voter still commits.
    assert cluster.progress(0) is None
    cluster.start(1, [0, 1], state="existing")
    until(cluster, lambda: serves(cluster, 1))
    learner_health = health(cluster, 1)
    assert (learner_health.member_id, learner_health.learner, learner_health.is_serving_voter) == (
        learner.id,
        True,
        False,
    )
    unsupported = Outcome.REFUSED, "etcdserver: rpc not supported for learner"
    assert failure_of(cluster.put(1, "no")) == unsupported
    assert failure_of(cluster.members(1, linearizable=False)) == unsupported
    until(cluster, lambda: cluster.get(1, "k19", serializable=True) == 21)
    until(cluster, lambda: cluster.promote(0, learner.id) is None)
    until(cluster, lambda: health(cluster, 1).is_serving_voter)
    assert failure_of(cluster.promote(0, learner.id)) == (
        Outcome.REFUSED,
        "etcdserver: can only promote a learner member",
    )
    names = {
        member.name: member.learner for member in members_of(cluster.members(1, linearizable=True))
    }
    assert names == {"m0": False, "m1": False}


def test_a_learner_keeps_reporting_a_dead_leader(cluster: Cluster) -> None:
    """A learner never campaigns, so it never notices.  Its reported leader proves nothing."""
    bootstrap(cluster, 1)
    learner = cluster.add(0, 1)
    assert isinstance(learner, ListedMember)
    cluster.start(1, [0, 1], state="existing")
    until(cluster, lambda: serves(cluster, 1))
    cluster.kill(0)
    cluster.wait(1.0)
    assert health(cluster, 1).leader != ""


NOT_FOUND = Outcome.REFUSED, "etcdserver: member not found"


def remove_member(cluster: Cluster, via: int, member: str) -> None:
    """Remove `member` through member `via`, with retries: an election may drop the proposal."""

    def gone() -> bool:
        answer = cluster.remove(via, member)
        return answer is None or failure_of(answer) == NOT_FOUND

    until(cluster, gone)


def add_learner(cluster: Cluster, via: int, number: int) -> None:
    """Add a learner through member `via`, with retries: raft may drop a proposal."""

    def added() -> bool:
        if any(member.learner for member in members_of(cluster.members(via, linearizable=False))):
            return True
        answer = cluster.add(via, number)
        assert isinstance(answer, ListedMember) or answer.outcome is Outcome.UNKNOWN, answer
        return False

    until(cluster, added)


def test_membership_changes_need_connected_voters_and_removed_members_cannot_rejoin(
    cluster: Cluster,
) -> None:
    """etcd changes its members only if enough voters have been connected for HEALTHY_AFTER seconds.

    The cluster shrinks from five.  `add(a, b)` asks member a to add member b as a learner.
    """
    began = time.monotonic()
    bootstrap(cluster, 5)
    unhealthy = Outcome.REFUSED, "etcdserver: unhealthy cluster"
    answer = cluster.add(0, 5)
    if time.monotonic() - began < HEALTHY_AFTER - 1.0:
        assert failure_of(answer) == unhealthy, "not connected for long enough"
    elif isinstance(answer, ListedMember):  # A busy machine took so long.
        remove_member(cluster, 0, answer.id)
    cluster.wait(HEALTHY_AFTER)
    assert failure_of(cluster.remove(0, "00000000000000ff")) == NOT_FOUND
    taken = Outcome.REFUSED, "etcdserver: Peer URLs already exists"
    # Retry, because on a busy machine an election sometimes drops a proposal.
    until(cluster, lambda: failure_of(cluster.add(0, 1)) == taken)
    leader = leader_of(cluster, range(5))
    dead, removed, dead_too, last = ((leader + n) % 5 for n in range(1, 5))
    ids = [health(cluster, number).member_id for number in range(5)]

    # One of five is dead: before 3.5.30 every add is refused while any voter is unreachable.
    cluster.kill(dead)
    cluster.wait(NOTICED_AFTER)
    answer = cluster.add(leader, 5)
    if cluster.version.startswith("3.4"):
        assert failure_of(answer) == unhealthy
    else:
        assert isinstance(answer, ListedMember)
        remove_member(cluster, leader, answer.id)
    remove_member(cluster, leader, ids[dead])

    # One of four is removed while it runs, and exits.
    remove_member(cluster, leader, ids[removed])
    assert wait_for_exit(cluster, removed) == 0
    assert cluster.logged(removed, "the member has been permanently removed from the cluster")
    assert failure_of(cluster.remove(leader, ids[removed])) == NOT_FOUND
    cluster.start(removed, range(5))
    assert wait_for_exit(cluster, removed) in (
        (0,) if cluster.version.startswith("3.4") else (0, 1)
    )
    cluster.wipe(removed)
    cluster.start(removed, range(5), state="existing")
    assert wait_for_exit(cluster, removed) == 1
    assert cluster.logged(removed, "member count is unequal")

    # One of three is dead: no version adds, because three of the four would have to be connected.
    cluster.kill(dead_too)
    cluster.wait(NOTICED_AFTER)
    assert failure_of(cluster.add(leader, 6)) == unhealthy
    assert failure_of(cluster.remove(leader, ids[last])) == unhealthy
    remove_member(cluster, leader, ids[dead_too])
    add_learner(cluster, leader, 6)
    assert cluster.progress(leader) is None

    # Without quorum the refusal comes at once: the member that is asked looks at its own links.
    cluster.kill(last)
    until(cluster, lambda: health(cluster, leader).leader == "")
    assert failure_of(cluster.add(leader, 7)) == unhealthy


def test_member_killed_right_after_removing_its_only_peer_hangs_on_restart(
    cluster: Cluster,
) -> None:
    """One of two members is removed, and the other gets SIGKILL.

    The commit index reaches the disk only with the next entry.  Without one, the restarted member
    waits for the removed member for ever.
    """
    bootstrap(cluster, 2)
    cluster.wait(HEALTHY_AFTER)
    last = leader_of(cluster, range(2))
    assert cluster.remove(last, health(cluster, 1 - last).member_id) is None
    assert wait_for_exit(cluster, 1 - last) == 0
    cluster.kill(last)
    cluster.start(last)
    until(cluster, lambda: is_silent(cluster, last))
    assert is_silent(cluster, last)
