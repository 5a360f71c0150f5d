"""Planted bugs that discard the newest copy of the data, or block its recovery."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.operator_tasks import SKIPPED_GENERATIONS
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety import acts, copies
from etcdmesos.cluster.safety.acts import Granted, Verdict, Wait
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Origin, Record
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.planted.registry import (
    gate_with,
    letting_out,
    planted,
    replacing,
    rule_for,
)
from etcdmesos.statemachine.step import Step

KEPT, MAJORITY = "acknowledged_writes_are_kept", "intact_majorities_are_kept"
NEVER = 1e9
"""Seconds."""


@planted(KEPT)
def trusts_an_old_record() -> Cores:
    """Every task that is not in the record counts as a stray, even if it is newer than the record.
    After ZooKeeper is restored from a backup, serving members are killed."""
    real = rule_for(acts.StopTask)

    def stop(model: Model, act: acts.StopTask, now: float) -> Verdict:
        return Granted() if model.record.owner(act.task_id) is None else real(model, act, now)

    return replacing(gate_with({acts.StopTask: stop}), copies, is_newer=lambda *_: False)


@planted(KEPT)
def discards_a_seed_that_serves() -> Cores:
    """A seed member's timeout runs while no scheduler can observe it.  The member is then discarded
    with the writes that it has accepted."""
    cores = gate_with({acts.DiscardSeed: lambda *_: Granted()}, stop_timers=lambda context: context)
    return evolve(cores, start=lambda settings: cores.start(evolve(settings, watch_gap=NEVER)))


@planted(KEPT, MAJORITY)
def forgets_where_the_data_is() -> Cores:
    """A rebuilt record never learns the members' sandboxes.  After a power cut, an older backup is
    restored although their data exists."""

    def forget(step: Step[Model, Record]) -> Step[Model, Record]:
        record = step.model.record
        if record.generation <= SKIPPED_GENERATIONS or not any(m.sandbox for m in record.members):
            return step
        record = evolve(record, members=tuple(evolve(m, sandbox="") for m in record.members))
        return evolve(step, model=evolve(step.model, record=record), save=step.save and record)

    return letting_out(forget)


@planted(KEPT)
def overlooks_a_newer_backup() -> Cores:
    """A reseed compares only the survivors, although a backup is newer than all of them."""
    return replacing(gate_with({}), copies, newest_backup=lambda *_, **__: None)


@planted("it_ends_well")
def keeps_empty_volumes() -> Cores:
    """No volume is destroyed until a quorum serves, not even an empty one whose space the restore
    needs."""
    real = rule_for(acts.DestroyVolume)

    def destroy(model: Model, act: acts.DestroyVolume, now: float) -> Verdict:
        if model.record.restore is not None:
            return Wait(Reason(Code.VOLUME_MAY_BE_NEEDED, member=act.volume.member))
        return real(model, act, now)

    return gate_with({acts.DestroyVolume: destroy})


@planted("awaited_clusters_are_not_replaced")
def forgets_what_it_waited_for() -> Cores:
    """The record omits a pending adoption, so a later scheduler without -adopt bootstraps an empty
    cluster."""

    def forget(step: Step[Model, Record]) -> Step[Model, Record]:
        return (
            step
            if step.save is None
            else evolve(step, save=evolve(step.save, starts_from=Origin.EMPTY))
        )

    return letting_out(forget)
