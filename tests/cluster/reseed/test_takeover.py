"""A scheduler that missed a reseed trusts the stored record, not its view of the old cluster.

The scheduler fails to claim an epoch, and another one takes over and reseeds.  When the first
returns, it must not overwrite the new cluster's member with the old one.
"""

from attrs import evolve

from etcdmesos.cluster.state.model import StoreLink
from etcdmesos.statemachine.step import RecordLoaded
from tests.cluster import make


def test_a_scheduler_taking_over_uses_the_stored_member_list() -> None:
    """This scheduler failed to claim epoch 2, and still has the `old` record in memory.

    Another scheduler has reseeded meanwhile, and stored `new`.  On loading that record, this one
    must keep the new member, and claim the next epoch.
    """
    member = make.member(1, "a", id="0a", etcd_version="3.5.30")
    old = make.record(member, size=1, epoch=2, sequence=1, served=True)
    seed = evolve(member, generation=2, id="0b")
    new = evolve(old, epoch=2, sequence=9, generation=2, cluster_id="c2", members=(seed,))
    model = make.CONTROLLER.start(make.settings(1))
    model = evolve(
        model,
        record=old,
        store=StoreLink(epoch_claim_failed=True),
        leadership=evolve(model.leadership, epoch=2),
    )
    step = make.CONTROLLER.step(model, RecordLoaded(record=new), 5.0)
    assert step.model.record.members == (seed,)
    assert step.model.record.epoch == 3
