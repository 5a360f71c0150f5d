"""Parsing and validation of the proxy's flags."""

import tempfile
from pathlib import Path

import pytest

from etcdmesos.cli import flags, proxy
from etcdmesos.config.proxy import ProxyConfig, find_etcd, memory_folder, warnings
from etcdmesos.daemons.proxy import Proxy, fronts
from etcdmesos.errors import BadUsage, Unavailable
from etcdmesos.flags import to_config
from etcdmesos.proxy.model import FrontKind
from tests.cli.tls_files import proxy_tls_flags


def parse(*arguments: str, **environment: str) -> ProxyConfig:
    values = flags.parse(
        proxy.PROGRAM, "", proxy.FLAGS, ["-master=m:5050", *arguments], environment
    )
    return to_config(ProxyConfig, values)


def write_fake_etcd(folder: Path, version: str) -> Path:
    etcd = folder / "etcd"
    etcd.write_text(f"#!/bin/sh\necho 'etcd Version: {version}'\n")
    etcd.chmod(0o755)
    return etcd


def test_by_default_the_proxy_serves_the_default_cluster_on_localhost() -> None:
    config = parse()
    assert config == ProxyConfig(master="m:5050")
    assert config.framework == "etcd-default"
    assert config.listen == ("127.0.0.1", 2379)
    assert config.front_kind is FrontKind.TCP
    assert config.admin_urls == ()


def test_an_etcd_binary_selects_no_other_front(tmp_path: Path) -> None:
    """The original's -etcd-bin is accepted.  Debian's units also give it to a named tcp front."""
    etcd_bin = f"-etcd-bin={write_fake_etcd(tmp_path, '3.5.30')}"
    assert find_etcd(parse(etcd_bin)) is None

    def flag_warnings(*arguments: str) -> list[str]:
        values = flags.parse(proxy.PROGRAM, "", proxy.FLAGS, ["-master=m:5050", *arguments], {})
        return proxy.warnings(to_config(ProxyConfig, values), values)

    [warning] = flag_warnings(etcd_bin)
    assert warning.startswith("-etcd-bin has no effect")
    assert flag_warnings(etcd_bin, "-front=tcp") == flag_warnings(etcd_bin, "-front=gateway") == []


def test_grpc_proxy_refuses_a_ca_without_a_certificate() -> None:
    with pytest.raises(BadUsage, match="must be set together"):
        parse("-front=grpc-proxy", "-ca-cert-file=ca.crt")


def test_the_cluster_is_remembered_in_the_first_folder_that_is_set() -> None:
    """The proxy saves what it knows of its cluster.  Each step adds a setting that wins."""
    environment = {"XDG_CACHE_HOME": "/xdg"}
    assert memory_folder(parse(), {}) == Path.home() / ".cache/etcd-mesos"
    assert memory_folder(parse(), environment) == Path("/xdg/etcd-mesos")
    environment["CACHE_DIRECTORY"] = "/cache"
    assert memory_folder(parse(), environment) == Path("/cache")
    environment["STATE_DIRECTORY"] = "/state:/more"
    assert memory_folder(parse(), environment) == Path("/state")
    assert memory_folder(parse("-data-dir=/data"), environment) == Path("/data")


def test_flags_and_variables_reach_the_config() -> None:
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
    ("flag", "error"),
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
        ("-cert-file=proxy.crt", "must be set together"),
        ("-zk-session-timeout-seconds=0", "-zk-session-timeout-seconds"),
        ("-mesos-authentication-secret-file=/nonexistent", "-mesos-authentication-principal"),
    ],
)
def test_invalid_flags_are_refused_with_a_usage_error(flag: str, error: str) -> None:
    with pytest.raises(BadUsage, match=error):
        parse(flag)


@pytest.mark.parametrize(
    ("settings", "error"),
    [({"front": "nginx"}, "front must be one of"), ({"admin_urls": "host"}, "must be a tuple")],
)
def test_the_config_validates_values_that_bypass_the_flag_parser(
    settings: dict[str, str], error: str
) -> None:
    with pytest.raises(BadUsage, match=error):
        ProxyConfig(master="m:5050", **settings)


def test_the_v2_proxy_is_refused_with_etcd_3_6(tmp_path: Path) -> None:
    config = parse("-front=v2-proxy", f"-etcd-bin={write_fake_etcd(tmp_path, '3.6.0')}")
    with pytest.raises(BadUsage, match=r"not available in etcd 3\.6 and newer; use gateway"):
        Proxy(config)


def test_a_proxy_that_listens_on_a_wildcard_address_advertises_a_specific_host(
    tmp_path: Path,
) -> None:
    config = parse("-front=gateway", "-listen-client-urls=http://0.0.0.0:4001")
    front = fronts.front_settings(config, write_fake_etcd(tmp_path, "3.5.30"))
    assert front.listen == "0.0.0.0:4001"
    assert front.advertise.endswith(":4001")
    assert not front.advertise.startswith("0.0.0.0")


def test_an_unusable_temporary_folder_asks_for_the_data_dir_flag(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The error is retryable, because a cause such as a full disk may be temporary."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "missing"))
    with (
        pytest.raises(Unavailable, match=r"No such file.*: set -data-dir"),
        fronts.working_folder(""),
    ):
        pass


def test_a_proxy_with_a_client_certificate_warns_if_it_listens_on_all_interfaces(
    tmp_path: Path,
) -> None:
    """Any host could then use etcd through the proxy's certificate.

    There is no warning on the default address, localhost, or with only a CA.
    """
    ca, *certificate_flags = proxy_tls_flags(tmp_path)
    (tmp_path / "own.key").chmod(0o600)
    exposed = "-listen-client-urls=http://0.0.0.0:4001"
    [warning] = warnings(parse("-front=tcp", exposed, ca, *certificate_flags))
    assert "via this proxy's certificate" in warning
    assert warnings(parse("-front=tcp", ca, *certificate_flags)) == []
    assert warnings(parse("-front=tcp", exposed, ca)) == []
