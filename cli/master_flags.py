"""The flags about one cluster at one Mesos master, shared by the daemons that need it."""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import partial
from typing import Any

from attrs import evolve

from etcdmesos.adapters.certificates.identity import of_files
from etcdmesos.adapters.mesos.framework import FixedMaster, MasterDetector, ZooKeeperMaster
from etcdmesos.adapters.mesos.http import Credentials, MasterAddress
from etcdmesos.adapters.secret_file import SecretFile, read_secret_of, read_user
from etcdmesos.adapters.zookeeper.client import ZooKeeperTls, ZooKeeperUrl
from etcdmesos.adapters.zookeeper.sessions import ZooKeeperSessions as ZooKeeperSessions
from etcdmesos.cli import flags as f
from etcdmesos.errors import BadUsage


def files_for(values: Mapping[str, Any], system: str) -> tuple[str, str, str] | None:
    """Authority, certificate and key for `system`, mesos or zk; None for one without TLS.

    Raises BadUsage.
    """
    files = {one: values[f"{system}_{one}_file"] for one in ("ca", "cert", "key")}
    authority, certificate, key = files.values()
    if bool(certificate) != bool(key):
        raise BadUsage(f"-{system}-cert-file and -{system}-key-file must be set together")
    if not authority:
        if certificate:
            raise BadUsage(f"-{system}-cert-file needs -{system}-ca-file")
        return None
    try:
        of_files(authority, certificate, key)
    except BadUsage as error:  # begins with a file
        named = (one for one, path in files.items() if str(error).startswith(f"{path}: "))
        flag = next(named, "ca")
        raise BadUsage(f"-{system}-{flag}-file={error}") from None
    return authority, certificate, key


MASTER = f.Flag(
    "master",
    f.address,
    "",
    "the Mesos master: host:port, https://host:port, or zk://host:port,host:port/mesos",
    required=True,
)
CLUSTER_NAME = f.Flag("cluster-name", f.text, "default", "name of the cluster")
FRAMEWORK_NAME = f.Flag(
    "framework-name", f.text, "", "the framework's name in Mesos", unset="etcd-<cluster-name>"
)
ZK_AUTHENTICATION_FILE = f.Flag(
    "zk-authentication-file",
    f.text,
    "",
    "file with user:password for ZooKeeper's digest authentication",
)
NAME = re.compile(r"[A-Za-z0-9]([A-Za-z0-9_.-]*[A-Za-z0-9])?")
LONGEST_NAME = 200
"""Characters; a framework's name becomes part of a folder's, which may have 255."""
PRINCIPAL = f.Flag(
    "mesos-authentication-principal", f.text, "", "principal for authenticating with Mesos"
)
SECRET_FILE = f.Flag(
    "mesos-authentication-secret-file", f.text, "", "file with the principal's secret"
)


def read_names(values: dict[str, Any]) -> None:
    """Check the master and the names, and fill in the framework's.  Raises BadUsage."""
    if not values["master"]:
        raise BadUsage("-master is missing: set it to the Mesos master's host:port or zk://…/mesos")
    if not values["master"].startswith("zk://"):
        try:
            address = MasterAddress.parse(values["master"])
            secure = address.secure or bool(values.get("mesos_ca_file"))
            values["master"] = str(evolve(address, secure=secure))
        except BadUsage as error:
            raise BadUsage(f"-master: {error}") from None
    values["framework_name"] = framework_name(values)


def framework_name(values: Mapping[str, Any]) -> str:
    """The given or the default name.  Raises BadUsage, also for a bad cluster name."""
    _check_name("cluster-name", values["cluster_name"])
    name: str = values["framework_name"] or f"etcd-{values['cluster_name']}"
    _check_name("framework-name", name)
    return name


def _check_name(flag: str, name: str) -> None:
    """A name becomes part of paths, addresses and etcd's flags.  Raises BadUsage."""
    if not NAME.fullmatch(name):
        raise BadUsage(f"-{flag}={name[:LONGEST_NAME]}: use letters, digits, '.', '-' and '_'")
    if len(name) > LONGEST_NAME:
        raise BadUsage(f"-{flag}: has {len(name)} characters, but the limit is {LONGEST_NAME}")


def read_zookeeper_urls(values: dict[str, Any], *names: str) -> None:
    """Add to `values` what the zk:// flags of these names mean; from here on the flags are masked.

    Raises BadUsage.
    """
    credentials = _zookeeper_credentials(values["zk_authentication_file"])
    values["passwords_in_urls"] = []
    for name in names:
        key, url = name.replace("-", "_"), None
        if values[key].startswith("zk://"):
            try:
                url = ZooKeeperUrl.parse(values[key])
            except BadUsage as error:
                raise BadUsage(f"-{name}: {error}") from None
            if url.user:
                values["passwords_in_urls"].append(name)
            elif credentials is not None:
                url = url.with_credentials(*credentials)
            values[key] = str(url)
        values[f"{key}_zookeeper"] = url


def _zookeeper_credentials(path: str) -> tuple[str, str] | None:
    return read_user("zk-authentication-file", path) if path else None


def warnings_about_passwords(values: Mapping[str, Any]) -> list[str]:
    """One line for each zk:// flag that holds a password."""
    return [
        f"-{name} contains a password, which every user of this machine can see in the process "
        "list: use -zk-authentication-file instead"
        for name in values.get("passwords_in_urls", ())
    ]


def credentials_of(values: Mapping[str, Any]) -> Credentials | None:
    """The principal and secret for the master; None without authentication.  Raises BadUsage."""
    if not values["secret"]:
        return None
    return Credentials(
        principal=values["mesos_authentication_principal"],
        secret=values["secret"],
        reread=values["secret_source"].current,
    )


def detector_of(values: Mapping[str, Any], sessions: ZooKeeperSessions) -> MasterDetector:
    """What finds the leading master; it has begun to look.  Raises BadUsage."""
    url = values["master_zookeeper"]
    secure = values["mesos_who"] is not None
    if url is None:
        return FixedMaster(values["master"], secure=secure)
    detector = ZooKeeperMaster(sessions.of(url), url.path, secure=secure)
    detector.start()
    return detector


def secret_of(values: dict[str, Any]) -> str:
    """The secret that proves the principal, "" if there is none.  Adds its file to `values`, for
    `credentials_of`.  Raises BadUsage."""
    path, principal = (
        values["mesos_authentication_secret_file"],
        values["mesos_authentication_principal"],
    )
    if not path:
        return ""
    if not principal:
        raise BadUsage("-mesos-authentication-secret-file needs -mesos-authentication-principal")
    read = partial(read_secret_of, principal, SECRET_FILE.name, path)
    values["secret_source"] = source = SecretFile(SECRET_FILE.name, path, read)
    return source.current()


def read_certificates(values: dict[str, Any]) -> None:
    """Add to `values` the certificates for ZooKeeper over TLS and for Mesos over HTTPS.

    Each is None without files for it.  Raises BadUsage.
    """
    zookeeper, mesos = files_for(values, "zk"), files_for(values, "mesos")
    values["zk_tls"] = ZooKeeperTls(*zookeeper) if zookeeper is not None else None
    values["mesos_who"] = of_files(*mesos) if mesos is not None else None
