"""A reseed has the same result if the scheduler crashes at any save and another takes over.

No loss of messages lets a second cluster serve once the reseed is marked as proven.
"""

from collections.abc import Callable
from functools import partial

import pytest
from hypothesis import given
from hypothesis import strategies as st

from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.state.settings import ReseedPolicy
from tests.cluster import make
from tests.cluster.crash_world import Crash
from tests.cluster.reseed.survivors import ReseedWorld, Survivor

FAST = {
    "reseed_policy": ReseedPolicy.TIMEOUT,  # it also reseeds beside unreachable members
    "reseed_timeout": 30.0,
    "seed_limit": 20.0,
    "measure_limit": 10.0,
    "reseed_again": 5.0,
    "reseed_again_most": 20.0,
}
GIVE_UP_STEPS = 500
"""The number of steps after which a test concludes that no reseed will happen."""


def cluster_without_quorum(
    survivors: dict[int, int],
    dead: tuple[int, ...],
    unreachable: tuple[int, ...] = (),
    **changes: object,
) -> ReseedWorld:
    """Return a cluster without quorum.  `survivors` maps member numbers to commit indexes."""
    members = {n: make.member(n, f"agent-{n}") for n in (*survivors, *dead, *unreachable)}
    return ReseedWorld(
        survivors={
            members[n].name: Survivor(member=members[n], index=index)
            for n, index in survivors.items()
        },
        dead=tuple(members[n] for n in dead),
        unreachable=tuple(members[n] for n in unreachable),
        settings=make.settings(len(members), **{**FAST, **changes}),
    )


def is_reseeded(model: Model) -> bool:
    return bool(model.record.reseeds)


def outcome(record: Record) -> tuple[object, ...]:
    """Return the results that no crash may change.  Retries do change the generation."""
    last = record.reseeds[-1]
    return (
        [(m.name, m.id, m.role, m.step) for m in record.members],
        last.member,
        last.revision,
        last.proven_stopped,
        record.reseed,
        record.change,
    )


def test_a_reseed_uses_the_survivor_with_the_highest_commit_index() -> None:
    """Three of five members are dead.

    etcd-4 has the commit index 10, and etcd-5 has 12.  If etcd-5 does not respond, its snapshot is
    made from a copy of its data (COPYING).
    """
    for responds in (True, False):
        world = cluster_without_quorum({4: 10, 5: 12}, dead=(1, 2, 3))
        world.survivors["etcd-5"].responds = responds
        assert world.run_until(is_reseeded)
        stages = {r.reseed.stage for r in world.records if r.reseed is not None}
        assert (ReseedStage.COPYING in stages) == (not responds)
        assert world.model.record.reseeds[-1].member == "etcd-5"
        assert [m.name for m in world.model.record.members] == ["etcd-5"]


def test_a_reseed_has_the_same_result_if_the_scheduler_crashes_at_any_state_write() -> None:
    """Each scenario runs once without a crash, and then with a crash at each save of the record.

    That save may or may not have been stored.  `{4: 10}` means that etcd-4 survives with the commit
    index 10.  The outcome is the members, the seed and its revision.
    """
    scenarios: tuple[Callable[[], ReseedWorld], ...] = (
        lambda: cluster_without_quorum({4: 10, 5: 12}, dead=(1, 2, 3)),
        lambda: cluster_without_quorum({1: 10}, dead=(), unreachable=(2, 3)),
        lambda: cluster_without_quorum({1: 10, 2: 20}, dead=(3,), unreachable=(4, 5)),
        lambda: _with_a_bad_disk(cluster_without_quorum({4: 12, 5: 12}, dead=(1, 2, 3))),
    )
    for new_world in scenarios:
        uninterrupted = new_world()
        assert uninterrupted.run_until(is_reseeded)
        stages = {r.reseed.stage for r in uninterrupted.records if r.reseed is not None}
        assert {ReseedStage.MEASURING, ReseedStage.HOLDING, ReseedStage.SEEDING} <= stages
        for saves in range(1, len(uninterrupted.records) + 1):
            for stored in (True, False):
                world = new_world()
                world.crash = Crash(saves=saves, stored=stored)
                assert world.run_until(partial(_taken_over_and_reseeded, world)), (
                    f"crash at save {saves}, {'stored' if stored else 'lost'}: "
                    f"{world.model.phase}, {world.model.record.reseed}"
                )
                assert outcome(world.model.record) == outcome(uninterrupted.model.record)


def _taken_over_and_reseeded(world: ReseedWorld, model: Model) -> bool:
    return world.crash is None and is_reseeded(model)


def _with_a_bad_disk(world: ReseedWorld) -> ReseedWorld:
    world.survivors["etcd-4"].bad_disk = True
    return world


def test_a_reseed_tries_the_next_survivor_if_the_first_has_a_bad_disk() -> None:
    """The survivors etcd-4 and etcd-5 both have the commit index 12, and etcd-4 has a bad disk.

    Each attempt uses a new generation: 2 for the failed one, and 3 for the second.
    """
    world = _with_a_bad_disk(cluster_without_quorum({4: 12, 5: 12}, dead=(1, 2, 3)))
    assert world.run_until(is_reseeded)
    assert world.model.record.reseeds[-1].member == "etcd-5"
    assert world.model.record.generation == 3


def test_a_reseed_retries_the_newest_survivor_instead_of_using_one_with_older_data() -> None:
    """The survivor etcd-4 has revision 12 and a bad disk, and etcd-5 has only revision 10.

    The failure message explains how the operator can accept the loss.
    """
    world = _with_a_bad_disk(cluster_without_quorum({4: 12, 5: 10}, dead=(1, 2, 3)))
    assert world.run_until(lambda model: model.record.reseed_failures == 2)
    assert not is_reseeded(world.model)
    assert "etcd-4 has revision 12" in world.model.record.last_reseed_failure
    assert "reseed -member" in world.model.record.last_reseed_failure


@given(st.data())
@pytest.mark.ci
def test_a_reseed_under_random_faults_never_lets_two_clusters_serve(data: st.DataObject) -> None:
    """Vary the size, the members' fates, lost messages and scheduler crashes.

    While it runs, the simulated world itself asserts that at most one cluster can serve.  The
    assertions here add that the reseed finishes, with the newest data, if a survivor is usable.
    """
    size = data.draw(st.sampled_from([1, 3, 5, 7]), label="size")
    numbers = list(range(1, size + 1))
    fate = data.draw(
        st.lists(st.sampled_from(["alive", "dead", "unreachable"]), min_size=size, max_size=size),
        label="fate",
    )
    living = [n for n, f in zip(numbers, fate, strict=True) if f == "alive"]
    alive = {n: data.draw(st.integers(1, 5)) for n in living}
    world = cluster_without_quorum(
        alive,
        dead=tuple(n for n, f in zip(numbers, fate, strict=True) if f == "dead"),
        unreachable=tuple(n for n, f in zip(numbers, fate, strict=True) if f == "unreachable"),
    )
    for survivor in world.survivors.values():
        survivor.bad_disk = data.draw(st.integers(0, 5)) == 0
        survivor.loses_commands = data.draw(st.integers(0, 7)) == 0
        survivor.responds = data.draw(st.integers(0, 3)) > 0
    best_first = sorted(world.survivors.values(), key=lambda survivor: -survivor.index)
    obeying = [survivor for survivor in best_first if not survivor.loses_commands]
    usable = [
        survivor
        for survivor in obeying
        if not survivor.bad_disk and survivor.index == obeying[0].index
    ]
    lost = data.draw(st.lists(st.booleans(), max_size=30), label="lost")
    losses = iter(lost)
    world.loses_next_message = lambda: next(losses, False)
    if data.draw(st.booleans()):
        world.crash = Crash(saves=data.draw(st.integers(1, 12)), stored=data.draw(st.booleans()))
    if any(lost) and len(usable) < len(best_first):
        world.run_until(is_reseeded, GIVE_UP_STEPS)  # the usable survivors may have been killed
    elif alive and usable:
        assert world.run_until(is_reseeded), f"{world.model.phase}: {world.model.record.reseed}"
        # A survivor that receives no command for a long time is killed, and is no candidate.
        assert world.model.record.reseeds[-1].revision == usable[0].index
    else:
        assert not world.run_until(is_reseeded, GIVE_UP_STEPS)


def test_no_automatic_reseed_starts_if_the_schedulers_settings_forbid_it() -> None:
    """Only etcd-1 survives, and the test runs far beyond the reseed timeout of 30 s.

    The policy `proven` waits because the two unreachable members may be a quorum.
    auto_reseed=False waits although both other members are dead.
    """
    for world in (
        cluster_without_quorum(
            {1: 10}, dead=(), unreachable=(2, 3), reseed_policy=ReseedPolicy.PROVEN
        ),
        cluster_without_quorum({1: 10}, dead=(2, 3), auto_reseed=False),
    ):
        assert not world.run_until(lambda model: model.record.reseed is not None, GIVE_UP_STEPS * 3)
        assert world.now > 100
        assert world.stored.reseed is None
