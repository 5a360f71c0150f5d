"""The scheduler's settings, defaults and limits.  docs/reference/commands.md explains each."""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Iterable
from typing import Literal

from attrs import field, fields, frozen

from etcdmesos.adapters.processes import etcd_trial
from etcdmesos.adapters.stores.file import directory_of
from etcdmesos.backups.source import redact_source
from etcdmesos.certificates.contents import DAY, MEMBER_LIFETIME
from etcdmesos.cluster.state.settings import MAX_CLUSTER_SIZE, RESEED_TIMEOUT, RunMode, Settings
from etcdmesos.config import syntax
from etcdmesos.config.etcd_options import EtcdOptions, parse_options
from etcdmesos.config.master import MasterConfig, zookeeper_url
from etcdmesos.config.secrets import masked, masked_repr
from etcdmesos.config.target import TargetConfig, target_url
from etcdmesos.errors import BadUsage
from etcdmesos.mesos.containers import validate_image_name

DEFAULT_SIZE = 3
TAKEOVER_SECONDS = 60.0
"""How long a restarted scheduler, or a new leader, may take to subscribe."""
ELECTIONS_BEFORE_RESEED = 5
"""Election time-outs that a lost quorum must last: a vote that nobody wins is repeated after up to
two of them."""


@frozen(kw_only=True, slots=False)
class SchedulerConfig(TargetConfig, MasterConfig):
    """The flags of etcd-mesos-scheduler.  Times are in seconds, and sizes in MiB.

    Raises BadUsage for an invalid value.
    """

    cluster_size: int | None = None
    """None gives a new cluster DEFAULT_SIZE members."""
    zk_framework_persist: str = field(default="", repr=masked_repr)

    # Mesos
    mesos_role: str = "*"
    mesos_user: str = ""
    mesos_offer_refuse_seconds: float = 15.0
    failover_timeout_seconds: float = 7 * DAY
    framework_weburi: str = field(default="", repr=masked_repr)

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
    etcd_credentials_file: str = ""
    auto_compaction_retention: str = ""
    auto_defrag: bool = False
    repair_slow_members: bool = True
    compare_interval: float = 600.0
    plain_metrics: bool = False
    rolling_update: Literal["manual", "auto", "off"] = "manual"
    allow_mixed_versions: bool = False

    # TLS for members and clients
    ca_cert_file: str = ""
    ca_key_file: str = ""
    tls_optional: bool = False
    certificate_lifetime: float = MEMBER_LIFETIME
    certificate_domain: str = ""

    # Failure detection and recovery
    member_timeout: float = 60.0
    probe_interval_seconds: float = 2.0
    probe_timeout_seconds: float = 2.0
    auto_reseed: bool = True
    reseed_timeout: float = RESEED_TIMEOUT
    reseed_policy: Literal["timeout", "proven"] = "timeout"

    # Backups
    backup_interval: float = 1800.0
    change_log_interval: float = 10.0
    backup_drill_interval: float = DAY
    backup_keep: str = "48"
    backup_public_key: tuple[str, ...] = ()

    # Restoring
    scratch_dir: str = ""
    restore_from: str = field(default="", repr=lambda source: repr(redact_source(source)))
    restore_at: str = ""
    restore_policy: Literal["auto", "manual"] = "manual"
    restore_older: bool = False
    start_empty: tuple[str, ...] = ()

    # Adopting a running cluster
    adopt: tuple[str, ...] = ()
    adopt_accept: tuple[str, ...] = ()
    adopt_ca_file: str = ""
    adopt_cert_file: str = ""
    adopt_key_file: str = ""

    # Addresses and ports
    address: str = ""
    advertise_address: str = ""
    advertise_admin_port: int = 0
    advertise_artifact_port: int = 0
    admin_port: int = 23400
    admin_token_file: str = ""
    admin_tls: bool = False
    artifact_port: int = 12300

    # Programs that agents fetch
    artifact_dir: str = ""
    etcd_bin: str = ""
    etcdctl_bin: str = ""
    etcdutl_bin: str = ""
    executor_bin: str = ""

    # One-time manual tasks
    uninstall: str = ""
    forget_cluster: str = ""
    rebuild_record: bool = False

    def __attrs_post_init__(self) -> None:
        super().__attrs_post_init__()
        _check_syntax(self)
        _check_numbers(self)
        _check_addresses(self)
        _check_manual_task(self)
        _check_combinations(self)
        etcd_options(self)


# What follows from several fields


def run_mode(config: SchedulerConfig) -> RunMode:
    """Return whether to run the cluster, or to do a one-time task such as -uninstall."""
    if config.uninstall:
        return RunMode.UNINSTALL
    if config.forget_cluster:
        return RunMode.FORGET
    return RunMode.REBUILD if config.rebuild_record else RunMode.RUN


def etcd_options(config: SchedulerConfig) -> EtcdOptions:
    """Return the options and the quota for etcd."""
    return parse_options(
        config.etcd_option,
        config.auto_compaction_retention,
        config.sandbox_disk_limit,
        config.volume_size,
    )


def failover_timeout(config: SchedulerConfig) -> float:
    """Return how long Mesos keeps the cluster without a scheduler: at least one failover's time.

    A lower setting is raised, not rejected.  Otherwise an upgraded scheduler would refuse to start,
    and Mesos would kill the cluster.
    """
    return max(
        config.failover_timeout_seconds, config.zk_session_timeout_seconds + TAKEOVER_SECONDS
    )


def certificate_lifetime(config: SchedulerConfig) -> float:
    """Return how long members' certificates are valid: at least twice the failover timeout.

    Only a scheduler renews them, after a third of their lifetime.  The rest must outlast its
    absence.
    """
    return max(config.certificate_lifetime, 2 * failover_timeout(config))


def reseed_timeout(config: SchedulerConfig) -> float:
    """Return how long the quorum must be lost before a reseed: at least several etcd elections."""
    election_seconds = (
        etcd_trial.int_option(etcd_options(config).arguments, "election-timeout") / 1000
    )
    return max(config.reseed_timeout, ELECTIONS_BEFORE_RESEED * election_seconds)


# Checks, which raise BadUsage


def _check_syntax(config: SchedulerConfig) -> None:
    """Raise BadUsage, naming the flag, if the text of a flag cannot be parsed."""

    def check(flag: str, parse: Callable[[str], str], texts: Iterable[str]) -> None:
        try:
            for text in texts:
                parse(text)
        except ValueError as error:
            raise BadUsage(f"-{flag}: {error}") from None

    check("mesos-role", syntax.role, [config.mesos_role])
    check("constraints", syntax.constraints, config.constraints)
    check("container-image", validate_image_name, [config.container_image])
    check("auto-compaction-retention", syntax.auto_compaction, [config.auto_compaction_retention])
    check("certificate-domain", syntax.domain, filter(None, [config.certificate_domain]))
    check("backup-keep", syntax.retention, [config.backup_keep])
    check("start-empty", syntax.earlier_cluster, config.start_empty)
    check("adopt", syntax.client_url, config.adopt)
    check("adopt-accept", syntax.adoption_blocker, config.adopt_accept)


def _check_numbers(config: SchedulerConfig) -> None:
    """Raise BadUsage if a numeric flag is out of range."""
    if config.cluster_size is not None and not 1 <= config.cluster_size <= MAX_CLUSTER_SIZE:
        raise BadUsage(f"-cluster-size={config.cluster_size}: must be 1 to {MAX_CLUSTER_SIZE}")
    defaults = fields(Settings)
    for flag, limit, executor_share, unit in (
        ("sandbox-cpu-limit", config.sandbox_cpu_limit, defaults.executor_cpus.default, ""),
        ("sandbox-mem-limit", config.sandbox_mem_limit, defaults.executor_memory.default, " MiB"),
        ("sandbox-disk-limit", config.sandbox_disk_limit, 0.0, " MiB"),
    ):
        assert executor_share is not None
        if limit <= executor_share:
            raise BadUsage(f"-{flag} must be more than {executor_share:g}{unit}")
    for flag, number in (
        ("failover-timeout-seconds", config.failover_timeout_seconds),
        ("mesos-offer-refuse-seconds", config.mesos_offer_refuse_seconds),
        ("volume-size", config.volume_size),
    ):
        if number < 0:
            raise BadUsage(f"-{flag} must not be negative")
    for flag, seconds, minimum in (
        ("probe-interval-seconds", config.probe_interval_seconds, 0.1),
        ("probe-timeout-seconds", config.probe_timeout_seconds, 0.1),
        # With less, an election would look like a dead member.
        ("member-timeout", config.member_timeout, 5.0),
        ("reseed-timeout", config.reseed_timeout, 5.0),
        # A backup can take a good part of a minute.
        ("backup-interval", config.backup_interval, 60.0),
    ):
        if seconds < minimum:
            raise BadUsage(f"-{flag} must be at least {minimum:g} s, but is {seconds:g} s")


def _check_addresses(config: SchedulerConfig) -> None:
    """Raise BadUsage if a flag has an invalid host, port or URL."""
    if config.advertise_address and not _is_host(config.advertise_address):
        raise BadUsage(
            f"-advertise-address={config.advertise_address:.200}: must be a host name or IP "
            "address, without a port"
        )
    for flag, port in (
        ("admin-port", config.admin_port),
        ("artifact-port", config.artifact_port),
        ("advertise-admin-port", config.advertise_admin_port),
        ("advertise-artifact-port", config.advertise_artifact_port),
    ):
        if not 0 <= port <= 65535:
            raise BadUsage(f"-{flag} must be 0 to 65535")
    if (link := config.framework_weburi) and not link.startswith(("http://", "https://")):
        raise BadUsage(
            f"-framework-weburi={masked(link):.200}: must begin with http:// or https://"
        )
    if (url := config.zk_framework_persist) and not zookeeper_url("zk-framework-persist", url):
        try:
            directory_of(url)
        except BadUsage:
            raise BadUsage(
                f"-zk-framework-persist={masked(url):.200}: must be zk://host:port/path, or "
                "file:///path on this machine"
            ) from None
    target_url(config)  # raises if -backup-url is invalid


def _is_host(address: str) -> bool:
    """Return whether `address` is a domain name, or an IP address other than a wildcard."""
    host = address.removeprefix("[").removesuffix("]")
    try:
        return not ipaddress.ip_address(host).is_unspecified
    except ValueError:
        return syntax.DOMAIN.fullmatch(host) is not None


def _check_manual_task(config: SchedulerConfig) -> None:
    """Raise BadUsage if several one-time tasks are requested, or one names another cluster."""
    for flag, name in (("uninstall", config.uninstall), ("forget-cluster", config.forget_cluster)):
        if name and name != config.cluster_name:
            raise BadUsage(
                f"-{flag}={name}, but -cluster-name={config.cluster_name}: both must name the same "
                "cluster"
            )
    if sum(map(bool, (config.uninstall, config.forget_cluster, config.rebuild_record))) > 1:
        raise BadUsage("-uninstall, -forget-cluster and -rebuild-record: set only one of them")


def _check_combinations(config: SchedulerConfig) -> None:
    """Raise BadUsage if a flag lacks another that it needs, or two flags conflict."""
    if config.volume_size and config.mesos_role == "*":
        raise BadUsage(
            "-volume-size needs -mesos-role=ROLE: Mesos cannot reserve resources for the default "
            "role"
        )
    if bool(config.ca_cert_file) != bool(config.ca_key_file):
        raise BadUsage("-ca-cert-file and -ca-key-file must be set together")
    if config.admin_tls and not config.ca_cert_file:
        raise BadUsage("-admin-tls needs -ca-cert-file: that CA signs the admin certificate")
    if config.tls_optional and not config.ca_cert_file:
        raise BadUsage("-tls-optional needs -ca-cert-file: without it members never use TLS")
    if config.adopt_accept and not config.adopt:
        raise BadUsage("-adopt-accept needs -adopt with the cluster's client URLs")
    if config.adopt and config.restore_from:
        raise BadUsage("-adopt and -restore-from cannot be used together")
    secure = any(url.startswith("https:") for url in config.adopt)
    if secure and not (config.adopt_ca_file or config.ca_cert_file):
        raise BadUsage("-adopt has https:// URLs, which need -adopt-ca-file or -ca-cert-file")
