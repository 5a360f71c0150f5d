"""Planted bugs that skip or misread the list of backups on the target."""

from etcdmesos.cluster.safety import origin
from etcdmesos.cluster.safety.acts import Granted, UseOriginFlag
from etcdmesos.cluster.state import target_notes
from etcdmesos.simulation.options import Cores
from tests.simulation.planted.registry import (
    planted,
    scheduler_with,
    with_patched_module,
    with_safety_rules,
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
    return with_patched_module(
        scheduler_with(), target_notes, with_backup_notes=lambda record, **_: record
    )
