"""Planted bugs that destroy the last copy of the data, or give advice that does not work."""

from __future__ import annotations

from etcdmesos.cluster.queries import health
from etcdmesos.cluster.replies import refuse
from etcdmesos.cluster.requests.reseed import handle_reseed
from etcdmesos.cluster.state.model import Context
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.planted.registry import planted, scheduler_with, with_patched_module


@planted("following_the_advice_works")
def refuses_the_advised_reseed() -> Cores:
    """Plant a bug: -auto-reseed=false also blocks the `reseed` that the status asks for."""

    def handle(context: Context) -> Context:
        return handle_reseed(context) if context.model.settings.auto_reseed else refuse(context)

    return scheduler_with(actions={"handle_reseed": handle})


@planted("last_copies_are_kept")
def drops_former_members_while_down() -> Cores:
    """Plant a bug: a former member's data is deleted because the seed once had its writes, even if
    no cluster serves them now."""
    return with_patched_module(scheduler_with(), health, serves_every_write=lambda *_: True)
