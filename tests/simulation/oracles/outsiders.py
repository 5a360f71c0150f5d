"""Passing and failing traces for the oracles on external members."""

from attrs import evolve

from etcdmesos.cluster.state.migration import ExternalUrls, Move, MoveStage
from etcdmesos.cluster.state.record import (
    BY_OPERATOR,
    ChangeKind,
    Member,
    MembershipChange,
    Role,
    Step,
)
from etcdmesos.simulation import facts as f
from tests.simulation.oracles import make
from tests.simulation.oracles.reseedings import SEEDING


def external_member(number: int) -> Member:
    member = make.member(number, id=f"id-{number}", tasks=(), agent_id="")
    urls = (f"http://m{number}:2380",)
    return evolve(
        member, external_urls=ExternalUrls(peer_urls=urls, client_url=f"http://m{number}:2379")
    )


def external_learner(number: int) -> Member:
    """Return an external learner that the scheduler has not seen running."""
    learner = make.learner(number, step=Step.LAUNCHING, agent_id="")
    return evolve(learner, external_urls=ExternalUrls(peer_urls=(f"http://m{number}:2380",)))


def moving(*members: Member, stage: MoveStage = MoveStage.IN) -> f.Stored:
    """Return the save of a migrating cluster's record, in which etcd-3 is being removed."""
    change = MembershipChange(
        kind=ChangeKind.REMOVE, member="etcd-3", id="id-3", generation=1, planned=True
    )
    move = Move(stage=stage, began=1.0)
    return make.stored(evolve(make.SERVED, members=members, move=move, change=change))


ONE, TWO = make.member(1), make.member(2)
ADDED = make.member(4, role=Role.LEARNER, step=Step.ADDING, tasks=())
REMOVE = make.sent(make.remove(3))

CASES: dict[str, tuple[tuple[f.Fact, ...], tuple[f.Fact, ...], str]] = {
    "nothing_is_seeded_beside_outsiders": (
        (make.stored(evolve(make.SERVED, reseed=SEEDING)),),
        (make.stored(evolve(make.SERVED, members=(ONE, TWO, external_member(3)), reseed=SEEDING)),),
        "etcd-3 is chosen as the seed member, but etcd-3 may serve the old cluster",
    ),
    "the_last_outsider_stays": (
        (
            *(moving(ONE, TWO, external_member(3), stage=MoveStage.FINISHING), REMOVE),
            *(moving(ONE, TWO, evolve(external_member(3), replace_reason=BY_OPERATOR)), REMOVE),
        ),
        (moving(ONE, TWO, external_member(3)), REMOVE),
        "etcd-3, the last external member, is removed without confirmation",
    ),
    "outsiders_are_exchanged_one_by_one": (
        (moving(ONE, TWO, external_member(3)), moving(ONE, TWO, external_member(3), ADDED)),
        (
            moving(ONE, TWO, external_member(3), external_member(5)),
            moving(ONE, TWO, external_member(3), external_member(5), ADDED),
        ),
        "etcd-4 is added to 4 voters, but the cluster size is 3",
    ),
}
