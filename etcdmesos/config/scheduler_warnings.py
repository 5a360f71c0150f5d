"""Warnings about scheduler settings that are allowed, but probably not intended."""

from collections.abc import Iterator
from contextlib import suppress

from attrs import asdict

from etcdmesos import units
from etcdmesos.cluster.queries.health import FRESH_INTERVALS
from etcdmesos.cluster.state.cluster_config import CLUSTER_FLAGS, etcd_options, reseed_timeout
from etcdmesos.config.master import zookeeper_url
from etcdmesos.config.scheduler import SchedulerConfig, certificate_lifetime, failover_timeout
from etcdmesos.config.secrets import permission_warnings
from etcdmesos.etcd.options import PING_SECONDS
from etcdmesos.etcd.versions import loses_writes
from etcdmesos.flags import flags_of, missing_prerequisites


def warnings(config: SchedulerConfig, *, custom_store: bool = False) -> list[str]:
    """Return the warnings that follow from `config` alone."""
    return [
        *cluster_warnings(config),
        *permission_warnings(config),
        *(() if custom_store else _record_warnings(config)),
    ]


def cluster_warnings(config: SchedulerConfig) -> list[str]:
    """Return the warnings about the settings that can be applied."""
    return [
        *_even_size_warnings(config.cluster_size),
        *_raised_value_warnings(config),
        *etcd_options(config).quota.warnings(),
        *_etcd_option_warnings(config),
    ]


def ignored_setting_warnings(config: SchedulerConfig) -> list[str]:
    """Return a warning for each of those settings that lacks a flag which it needs."""
    missing = missing_prerequisites(
        flags_of(SchedulerConfig).values(), asdict(config, recurse=False)
    )
    return [warning for name, warning in missing if name in CLUSTER_FLAGS]


def _even_size_warnings(size: int | None) -> Iterator[str]:
    if size is not None and size % 2 == 0:
        yield (
            f"-cluster-size={size} is even: it survives no more failures than "
            f"-cluster-size={size - 1}"
        )


def _raised_value_warnings(config: SchedulerConfig) -> Iterator[str]:
    """Yield a warning for each duration that is raised to its safe minimum."""
    chosen, used = config.failover_timeout_seconds, failover_timeout(config)
    if chosen < used:
        yield (
            f"-failover-timeout-seconds={chosen:g} is raised to {used:g}: otherwise Mesos would "
            "kill the cluster before another scheduler could take over"
        )
    chosen, used = config.member_timeout, FRESH_INTERVALS * config.probe_interval_seconds
    if chosen < used:
        yield (
            f"-member-timeout={chosen:g} is raised to {used:g}: it takes {FRESH_INTERVALS} health "
            "checks to detect an unresponsive member (see -probe-interval-seconds)"
        )
    chosen, used = config.reseed_timeout, reseed_timeout(config)
    if chosen < used:
        yield (
            f"-reseed-timeout={chosen:g} is raised to {used:g}: with the configured etcd "
            "election-timeout, an election could look like a lost quorum"
        )
    chosen, used = config.certificate_lifetime, certificate_lifetime(config)
    if config.ca_cert_file and chosen < used:
        yield (
            f"-certificate-lifetime={chosen:g} is raised to {used:g}: certificates must stay valid "
            "while no scheduler runs (see -failover-timeout-seconds)"
        )


def _etcd_option_warnings(config: SchedulerConfig) -> Iterator[str]:
    """Yield a warning if etcd could lose writes, or would disconnect the scheduler for pinging."""
    options = dict(argument.split("=", 1) for argument in etcd_options(config).arguments)
    if options.get("--unsafe-no-fsync", "").lower() in ("1", "t", "true"):
        yield "-etcd-option=unsafe-no-fsync loses acknowledged writes in a power cut: remove it"
    value = options.get("--grpc-keepalive-min-time", "")
    with suppress(ValueError):  # it is not set, or etcd itself rejects it
        seconds = units.seconds(value)
        if not 0 < seconds < PING_SECONDS:
            meaning = "" if seconds > 0 else " (which means 5m)"
            yield (
                f"-etcd-option=grpc-keepalive-min-time={value}{meaning} makes etcd disconnect the "
                f"scheduler during a long defragmentation: keep it below {PING_SECONDS}s"
            )


def _record_warnings(config: SchedulerConfig) -> Iterator[str]:
    """Yield a warning if the scheduler's state (the record) is unprotected."""
    url = zookeeper_url("zk-framework-persist", config.zk_framework_persist)
    if url is not None and not (url.user or config.zk_authentication_file):
        yield (
            "no -zk-authentication-file: any client that can reach ZooKeeper can overwrite the "
            "record of this cluster"
        )


def warnings_about_etcd(version: tuple[int, ...], config: SchedulerConfig) -> list[str]:
    """Return the known bugs of this etcd release that would affect the cluster."""
    lines = []
    if loses_writes(version):
        lines.append(
            "this etcd can lose acknowledged writes: use 3.5.3 or newer (etcd issue 13766)"
        )
    if config.etcd_credentials_file and (version < (3, 4, 22) or (3, 5) <= version < (3, 5, 6)):
        lines.append(
            "in this etcd version, a replacement member may reject every token or lose writes when "
            "authentication is enabled: use 3.4.22, 3.5.6 or newer (etcd issues 13134 and 14571)"
        )
    if config.tls_optional and version < (3, 5):
        lines.append(
            "with -tls-optional, etcd 3.4 members may respond only over TLS (always, on a machine "
            "with a single CPU): upgrade to 3.5 first"
        )
    return lines


def unencrypted_connections(config: SchedulerConfig) -> str:
    """List the peers that members and the scheduler connect to without TLS."""
    uses_zookeeper = any(
        url.startswith("zk://") for url in (config.master, config.zk_framework_persist)
    )
    unencrypted = {
        "etcd": not config.ca_cert_file,
        "Mesos": not (config.mesos_ca_file or config.master.startswith("https://")),
        "ZooKeeper": uses_zookeeper and not config.zk_ca_file,
        "the admin interface": not config.admin_tls,
        "agents that fetch programs": True,
    }
    return ", ".join(peer for peer in unencrypted if unencrypted[peer])
