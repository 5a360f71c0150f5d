"""What a change of the settings costs in data or safety, for its preview."""

from collections.abc import Iterator

from etcdmesos.cluster.queries.copies import backups
from etcdmesos.cluster.safety.gate import expired_backups
from etcdmesos.cluster.state.model import Model
from etcdmesos.units import exact_duration, iso


def costs(before: Model, after: Model) -> Iterator[str]:
    """Yield each way in which the settings of `after` protect the data less."""
    old, new = before.settings, after.settings
    if new.backups is not None:
        yield from _backup_costs(before, after)
    if (size := after.record.target_size) < before.record.target_size:
        yield f"members are removed until there are {size}"
    if old.volumes and not new.volumes:
        yield "new members keep their data in sandboxes, which Mesos deletes"
    if new.auto_reseed and not new.needs_proof and (old.needs_proof or not old.auto_reseed):
        yield "a reseed may give up members that have newer data, without asking"
    if new.restore.automatic and not old.restore.automatic:
        yield "a lost cluster is restored without asking, and lacks the writes that no backup has"
    if (limit := new.config.failover_timeout_seconds) < old.config.failover_timeout_seconds:
        yield f"Mesos kills the cluster after {exact_duration(limit)} without a scheduler"


def deleted_backups(before: Model, after: Model) -> set[str]:
    """Return the names of the backups that only the settings of `after` would delete."""
    if after.settings.backups is None:
        return set()
    return set(expired_backups(after)).difference(expired_backups(before))


def _backup_costs(before: Model, after: Model) -> Iterator[str]:
    old, new, expired = before.settings, after.settings, deleted_backups(before, after)
    times = [backup.taken_at for backup in backups(after) if backup.name in expired]
    if times:
        count = f"{len(times)} backup{'s' * (len(times) > 1)}"
        yield f"this deletes {count}, taken from {iso(min(times))} to {iso(max(times))}"
    elif before.backups.catalogue is None and new.config.backup_keep != old.config.backup_keep:
        yield "the backup target cannot be read, so it is unknown which backups this deletes"
    if old.public_keys and not new.public_keys:
        yield "new backups are not encrypted"
    elif dropped := [key for key in old.public_keys if key not in new.public_keys]:
        yield f"new backups cannot be decrypted with the private key of {', '.join(dropped)}"
    lag, former_lag = (s.change_log_interval or s.config.backup_interval for s in (new, old))
    if lag > former_lag:
        yield f"a restore can lack the writes of the last {exact_duration(lag)}"
