"""These planted bugs overlook a copy of the data after the record is lost."""

from etcdmesos.backups.manifest import Manifest
from etcdmesos.cluster.lost_record import choice
from etcdmesos.cluster.queries import copies, new_cluster
from etcdmesos.cluster.state.model import Model
from etcdmesos.simulation.options import Cores
from tests.simulation.planted.registry import planted, with_patched_module, with_safety_rules


@planted("it_ends_well")
def rebuilds_only_with_a_quorum() -> Cores:
    """Plant a bug: rebuilding a lost record waits for a quorum, although nothing restarts the
    members without a record."""
    real_controllers = with_safety_rules({})  # replaces no rule
    return with_patched_module(real_controllers, choice, newest_copy=lambda _: None)


@planted("acknowledged_writes_are_kept", "intact_majorities_are_kept")
def bootstraps_beside_its_volumes() -> Cores:
    """Plant a bug: a scheduler without a record looks only for an earlier cluster's tasks, not its
    volumes, so an empty cluster starts beside intact data."""
    return with_patched_module(
        with_safety_rules({}), new_cluster, frameworks_with_volumes=lambda _: ()
    )


@planted("acknowledged_writes_are_kept")
def forgets_the_backups_with_the_record() -> Cores:
    """Plant a bug: a reseed considers only backups of the record's current generation, so it misses
    those from before a lost record was rebuilt."""
    real_current_backups = copies.current_backups

    def same_generation_only(model: Model) -> tuple[Manifest, ...]:
        return tuple(
            backup
            for backup in real_current_backups(model)
            if backup.generation == model.record.generation
        )

    real_controllers = with_safety_rules({})  # replaces no rule
    return with_patched_module(real_controllers, copies, current_backups=same_generation_only)
