"""The flags that belong to a cluster, and not to one scheduler's machine.

Each scheduler has its own values until `etcd-mesos-ctl config apply` stores one set in the record.
Field names are keys of the stored JSON, so they cannot be renamed.
"""

from __future__ import annotations

from typing import Any, Literal

from attrs import fields_dict, frozen

from etcdmesos.backups.retention import Keep
from etcdmesos.certificates.contents import DAY
from etcdmesos.cluster.state import constraints
from etcdmesos.etcd.options import EtcdOptions, int_option, parse_options

DEFAULT_SIZE = 3
RESEED_TIMEOUT = 240.0
ELECTIONS_BEFORE_RESEED = 5
"""Election time-outs that a lost quorum must last: a vote that nobody wins is repeated after up to
two of them."""


@frozen(kw_only=True, slots=False)
class ClusterConfig:
    """Times are in seconds, and sizes in MiB.  `SchedulerConfig` checks the limits."""

    cluster_size: int | None = None
    """None gives a new cluster DEFAULT_SIZE members, and leaves an existing one as it is."""

    # Mesos
    mesos_offer_refuse_seconds: float = 15.0
    failover_timeout_seconds: float = 7 * DAY

    # Member placement and resources
    single_instance_per_slave: bool = True
    constraints: tuple[str, ...] = ()
    container_image: str = ""
    sandbox_cpu_limit: float = 1.0
    sandbox_mem_limit: float = 2048.0
    sandbox_disk_limit: float = 4096.0
    volume_size: float = 0.0
    volume_type: Literal["root", "path", "mount"] = "root"

    # etcd
    etcd_option: tuple[str, ...] = ()
    auto_compaction_retention: str = ""
    auto_defrag: bool = False
    repair_slow_members: bool = True
    compare_interval: float = 600.0
    plain_metrics: bool = False
    rolling_update: Literal["manual", "auto", "off"] = "manual"
    allow_mixed_versions: bool = False

    # Failure detection and recovery
    member_timeout: float = 60.0
    probe_interval_seconds: float = 2.0
    probe_timeout_seconds: float = 2.0
    auto_reseed: bool = True
    reseed_timeout: float = RESEED_TIMEOUT
    reseed_policy: Literal["timeout", "proven"] = "timeout"

    # Backups and restores
    backup_interval: float = 1800.0
    change_log_interval: float = 10.0
    backup_drill_interval: float = DAY
    backup_keep: str = "48"
    restore_policy: Literal["auto", "manual"] = "manual"
    restore_older: bool = False

    def __attrs_post_init__(self) -> None:
        """Parse the texts, so that a damaged record fails when it is read, and not in a step."""
        etcd_options(self)
        placement_constraints(self)
        Keep.parse(self.backup_keep)


CLUSTER_FLAGS = {key.replace("_", "-"): key for key in fields_dict(ClusterConfig)}
"""The name of each field, by the name of its flag."""


def cluster_values(config: ClusterConfig) -> dict[str, Any]:
    """Return the values by field name, without the fields that a `SchedulerConfig` adds."""
    return {key: getattr(config, key) for key in CLUSTER_FLAGS.values()}


def etcd_options(config: ClusterConfig) -> EtcdOptions:
    """Return the options and the quota for etcd."""
    return parse_options(
        config.etcd_option,
        config.auto_compaction_retention,
        config.sandbox_disk_limit,
        config.volume_size,
    )


def placement_constraints(config: ClusterConfig) -> tuple[constraints.Constraint, ...]:
    return tuple(rule for text in config.constraints for rule in constraints.parse(text))


def reseed_timeout(config: ClusterConfig) -> float:
    """Return how long the quorum must be lost before a reseed: at least several etcd elections."""
    election_seconds = int_option(etcd_options(config).arguments, "election-timeout") / 1000
    return max(config.reseed_timeout, ELECTIONS_BEFORE_RESEED * election_seconds)


def certificate_lifetime_for(lifetime: float, failover_timeout: float) -> float:
    """Return how long members' certificates are valid: at least twice the failover timeout.

    Only a scheduler renews them, after a third of their lifetime.  The rest must outlast its
    absence.
    """
    return max(lifetime, 2 * failover_timeout)
