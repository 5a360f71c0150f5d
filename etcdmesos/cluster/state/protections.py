"""The settings that protect a cluster's data.  The record holds them, so that a scheduler with
other flags cannot weaken them unnoticed.  Each manifest has a copy, which outlives the record."""

from collections.abc import Mapping
from typing import Any

import cattrs
from attrs import evolve, frozen

from etcdmesos.backups.retention import Retention
from etcdmesos.cluster.state.cluster_config import RESEED_TIMEOUT
from etcdmesos.cluster.state.settings import ReseedPolicy, Settings


@frozen(kw_only=True)
class Protections:
    """The settings that protect the data.  Each default is the weakest value."""

    target: str = ""
    s3_endpoint: str = ""
    public_keys: tuple[str, ...] = ()
    keys_unknown: bool = False
    """Whether the cluster may have backups from before the record held protections.  If so, the
    keys of the newest one have yet to be added."""
    retentions: tuple[Retention, ...] = ()
    """A backup stays if any of them keeps it."""
    change_log_interval: float = 0.0
    """Writes reach the change log within this many seconds; 0 if there is no change log."""
    manual_reseed: bool = False
    """Whether only the operator may start a reseed."""
    proven_reseed: bool = False
    """Whether an automatic reseed needs proof that the old members cannot serve."""
    reseed_timeout: float = 0.0
    """The -reseed-timeout if it is longer than the default; otherwise 0."""

    @classmethod
    def of(cls, settings: Settings) -> Protections:
        """Return the backup and reseed settings with which one scheduler protects the data."""
        backups = settings.backups
        timeout = settings.reseed_timeout
        endpoint = backups.s3_endpoint if backups and backups.target.startswith("s3:") else ""
        return cls(
            target=backups.target if backups else "",
            s3_endpoint=endpoint.rstrip("/"),
            public_keys=backups.public_keys if backups else (),
            retentions=(backups.retention,) if backups else (),
            change_log_interval=settings.change_log_interval,
            manual_reseed=not settings.auto_reseed,
            proven_reseed=settings.reseed_policy is not ReseedPolicy.TIMEOUT,
            # Only a timeout above the default counts as a protection.
            reseed_timeout=timeout if timeout > RESEED_TIMEOUT else 0.0,
        )

    def merged(self, other: Protections) -> Protections:
        """Return the safer value of each backup and reseed setting.

        The backup target of `other` is used only if `self` has none.
        """
        with_target = self if self.target else other
        retentions = self.retentions
        # Keep the retention policies of both, except those that another policy already covers.
        for new in other.retentions:
            if not any(old.keeps_as_much_as(new) for old in retentions):
                retentions = (*(old for old in retentions if not new.keeps_as_much_as(old)), new)
        # An interval of 0 means no change log, so it must not win as the shortest.
        intervals = filter(None, (self.change_log_interval, other.change_log_interval))
        return Protections(
            target=with_target.target,
            s3_endpoint=with_target.s3_endpoint,
            public_keys=tuple(dict.fromkeys((*self.public_keys, *other.public_keys))),
            keys_unknown=self.keys_unknown or other.keys_unknown,
            retentions=retentions,
            change_log_interval=min(intervals, default=0.0),
            manual_reseed=self.manual_reseed or other.manual_reseed,
            proven_reseed=self.proven_reseed or other.proven_reseed,
            reseed_timeout=max(self.reseed_timeout, other.reseed_timeout),
        )


UNPROTECTED = Protections()


_converter = cattrs.Converter(omit_if_default=True, unstruct_collection_overrides={tuple: list})


def manifest_protections(protections: Protections) -> Protections:
    """Return the backup and reseed settings to store in a backup's manifest.

    They omit the backup target's address, because backups can be moved.
    """
    return evolve(protections, target="", s3_endpoint="", keys_unknown=False)


def to_manifest(protections: Protections, acknowledged_at: float) -> Mapping[str, Any]:
    """Return the backup and reseed settings as JSON for a backup's manifest.

    `acknowledged_at` is when an operator last accepted weaker settings.
    """
    return {
        **_converter.unstructure(manifest_protections(protections)),
        "acknowledged_at": acknowledged_at,
    }


def from_manifest(stored: Mapping[str, Any]) -> tuple[Protections, float]:
    """Parse a manifest's backup and reseed settings, and when weaker ones were last accepted.

    An empty or damaged value gives the weakest settings.
    """
    try:
        protections = manifest_protections(_converter.structure(stored, Protections))
        return protections, float(stored["acknowledged_at"])
    except cattrs.BaseValidationError, KeyError, TypeError, ValueError:
        return UNPROTECTED, 0.0
