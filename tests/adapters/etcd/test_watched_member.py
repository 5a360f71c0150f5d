"""A member that has committed a change of its users, and does not yet report it as applied.

A real etcd passes through this state too quickly for a test, so a gRPC server stands in for it.
"""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from etcdmesos.adapters.etcd import etcdrpc
from etcdmesos.adapters.etcd.client import grpc
from etcdmesos.adapters.etcd.http import Deadline
from etcdmesos.adapters.etcd.watched_member import WatchedMember
from tests.support.waiting import LIMIT


class FakeMember:
    url = ""
    commit_index = applied_index = 10
    auth_enabled = False
    auth_checks = 0

    def status(self, _request, _context):
        return etcdrpc.StatusResponse(
            header=etcdrpc.ResponseHeader(cluster_id=7),
            raftIndex=self.commit_index,
            raftAppliedIndex=self.applied_index,
        ).SerializeToString()

    def hash(self, _request, context):
        self.auth_checks += 1
        if self.auth_enabled:
            context.abort(grpc.StatusCode.INVALID_ARGUMENT, "etcdserver: user name is empty")
        context.abort(grpc.StatusCode.OUT_OF_RANGE, "required revision is a future revision")


@pytest.fixture
def member():
    member, unary = FakeMember(), grpc.unary_unary_rpc_method_handler
    service = grpc.method_handlers_generic_handler(
        "etcdserverpb.Maintenance", {"Status": unary(member.status), "HashKV": unary(member.hash)}
    )
    with ThreadPoolExecutor(1) as pool:
        server = grpc.server(pool, [service])
        member.url = f"http://127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
        server.start()
        yield member
        assert server.stop(None).wait(LIMIT)


def test_auth_status_is_not_cached_while_raft_entries_are_unapplied(member):
    """`member` is a fake etcd, whose commit index and applied index start out equal.

    etcd may confirm a change of its users before it raises the applied index.
    """
    with closing(WatchedMember(member.url, "7", None, None)) as watched:

        def auth_enabled():
            return watched.read_state(Deadline.from_now(LIMIT))[1].enabled

        assert auth_enabled() is False
        member.commit_index += 1
        assert auth_enabled() is False
        member.auth_enabled = True  # etcd replies to its client here
        assert auth_enabled() is True
        member.applied_index += 1
        assert auth_enabled() is True

        checks = member.auth_checks
        assert auth_enabled() is True
        assert member.auth_checks == checks  # with all entries applied, the cache is used
