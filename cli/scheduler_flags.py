"""The scheduler's flags and their validation.  Starts nothing."""

from __future__ import annotations

import contextlib
import getpass
import ipaddress
import os
import pwd
import re
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any

from attrs import fields

from etcdmesos.adapters.secret_file import TokenFile, read_user
from etcdmesos.adapters.stores.file import directory_of
from etcdmesos.certificates.contents import DAY, LIFETIME, of_member
from etcdmesos.cli import adoption, backup_flags, master_flags, tls_flags
from etcdmesos.cluster.membership.departure import LARGEST
from etcdmesos.cluster.state import constraints
from etcdmesos.cluster.state.settings import (
    ReseedPolicy,
    RollingUpdate,
    RunMode,
    Settings,
    VolumeType,
)
from etcdmesos.errors import BadUsage
from etcdmesos.mesos.containers import image_name
from etcdmesos.mesos.roles import role_error

from . import flags as f
from .logs import LOG_DIR, LOG_FORMAT
from .scheduler_settings import run_mode, volumes

if TYPE_CHECKING:
    from etcdmesos.adapters.certificates.authority import Authority

PROGRAM = "etcd-mesos-scheduler"
WEEK = 7 * 24 * 3600.0
USUAL_SIZE = 3


def _constraints(text: str) -> str:
    """`text`, if it holds placement constraints.  Raises ValueError."""
    constraints.parse(text)
    return text


def _role(text: str) -> str:
    """`text`, if it is a valid Mesos role.  Raises ValueError."""
    if error := role_error(text):
        raise ValueError(error)
    return text


_LABEL = "[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?"
DOMAIN = re.compile(rf"(?=.{{1,240}}$){_LABEL}(\.{_LABEL})*")


def _domain(text: str) -> str:
    """`text`, if it is a valid DNS domain.  Raises ValueError."""
    if not DOMAIN.fullmatch(text):
        raise ValueError(
            f"'{text:.80}' must be a domain name that contains only letters, digits, '-' and '.'"
        )
    return text.lower()


FLAGS = (
    *f.group(
        "Cluster",
        master_flags.CLUSTER_NAME,
        f.Flag("cluster-size", f.whole_number, None, "number of members, 1 to 7, preferably odd; "
               "changing it resizes the cluster", unset=str(USUAL_SIZE)),
        master_flags.FRAMEWORK_NAME,
    ),
    *f.group(
        "Mesos",
        master_flags.MASTER,
        master_flags.PRINCIPAL,
        master_flags.SECRET_FILE,
        *tls_flags.MESOS,
        f.Flag("mesos-role", _role, "*", "role to receive offers for"),
        f.Flag("mesos-user", f.text, "", "user that members run as", unset="the scheduler's user"),
        f.Flag("mesos-offer-refuse-seconds", f.duration, 15.0, "how long Mesos waits "
               "before it offers a declined agent again"),
        f.Flag("failover-timeout-seconds", f.duration, WEEK, "how long the cluster may run without "
               "a scheduler before Mesos kills it"),
        f.Flag("framework-weburi", f.address, "", "link to this framework in Mesos' "
               "web interface", unset="the admin interface"),
    ),
    *f.group(
        "The record (the scheduler's stored state)",
        f.Flag("zk-framework-persist", f.address, "", "where to store the record: "
               "zk://host:port,host:port/path, or file:///path on a single machine",
               unset="in memory only"),
        master_flags.ZK_AUTHENTICATION_FILE,
        *tls_flags.ZOOKEEPER,
        f.Flag("zk-session-timeout-seconds", f.duration, 10.0, "how long ZooKeeper waits for an "
               "unresponsive scheduler before a standby takes over"),
    ),
    *f.group(
        "Member placement and resources",
        f.Flag("single-instance-per-slave", f.boolean, True, "run at most one member on an agent"),
        f.Flag("constraints", _constraints, (), "which agents may run members, in Marathon's "
               "syntax: hostname:LIKE:node-.*,@zone:GROUP_BY:3", True, True),
        f.Flag("container-image", image_name, "", "Docker image to run members in, using the Mesos "
               "containerizer; it must contain sh and tar, but does not need etcd", unset="none"),
        f.Flag("sandbox-cpu-limit", f.number, 1.0, "CPUs per member"),
        f.Flag("sandbox-mem-limit", f.mebibytes, 2048.0, "memory per member, in MiB or with a unit "
               "(2GB)"),
        f.Flag("sandbox-disk-limit", f.mebibytes, 4096.0, "disk space per member, in MiB or with a "
               "unit (4GB); etcd's quota is at most a quarter of this"),
        f.Flag("volume-size", f.mebibytes, 0.0, "store the data of new members on persistent "
               "volumes of this size, in MiB or with a unit (4GB); etcd's quota is at most a "
               "quarter of this.  Requires -mesos-role", unset="data is stored in sandboxes"),
        f.Flag("volume-type", f.OneOf(tuple(kind.value for kind in VolumeType)), "root", "where to "
               "create volumes: on the disk of the agent's work directory (root), on a separate "
               "shared disk (path), or each on a dedicated disk (mount)",
               needs="volume-size"),
    ),
    *f.group(
        "etcd",
        f.Flag("etcd-option", f.text, (), "NAME=VALUE, passed to etcd as --NAME=VALUE", True),
        f.Flag("etcd-credentials-file", f.text, "", "file with the user:password of an etcd user "
               "that has the root role; required when etcd's authentication is enabled"),
        f.Flag("auto-compaction-retention", f.auto_compaction, "", "how long etcd keeps history, "
               "such as 30m or 12h; 0 keeps it forever",
               unset="1h for a new cluster; unchanged for an existing one"),
        f.Flag("auto-defrag", f.boolean, False, "defragment members that are near their quota, and "
               "also compact all history when etcd rejects writes (NOSPACE); if false, run "
               "etcd-mesos-ctl defrag yourself"),
        f.Flag("compare-interval", f.duration, 600.0, "how often to compare the members' data to "
               "detect corruption; 0 disables all comparisons, including those made for backups"),
        f.Flag("plain-metrics", f.boolean, False, "give new members an extra port that serves only "
               "/metrics and /health, without TLS or client certificates"),
        f.Flag("rolling-update", f.OneOf(tuple(one.value for one in RollingUpdate)), "manual",
               "when to update members, one at a time, to the current flags, etcd and executor: "
               "after etcd-mesos-ctl rollout start (manual), immediately (auto), or never (off)"),
        f.Flag("allow-mixed-versions", f.boolean, False, "let etcd 3.5 members join 3.4 members "
               "even if authentication is enabled; do not set passwords until all members run 3.5"),
    ),
    *f.group(
        "TLS for members and clients",
        f.Flag("ca-cert-file", f.text, "", "certificate of the cluster's CA, created by "
               "etcd-mesos-ctl ca init; enables TLS for members"),
        f.Flag("ca-key-file", f.text, "", "private key of the CA"),
        f.Flag("tls-optional", f.boolean, False, "let new members also accept clients without TLS; "
               "use this while you move a running cluster to or from TLS"),
        f.Flag("certificate-lifetime", f.duration, LIFETIME, "how long member certificates are "
               "valid; they are renewed after a third of this time", needs="ca-cert-file"),
        f.Flag("certificate-domain", _domain, "", "DNS domain of the members, such as "
               "etcd-mycluster.mesos; their certificates include it", needs="ca-cert-file"),
    ),
    *f.group(
        "Failure detection and recovery",
        f.Flag("member-timeout", f.duration, 60.0, "how long a member may be unreachable or "
               "unresponsive before it is replaced"),
        f.Flag("probe-interval-seconds", f.duration, 2.0, "time between health checks"),
        f.Flag("probe-timeout-seconds", f.duration, 2.0, "how long a member may take to answer "
               "a health check"),
        f.Flag("auto-reseed", f.boolean, True, "when a majority is lost, automatically start a new "
               "cluster from the best surviving member; if false, run etcd-mesos-ctl reseed "
               "yourself"),
        f.Flag("reseed-timeout", f.duration, 240.0, "how long a majority must be lost before an "
               "automatic reseed; there is no wait if the lost members cannot form a second "
               "cluster"),
        f.Flag("reseed-policy", f.OneOf(tuple(policy.value for policy in ReseedPolicy)), "timeout",
               "what to do if members that Mesos has declared lost may still be serving: reseed "
               "anyway (timeout), or wait for etcd-mesos-ctl reseed (proven)"),
    ),
    *f.group("Backups", *backup_flags.FLAGS),
    *f.group("Restoring", *backup_flags.RESTORE_FLAGS),
    *f.group("Adopting a running cluster", *adoption.FLAGS),
    *f.group(
        "Addresses, ports and logs",
        f.Flag("address", f.text, "", "address to listen on, or 0.0.0.0 for all interfaces; agents "
               "must be able to reach it",
               unset="the address used to reach the master"),
        f.Flag("advertise-address", f.text, "", "address that other hosts use to reach this "
               "scheduler; set it if it differs from -address, for example in a container with "
               "published ports",
               unset="same as -address"),
        f.Flag("advertise-admin-port", f.whole_number, 0, "port that other hosts use to reach "
               "-admin-port",
               unset="same as -admin-port"),
        f.Flag("advertise-artifact-port", f.whole_number, 0, "port that agents use to reach "
               "-artifact-port", unset="same as -artifact-port"),
        f.Flag("admin-port", f.whole_number, 23400, "port of the admin HTTP interface; 0 picks a "
               "free port"),
        f.Flag("admin-token-file", f.text, "", "file with the token that authorizes changes "
               "through the admin interface, or with one name:token line per operator; without "
               "this file, all changes are rejected"),
        f.Flag("admin-tls", f.boolean, False, "serve the admin interface over HTTPS, with a "
               "certificate signed by the CA in -ca-cert-file"),
        f.Flag("artifact-port", f.whole_number, 12300, "port that agents fetch programs from; 0 "
               "picks a free port"),
        LOG_DIR,
        LOG_FORMAT,
    ),
    *f.group(
        "Programs that agents fetch",
        f.Flag("artifact-dir", f.text, "", "folder in which to keep the programs that members ran "
               "before a rollout, so that etcd-mesos-ctl rollout undo can restore them",
               unset="none are kept"),
        f.Flag("etcd-bin", f.text, "", "path to etcd", unset="next to this program, then on PATH"),
        f.Flag("etcdctl-bin", f.text, "", "path to etcdctl", unset="next to etcd, then on PATH"),
        f.Flag("etcdutl-bin", f.text, "", "path to etcdutl", unset="next to etcd, then on PATH"),
        f.Flag("executor-bin", f.text, "", "path to the executor", unset="next to this program"),
    ),
    *f.group(
        "One-time manual tasks",
        f.Flag("uninstall", f.text, "", "uninstall the named cluster and exit; this stops its "
               "tasks, removes its framework and deletes its record"),
        f.Flag("forget-cluster", f.text, "", "archive the record of the named cluster and exit; "
               "use this after Mesos has removed the cluster's framework"),
        f.Flag("rebuild-record", f.boolean, False, "rebuild a lost record from the cluster's tasks "
               "and etcd's member list"),
    ),
    *f.GLOG,
    *f.OF_THE_DRIVER,
)  # fmt: skip

LEAST_SECONDS = {
    "zk-session-timeout-seconds": 1.0,
    "probe-interval-seconds": 0.1,
    "probe-timeout-seconds": 0.1,
    # With less, an election would look like a dead member.
    "member-timeout": 5.0,
    "reseed-timeout": 5.0,
}


LEAST = (
    ("sandbox-cpu-limit", fields(Settings).executor_cpus.default),
    ("sandbox-mem-limit", fields(Settings).executor_memory.default),
    ("sandbox-disk-limit", 0.0),
)
"""Limits must leave something for etcd besides its executor."""


def parse(arguments: Sequence[str], environment: Mapping[str, str]) -> dict[str, Any]:
    """The flags' values by key, with every mistake that can be seen without starting anything.

    Raises BadUsage.
    """
    values = f.parse(PROGRAM, "Runs one etcd cluster on Mesos.", FLAGS, arguments, environment)
    master_flags.read_names(values)
    master_flags.read_zookeeper_urls(values, "master", "zk-framework-persist")
    values["cluster_size_given"] = values["cluster_size"] is not None
    if not values["cluster_size_given"]:
        values["cluster_size"] = USUAL_SIZE
    size = values["cluster_size"]
    if not 1 <= size <= LARGEST:
        raise BadUsage(f"-cluster-size={size}: must be 1 to {LARGEST}")
    for name, least in LEAST:
        if values[name.replace("-", "_")] <= least:
            unit = "" if name == "sandbox-cpu-limit" else " MiB"
            raise BadUsage(f"-{name} must be more than {least:g}{unit}")
    for name in ("failover-timeout-seconds", "mesos-offer-refuse-seconds"):
        if values[name.replace("-", "_")] < 0:
            raise BadUsage(f"-{name} must not be negative")
    for name, least in LEAST_SECONDS.items():
        if (said := values[name.replace("-", "_")]) < least:
            raise BadUsage(f"-{name} must be at least {least:g} s, but is {said:g} s")
    _check_address(values["advertise_address"])
    for name in ("admin-port", "artifact-port", "advertise-admin-port", "advertise-artifact-port"):
        if not 0 <= values[name.replace("-", "_")] <= 65535:
            raise BadUsage(f"-{name} must be 0 to 65535")
    web = values["framework_weburi"]
    if web and not web.startswith(("http://", "https://")):
        shown = re.sub(".*@", "***@", web)[:200]
        raise BadUsage(f"-framework-weburi={shown}: must begin with http:// or https://")
    if (place := values["zk_framework_persist"]) and not place.startswith("zk://"):
        _check_folder(place)
    run_mode(values)
    volumes(values)
    values["mesos_user"] = values["mesos_user"] or _present_user()
    values["secret"] = master_flags.secret_of(values)
    master_flags.read_certificates(values)
    if bool(values["ca_cert_file"]) != bool(values["ca_key_file"]):
        raise BadUsage("-ca-cert-file and -ca-key-file must be set together")
    values["authority"] = _authority(values) if values["ca_cert_file"] else None
    if values["admin_tls"] and not values["ca_cert_file"]:
        raise BadUsage("-admin-tls needs -ca-cert-file: that CA signs the admin certificate")
    if values["tls_optional"] and not values["ca_cert_file"]:
        raise BadUsage("-tls-optional needs -ca-cert-file: without it members never use TLS")
    values["etcd_user"] = etcd_credentials(values) if values["etcd_credentials_file"] else None
    token_file = values["admin_token_file"]
    values["admin_tokens"] = TokenFile("admin-token-file", token_file) if token_file else {}
    backup_flags.settings(values)
    backup_flags.restore_settings(values)
    adoption.client_urls(values)
    return values


def _check_address(told: str) -> None:
    """Raises BadUsage unless `told` is a host name or IP address that can be advertised."""
    host = told.removeprefix("[").removesuffix("]")
    try:
        usable = not ipaddress.ip_address(host).is_unspecified
    except ValueError:
        usable = DOMAIN.fullmatch(host) is not None
    if told and not usable:
        raise BadUsage(
            f"-advertise-address={told:.200}: must be a host name or IP address, without a port"
        )


def _authority(values: Mapping[str, Any]) -> Authority:
    """The cluster's certificate authority.

    Raises BadUsage and Unavailable, also if this run starts members and they would reject each
    other's certificates.
    """
    from etcdmesos.adapters.certificates.authority import Authority, NotAccepted  # takes a while

    certificate = values["ca_cert_file"]
    authority = Authority.read(certificate, values["ca_key_file"])
    if run_mode(values) is not RunMode.RUN:
        return authority
    trial = of_member(
        framework=values["framework_name"],
        member="trial",
        places=(),
        now=datetime.now(UTC).timestamp(),
        lifetime=DAY,
        domain=values["certificate_domain"],
    )
    try:
        authority.try_out(trial)
    except NotAccepted as error:
        raise BadUsage(
            f"-ca-cert-file={certificate}: members would reject each other's certificates from "
            f"this CA: {error}; the CA must be allowed to sign for servers, for clients, and for "
            f"{trial.names[-1]}"
        ) from None
    return authority


def _check_folder(place: str) -> None:
    """Raises BadUsage unless it is the address of a folder."""
    try:
        directory_of(place)
    except BadUsage:
        shown = re.sub(".*@", "***@", place)  # before it there may be a password
        raise BadUsage(
            f"-zk-framework-persist={shown[:200]}: must be zk://host:port/path, or file:///path on "
            "this machine"
        ) from None


def _present_user() -> str:
    """The name of the current user.  Raises BadUsage if the uid has no name."""
    # $LOGNAME may be whoever started us as another user, so it is only for numbers without a name.
    with contextlib.suppress(KeyError):
        return pwd.getpwuid(os.getuid()).pw_name
    try:
        return getpass.getuser()
    except (KeyError, OSError):
        raise BadUsage(
            f"-mesos-user is missing: this process runs as user {os.getuid()}, which has no name, "
            "and Mesos needs a user name to run tasks"
        ) from None


def etcd_credentials(values: Mapping[str, Any]) -> tuple[str, str]:
    """The etcd user and password that are in the file now.  Raises BadUsage."""
    return read_user("etcd-credentials-file", values["etcd_credentials_file"])
