"""Without -config and -admin, etcd-mesos-ctl finds the scheduler that is configured in /etc."""

import socket

import pytest

from etcdmesos.cli.ctl.local_scheduler import local_defaults
from tests.deployment.commands import CURRENT_USER_FLAG, init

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
def find(tmp_path, default_port):
    init(tmp_path / "etcd-mesos/shop", *FLAGS)
    return lambda: local_defaults(f"127.0.0.1:{default_port.getsockname()[1]}", tmp_path)


def test_ctl_takes_the_address_and_ca_but_no_token_from_the_only_local_cluster_config(
    find, tmp_path
):
    (tmp_path / "default").mkdir()
    (tmp_path / "default/etcd-mesos").write_text("# ETCD_MESOS_MASTER=zk://zk1/mesos\n")
    ca_file = f"{tmp_path}/etcd-mesos/shop/ca.crt"
    assert find() == {"admin": "127.0.0.7:23400", "admin_ca_file": ca_file}


def test_a_scheduler_at_the_default_address_is_preferred(find, default_port):
    default_port.listen()
    assert find() == {}


def test_the_operator_must_choose_among_several_clusters(find, tmp_path, capfd):
    init(tmp_path / "etcd-mesos/other", *FLAGS)
    assert find() == {}
    assert "set -config or -admin" in capfd.readouterr().err
