"""What follows from the scheduler's flags: the controller's settings, and warnings.  Starts
nothing."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Mapping
from typing import Any

from etcdmesos.adapters.processes import etcd_trial
from etcdmesos.adapters.secret_file import readable_by_all
from etcdmesos.cli import adoption, backup_flags, master_flags, member_disk
from etcdmesos.cluster.queries.health import FRESH_INTERVALS
from etcdmesos.cluster.state import constraints
from etcdmesos.cluster.state.constraints import Constraint
from etcdmesos.cluster.state.settings import (
    AUTO_COMPACTION,
    Artifacts,
    ReseedPolicy,
    RollingUpdate,
    RunMode,
    Settings,
    TlsSettings,
    VolumeSettings,
    VolumeType,
)
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.disk_budget import MEBIBYTE

from . import flags as f

TAKEOVER = 60.0
"""How long a restarted scheduler, or a new leader, may take to subscribe."""
ELECTIONS = 5
"""Election time-outs that a lost quorum must last: a vote that nobody wins is repeated after up to
two of them."""
OURS = re.compile(
    r"name|data-dir|wal-dir|initial-.*|listen-.*|advertise-.*|discovery.*|force-new-cluster|proxy.*"
    r"|config-file|cert-file|key-file|client-cert-auth|trusted-ca-file|auto-tls|peer-.*"
    r"|experimental-peer-.*|strict-reconfig-check|enable-v2|log-outputs?|logger"
)
"""etcd options that the framework sets or relies on: identity, URLs, data directory, cluster."""
NO_USERS_BY_CERTIFICATE = "client-cert-auth=false"
"""Members with TLS still require a certificate, but do not treat its common name as a user."""


def run_mode(values: Mapping[str, Any]) -> RunMode:
    """What the scheduler is started for.  Raises BadUsage for several tasks at once, and for one
    that names another cluster."""
    name = values["cluster_name"]
    for flag in ("uninstall", "forget-cluster"):
        named = values[flag.replace("-", "_")]
        if named and named != name:
            raise BadUsage(
                f"-{flag}={named}, but -cluster-name={name}: both must name the same cluster"
            )
    asked = {
        RunMode.UNINSTALL: values["uninstall"],
        RunMode.FORGET: values["forget_cluster"],
        RunMode.REBUILD: values["rebuild_record"],
    }
    run_modes = [one for one, given in asked.items() if given]
    if len(run_modes) > 1:
        raise BadUsage("-uninstall, -forget-cluster and -rebuild-record: set only one of them")
    return run_modes[0] if run_modes else RunMode.RUN


def settings(values: Mapping[str, Any], artifacts: Artifacts) -> Settings:
    """What the controller is told.  Raises BadUsage."""
    options, quota = etcd_options(values)
    return Settings(
        cluster_name=values["cluster_name"],
        framework_name=values["framework_name"],
        cluster_size=values["cluster_size"],
        cluster_size_given=values["cluster_size_given"],
        adopt=adoption.client_urls(values),
        adopt_accept=adoption.accepted(values),
        start_empty=tuple(filter(None, values["start_empty"].split(","))),
        artifacts=artifacts,
        run_mode=run_mode(values),
        elected=values["zk_framework_persist_zookeeper"] is not None,
        tls=_tls(values),
        etcd_options=options,
        auto_compaction=f.auto_compaction_beside(values["auto_compaction_retention"], options),
        plain_metrics=values["plain_metrics"],
        task_user=values["mesos_user"],
        container_image=values["container_image"],
        role=values["mesos_role"],
        single_instance_per_agent=values["single_instance_per_slave"],
        constraints=constraints_of(values),
        cpus=values["sandbox_cpu_limit"],
        memory=values["sandbox_mem_limit"],
        disk=values["sandbox_disk_limit"],
        volumes=volumes(values),
        quota_bytes=quota.size,
        earlier_quota_bytes=quota.earlier_default,
        refuse=values["mesos_offer_refuse_seconds"],
        probe_interval=values["probe_interval_seconds"],
        member_timeout=values["member_timeout"],
        compare_interval=values["compare_interval"],
        auto_defrag=values["auto_defrag"],
        rolling_update=RollingUpdate(values["rolling_update"]),
        allow_mixed_versions=values["allow_mixed_versions"],
        auto_reseed=values["auto_reseed"],
        reseed_timeout=reseed_timeout(values),
        reseed_policy=ReseedPolicy(values["reseed_policy"]),
        wall_clock=values.get("wall_clock", 0.0),
        backups=backup_flags.settings(values),
        restore=backup_flags.restore_settings(values),
    )


def volumes(values: Mapping[str, Any]) -> VolumeSettings | None:
    """The persistent volumes that are wanted.  Raises BadUsage."""
    size, role = values["volume_size"], values["mesos_role"]
    if size < 0:
        raise BadUsage("-volume-size must not be negative")
    if not size:
        return None
    if role == "*":
        raise BadUsage(
            "-volume-size needs -mesos-role=ROLE: Mesos cannot reserve resources for the default "
            "role"
        )
    return VolumeSettings(
        size=size,
        type=VolumeType(values["volume_type"]),
        role=role,
        principal=values["mesos_authentication_principal"],
    )


def _tls(values: Mapping[str, Any]) -> TlsSettings | None:
    if not values["ca_cert_file"]:
        return None
    return TlsSettings(
        lifetime=certificate_lifetime(values),
        optional=values["tls_optional"],
        authorities=values["authority"].names,
        until=values["authority"].until,
        domain=values["certificate_domain"],
    )


def constraints_of(values: Mapping[str, Any]) -> tuple[Constraint, ...]:
    """The placement constraints, from all places where some were given."""
    return tuple(one for text in values["constraints"] for one in constraints.parse(text))


def etcd_options(values: Mapping[str, Any]) -> tuple[tuple[str, ...], member_disk.Quota]:
    """(options for etcd, its quota).  Raises BadUsage."""
    quota = None
    options: list[str] = []
    for option in values["etcd_option"]:
        name, equals, value = option.lstrip("-").partition("=")
        if not equals or not name:
            raise BadUsage(f"-etcd-option={option}: must be NAME=VALUE")
        if name == "listen-metrics-urls":
            raise BadUsage(
                f"-etcd-option={option}: use -plain-metrics instead, because Mesos assigns the port"
            )
        if OURS.fullmatch(name) and f"{name}={value}" != NO_USERS_BY_CERTIFICATE:
            raise BadUsage(f"-etcd-option={option}: {name} is set by the framework")
        if name == "quota-backend-bytes":
            quota = value
        else:
            options.append(f"--{name}={value}")
    sandbox, volume = values["sandbox_disk_limit"], values["volume_size"]
    return tuple(options), member_disk.quota(sandbox, volume, quota, options)


def derived(values: Mapping[str, Any]) -> etcd_trial.Derived:
    """The settings from which a new cluster's members get their other options."""
    options, quota = etcd_options(values)
    retention = f.auto_compaction_beside(values["auto_compaction_retention"], options)
    return etcd_trial.Derived(
        memory=int(values["sandbox_mem_limit"] * MEBIBYTE),
        disk=quota.disk.size,
        quota_bytes=quota.size,
        auto_compaction=retention or AUTO_COMPACTION,
        plain_metrics=values["plain_metrics"],
    )


def failover_timeout(values: Mapping[str, Any]) -> float:
    """Seconds for which Mesos keeps the cluster without a scheduler: as given, but at least what a
    takeover needs.  Less is not refused: after an upgrade the scheduler would not start, and Mesos
    would end the cluster."""
    given: float = values["failover_timeout_seconds"]
    takeover: float = values["zk_session_timeout_seconds"] + TAKEOVER
    return max(given, takeover)


def certificate_lifetime(values: Mapping[str, Any]) -> float:
    """Seconds for which members' certificates are valid: as given, but at least so long that the
    two thirds left at a renewal outlast the time without a scheduler."""
    given: float = values["certificate_lifetime"]
    return max(given, 2 * failover_timeout(values))


def reseed_timeout(values: Mapping[str, Any]) -> float:
    """Seconds without quorum before a reseed: as given, but at least what elections may take."""
    given: float = values["reseed_timeout"]
    election = etcd_trial.number(etcd_options(values)[0], "election-timeout") / 1000
    return max(given, ELECTIONS * election)


def warnings(values: Mapping[str, Any]) -> list[str]:
    """Settings that are allowed, but that the operator should know about, one line each."""
    size, lines = values["cluster_size"], []
    if size is not None and size % 2 == 0:
        lines.append(
            f"-cluster-size={size} is even: it survives no more failures than "
            f"-cluster-size={size - 1}"
        )
    given, used = values["failover_timeout_seconds"], failover_timeout(values)
    if given < used:
        lines.append(
            f"-failover-timeout-seconds={given:g} is raised to {used:g}: otherwise Mesos would "
            "kill the cluster before another scheduler could take over"
        )
    given, used = values["member_timeout"], FRESH_INTERVALS * values["probe_interval_seconds"]
    if given < used:
        lines.append(
            f"-member-timeout={given:g} is raised to {used:g}: it takes {FRESH_INTERVALS} health "
            "checks to detect an unresponsive member (see -probe-interval-seconds)"
        )
    given, used = values["reseed_timeout"], reseed_timeout(values)
    if given < used:
        lines.append(
            f"-reseed-timeout={given:g} is raised to {used:g}: with the configured etcd "
            "election-timeout, an election could look like a lost quorum"
        )
    given, used = values["certificate_lifetime"], certificate_lifetime(values)
    if values["ca_cert_file"] and given < used:
        lines.append(
            f"-certificate-lifetime={given:g} is raised to {used:g}: certificates must stay valid "
            "for as long as Mesos keeps members running without a scheduler"
        )
    lines += etcd_options(values)[1].warnings()
    lines += readable_by_all(values)
    lines += master_flags.warnings_about_passwords(values)
    record = values["zk_framework_persist_zookeeper"]
    if record is not None and not record.user:
        lines.append(
            "no -zk-authentication-file: any client that can reach ZooKeeper can overwrite the "
            "record of this cluster"
        )
    if not values["zk_framework_persist"]:
        lines.append(
            "no -zk-framework-persist: the record is in memory only, and a restart of this "
            "scheduler orphans its tasks"
        )
    return lines


def warnings_about_etcd(version: tuple[int, ...], values: Mapping[str, Any]) -> list[str]:
    """Known bugs of that release of etcd which a cluster with these flags would meet."""
    lines = []
    if (3, 5) <= version < (3, 5, 3):
        lines.append(
            "this etcd can lose acknowledged writes: use 3.5.3 or newer (etcd issue 13766)"
        )
    if values["etcd_credentials_file"] and (version < (3, 4, 22) or (3, 5) <= version < (3, 5, 6)):
        lines.append(
            "in this etcd version, a replacement member may reject every token or lose writes when "
            "authentication is enabled: use 3.4.22, 3.5.6 or newer (etcd issues 13134 and 14571)"
        )
    if values["tls_optional"] and version < (3, 5):
        lines.append(
            "with -tls-optional, etcd 3.4 members may respond only over TLS (always, on a machine "
            "with a single CPU): upgrade to 3.5 first"
        )
    return lines


def warnings_about_address(given: str, address: str, here: str) -> list[str]:
    """One line if agents on other machines cannot fetch from `address`, unless -address (`given`)
    asked for that.  `here` is what this machine takes it for, "" if it does not know it."""
    # Debian's /etc/hosts has the machine's own name at 127.0.1.1.
    asked_for = given in (here, "localhost")
    if not here or asked_for or not ipaddress.ip_address(here).is_loopback:
        return []
    where = address if address == here else f"{address}, which is {here} on this machine"
    line = (
        f"agents on other machines cannot fetch from {where}, so no member can start there: set "
        "-address to this machine's address"
    )
    return [line]


def in_the_clear(values: Mapping[str, Any]) -> str:
    """The connections of members and this scheduler that do not use TLS."""
    with_zookeeper = values["zk_framework_persist_zookeeper"] or values["master_zookeeper"]
    spoken = {
        "etcd": not values["ca_cert_file"],
        "Mesos": values["mesos_who"] is None and not values["master"].startswith("https://"),
        "ZooKeeper": with_zookeeper is not None and values["zk_tls"] is None,
        "the admin interface": not values["admin_tls"],
        "agents that fetch programs": True,
    }
    return ", ".join(name for name, clear in spoken.items() if clear)
