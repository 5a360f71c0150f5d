"""The real code handles the scenarios in `scenarios/quorum_risks.py`."""

from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.status.why import reasons
from etcdmesos.simulation.schedule import settle
from tests.simulation.scenarios.quorum_risks import (
    AHEAD,
    a_removal_is_in_progress,
    a_restart_would_cost_the_quorum,
    a_rollout_is_undone,
    a_rollout_was_undone,
    a_voter_is_added_by_hand,
    cpus,
    etcd_denies_all_probes,
    executors_by_member,
    one_survivor_lags,
    phase,
    run_until,
    saved_record,
)


def test_a_reseed_uses_the_survivor_with_the_most_writes() -> None:
    """Three of five members die.  One survivor has missed some writes, and the other is AHEAD."""
    world = one_survivor_lags()
    settle(world)
    assert [reseed.member for reseed in saved_record(world).reseeds] == [AHEAD]
    assert phase(world) == "healthy"


def test_a_reseed_during_a_member_removal_is_flagged_as_a_split_brain_risk() -> None:
    """One of four voters dies, and the scheduler never learns the result of its removal.

    Two others are then cut off, and may be a quorum.  So the reseed from etcd-5 cannot prove that
    they have stopped.
    """
    world = a_removal_is_in_progress()
    assert [(reseed.member, reseed.proven_stopped) for reseed in saved_record(world).reseeds] == [
        ("etcd-5", False)
    ]
    settle(world)
    assert phase(world) == "healthy"


def test_a_voter_that_was_added_by_hand_blocks_an_automatic_reseed() -> None:
    """The operator adds a fifth voter with etcdctl, and two members are cut off.

    The three might form a quorum.  Mesos can never report that voter as lost, so the scheduler
    keeps waiting.
    """
    world = a_voter_is_added_by_hand()
    assert saved_record(world).reseeds == ()
    model = world.scheduler.model
    assert model is not None
    assert Code.MESOS_STILL_VOUCHES in [
        reason.code for reason in reasons(model, world.scheduler.now)
    ]
    settle(world)
    assert phase(world) == "healthy"
    assert saved_record(world).reseeds == ()


def test_members_that_answer_probes_with_auth_errors_are_not_reseeded_or_replaced() -> None:
    """etcd denies all probes of five members for 400 s.

    A denial shows that a member is running.
    """
    world = etcd_denies_all_probes()
    settle(world)
    assert phase(world) == "healthy"
    assert saved_record(world).generation == 1  # no reseed
    assert saved_record(world).next_member == 6  # no member was added after etcd-5


def test_a_restart_waits_until_the_other_members_form_a_quorum() -> None:
    """Two of five members have no power when the operator requests a restart of the member
    AHEAD."""
    world = a_restart_would_cost_the_quorum()
    assert len(executors_by_member(world)) == 3  # AHEAD still runs
    settle(world)  # the power returns
    world.run(10.0)  # its clients are drained first
    settle(world)
    assert phase(world) == "healthy"
    last = saved_record(world).members[-1]
    assert [task.id for task in last.tasks] == [f"{AHEAD}-2"]  # the same member, in its second task


def test_undoing_a_rollout_completes_even_if_a_member_dies() -> None:
    """A rollout lowers the CPUs of five members from 1.

    The operator undoes it after the first member, and then another member dies.
    """
    world = a_rollout_is_undone()
    run_until(world, lambda: cpus(world) == [1.0] * 5)
    settle(world)
    assert phase(world) == "healthy"


def test_a_member_failure_does_not_reapply_an_undone_rollout() -> None:
    """A rollout from 1 to 0.9 CPUs was undone, and then one of five members dies.

    The flags still say 0.9, but the member must return with 1.
    """
    world = a_rollout_was_undone()
    settle(world)
    assert phase(world) == "healthy"
    assert cpus(world) == [1.0] * 5
