"""A living cluster that is to be taken in is looked at, as people run theirs."""

from pathlib import Path

import pytest

from etcdmesos.adapters.etcd.finder import Finder
from etcdmesos.adapters.etcd.gateway import GatewayError
from tests.free_ports import free_port
from tests.real_etcd import VERSIONS, EtcdProcess, etcd_cluster
from tests.waiting import until

pytestmark = pytest.mark.real


@pytest.mark.parametrize(
    ("version", "option", "remedy"),
    [
        (VERSIONS[0], "--enable-grpc-gateway=false", "needs --enable-grpc-gateway"),
        (VERSIONS[-1], "--listen-client-http-urls={}", "must not have --listen-client-http-urls"),
    ],
    ids=["switched off", "at another port"],
)
def test_a_cluster_without_the_json_gateway(
    tmp_path: Path, version: str, option: str, remedy: str
) -> None:
    """etcdctl works with it, so its owner has to be told what else is needed."""
    with etcd_cluster(version, 0, tmp_path) as cluster:
        member = EtcdProcess(version, "m", tmp_path)
        cluster.members.append(member)
        options = (option.format(f"http://127.0.0.1:{free_port()}"),)
        member.start(f"m={member.peer_url}", options=options)

        def told() -> bool:
            with pytest.raises(GatewayError) as raised:
                Finder().find([member.client_url])
            return remedy in str(raised.value)

        until(told, "the remedy is named")
