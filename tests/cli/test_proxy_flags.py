"""The proxy's flags: what they mean, and what is refused with one line."""

from __future__ import annotations

import tempfile
from pathlib import Path
from typing import Any

import pytest

from etcdmesos.cli import proxy
from etcdmesos.errors import BadUsage, Unavailable
from etcdmesos.proxy.model import FrontKind
from tests.cli.test_saved_files import certified


def parse(*flags: str, **environment: str) -> dict[str, Any]:
    return proxy.parse(["-master=m:5050", *flags], environment)


def test_what_is_not_given() -> None:
    """One cluster, this machine alone, and the front that etcd wants."""
    values = parse()
    assert values["framework_name"] == "etcd-default"
    assert values["listen"] == ("127.0.0.1", 2379)
    assert values["front"] is None  # which depends on whether etcd has users
    assert values["admin_urls"] == ()


def test_what_is_given() -> None:
    """By flag or by environment."""
    values = parse(
        "-cluster-name=c",
        "-framework-name=other",
        "-front=gateway",
        "--listen-client-urls=http://0.0.0.0:4001/",
        ETCD_MESOS_ADMIN_URLS="http://a:1, b:23400",
    )
    assert (values["cluster_name"], values["framework_name"]) == ("c", "other")
    assert values["listen"] == ("0.0.0.0", 4001)
    assert values["front"] is FrontKind.GATEWAY
    assert values["admin_urls"] == ("http://a:1", "b:23400")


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
        ("-zk-session-timeout-seconds=0", "-zk-session-timeout-seconds"),
        ("-mesos-authentication-secret-file=/nonexistent", "-mesos-authentication-principal"),
    ],
)
def test_what_is_refused(flag: str, says: str) -> None:
    """In one line that names the flag."""
    with pytest.raises(BadUsage, match=says):
        parse(flag)


def test_the_old_proxy_ended_with_3_6() -> None:
    """It is said what to take instead."""
    values = parse("-front=v2-proxy")
    with pytest.raises(BadUsage, match=r"not available in etcd 3\.6 and newer; use gateway"):
        proxy.front_of(values, Path("/nonexistent"), (3, 6, 0))


def test_a_front_at_every_address_names_its_host() -> None:
    """Clients are told an address that leads here."""
    values = parse("-front=gateway", "-listen-client-urls=http://0.0.0.0:4001")
    front = proxy.front_of(values, Path("/nonexistent"), (3, 5, 30))
    assert front.listen == "0.0.0.0:4001"
    assert front.advertise.endswith(":4001")
    assert not front.advertise.startswith("0.0.0.0")


def test_a_read_only_machine_wants_a_folder_for_the_front(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """And is told so in a line; a full disk may pass, so a supervisor is to try again."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "missing"))
    with pytest.raises(Unavailable, match=r"No such file.*: set -data-dir"), proxy._folder(""):
        pass


def test_a_certificate_that_other_machines_can_use_is_warned_about(tmp_path: Path) -> None:
    ca, *own = certified(tmp_path)
    exposed = "-listen-client-urls=http://0.0.0.0:4001"
    [warning] = proxy.warnings(parse("-front=tcp", exposed, ca, *own))
    assert "via this proxy's certificate" in warning
    assert proxy.warnings(parse("-front=tcp", ca, *own)) == []
    assert proxy.warnings(parse("-front=tcp", exposed, ca)) == []
