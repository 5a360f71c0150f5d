"""What the real cores make of the worst moments to lose a quorum in."""

from __future__ import annotations

from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.status.why import reasons
from etcdmesos.simulation.schedule import settle
from tests.simulation.scenarios.worst_moments import (
    AHEAD,
    a_removal_is_in_flight,
    a_restart_would_cost_the_quorum,
    a_rollout_is_undone,
    a_rollout_was_undone,
    a_stranger_votes,
    by_name,
    cpus,
    durable,
    etcd_refuses_to_say_anything,
    one_is_behind,
    phase,
    reach,
)


def test_the_one_that_has_more_is_the_seed() -> None:
    world = one_is_behind()
    settle(world)
    assert [one.member for one in durable(world).reseeds] == [AHEAD]
    assert phase(world) == "healthy"


def test_a_removal_in_flight_may_leave_a_quorum_to_those_out_of_reach() -> None:
    """They are waited for until Mesos has given them up, and it is said that they may serve."""
    world = a_removal_is_in_flight()
    assert [(one.member, one.proven) for one in durable(world).reseeds] == [("etcd-5", False)]
    settle(world)
    assert phase(world) == "healthy"


def test_a_stranger_is_never_given_up() -> None:
    """Mesos knows nothing of a voter that somebody else added: the operator is waited for."""
    world = a_stranger_votes()
    assert durable(world).reseeds == ()
    model = world.scheduler.model
    assert model is not None
    assert Code.MESOS_STILL_VOUCHES in [one.code for one in reasons(model, world.scheduler.now)]
    settle(world)
    assert phase(world) == "healthy"
    assert durable(world).reseeds == ()


def test_a_cluster_that_refuses_to_say_how_it_is_serves_on() -> None:
    """A refusal is an answer: nobody is stopped, and nobody replaced."""
    world = etcd_refuses_to_say_anything()
    settle(world)
    assert phase(world) == "healthy"
    assert durable(world).generation == 1
    assert durable(world).next_member == 6


def test_who_is_to_restart_waits_until_the_others_are_a_quorum() -> None:
    """Then it goes on from its data."""
    world = a_restart_would_cost_the_quorum()
    assert len(by_name(world)) == 3
    settle(world)
    world.run(10.0)  # its clients are drained first
    settle(world)
    assert phase(world) == "healthy"
    last = durable(world).members[-1]
    assert [one.id for one in last.tasks] == [f"{AHEAD}-2"]


def test_who_ends_while_a_rollout_is_undone_gets_what_all_had() -> None:
    """So the way back has an end."""
    world = a_rollout_is_undone()
    reach(world, lambda: cpus(world) == [1.0] * 5)
    settle(world)
    assert phase(world) == "healthy"


def test_who_ends_after_a_rollout_was_undone_gets_what_all_have() -> None:
    """The flags still say what was given up."""
    world = a_rollout_was_undone()
    settle(world)
    assert phase(world) == "healthy"
    assert cpus(world) == [1.0] * 5
