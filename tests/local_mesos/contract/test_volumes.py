"""Reservations and persistent volumes: both stand-ins have them as the real Mesos does."""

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
    """A task for which all is reserved, with a volume that is to be made."""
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
    """What an offer has that is reserved; a volume by its id."""
    return {volume_id(one) or one.name: one.amount for one in offer.resources if claim_of(one)}


def next_with(session: Session, wanted: dict[str, float]) -> Offer:
    """The next offer with just that reserved."""
    event = session.wait(OffersReceived, lambda e: any(kept(o) == wanted for o in e.offers))
    return next(offer for offer in event.offers if kept(offer) == wanted)


def finished(stand: Stand) -> Session:
    """Who has had a task on a volume."""
    session = subscribed(stand)
    offer = session.offer()
    session.do(Launch(offer_ids=(offer.id,), tasks=(on_volume(session, offer),)))
    session.acknowledge("t1", TaskState.FINISHED)
    return session


def test_a_volume_outlives_its_task_and_the_agents_daemon(stand: Stand) -> None:
    """Reserved, made and used by one call.  What was reserved is offered again with it."""
    session = finished(stand)
    next_with(session, KEPT)
    stand.restart(1)
    next_with(session, KEPT)


def test_others_of_the_role_have_it_when_its_framework_is_gone(stand: Stand) -> None:
    """They can destroy it and give back what was reserved; those of other roles never see it."""
    finished(stand).do(Teardown())
    everybody = subscribed(stand, role="")
    assert kept(everybody.offer()) == {}
    heir = subscribed(stand)
    offer = next_with(heir, KEPT)
    (volume,) = (one for one in offer.resources if volume_id(one))
    rest = tuple(one for one in offer.resources if claim_of(one) and not volume_id(one))
    left: tuple[Resource, ...] = (*rest, without_volume(volume))
    # Not in the wrong order: a volume can't be given back before it is destroyed.
    heir.do(DestroyVolumes(offer_ids=(offer.id,), volumes=(), reserved=(volume,)))
    offer = next_with(heir, KEPT)
    heir.do(DestroyVolumes(offer_ids=(offer.id,), volumes=(volume,), reserved=left))
    everybody.close()
    assert kept(heir.offer()) == {}


def test_what_was_not_made_has_no_tasks(stand: Stand) -> None:
    """Of a volume that is larger than its disk the task on it is refused; what was reserved before
    that stays so."""
    session = subscribed(stand)
    offer = session.offer()
    task = on_volume(session, offer, size=1024.0)
    session.do(Launch(offer_ids=(offer.id,), tasks=(task,)))
    # Only the real one has a word for each operation.
    said = session.status("t1", TaskState.ERROR).message
    assert "refused to create" in said or "more than available" in said
    next_with(session, {"cpus": 0.1, "mem": 64.0, "disk": 512.0})
