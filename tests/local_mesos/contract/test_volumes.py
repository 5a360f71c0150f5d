"""Reservations and persistent volumes work alike on the real, embedded and simulated Mesos."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from attrs import evolve

from etcdmesos.cluster.state.commands import DestroyVolumes, Launch, Teardown
from etcdmesos.cluster.state.events import OffersReceived
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import (
    Claim,
    Resource,
    as_reserved,
    as_volume,
    claim_of,
    take_scalar,
    volume_id,
    without_volume,
)
from etcdmesos.mesos.tasks import Task, TaskState
from tests.local_mesos.contract.stands import (
    EmbeddedStand,
    RealStand,
    Session,
    SimulatedStand,
    Stand,
)
from tests.support.real_mesos import needed

ROLE = "etcd"
CLAIM = Claim(framework_id="fw", cluster="c", member="etcd-1")
RESERVED_AMOUNTS = {"cpus": 0.1, "mem": 64.0, CLAIM.volume_id: 512.0}


STANDS: dict[str, Callable[[Path], Stand]] = {
    "real": lambda folder: RealStand(1, False, folder),
    "embedded": lambda folder: EmbeddedStand(1, False, folder),
    "simulated": lambda _: SimulatedStand(1, False),
}
REAL = pytest.param("real", marks=[pytest.mark.real, needed])


@pytest.fixture(params=[REAL, "embedded", "simulated"])
def stand(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Stand]:
    """Yield a Mesos with one agent."""
    started = STANDS[request.param](tmp_path)
    yield started
    started.close()


def subscribe(stand: Stand, role: str = ROLE) -> Session:
    session = stand.new_session(role=role)
    session.subscribe()
    return session


def task_on_volume(session: Session, offer: Offer, size: float = 512.0) -> Task:
    """Build a task whose launch reserves its resources and creates a volume."""
    wanted = (("cpus", 0.1), ("mem", 64.0), ("disk", 512.0))
    taken = [part for name, amount in wanted for part in take_scalar(offer.resources, name, amount)]
    cpus, memory, disk = as_reserved(taken, CLAIM, ROLE, "")
    volume = as_volume(evolve(disk, amount=size), CLAIM, "")
    return session.build_task(
        offer,
        "t1",
        "TASK_FINISHED",
        "exit:0",
        resources=(cpus, memory, volume),
        reserve=(cpus, memory, disk),
        create=(volume,),
    )


def reserved_amounts(offer: Offer) -> dict[str, float]:
    """Return the amounts of an offer's reserved resources, by volume ID or resource name."""
    return {
        volume_id(resource) or resource.name: resource.amount
        for resource in offer.resources
        if claim_of(resource)
    }


def wait_for_reservations(session: Session, wanted: dict[str, float]) -> Offer:
    """Wait for an offer whose reservations are exactly `wanted`."""
    event = session.wait_for_event(
        OffersReceived, lambda e: any(reserved_amounts(o) == wanted for o in e.offers)
    )
    return next(offer for offer in event.offers if reserved_amounts(offer) == wanted)


def finish_task_on_volume(stand: Stand) -> Session:
    """Run a task on a new volume until it finishes, and return its scheduler."""
    session = subscribe(stand)
    offer = session.wait_for_offer()
    session.submit_and_wait(Launch(offer_ids=(offer.id,), tasks=(task_on_volume(session, offer),)))
    session.acknowledge_until("t1", TaskState.FINISHED)
    return session


def test_a_volume_outlives_its_task_and_the_agents_daemon(stand: Stand) -> None:
    """One call reserves CPUs, memory and disk, creates a volume, and launches a task that finishes.

    The reservations and the volume (RESERVED_AMOUNTS) are offered again, also after agent 1
    restarts.
    """
    session = finish_task_on_volume(stand)
    wait_for_reservations(session, RESERVED_AMOUNTS)
    stand.restart(1)
    wait_for_reservations(session, RESERVED_AMOUNTS)


def test_after_teardown_a_volume_is_offered_only_within_its_role(stand: Stand) -> None:
    """A framework of the role `etcd` leaves a volume and reservations (RESERVED_AMOUNTS) behind.

    `successor` has that role too, so it can destroy the volume and unreserve the resources.
    """
    finish_task_on_volume(stand).submit_and_wait(Teardown())
    without_role = subscribe(stand, role="")
    assert reserved_amounts(without_role.wait_for_offer()) == {}
    successor = subscribe(stand)
    offer = wait_for_reservations(successor, RESERVED_AMOUNTS)
    (volume,) = (resource for resource in offer.resources if volume_id(resource))
    other_reservations = tuple(
        resource for resource in offer.resources if claim_of(resource) and not volume_id(resource)
    )
    to_unreserve: tuple[Resource, ...] = (*other_reservations, without_volume(volume))
    # A volume cannot be unreserved before it is destroyed.
    successor.submit_and_wait(DestroyVolumes(offer_ids=(offer.id,), volumes=(), reserved=(volume,)))
    offer = wait_for_reservations(successor, RESERVED_AMOUNTS)
    successor.submit_and_wait(
        DestroyVolumes(offer_ids=(offer.id,), volumes=(volume,), reserved=to_unreserve)
    )
    without_role.close()
    assert reserved_amounts(successor.wait_for_offer()) == {}


def test_an_oversized_volume_fails_its_task_and_leaves_the_reservation(stand: Stand) -> None:
    """The launch reserves 0.1 CPUs, 64 MB of memory and 512 MB of disk for a volume of 1024 MB."""
    session = subscribe(stand)
    offer = session.wait_for_offer()
    task = task_on_volume(session, offer, size=1024.0)
    session.submit_and_wait(Launch(offer_ids=(offer.id,), tasks=(task,)))
    # Only the real Mesos reports the result of each operation.
    message = session.wait_for_status("t1", TaskState.ERROR).message
    assert "refused to create" in message or "more than available" in message
    wait_for_reservations(session, {"cpus": 0.1, "mem": 64.0, "disk": 512.0})
