"""Reservations and persistent volumes work alike on the real, embedded and simulated Mesos."""

from __future__ import annotations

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
KEPT = {"cpus": 0.1, "mem": 64.0, CLAIM.volume_id: 512.0}


STANDS: dict[str, Callable[[Path], Stand]] = {
    "real": lambda folder: RealStand(1, False, folder),
    "embedded": lambda folder: EmbeddedStand(1, False, folder),
    "simulated": lambda _: SimulatedStand(1, False),
}
REAL = pytest.param("real", marks=[pytest.mark.real, needed])


@pytest.fixture(params=[REAL, "embedded", "simulated"])
def stand(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Stand]:
    """A Mesos with one agent."""
    one = STANDS[request.param](tmp_path)
    yield one
    one.close()


def subscribed(stand: Stand, role: str = ROLE) -> Session:
    session = stand.scheduler(role=role)
    session.subscribe()
    return session


def on_volume(session: Session, offer: Offer, size: float = 512.0) -> Task:
    """Build a task whose launch reserves its resources and creates a volume."""
    wanted = (("cpus", 0.1), ("mem", 64.0), ("disk", 512.0))
    taken = [part for name, amount in wanted for part in take_scalar(offer.resources, name, amount)]
    cpus, memory, disk = as_reserved(taken, CLAIM, ROLE, "")
    volume = as_volume(evolve(disk, amount=size), CLAIM, "")
    return session.task(
        offer,
        "t1",
        "TASK_FINISHED",
        "exit:0",
        resources=(cpus, memory, volume),
        reserve=(cpus, memory, disk),
        create=(volume,),
    )


def kept(offer: Offer) -> dict[str, float]:
    """Return the amounts of an offer's reserved resources, by volume ID or resource name."""
    return {volume_id(one) or one.name: one.amount for one in offer.resources if claim_of(one)}


def next_with(session: Session, wanted: dict[str, float]) -> Offer:
    """Wait for an offer whose reservations are exactly `wanted`."""
    event = session.wait(OffersReceived, lambda e: any(kept(o) == wanted for o in e.offers))
    return next(offer for offer in event.offers if kept(offer) == wanted)


def finished(stand: Stand) -> Session:
    """Run a task on a new volume until it finishes, and return its scheduler."""
    session = subscribed(stand)
    offer = session.offer()
    session.do(Launch(offer_ids=(offer.id,), tasks=(on_volume(session, offer),)))
    session.acknowledge("t1", TaskState.FINISHED)
    return session


def test_a_volume_outlives_its_task_and_the_agents_daemon(stand: Stand) -> None:
    """One call reserves, creates and launches.  The reservations are offered with the volume."""
    session = finished(stand)
    next_with(session, KEPT)
    stand.restart(1)
    next_with(session, KEPT)


def test_after_teardown_a_volume_is_offered_only_within_its_role(stand: Stand) -> None:
    """Another framework of the role can destroy the volume and unreserve the resources."""
    finished(stand).do(Teardown())
    everybody = subscribed(stand, role="")
    assert kept(everybody.offer()) == {}
    heir = subscribed(stand)
    offer = next_with(heir, KEPT)
    (volume,) = (one for one in offer.resources if volume_id(one))
    rest = tuple(one for one in offer.resources if claim_of(one) and not volume_id(one))
    left: tuple[Resource, ...] = (*rest, without_volume(volume))
    # A volume cannot be unreserved before it is destroyed.
    heir.do(DestroyVolumes(offer_ids=(offer.id,), volumes=(), reserved=(volume,)))
    offer = next_with(heir, KEPT)
    heir.do(DestroyVolumes(offer_ids=(offer.id,), volumes=(volume,), reserved=left))
    everybody.close()
    assert kept(heir.offer()) == {}


def test_an_oversized_volume_fails_its_task_and_leaves_the_reservation(stand: Stand) -> None:
    session = subscribed(stand)
    offer = session.offer()
    task = on_volume(session, offer, size=1024.0)
    session.do(Launch(offer_ids=(offer.id,), tasks=(task,)))
    # Only the real Mesos reports the result of each operation.
    said = session.status("t1", TaskState.ERROR).message
    assert "refused to create" in said or "more than available" in said
    next_with(session, {"cpus": 0.1, "mem": 64.0, "disk": 512.0})
