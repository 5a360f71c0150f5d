"""Without -config and -admin, etcd-mesos-ctl finds the scheduler that is configured in /etc."""

import socket

import pytest

from etcdmesos.cli import ctl
from etcdmesos.cli.ctl.local_scheduler import local_defaults, using_local_scheduler
from etcdmesos.cli.flags import parse_settings
from etcdmesos.client.admin import Client, ClientConfig
from etcdmesos.client.errors import NoAnswer
from tests.deployment.commands import CURRENT_USER_FLAG, init
from tests.support.admin_stand import scheduler

FLAGS = (
    "-master=zk://zk1/mesos",
    "-backup-url=s3://backups/etcd",
    "-address=127.0.0.7",
    CURRENT_USER_FLAG,
)


@pytest.fixture
def default_port():
    with socket.socket() as port:
        port.bind(("127.0.0.1", 0))
        yield port


@pytest.fixture
def find_defaults(tmp_path, default_port):
    init(tmp_path / "etcd-mesos/shop", *FLAGS)
    return lambda: local_defaults(f"127.0.0.1:{default_port.getsockname()[1]}", tmp_path)


def test_ctl_defaults_to_the_only_cluster_configured_on_the_host(find_defaults, tmp_path):
    """`tmp_path` stands for /etc, where `init -address=127.0.0.7` has written etcd-mesos/shop.

    The Debian package's defaults file has only a comment, so it is not a second cluster.
    """
    (tmp_path / "default").mkdir()
    (tmp_path / "default/etcd-mesos").write_text("# ETCD_MESOS_MASTER=zk://zk1/mesos\n")
    ca_file = f"{tmp_path}/etcd-mesos/shop/ca.crt"
    assert find_defaults() == {"admin": "127.0.0.7:23400", "admin_ca_file": ca_file}


def test_ctl_ignores_local_config_files_if_the_default_admin_port_is_listening(
    find_defaults, default_port
):
    """The host has the config of a cluster at another address, but a running scheduler wins."""
    default_port.listen()
    assert find_defaults() == {}


def test_ctl_asks_for_the_config_or_admin_flag_if_the_host_has_several_cluster_configs(
    find_defaults, tmp_path, capfd
):
    """The fixture has already configured the cluster folder etcd-mesos/shop."""
    init(tmp_path / "etcd-mesos/other", *FLAGS)
    assert find_defaults() == {}
    assert "set -config or -admin" in capfd.readouterr().err


def test_an_error_names_the_ca_file_that_does_not_fit_a_trial_cluster(tmp_path):
    """A scheduler without TLS runs at the address of a cluster that is configured with TLS.

    The command takes that cluster's CA file from /etc (here `tmp_path`), so the error must say how
    to ignore it.
    """
    with scheduler() as trial:
        host, port = trial.address.split(":")
        init(tmp_path / "etcd-mesos/shop", *FLAGS, f"-address={host}", f"-admin-port={port}")
        values = parse_settings(ctl.FLAGS, {})
        values["admin"] = trial.address
        with (
            pytest.raises(NoAnswer, match=f"shop/ca.crt: set -admin={trial.address} to ignore"),
            using_local_scheduler(values, tmp_path),
            Client(
                ClientConfig(admin=trial.address, admin_ca_file=values["admin_ca_file"])
            ) as client,
        ):
            client.get("status")
