"""The proxy's flags: what they mean, and what is refused with one line."""

from __future__ import annotations

import tempfile
from pathlib import Path

import pytest

from etcdmesos.cli import flags, proxy
from etcdmesos.config.proxy import ProxyConfig, warnings
from etcdmesos.daemons.proxy import Proxy, fronts
from etcdmesos.errors import BadUsage, Unavailable
from etcdmesos.proxy.model import FrontKind
from tests.cli.test_saved_files import certified


def parse(*arguments: str, **environment: str) -> ProxyConfig:
    values = flags.parse(
        proxy.PROGRAM, "", proxy.FLAGS, ["-master=m:5050", *arguments], environment
    )
    return flags.to_config(ProxyConfig, values)


def etcd_of_version(folder: Path, version: str) -> Path:
    etcd = folder / "etcd"
    etcd.write_text(f"#!/bin/sh\necho 'etcd Version: {version}'\n")
    etcd.chmod(0o755)
    return etcd


def test_what_is_not_given() -> None:
    """One cluster, this machine alone, and the front that etcd wants."""
    config = parse()
    assert config == ProxyConfig(master="m:5050")
    assert config.framework == "etcd-default"
    assert config.listen == ("127.0.0.1", 2379)
    assert config.front_kind is None  # which depends on whether etcd has users
    assert config.admin_urls == ()


def test_what_is_given() -> None:
    """By flag or by environment."""
    config = parse(
        "-cluster-name=c",
        "-framework-name=other",
        "-front=gateway",
        "--listen-client-urls=http://0.0.0.0:4001/",
        ETCD_MESOS_ADMIN_URLS="http://a:1, b:23400",
    )
    assert (config.cluster_name, config.framework) == ("c", "other")
    assert config.listen == ("0.0.0.0", 4001)
    assert config.front_kind is FrontKind.GATEWAY
    assert config.admin_urls == ("http://a:1", "b:23400")


@pytest.mark.parametrize(
    ("flag", "says"),
    [
        ("-master=", "-master is missing"),
        ("-cluster-name=a b", "-cluster-name"),
        ("-front=nginx", "-front: 'nginx' is not one of tcp, grpc-proxy, gateway, v2-proxy"),
        ("-max-connections=0", "-max-connections must be at least 1"),
        ("-connect-timeout=0", "-connect-timeout must be at least 1 s"),
        ("-listen-client-urls=https://h:1", "must be http://host:port"),
        ("-listen-client-urls=http://h", "must be http://host:port"),
        ("-listen-client-urls=http://h:x", "must be http://host:port"),
        ("-listen-client-urls=http://a:1,http://b:1", "only one address is allowed"),
        ("-admin-urls=ftp://h:1", "-admin-urls: not an admin URL"),
        ("-ca-cert-file=ca.crt", "must be set together"),
        ("-zk-session-timeout-seconds=0", "-zk-session-timeout-seconds"),
        ("-mesos-authentication-secret-file=/nonexistent", "-mesos-authentication-principal"),
    ],
)
def test_what_is_refused(flag: str, says: str) -> None:
    """In one line that names the flag."""
    with pytest.raises(BadUsage, match=says):
        parse(flag)


@pytest.mark.parametrize(
    ("settings", "says"),
    [({"front": "nginx"}, "front must be one of"), ({"admin_urls": "host"}, "must be a tuple")],
)
def test_a_config_rejects_what_no_flag_can_contain(settings: dict[str, str], says: str) -> None:
    with pytest.raises(BadUsage, match=says):
        ProxyConfig(master="m:5050", **settings)


def test_the_old_proxy_ended_with_3_6(tmp_path: Path) -> None:
    """It is said what to take instead."""
    config = parse("-front=v2-proxy", f"-etcd-bin={etcd_of_version(tmp_path, '3.6.0')}")
    with pytest.raises(BadUsage, match=r"not available in etcd 3\.6 and newer; use gateway"):
        Proxy(config)


def test_a_front_at_every_address_names_its_host(tmp_path: Path) -> None:
    """Clients are told an address that leads here."""
    config = parse("-front=gateway", "-listen-client-urls=http://0.0.0.0:4001")
    front = fronts.describe(config, etcd_of_version(tmp_path, "3.5.30"))
    assert front.listen == "0.0.0.0:4001"
    assert front.advertise.endswith(":4001")
    assert not front.advertise.startswith("0.0.0.0")


def test_a_read_only_machine_wants_a_folder_for_the_front(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """And is told so in a line; a full disk may pass, so a supervisor is to try again."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "missing"))
    with (
        pytest.raises(Unavailable, match=r"No such file.*: set -data-dir"),
        fronts.working_folder(""),
    ):
        pass


def test_a_certificate_that_other_machines_can_use_is_warned_about(tmp_path: Path) -> None:
    ca, *own = certified(tmp_path)
    (tmp_path / "own.key").chmod(0o600)
    exposed = "-listen-client-urls=http://0.0.0.0:4001"
    [warning] = warnings(parse("-front=tcp", exposed, ca, *own))
    assert "via this proxy's certificate" in warning
    assert warnings(parse("-front=tcp", ca, *own)) == []
    assert warnings(parse("-front=tcp", exposed, ca)) == []
