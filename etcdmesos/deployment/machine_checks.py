"""The checks of a scheduler's own machine.  Each returns what it has verified, or raises."""

import json
import os
import tempfile
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import TYPE_CHECKING

from etcdmesos.adapters.backups.scratch_etcd import private_folder
from etcdmesos.adapters.backups.targets.directory import nearest_existing
from etcdmesos.adapters.certificates.client_files import RENEW_ADVICE
from etcdmesos.adapters.certificates.identity import (
    Identity,
    read_certificates,
    validity,
)
from etcdmesos.adapters.http.client import Limits, request
from etcdmesos.adapters.http.listen_socket import listen
from etcdmesos.backups.drill import NotTried
from etcdmesos.certificates.contents import CLIENT_WARNING_SECONDS
from etcdmesos.cluster.state.cluster_config import etcd_options
from etcdmesos.config.addresses import Addresses
from etcdmesos.config.certificates import Certificates, admin_identity
from etcdmesos.config.ciphers import cipher_problem
from etcdmesos.config.programs import find_programs
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.config.scheduler_setup import read_admin_tokens, read_etcd_user
from etcdmesos.deployment.results import Problem
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.etcd.disk_budget import MEBIBYTE
from etcdmesos.etcd.members import bracket_ipv6
from etcdmesos.etcd.versions import format_version
from etcdmesos.loggers import get_logger
from etcdmesos.units import iso

if TYPE_CHECKING:
    from etcdmesos.adapters.certificates.authority import Authority

log = get_logger(__name__)


def check_secrets(config: SchedulerConfig) -> str:
    """Check that the etcd user's login and the admin token can be read, and return a summary."""
    read_etcd_user(config)
    if not read_admin_tokens(config):
        return "the scheduler makes its own admin token"
    if os.geteuid() == 0 and os.stat(config.admin_token_file).st_uid != 0:
        log.warning(
            "root can read and write every file: run this check as the owner of %s",
            config.admin_token_file,
        )
    return "the admin token is valid"


def check_client_certificates(folder: Path, certificates: Certificates, now: float) -> str:
    """Check the expiry of the certificates that `init` and `client-cert` have left in `folder`."""
    if certificates.authority is None:
        return "clients need no certificates"
    expiries = _client_expiries(folder, certificates.authority)
    expired = [f"{path} expired at {iso(at)}" for path, at in expiries.items() if at <= now]
    if expired:
        raise Problem("; ".join(expired), f"{RENEW_ADVICE}, or delete it if no client uses it")
    for path, until in expiries.items():
        if until < now + CLIENT_WARNING_SECONDS:
            log.warning("%s expires at %s: %s", path, iso(until), RENEW_ADVICE)
    valid = (f"{path.name} is valid until {iso(until)}" for path, until in expiries.items())
    return "; ".join(valid) or f"{folder} has no client certificates"


def _client_expiries(folder: Path, authority: Authority) -> dict[Path, float]:
    """Return when each client certificate in `folder` expires, if `authority` trusts it."""
    expiries: dict[Path, float] = {}
    for path in sorted(folder.glob("*.crt")):
        try:
            pem = read_certificates(str(path))
        except BadUsage as error:
            log.warning("%s", error)
            continue
        if authority.trusts_client(pem):
            _, not_after = validity(pem)
            expiries[path] = not_after
        elif path.name == "proxy.crt":  # other certificates may be for Mesos or ZooKeeper
            log.warning("%s is not from this cluster's CA: %s", path, RENEW_ADVICE)
    return expiries


def check_programs(config: SchedulerConfig, certificates: Certificates) -> str:
    """Check that the members' programs are installed, and that etcd starts with their options."""
    programs = find_programs(config, certificates)
    if config.ca_cert_file and (problem := cipher_problem(config.etcd_option)):
        raise Problem(problem)
    if programs.restorer is None:
        raise Problem(
            "no etcdutl (before 3.5: etcdctl), so reseeds, restores and drills would fail",
            f"install it next to {programs.etcd}",
        )
    return (
        f"{programs.etcd} ({format_version(programs.etcd_version)}) runs with the members' "
        f"options; {programs.restorer_name} and the executor are installed"
    )


def check_disks(config: SchedulerConfig, log_dir: str) -> str:
    """Check the size of a member's disk, and the folders that the scheduler writes to."""
    quota = etcd_options(config).quota
    for warning in quota.warnings():
        log.warning(warning)
    for flag, folder in (("artifact-dir", config.artifact_dir), ("log_dir", log_dir)):
        if folder:
            require_writable(flag, Path(folder))
    if config.backup_url:
        _check_scratch_folder(config, quota.size)
    return (
        f"{quota.disk.flag}={quota.disk.size // MEBIBYTE}MB has room for a database of "
        f"{quota.size // MEBIBYTE} MiB, and for its reseed"
    )


def _check_scratch_folder(config: SchedulerConfig, database_bytes: int) -> None:
    """Check that a drill (a test restore) can create its folder, and warn if space is short."""
    scratch = Path(config.scratch_dir) if config.scratch_dir else None
    with private_folder(scratch, 0):
        pass
    try:
        with private_folder(scratch, database_bytes):
            pass
    except NotTried as error:
        log.warning("the drill of a full database would fail: %s", error)


def require_writable(flag: str, folder: Path) -> None:
    """Raise Problem unless this user can write in `folder`, or can create it."""
    existing = nearest_existing(folder)
    try:
        tempfile.TemporaryFile(dir=existing).close()
    except OSError as error:
        raise Problem(
            f"-{flag}: cannot write in {existing}: {error.strerror}",
            f"create {folder}, and give it to the scheduler's user",
        ) from None


def check_ports(config: SchedulerConfig, addresses: Addresses, certificates: Certificates) -> str:
    """Check that the admin and artifact ports are free, or used by this cluster's scheduler."""
    if config.admin_tls and certificates.authority:
        # Only test that the admin port's certificate can be issued.
        admin_identity(certificates.authority, addresses.listen, addresses.advertised)
    host = bracket_ipv6(addresses.advertised)
    try:
        with ExitStack() as sockets:
            for port in (config.admin_port, config.artifact_port):
                sockets.enter_context(listen(addresses.listen, port))
    except BadUsage:
        if _scheduler_runs(config, addresses):
            return f"a scheduler of this cluster is running at {host}:{config.admin_port}"
        raise
    return f"the admin and artifact ports are free; agents will fetch programs from {host}"


def _scheduler_runs(config: SchedulerConfig, addresses: Addresses) -> bool:
    """Return whether a scheduler of this cluster responds on the admin port.

    It may have been started with another -admin-tls or CA, or its certificate may have expired.
    """
    if not config.admin_port:
        return False
    address = f"{bracket_ipv6(addresses.listen)}:{config.admin_port}"
    limits, unverified = Limits(total=10.0), Identity(authorities=b"", local=True)
    for scheme in ("https", "http"):
        with suppress(EtcdMesosError, KeyError, TypeError, ValueError):
            url = f"{scheme}://{address}/stats"
            with request("GET", url, limits=limits, tls_identity=lambda: unverified) as response:
                name: str = json.loads(response.body(16 * MEBIBYTE))["cluster_name"]
                return name == config.cluster_name
    return False
