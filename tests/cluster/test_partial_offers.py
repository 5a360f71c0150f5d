"""Mesos may offer a part of a member's reservation, such as what its last task has just freed."""

from collections.abc import Mapping

import pytest
from attrs import evolve
from hypothesis import given, seed, settings
from hypothesis import strategies as st

from etcdmesos.cluster.placement.places import restart_placement
from etcdmesos.cluster.state.commands import Launch
from etcdmesos.cluster.state.events import OffersReceived
from etcdmesos.mesos.resources import Resource, claim_of, merge_scalars, volume_id
from tests.cluster import make
from tests.cluster.stage import Stage
from tests.cluster.test_rollouts import resources_of

FLAGS = "role=etcd volume=512"
WHOLE = {"cpus": 1.0, "mem": 2048.0}
FREED_BY_A_READER = {"cpus": 0.15, "mem": 448.0}
REST = {"cpus": 0.85, "mem": 1600.0}
with_and_without_quorum = pytest.mark.parametrize("stopped", ["etcd-2", "etcd-2 etcd-3"])
with_and_without_size = pytest.mark.parametrize("size", [None, "", "cpus:nan;mem:-1;disk:1e99"])
"""The label with the reservation's size is as it was written, missing, or invalid."""


def after_failure(stopped: str, new_flags: str = "") -> Stage:
    """Return a cluster with volumes whose members `stopped` have failed."""
    stage = Stage()
    stage.play(f"given healthy {FLAGS}\nrunning etcd-1 etcd-2 etcd-3 sandbox=/1")
    stage.play(f"start {FLAGS} {new_flags}\nrecord stored\nsubscribed fw-1")
    stage.play("running etcd-1 etcd-2 etcd-3 reconciled\nstate\ntick 1")
    stage.play("etcd etcd-1 etcd-3" if stopped == "etcd-2" else "etcd etcd-1 leader=none")
    stage.play(f"failed {stopped}\ntick 1")
    return stage


def with_size_label(resource: Resource, size: str | None) -> Resource:
    """Return `resource` as Mesos offers it, with `size` as its label.  "" removes the label."""
    fields = resource.to_json()
    if size is not None:
        labels = fields["reservation"]["labels"]["labels"]
        labels = [label for label in labels if label["key"] != "etcd-mesos/size"]
        labels += [{"key": "etcd-mesos/size", "value": size}] if size else []
        fields["reservation"] = {**fields["reservation"], "labels": {"labels": labels}}
    return Resource.from_json(fields)


def reservation_part(
    stage: Stage, amounts: Mapping[str, float], size: str | None, *, with_volume: bool = True
) -> tuple[Resource, ...]:
    """Return `amounts` of the reservation of etcd-2, and optionally its disks and ports."""
    whole = merge_scalars(with_size_label(r, size) for r in resources_of(stage, "etcd-2-1"))
    return tuple(
        r if volume_id(r) else evolve(r, amount=amounts.get(r.name, r.amount))
        for r in whole
        if with_volume or r.name in amounts
    )


def offer(stage: Stage, offer_id: str, resources: tuple[Resource, ...]) -> None:
    stage.feed(OffersReceived(offers=(evolve(make.offer(offer_id, "b"), resources=resources),)))


def restarted_with(stage: Stage) -> dict[str, float] | None:
    """Return the CPUs and memory of the second task of etcd-2, or None if it has none."""
    launches = (command for command in stage.issued_commands if isinstance(command, Launch))
    if all(task.id != "etcd-2-2" for launch in launches for task in launch.tasks):
        return None
    resources = resources_of(stage, "etcd-2-2")
    return {name: round(sum(r.amount for r in resources if r.name == name), 3) for name in WHOLE}


@with_and_without_quorum
@with_and_without_size
def test_a_restart_waits_for_the_rest_of_the_reservation(stopped: str, size: str | None) -> None:
    stage = after_failure(stopped)
    offer(stage, "part", reservation_part(stage, FREED_BY_A_READER, size))
    stage.play("tick 3")
    assert restarted_with(stage) is None
    offer(stage, "rest", reservation_part(stage, REST, size, with_volume=False))
    assert restarted_with(stage) == WHOLE


@with_and_without_quorum
def test_a_part_of_a_reservation_with_a_known_size_is_never_enough(stopped: str) -> None:
    """Another framework of the role holds the rest.  The status names what is missing."""
    stage = after_failure(stopped)
    for number in range(4):
        offer(stage, f"part-{number}", reservation_part(stage, FREED_BY_A_READER, None))
        stage.play("tick 11")
    assert restarted_with(stage) is None
    assert stage.model.member_view("etcd-2").restart_shortage is not None


@with_and_without_quorum
@with_and_without_size
def test_a_reservation_below_the_flags_is_used_at_once(stopped: str, size: str | None) -> None:
    stage = after_failure(stopped, "cpus=2 memory=4096")
    offer(stage, "whole", reservation_part(stage, WHOLE, size))
    assert restarted_with(stage) == WHOLE


@with_and_without_quorum
@pytest.mark.parametrize("size", ["", "cpus:500;mem:1024000;disk:512000"])
def test_a_reservation_below_the_last_task_is_used_after_a_moment(stopped: str, size: str) -> None:
    """A rollout has given the member unreserved resources too, which other tasks have now taken."""
    smaller = {"cpus": 0.5, "mem": 1024.0}
    stage = after_failure(stopped)
    offer(stage, "whole", reservation_part(stage, smaller, size))
    stage.play("tick 5")
    assert restarted_with(stage) == smaller


def amounts_up_to(most: float, *edges: float) -> st.SearchStrategy[float]:
    return st.sampled_from([0.0, 0.001, most, *edges]) | st.integers(0, round(most * 1000)).map(
        lambda thousandths: thousandths / 1000
    )


CPUS = amounts_up_to(1.0, 0.05, 0.099, 0.1, 0.101, 0.15, 0.9)
MEMORY = amounts_up_to(2048.0, 63.999, 64.0, 64.001, 448.0, 1984.0)
AMOUNTS = st.fixed_dictionaries({"cpus": CPUS, "mem": MEMORY, "disk": amounts_up_to(512.0)})


@seed(9500970)
@settings(max_examples=60, deadline=None)
@given(
    stopped=st.sampled_from(["etcd-2", "etcd-2 etcd-3"]),
    size=st.sampled_from([None, ""]),
    offers=st.lists(st.tuples(AMOUNTS, AMOUNTS, st.sampled_from([0.1, 6, 11])), max_size=3),
)
def test_no_small_offer_raises_or_shrinks_a_member_with_a_known_reservation(
    stopped: str, size: str | None, offers: list[tuple[dict[str, float], dict[str, float], float]]
) -> None:
    """Each offer has a part of the reservation and some unreserved resources.  Time then passes."""
    stage = after_failure(stopped)
    for number, (reserved, spare, seconds) in enumerate(offers):
        unreserved = (Resource(name=n, amount=a, tags={"role": "*"}) for n, a in spare.items())
        part = reservation_part(stage, reserved, size, with_volume=not stage.model.offers)
        offer(stage, f"offer-{number}", (*part, *unreserved))
        stage.play(f"tick {seconds}")
    assert size == "" or restarted_with(stage) in (None, WHOLE)


@seed(9500970)
@settings(max_examples=300, deadline=None)
@given(reserved=AMOUNTS, cpus=CPUS, memory=MEMORY, size=st.sampled_from([None, ""]))
def test_a_restart_takes_only_what_is_offered_whatever_the_member_had_before(
    failed: Stage, reserved: dict[str, float], cpus: float, memory: float, size: str | None
) -> None:
    """`cpus` and `memory` are from a saved launch config, and may not even fit an executor."""
    record = failed.model.record
    resources = reservation_part(failed, reserved, size)
    place = restart_placement(
        [evolve(make.offer("part", "b"), resources=resources)],
        record.member("etcd-2"),
        evolve(failed.model.settings, cpus=cpus, memory=memory),
        record.claim_of("etcd-2"),
    )
    taken = () if place is None else (*place.resources, *place.executor_resources)
    assert all(claim_of(resource) == record.claim_of("etcd-2") for resource in taken)
    for name, amount in reserved.items():
        assert round(sum(r.amount for r in taken if r.name == name), 3) <= amount


@pytest.fixture(scope="module")
def failed() -> Stage:
    return after_failure("etcd-2 etcd-3")
