"""Which protections are in force, and which of them this scheduler's flags lack."""

from collections.abc import Iterator
from functools import reduce
from itertools import groupby

from attrs import evolve

from etcdmesos.backups.manifest import Manifest
from etcdmesos.cluster.queries.copies import backups
from etcdmesos.cluster.queries.known_backups import lineage_backups
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.protections import (
    UNPROTECTED,
    Protections,
    from_manifest,
    manifest_protections,
)
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import CUSTOM_TARGET, Settings
from etcdmesos.cluster.state.target_notes import backup_notes_of, with_backup_notes
from etcdmesos.units import exact_duration


def effective_protections(model: Model) -> Protections:
    """Return the backup and reseed settings that decisions must use instead of the flags.

    Each is the safer of this scheduler's flag and the value in the record, so that a scheduler with
    other flags cannot weaken it unnoticed.
    """
    return _safest_protections(model.record.protections, model.settings)


@memoised
def _safest_protections(recorded: Protections, settings: Settings) -> Protections:
    """Return the safer of the saved value and the flag, for each backup and reseed setting."""
    return recorded.merged(Protections.of(settings))


def reseed_timeout(model: Model) -> float:
    """Return the longer of this scheduler's -reseed-timeout and the one saved in the record."""
    longer_timeout = effective_protections(model).reseed_timeout  # 0 unless above the default
    return longer_timeout or model.settings.reseed_timeout


def with_protections(record: Record, model: Model) -> Record:
    """Return `record` with the safest backup and reseed settings that are known.

    They come from the record itself, from the flags, and from the manifests of the backups.
    """
    safest = _safest_protections(record.protections, model.settings)
    cluster_existed = record.served or model.store.rebuilding
    target_is_new_to_record = safest.target and not record.protections.target
    if cluster_existed and target_is_new_to_record:
        # The target may have backups whose encryption keys the record does not list.
        safest = evolve(safest, keys_unknown=True)
        # A rebuilt record does not even know whether its cluster has any backups.
        record = with_backup_notes(record, backups_unknown=model.store.rebuilding)
    model = model if record is model.record else evolve(model, record=record)
    if safest.keys_unknown and model.backups.catalogue is not None:
        # The backups have now been listed, so take those keys from the newest one.
        safest = evolve(safest, keys_unknown=False)
        if newest_first := backups(model):
            safest = safest.merged(Protections(public_keys=newest_first[0].public_keys))
    return _with_protections_from_manifests(model, safest)


def _with_protections_from_manifests(model: Model, safest: Protections) -> Record:
    """Return the record with the backup and reseed settings `safest`, or safer ones from manifests.

    The manifests are those of this cluster's backups, and of the cluster it was restored from.
    """
    record = model.record
    from_manifests, acknowledged_at = _protections_in_manifests(lineage_backups(model))
    notes = backup_notes_of(record)
    if safest.public_keys and notes.newest_backup:
        # The record already knows its backups and their encryption keys, so take no more keys.
        # Otherwise an attacker could add one to a manifest, and read all later backups.
        from_manifests = evolve(from_manifests, public_keys=())
    # Manifests from before the operator last accepted weaker settings must not undo that choice.
    if acknowledged_at >= notes.protections_acknowledged_at:
        safest = safest.merged(from_manifests)
    if acknowledged_at > notes.protections_acknowledged_at:
        record = with_backup_notes(record, protections_acknowledged_at=acknowledged_at)
    return record if safest == record.protections else evolve(record, protections=safest)


@memoised
def _protections_in_manifests(manifests: tuple[Manifest, ...]) -> tuple[Protections, float]:
    """Return the safest backup and reseed settings in `manifests`, and when they were last reset.

    An operator resets them by accepting weaker settings, so manifests from before that Unix time
    are ignored.  All later ones are merged, because a scheduler with weak flags and no record may
    have written the newest.
    """
    # groupby() skips consecutive duplicates.
    parsed = [from_manifest(stored) for stored, _ in groupby(m.protections for m in manifests)]
    acknowledged_at = max((at for _, at in parsed), default=0.0)
    current = (protections for protections, at in parsed if at == acknowledged_at)
    return reduce(Protections.merged, current, UNPROTECTED), acknowledged_at


def target_has_protections(model: Model) -> bool:
    """Return whether the backups' manifests have settings at least as safe as the current ones.

    If so, a lost record gets these backup and reseed settings ("protections") back in a rebuild.
    """
    # Both the manifests and the record note when the operator last accepted weaker settings.
    stored, acknowledged_at = _protections_in_manifests(lineage_backups(model))
    if acknowledged_at < backup_notes_of(model.record).protections_acknowledged_at:
        return False  # no manifest has the operator's latest choice yet
    current = effective_protections(model)
    wanted = manifest_protections(current)  # the part that a manifest stores
    # Merging changes nothing if the stored settings are at least as safe.
    return stored.merged(wanted) == stored


def missing_flags(model: Model) -> tuple[str, ...]:
    """Return the backup and reseed flags that this scheduler needs to be as safe as the record."""
    return tuple(_flags_to_match(Protections.of(model.settings), model.record.protections))


def _flags_to_match(own: Protections, cluster: Protections) -> Iterator[str]:
    """Yield a flag for each setting in which this scheduler (`own`) is less safe than `cluster`."""
    yield from _missing_target_flags(own, cluster)
    yield from (f"-backup-public-key={k}" for k in cluster.public_keys if k not in own.public_keys)
    for retention in own.retentions:
        for stricter in (
            other for other in cluster.retentions if not retention.keeps_as_much_as(other)
        ):
            if stricter.keep != retention.keep:
                yield f"-backup-keep={stricter.keep}"
            # The same number of backups covers less time if they are taken more often.
            if stricter.keep.count and stricter.interval > retention.interval:
                yield f"-backup-interval={exact_duration(stricter.interval)}"
    interval = cluster.change_log_interval  # 0 means no change log
    logs_often_enough = 0 < own.change_log_interval <= interval
    if own.target and interval and not logs_often_enough:
        yield f"-change-log-interval={exact_duration(interval)}"
    if cluster.manual_reseed and not own.manual_reseed:
        yield "-auto-reseed=false"
    if cluster.proven_reseed and not own.proven_reseed:
        yield "-reseed-policy=proven"
    if cluster.reseed_timeout > own.reseed_timeout:
        yield f"-reseed-timeout={exact_duration(cluster.reseed_timeout)}"


def _missing_target_flags(own: Protections, cluster: Protections) -> Iterator[str]:
    """Yield the flags that this scheduler (`own`) needs to use the backup target of `cluster`."""
    if cluster.target and cluster.target != own.target:
        has_url = cluster.target != CUSTOM_TARGET
        yield f"-backup-url={cluster.target}" if has_url else "the custom backup target"
    if cluster.target.startswith("s3:") and cluster.s3_endpoint != own.s3_endpoint:
        yield f"-backup-s3-endpoint={cluster.s3_endpoint}"


def weaker_protections_warning(model: Model) -> Reason | None:
    """Return a warning if this scheduler's backup or reseed flags are weaker than the record's."""
    if not (flags := " ".join(missing_flags(model))):
        return None
    if model.record.protections.target and model.settings.backups is None:
        return Reason(Code.BACKUPS_STOPPED, flags=flags)
    return Reason(Code.PROTECTION_WEAKENED, flags=flags)


def backup_flags_blocker(model: Model) -> Reason | None:
    """Return a blocker if this scheduler lacks the flags to read the backups or the change log.

    They may be the newest copy of the data.  The record's `protections` (its saved backup and
    reseed settings) show which flags are needed.
    """
    from_flags = Protections.of(model.settings)
    recorded = model.record.protections
    lacks_log = recorded.change_log_interval and not from_flags.change_log_interval
    if lacks_log or any(_missing_target_flags(from_flags, recorded)):
        return Reason(Code.BACKUPS_NOT_CONFIGURED, flags=" ".join(missing_flags(model)))
    return None
