"""The timeouts of a reseed's stages grow with the size of the database."""

from etcdmesos.cluster.queries.busy_members import copy_seconds
from etcdmesos.cluster.queries.recovery_attempt import recovery_report
from etcdmesos.cluster.state.model import Model
from etcdmesos.protocol.orders import COPY_BYTES_PER_SECOND


def measure_timeout(model: Model) -> float:
    """Return the timeout of a reseed's MEASURING stage, in which members save snapshots."""
    return model.settings.measure_limit + _extra_seconds_for_size(model)


def copy_timeout(model: Model) -> float:
    """Return the seconds that a reseed's chosen member may take to copy or download a snapshot."""
    return model.settings.copy_limit + _extra_seconds_for_size(model)


def seed_timeout(model: Model) -> float:
    """Return the seconds that a new cluster's first member has to restore its data and serve."""
    return model.settings.seed_limit + _extra_seconds_for_size(model)


def _extra_seconds_for_size(model: Model) -> float:
    """Return the extra seconds to allow for the size of the backup or the database."""
    reseed = model.record.reseed
    if reseed is not None and reseed.backup_to_fetch is not None:
        min_bytes_per_second = model.settings.restore.slowest
        return reseed.backup_to_fetch.size / min_bytes_per_second
    reports = [recovery_report(model, member) for member in model.record.members]
    snapshot_sizes = [report.snapshot.size for report in reports if report and report.snapshot]
    return max(copy_seconds(model), max(snapshot_sizes, default=0) // COPY_BYTES_PER_SECOND)
