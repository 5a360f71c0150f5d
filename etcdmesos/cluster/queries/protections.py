"""Which protections are in force, and which of them this scheduler's flags lack."""

from __future__ import annotations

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
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.cluster.state.target_notes import notes_of, with_notes
from etcdmesos.units import exact_duration


def in_force(model: Model) -> Protections:
    """Return the protections that decisions must use instead of the flags."""
    return _merged(model.record.protections, model.settings)


@memoised
def _merged(recorded: Protections, settings: Settings) -> Protections:
    return recorded.merged(Protections.of(settings))


def reseed_timeout(model: Model) -> float:
    """Return the -reseed-timeout that is in force."""
    return in_force(model).reseed_timeout or model.settings.reseed_timeout


def with_protections(record: Record, model: Model) -> Record:
    """Return `record` with the protections that the flags and the backups add."""
    merged = _merged(record.protections, model.settings)
    existed = record.served or model.store.rebuilding
    if existed and merged.target and not record.protections.target:
        merged = evolve(merged, keys_unknown=True)
        record = with_notes(record, backups_unknown=model.store.rebuilding)
    model = model if record is model.record else evolve(model, record=record)
    if merged.keys_unknown and model.backups.catalogue is not None:
        merged = evolve(merged, keys_unknown=False)
        for newest in backups(model)[:1]:
            merged = merged.merged(Protections(public_keys=newest.public_keys))
    stored, acknowledged_at = _at_target(lineage_backups(model))
    notes = notes_of(record)
    if merged.public_keys and notes.newest_backup:
        # Otherwise write access to the target would be enough to read all later backups.
        stored = evolve(stored, public_keys=())
    if acknowledged_at >= notes.protections_acknowledged_at:
        merged = merged.merged(stored)
    if acknowledged_at > notes.protections_acknowledged_at:
        record = with_notes(record, protections_acknowledged_at=acknowledged_at)
    return record if merged == record.protections else evolve(record, protections=merged)


@memoised
def _at_target(manifests: tuple[Manifest, ...]) -> tuple[Protections, float]:
    """Return the strongest protections since the last acknowledgement, and its time.

    The newest manifest is not enough: its scheduler may have seen neither the record nor the older
    backups.
    """
    copies = [from_manifest(stored) for stored, _ in groupby(m.protections for m in manifests)]
    last = max((at for _, at in copies), default=0.0)
    current = (protections for protections, at in copies if at == last)
    return reduce(Protections.merged, current, UNPROTECTED), last


def target_has_protections(model: Model) -> bool:
    """Return whether a rebuilt record would get the protections that are in force."""
    stored, acknowledged_at = _at_target(lineage_backups(model))
    current = acknowledged_at >= notes_of(model.record).protections_acknowledged_at
    return current and stored.merged(manifest_protections(in_force(model))) == stored


def missing_flags(model: Model) -> tuple[str, ...]:
    """Return the flags that would make this scheduler's protections as strong as the cluster's."""
    return tuple(_missing(Protections.of(model.settings), model.record.protections))


def _missing(own: Protections, cluster: Protections) -> Iterator[str]:
    yield from _missing_target(own, cluster)
    yield from (f"-backup-public-key={k}" for k in cluster.public_keys if k not in own.public_keys)
    for retention in own.retentions:
        for lost in (other for other in cluster.retentions if not retention.covers(other)):
            if lost.keep != retention.keep:
                yield f"-backup-keep={lost.keep}"
            if lost.keep.count and lost.interval > retention.interval:
                yield f"-backup-interval={exact_duration(lost.interval)}"
    interval = cluster.change_log_interval
    if own.target and interval and not 0 < own.change_log_interval <= interval:
        yield f"-change-log-interval={exact_duration(interval)}"
    if cluster.manual_reseed and not own.manual_reseed:
        yield "-auto-reseed=false"
    if cluster.proven_reseed and not own.proven_reseed:
        yield "-reseed-policy=proven"
    if cluster.reseed_timeout > own.reseed_timeout:
        yield f"-reseed-timeout={exact_duration(cluster.reseed_timeout)}"


def _missing_target(own: Protections, cluster: Protections) -> Iterator[str]:
    if cluster.target and cluster.target != own.target:
        yield f"-backup-url={cluster.target}"
    if cluster.target.startswith("s3:") and cluster.s3_endpoint != own.s3_endpoint:
        yield f"-backup-s3-endpoint={cluster.s3_endpoint}"


def weakened(model: Model) -> Reason | None:
    """Return the finding if this scheduler's protections are weaker than the cluster's."""
    if not (flags := " ".join(missing_flags(model))):
        return None
    if model.record.protections.target and model.settings.backups is None:
        return Reason(Code.BACKUPS_STOPPED, flags=flags)
    return Reason(Code.PROTECTION_WEAKENED, flags=flags)


def unread_backups(model: Model) -> Reason | None:
    """Return a blocker if this scheduler lacks the flags to read the backups or the change log.

    They may be the newest copy of the data.
    """
    own, cluster = Protections.of(model.settings), model.record.protections
    lacks_log = cluster.change_log_interval and not own.change_log_interval
    if lacks_log or any(_missing_target(own, cluster)):
        return Reason(Code.BACKUPS_NOT_CONFIGURED, flags=" ".join(missing_flags(model)))
    return None
