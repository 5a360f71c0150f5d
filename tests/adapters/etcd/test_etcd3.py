"""python-etcd3 works with this project's protobuf messages, even if their names are taken."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.real_etcd import etcd_cluster

PROGRAM = """
import sys
from google.protobuf import descriptor_pb2, descriptor_pool

# As the generated code of another client of etcd does.
message = descriptor_pb2.DescriptorProto(name="RangeRequest")
theirs = descriptor_pb2.FileDescriptorProto(
    name="rpc.proto", package="etcdserverpb", message_type=[message]
)
descriptor_pool.Default().AddSerializedFile(theirs.SerializeToString())

from etcdmesos import discovery
from etcdmesos.adapters.etcd.client import cluster_client

assert issubclass(discovery.etcd3.exceptions.ConnectionFailedError, discovery.etcd3.Etcd3Exception)
import etcd3
from etcd3.etcdrpc import kv_pb2, rpc_pb2

with cluster_client([sys.argv[1]], timeout=10) as client:
    assert isinstance(client, etcd3.Etcd3Client)
    compare, put = client.transactions.version, client.transactions.put
    assert client.transaction([compare("key") == 0], [put("key", "1")], [])[0]
    assert client.get("key")[0] == b"1"
    request = rpc_pb2.RangeRequest(key=b"key", sort_order=rpc_pb2.RangeRequest.ASCEND)
    assert isinstance(client.kvstub.Range(request).kvs[0], kv_pb2.KeyValue)
    lease = client.lease(60)
    assert [answer.TTL for answer in lease.refresh()] == [60]
    assert client.status().version
    assert list(client.create_alarm())[0].alarm_type == rpc_pb2.NOSPACE
"""


@pytest.mark.real
def test_another_clients_protobuf_messages_cause_no_name_conflict(tmp_path: Path) -> None:
    """An application may use another etcd client, and may also use python-etcd3 directly.

    `PROGRAM` registers its own `etcdserverpb.RangeRequest`, imports this library, and then runs a
    transaction, a lease and other calls through python-etcd3.
    """
    with etcd_cluster("3.5.30", 1, tmp_path) as etcd:
        program = [sys.executable, "-W", "error", "-c", PROGRAM, etcd.members[0].client_url]
        process = subprocess.run(program, capture_output=True, text=True)
    assert (process.returncode, process.stderr) == (0, "")
