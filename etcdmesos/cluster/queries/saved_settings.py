"""Each backup has a copy of the cluster's settings, for when the record is lost."""

from typing import Any

import cattrs
from attrs import evolve, frozen

from etcdmesos.backups.manifest import Manifest, origin_in
from etcdmesos.cluster.queries.copies import backups
from etcdmesos.cluster.queries.known_backups import describe_missing_backup
from etcdmesos.cluster.queries.new_cluster import new_cluster_blocker
from etcdmesos.cluster.reason import Reason, refusal
from etcdmesos.cluster.state.cluster_config import CLUSTER_FLAGS, MAX_CLUSTER_SIZE, ClusterConfig
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.upgrade import Protections
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.options import compaction_retention

_converter = cattrs.Converter(omit_if_default=True, unstruct_collection_overrides={tuple: list})
_SETTINGS_UNREAD = refusal(
    "the cluster's settings have yet to be taken from its backups: follow etcd-mesos-ctl status, "
    "or replace all of them with config apply or config reset"
)


@frozen(kw_only=True)
class SavedSettings:
    """The `settings` of a manifest."""

    config: ClusterConfig
    size: int = 0
    auto_compaction: str = ""
    changes: int = 0
    revoked: tuple[str, ...] = ()


def settings_to_save(record: Record) -> dict[str, Any]:
    """Return the `settings` for the manifest of a new backup."""
    if record.config is None:
        return {}
    saved = SavedSettings(
        config=record.config,
        size=min(record.target_size, MAX_CLUSTER_SIZE),
        auto_compaction=record.auto_compaction,
        changes=record.settings_changes,
        revoked=record.revoked,
    )
    return dict(_converter.unstructure(saved))


def settings_in(backup: Manifest, current: ClusterConfig) -> SavedSettings | None:
    """Return the settings of `backup`, or None if they are damaged.

    An earlier version's backup has only some values, which strengthen the `current` ones.
    """
    try:
        if backup.settings:
            saved = _converter.structure(backup.settings, SavedSettings)
            compaction_retention(saved.auto_compaction)
        else:
            former = _converter.structure(backup.protections, Protections)
            former = evolve(former, public_keys=backup.public_keys)
            saved = SavedSettings(config=former.strengthen(current))
    except cattrs.BaseValidationError, BadUsage, ValueError:
        return None
    given = evolve(saved.config, cluster_size=saved.size or None)
    limited = ((flag.limit, getattr(given, flag.key)) for flag in CLUSTER_FLAGS.values())
    is_valid = all(limit.allows(value) for limit, value in limited if limit and value is not None)
    return saved if is_valid else None


def has_later_settings(backup: Manifest, record: Record) -> bool:
    """Return whether `backup` has a change of the settings that `record` has yet to reach."""
    changes = backup.settings.get("changes")
    is_later = isinstance(changes, int) and changes > record.settings_changes
    return is_later and backup.generation == record.generation


def backup_with_settings(model: Model) -> Manifest | None:
    """Return the backup whose settings the record is waiting for, once the target lists it."""
    record, catalogue = model.record, model.backups.catalogue
    if record.awaits_rebuild and not record.leftovers:
        return None  # the rebuild has yet to find out whose backups count
    if record.settings_unknown_before:
        return _earlier_backup(model)
    source = record.restore.source if record.restore else None
    if record.config or catalogue is None or source is None or source.path or source.folder:
        return None
    namesakes = (
        backup for backup in catalogue.backups if backup.framework == record.framework_name
    )
    origin = origin_in(source.name)
    return next((backup for backup in namesakes if origin in ("", origin_in(backup.name))), None)


def unread_settings_blocker(model: Model) -> Reason | None:
    """Refuse to change single settings while a backup may have others than the record.

    The change would make all of the record's values final, and these may be an old file's.
    """
    record = model.record
    if record.awaits_rebuild and not record.leftovers:
        may_have_others = record.backup_target is not None
    elif record.settings_unknown_before:
        is_unread = model.backups.catalogue is None or describe_missing_backup(model)
        may_have_others = bool(record.backup_target and (is_unread or _earlier_backup(model)))
    else:
        may_be_lost = record.config is None and new_cluster_blocker(model)
        may_have_others = bool(record.backup_target and may_be_lost)
    return _SETTINGS_UNREAD if may_have_others else None


def _earlier_backup(model: Model) -> Manifest | None:
    """Return the newest backup from before the record was rebuilt."""
    before = model.record.settings_unknown_before
    return next((backup for backup in backups(model) if backup.generation < before), None)
