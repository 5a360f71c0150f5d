"""The scheduler's settings, defaults and limits.  docs/reference/commands.md explains each."""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Iterable

from attrs import field, fields, frozen

from etcdmesos.adapters.stores.file import directory_of
from etcdmesos.backups.source import redact_source
from etcdmesos.certificates.contents import MEMBER_LIFETIME
from etcdmesos.cluster.state.cluster_config import (
    ClusterConfig,
    certificate_lifetime_for,
    etcd_options,
)
from etcdmesos.cluster.state.settings import MAX_CLUSTER_SIZE, RunMode, Settings
from etcdmesos.config import syntax
from etcdmesos.config.master import MasterConfig, zookeeper_url
from etcdmesos.config.secrets import masked, masked_repr
from etcdmesos.config.target import TargetConfig, target_url
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.options import compaction_retention
from etcdmesos.mesos.containers import validate_image_name

TAKEOVER_SECONDS = 60.0
"""How long a restarted scheduler, or a new leader, may take to subscribe."""


@frozen(kw_only=True, slots=False)
class SchedulerConfig(TargetConfig, MasterConfig, ClusterConfig):
    """The flags of etcd-mesos-scheduler.  Times are in seconds, and sizes in MiB.

    Raises BadUsage for an invalid value.
    """

    zk_framework_persist: str = field(default="", repr=masked_repr)

    # Mesos
    mesos_role: str = "*"
    mesos_user: str = ""
    framework_weburi: str = field(default="", repr=masked_repr)

    # etcd
    etcd_credentials_file: str = ""

    # TLS for members and clients
    ca_cert_file: str = ""
    ca_key_file: str = ""
    tls_optional: bool = False
    certificate_lifetime: float = MEMBER_LIFETIME
    certificate_domain: str = ""

    # Backups
    backup_public_key: tuple[str, ...] = ()

    # Restoring
    scratch_dir: str = ""
    restore_from: str = field(default="", repr=lambda source: repr(redact_source(source)))
    restore_at: str = ""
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


def failover_timeout(config: SchedulerConfig, applied: ClusterConfig | None = None) -> float:
    """Return how long Mesos keeps the cluster without a scheduler: at least one failover's time.

    A lower setting is raised, not rejected.  Otherwise an upgraded scheduler would refuse to start,
    and Mesos would kill the cluster.
    """
    chosen = (applied or config).failover_timeout_seconds
    return max(chosen, config.zk_session_timeout_seconds + TAKEOVER_SECONDS)


def certificate_lifetime(config: SchedulerConfig) -> float:
    """Return how long members' certificates are valid."""
    return certificate_lifetime_for(config.certificate_lifetime, failover_timeout(config))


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
    check("auto-compaction-retention", compaction_retention, [config.auto_compaction_retention])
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
