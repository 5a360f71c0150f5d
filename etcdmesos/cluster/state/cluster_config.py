"""The flags that belong to a cluster, and not to one scheduler's machine.

A scheduler's own values create the cluster.  From then on they are in the record, and only commands
change them.  Field names are keys of the stored JSON, so they cannot be renamed.
"""

from typing import Any, Literal

from attrs import fields_dict, frozen

from etcdmesos import flags as f
from etcdmesos.backups.retention import Keep
from etcdmesos.certificates.contents import DAY
from etcdmesos.cluster.state import constraints
from etcdmesos.etcd.options import EtcdOptions, compaction_retention, int_option, parse_options
from etcdmesos.mesos.containers import validate_image_name

DEFAULT_SIZE = 3
MAX_CLUSTER_SIZE = 7
"""The maximum cluster size.

etcd's FAQ says: "an etcd cluster probably should have no more than seven nodes".
"""
EXECUTOR_CPUS = 0.1
EXECUTOR_MEMORY = 64.0
RESEED_TIMEOUT = 240.0
WEEK = 7 * DAY
TEN_YEARS = 3650 * DAY
ELECTIONS_BEFORE_RESEED = 5
"""Election time-outs that a lost quorum must last: a vote that nobody wins is repeated after up to
two of them."""
_MIN_FAILURE_SECONDS = 5.0
"""With less, an election would look like a dead member."""
_SIZE_LIMIT = f.Limit(
    lambda size: 1 <= size <= MAX_CLUSTER_SIZE, f"={{value}}: must be 1 to {MAX_CLUSTER_SIZE}"
)


def _constraints(text: str) -> str:
    """Validate placement constraints in Marathon's syntax, and return them unchanged."""
    constraints.parse(text)
    return text


def _image(text: str) -> str:
    """Validate the name of an image, and return it, or "" for no image."""
    return "" if text == f.NONE else validate_image_name(text)


def _retention(text: str) -> str:
    """Validate the value of -backup-keep, and return it unchanged."""
    Keep.parse(text)
    return text


def _public_keys(text: str) -> str:
    """Return `text`, unless it has a private key, which must not be sent or shown."""
    if "AGE-SECRET-KEY" in text.upper():
        raise ValueError("is a private key: use the public key, which age-keygen -y FILE prints")
    return text


@frozen(kw_only=True, slots=False)
class ClusterConfig:
    """Times are in seconds, and sizes in MiB.  `SchedulerConfig` checks the limits."""

    # fmt: off
    cluster_size: int | None = f.setting(f.whole_number, None,
        "number of members, 1 to 7, preferably odd; a larger value grows a cluster whose size no "
        "command has set", unset=str(DEFAULT_SIZE), limit=_SIZE_LIMIT)
    """None gives a new cluster DEFAULT_SIZE members.  In a record, no command has set the size."""

    # Mesos
    mesos_offer_refuse_seconds: float = f.setting(f.duration, 15.0,
        "how long Mesos waits before it offers a declined agent again", limit=f.NOT_NEGATIVE)
    failover_timeout_seconds: float = f.setting(f.duration, TEN_YEARS,
        "how long the cluster may run without a scheduler before Mesos kills it",
        limit=f.NOT_NEGATIVE)

    # Member placement and resources
    single_instance_per_slave: bool = f.setting(f.boolean, True,
        "run at most one member on an agent")
    constraints: tuple[str, ...] = f.setting(_constraints, (),
        "which agents may run members, in Marathon's syntax: "
        "hostname:LIKE:node-.*,@zone:GROUP_BY:3",
        repeatable=True, one_variable=True, needs_rollout=True)
    container_image: str = f.setting(_image, "",
        "Docker image to run members in, using the Mesos containerizer; it must contain sh and "
        "tar, but does not need etcd", unset=f.NONE, needs_rollout=True)
    sandbox_cpu_limit: float = f.setting(f.number, 1.0,
        "CPUs per member", limit=f.more_than(EXECUTOR_CPUS), needs_rollout=True)
    sandbox_mem_limit: float = f.setting(f.mebibytes, 2048.0,
        "memory per member, in MiB or with a unit (2GB)",
        limit=f.more_than(EXECUTOR_MEMORY, " MiB"), needs_rollout=True)
    sandbox_disk_limit: float = f.setting(f.mebibytes, 4096.0,
        "disk space per member, in MiB or with a unit (4GB); etcd's quota is at most a quarter of "
        "this", limit=f.more_than(0, " MiB"), needs_rollout=True)
    volume_size: float = f.setting(f.mebibytes, 0.0,
        "store the data of new members on persistent volumes of this size, in MiB or with a unit "
        "(4GB); etcd's quota is at most a quarter of this.  Requires -mesos-role",
        unset="data is stored in sandboxes", limit=f.NOT_NEGATIVE, needs_rollout=True)
    volume_type: Literal["root", "path", "mount"] = f.setting(f.text, "root",
        "where to create volumes: on the disk of the agent's work directory (root), on a separate "
        "shared disk (path), or each on a dedicated disk (mount)",
        needs="volume-size", needs_rollout=True)

    # etcd
    etcd_option: tuple[str, ...] = f.setting(f.text, (),
        "NAME=VALUE, passed to etcd as --NAME=VALUE", repeatable=True, needs_rollout=True)
    auto_compaction_retention: str = f.setting(compaction_retention, "",
        "how long etcd keeps history, such as 30m or 12h; a plain number means hours, as in etcd, "
        "and 0 keeps it forever",
        unset="1h for a new cluster; unchanged for an existing one", needs_rollout=True)
    auto_defrag: bool = f.setting(f.boolean, False,
        "defragment members that are near their quota, and also compact all history when etcd "
        "rejects writes (NOSPACE); if false, run etcd-mesos-ctl defrag yourself")
    repair_slow_members: bool = f.setting(f.boolean, True,
        "move leadership and clients away from a member that is slow or applies no writes, and "
        "replace it if that lasts; if false, such a member is only reported")
    compare_interval: float = f.setting(f.duration, 600.0,
        "how often to compare the members' data to detect corruption; large databases are "
        "compared less often; 0 disables all comparisons, including those made for backups",
        usual_minimum=60)
    plain_metrics: bool = f.setting(f.boolean, False,
        "give new members an extra port that serves only /metrics and /health, without TLS or "
        "client certificates", needs_rollout=True)
    rolling_update: Literal["manual", "auto", "off"] = f.setting(f.text, "manual",
        "when to update members, one at a time, to the current flags, etcd and executor: after "
        "etcd-mesos-ctl rollout start (manual), immediately (auto), or never (off)")
    allow_mixed_versions: bool = f.setting(f.boolean, False,
        "let etcd 3.5 members join 3.4 members even if authentication is enabled; do not set "
        "passwords until all members run 3.5")

    # Failure detection and recovery
    member_timeout: float = f.setting(f.duration, 60.0,
        "how long a member may be unreachable or unresponsive before it is replaced",
        limit=f.min_seconds(_MIN_FAILURE_SECONDS))
    probe_interval_seconds: float = f.setting(f.duration, 2.0,
        "time between health checks", limit=f.min_seconds(0.1))
    probe_timeout_seconds: float = f.setting(f.duration, 2.0,
        "how long a member may take to answer a health check", limit=f.min_seconds(0.1))
    auto_reseed: bool = f.setting(f.boolean, True,
        "when a majority is lost, automatically start a new cluster from the best surviving "
        "member; if false, run etcd-mesos-ctl reseed yourself")
    reseed_timeout: float = f.setting(f.duration, RESEED_TIMEOUT,
        "how long a majority must be lost before an automatic reseed; there is no wait if its "
        "data is known to be gone", limit=f.min_seconds(_MIN_FAILURE_SECONDS))
    reseed_policy: Literal["timeout", "proven"] = f.setting(f.text, "proven",
        "what to do if missing members may have newer data, or may still be serving: wait for them "
        "or for your command (proven), or give them up after -reseed-timeout (timeout)")

    # Backups and restores
    backup_interval: float = f.setting(f.duration, 1800.0,
        "time between backups", needs="backup-url",
        limit=f.min_seconds(60))  # a backup can take a good part of a minute
    change_log_interval: float = f.setting(f.duration, 10.0,
        "maximum time until a write is stored in the change log; 0 disables the change log",
        needs="backup-url")
    backup_drill_interval: float = f.setting(f.duration, DAY,
        "time between restore drills, which test the newest backup by restoring it on this "
        "machine; 0 disables drills", needs="backup-url", usual_minimum=600)
    backup_keep: str = f.setting(_retention, "48",
        "what stays restorable: the period that a number of scheduled backups cover (48), an age "
        "(7d), or one backup per period (hourly=24, daily=7, weekly=4, monthly=12); a list such "
        "as 48,daily=7 keeps what any entry keeps", needs="backup-url")
    backup_public_key: tuple[str, ...] = f.setting(_public_keys, (),
        "encrypt new backups with this age public key (age1…)", repeatable=True, needs="backup-url")
    restore_policy: Literal["auto", "manual"] = f.setting(f.text, "manual",
        "what to do when all members are dead: restore the newest backup (auto), or wait for "
        "etcd-mesos-ctl restore (manual)")
    restore_older: bool = f.setting(f.boolean, False,
        "if the newest backup is damaged, restore the previous one")
    # fmt: on

    def __attrs_post_init__(self) -> None:
        """Parse the texts, so that a damaged record fails when it is read, and not in a step."""
        etcd_options(self)
        placement_constraints(self)
        Keep.parse(self.backup_keep)


CLUSTER_FLAGS = f.flags_of(ClusterConfig)
NEED_ROLLOUT = tuple(name for name, flag in CLUSTER_FLAGS.items() if flag.needs_rollout)


def cluster_values(config: ClusterConfig) -> dict[str, Any]:
    """Return the values by field name, without the fields that a `SchedulerConfig` adds."""
    return {key: getattr(config, key) for key in fields_dict(ClusterConfig)}


def etcd_options(config: ClusterConfig) -> EtcdOptions:
    """Return the options and the quota for etcd."""
    return parse_options(
        config.etcd_option,
        config.auto_compaction_retention,
        config.sandbox_disk_limit,
        config.volume_size,
    )


def public_keys(config: ClusterConfig) -> tuple[str, ...]:
    """Return each of the backups' public keys once, in age's own spelling."""
    keys = (key.strip().lower() for text in config.backup_public_key for key in text.split(","))
    return tuple(dict.fromkeys(key for key in keys if key != f.NONE))


def placement_constraints(config: ClusterConfig) -> tuple[constraints.Constraint, ...]:
    return tuple(rule for text in config.constraints for rule in constraints.parse(text))


def reseed_timeout(config: ClusterConfig) -> float:
    """Return how long the quorum must be lost before a reseed: at least several etcd elections."""
    election_seconds = int_option(etcd_options(config).arguments, "election-timeout") / 1000
    return max(config.reseed_timeout, ELECTIONS_BEFORE_RESEED * election_seconds)


def certificate_lifetime_for(lifetime: float, failover_timeout: float) -> float:
    """Return how long members' certificates are valid: at least twice a scheduler's absence.

    Only a scheduler renews them, after a third of their lifetime.  Its absence lasts at most the
    failover timeout.  Ten years stand for no timeout, and then a week is assumed.
    """
    return max(lifetime, 2 * (failover_timeout if failover_timeout < TEN_YEARS else WEEK))
