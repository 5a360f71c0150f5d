"""Planted bugs that skip or misread the list of backups on the target."""

from attrs import evolve

from etcdmesos.cluster.safety import origin
from etcdmesos.cluster.safety.acts import Granted, UseOriginFlag
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.simulation.options import Cores
from etcdmesos.statemachine.step import Step
from tests.simulation.planted.registry import (
    planted,
    scheduler_with,
    with_patched_module,
    with_safety_rules,
    with_step_filter,
)


@planted("no_bootstrap_beside_backups")
def bootstraps_without_reading_the_target() -> Cores:
    """Plant a bug: a scheduler without a record bootstraps without first checking for backups."""
    cores = scheduler_with(actions={"look_for_timelines": lambda context: context})
    return with_patched_module(cores, origin, wait_for_backup_list=lambda *_: None)


@planted("no_bootstrap_beside_backups")
def uses_its_restore_flag_again() -> Cores:
    """Plant a bug: -restore-from is obeyed again after the record is lost, although the cluster has
    newer data by then."""
    return with_safety_rules({UseOriginFlag: lambda *_: Granted()})


@planted("acknowledged_writes_are_kept")
def takes_a_bare_mount_point_for_empty() -> Cores:
    """Plant a bug: the record does not name the newest backup, so an unmounted backup folder is
    mistaken for one without backups."""

    def without_name(step: Step[Model, Record]) -> Step[Model, Record]:
        return evolve(step, save=step.save and evolve(step.save, newest_backup=""))

    return with_step_filter(without_name)
