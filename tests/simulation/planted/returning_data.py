"""Planted bugs that ignore data which turns up again."""

from etcdmesos.cluster.queries import own_data
from etcdmesos.cluster.restore import stages
from etcdmesos.cluster.safety import acts, leftovers
from etcdmesos.cluster.safety.acts import Granted, Verdict
from etcdmesos.cluster.state.model import Model
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.simulation.options import Cores
from tests.simulation.planted.registry import (
    planted,
    scheduler_with,
    with_patched_module,
    with_safety_rules,
)


@planted("it_ends_well")
def looks_only_once() -> Cores:
    """Plant a bug: a member's data counts as gone forever once an executor fails to find it,
    although its disk may be mounted later."""
    return with_patched_module(scheduler_with(), own_data, data_may_reappear=lambda *_: False)


@planted("last_copies_are_kept")
def releases_the_declared_dead() -> Cores:
    """Plant a bug: when a member that the operator declared dead returns, its volume is destroyed
    without a check for writes that the cluster lacks."""

    def may_drop(model: Model, act: acts.DropLeftover, now: float) -> Verdict:
        declared_dead = act.leftover.task.final_state == TaskState.GONE_BY_OPERATOR.value
        return Granted() if declared_dead else leftovers.may_drop(model, act, now)

    return with_safety_rules({acts.DropLeftover: may_drop})


@planted("it_ends_well")
def cannot_cancel_a_restore() -> Cores:
    """Plant a bug: the scheduler ignores a request to cancel a restore, which then waits forever
    for disk space that returned members' volumes occupy."""
    return scheduler_with(actions={"handle_cancel_restore": lambda context: context})


@planted("it_ends_well")
def overlooks_the_volumes_of_a_lost_record() -> Cores:
    """Plant a bug: a restore overlooks the volumes from which a lost record could be rebuilt, and
    waits forever for the disk space that they occupy."""
    return with_patched_module(scheduler_with(), stages, earlier_claims=lambda *_: [])
