"""This planted bug mishandles machines that return with new addresses."""

from collections.abc import Sequence

from etcdmesos.cluster.placement import places
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.mesos.offers import Offer
from etcdmesos.simulation.options import Cores, real_cores
from tests.simulation.planted.registry import planted, with_patched_module


@planted("acknowledged_writes_are_kept")
def knows_machines_only_by_address() -> Cores:
    """Plant a bug: a machine with a new address counts as lost instead of being recognized, so the
    cluster recovers from older data although the newest is reachable."""

    def match_by_address(offers: Sequence[Offer], member: Member, _record: Record) -> list[Offer]:
        return [offer for offer in offers if offer.address == member.host]

    return with_patched_module(real_cores(), places, offers_of_members_machine=match_by_address)
