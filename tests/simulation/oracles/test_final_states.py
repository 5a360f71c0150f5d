"""Tests of the final states that the oracle `it_ends_well` accepts and rejects."""

from attrs import evolve

from etcdmesos.cluster.state.migration import ExternalUrls, Move, MoveStage
from etcdmesos.mesos.tasks import TaskState, TaskStatus
from tests.simulation.oracles import make

DEAD = TaskStatus(task_id="etcd-1-1", state=TaskState.FAILED, agent_id="agent-1")


def test_a_healthy_cluster_must_not_end_with_an_extra_member_in_etcds_list() -> None:
    """The oracle `it_ends_well` judges the final state, here of a record with three members.

    `voters` and `listed` count etcd's own member list, and "" means no violation.
    """
    assert make.violation_of("it_ends_well", make.settled(voters=3, listed=3)) == ""
    message = make.violation_of("it_ends_well", make.settled(voters=3, listed=4))
    assert "etcd lists 3 voters, 4 members" in message


def test_a_cluster_that_kept_its_quorum_must_end_healthy() -> None:
    """Two of three members' tasks are alive at the end of the run, so a repair was possible."""
    alive = frozenset({"etcd-2-1", "etcd-3-1"})
    message = make.violation_of(
        "it_ends_well", make.settled(phase="degraded", alive=alive, voters=3)
    )
    assert "a majority of the 3 voters is left" in message


def test_a_simulation_may_end_with_the_cluster_down_if_all_members_died() -> None:
    """All three tasks have failed, and the scheduler's phase is "lost".  "" means no violation."""
    dead = {t: evolve(DEAD, task_id=t) for m in make.SERVED.members for t in [m.tasks[0].id]}
    lost = make.model(make.SERVED, "lost", tasks=dead)
    assert (
        make.violation_of(
            "it_ends_well", make.settled(alive=frozenset(), model=lost, lost_majority=True)
        )
        == ""
    )


def test_the_final_status_must_report_a_dead_member_as_lost() -> None:
    """The task of etcd-1 is not alive, but the scheduler's model does not know that.

    `lost_majority` and `sound=False` excuse the missing repair, so only the wrong status is left to
    object to.
    """
    degraded = make.settled(
        phase="degraded",
        alive=frozenset({"etcd-2-1", "etcd-3-1"}),
        lost_majority=True,
        sound=False,
    )
    assert "does not say that etcd-1 is lost" in make.violation_of("it_ends_well", degraded)


def test_oracle_rejects_a_cluster_left_without_quorum_although_a_reseed_is_possible() -> None:
    """Only etcd-3 is alive.

    The wait has no excuse, because an operator is there to request a reseed.
    """
    waiting = make.settled(
        phase="degraded", alive=frozenset({"etcd-3-1"}), lost_majority=True, operator=True
    )
    assert "still degraded, although a survivor's data allows a reseed" in make.violation_of(
        "it_ends_well", waiting
    )


def test_a_migration_into_mesos_must_end_with_no_external_members() -> None:
    """One of three members is still external at the end of the run.

    That is valid while the cluster moves in or out, but not after the operator has asked to finish
    the move.
    """

    def violation_at(stage: MoveStage) -> str:
        first, *others = make.SERVED.members
        external = evolve(first, external_urls=ExternalUrls(peer_urls=("http://a:2380",)), tasks=())
        move = Move(stage=stage, began=0.0)
        record = evolve(make.SERVED, members=(external, *others), move=move)
        return make.violation_of("it_ends_well", make.settled(model=make.model(record, "healthy")))

    assert violation_at(MoveStage.IN) == violation_at(MoveStage.OUT) == ""
    assert "1 external members remain" in violation_at(MoveStage.FINISHING)
