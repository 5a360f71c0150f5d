"""Planted bugs that destroy the last copy of the data, or give advice that does not work."""

from etcdmesos.cluster.membership import new_agents
from etcdmesos.cluster.placement import disks
from etcdmesos.cluster.queries import health
from etcdmesos.cluster.replies import refuse
from etcdmesos.cluster.requests.reseed import handle_reseed
from etcdmesos.cluster.safety import acts, leftovers
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.simulation.options import Cores
from tests.simulation.planted.registry import (
    planted,
    scheduler_with,
    with_patched_module,
    with_safety_rules,
)


@planted("following_the_advice_works")
def refuses_the_advised_reseed() -> Cores:
    """Plant a bug: -auto-reseed=false also blocks the `reseed` that the status asks for."""

    def handle(context: Context) -> Context:
        return handle_reseed(context) if context.model.settings.auto_reseed else refuse(context)

    return scheduler_with(actions={"handle_reseed": handle})


@planted("last_copies_are_kept", "it_ends_well")
def drops_former_members_while_down() -> Cores:
    """Plant a bug: a former member's data is deleted because the seed once had its writes, even if
    no cluster serves them now."""

    def may_drop(model: Model, act: acts.DropLeftover, now: float) -> acts.Verdict:
        seed_had_all = 0 < act.leftover.revision <= act.leftover.shared_revision
        return acts.Granted() if seed_had_all else leftovers.may_drop(model, act, now)

    cores = with_safety_rules({acts.DropLeftover: may_drop})
    return with_patched_module(cores, health, serves_every_write=lambda *_: True)


@planted("last_copies_are_kept")
def overlooks_new_agent_ids() -> Cores:
    """Plant a bug: members whose agents have new IDs stay until Mesos deletes their sandboxes."""
    return with_patched_module(scheduler_with(), new_agents, has_new_agent=lambda *_: False)


@planted("neighbours_keep_their_disks")
def takes_the_first_free_disk() -> Cores:
    """Plant a bug: a forgotten volume is created again on any disk that fits."""
    return with_patched_module(
        scheduler_with(), disks, without_other_disks=lambda offered, _: offered
    )
