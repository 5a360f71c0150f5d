"""Sends the calls of `Gateway` through python-etcd3.  This module is slow to import.

It uses the stubs, because the client's own methods know no learners and drop etcd's error messages.
Each call has its own channel, so it waits for no back-off, uses the current certificates, and never
gets a connection that has died unnoticed.  That costs 1.3 ms more CPU time than a reused channel.
"""

import re
import time
from typing import Any

import grpc
from attrs import frozen
from google.protobuf.json_format import MessageToDict, ParseDict

from etcdmesos.adapters.etcd import etcdrpc
from etcdmesos.adapters.etcd.client import CHANNEL_OPTIONS, is_timeout, member_client
from etcdmesos.adapters.etcd.gateway import Gateway, error_of_etcd
from etcdmesos.adapters.etcd.grpc_call import CONNECTION_LOST, NO_CERTIFICATE, NOT_GRPC
from etcdmesos.adapters.etcd.grpc_tls import explain_tls_failure
from etcdmesos.adapters.etcd.http import (
    Deadline,
    GatewayError,
    GatewayTimeout,
    GatewayTlsError,
    Outcome,
    gateway_error,
)
from etcdmesos.adapters.http.client import NotConnected, open_connection
from etcdmesos.etcd.options import PING_SECONDS

rpc: Any = etcdrpc

_CALLS = {
    "/v3/auth/authenticate": (rpc.AuthStub, "Authenticate", rpc.AuthenticateRequest),
    "/v3/auth/role/add": (rpc.AuthStub, "RoleAdd", rpc.AuthRoleAddRequest),
    "/v3/auth/role/delete": (rpc.AuthStub, "RoleDelete", rpc.AuthRoleDeleteRequest),
    "/v3/cluster/member/add": (rpc.ClusterStub, "MemberAdd", rpc.MemberAddRequest),
    "/v3/cluster/member/list": (rpc.ClusterStub, "MemberList", rpc.MemberListRequest),
    "/v3/cluster/member/promote": (rpc.ClusterStub, "MemberPromote", rpc.MemberPromoteRequest),
    "/v3/cluster/member/remove": (rpc.ClusterStub, "MemberRemove", rpc.MemberRemoveRequest),
    "/v3/kv/compaction": (rpc.KVStub, "Compact", rpc.CompactionRequest),
    "/v3/kv/range": (rpc.KVStub, "Range", rpc.RangeRequest),
    "/v3/lease/revoke": (rpc.LeaseStub, "LeaseRevoke", rpc.LeaseRevokeRequest),
    "/v3/maintenance/alarm": (rpc.MaintenanceStub, "Alarm", rpc.AlarmRequest),
    "/v3/maintenance/defragment": (rpc.MaintenanceStub, "Defragment", rpc.DefragmentRequest),
    "/v3/maintenance/status": (rpc.MaintenanceStub, "Status", rpc.StatusRequest),
    "/v3/maintenance/transfer-leadership": (
        rpc.MaintenanceStub,
        "MoveLeader",
        rpc.MoveLeaderRequest,
    ),
}
"""The stub, its method and the request's class, by the path in etcd's JSON gateway."""

_OPTIONS = (
    *CHANNEL_OPTIONS,
    # Only the caller knows whether a call may be repeated.
    ("grpc.enable_retries", 0),
    # A machine that loses power closes no connection, and a defragmentation may take half an hour.
    ("grpc.keepalive_time_ms", PING_SECONDS * 1000),
    ("grpc.keepalive_timeout_ms", 60_000),
    ("grpc.http2.max_pings_without_data", 0),
)

_CONNECTION_CLOSED = re.compile(
    r"socket closed|end of tcp stream|connection reset|broken pipe|unwrap failed", re.IGNORECASE
)
"""gRPC's messages for a connection that the other side has ended.  The last one is a TLS alert."""


@frozen
class GrpcGateway(Gateway):
    """A Gateway that does not need etcd's JSON gateway.  `call` takes the paths in _CALLS only."""

    def _send(self, path: str, request: Any, deadline: Deadline, token: str) -> dict[str, Any]:
        """Send the request for a JSON gateway `path` over gRPC, and return the response as JSON."""
        stub_class, method, request_class = _CALLS[path]
        address = self._reachable_address(deadline)
        with member_client(
            self.client_url, self.timeout, self.tls_identity, _OPTIONS, address
        ) as client:
            call = getattr(stub_class(client.channel), method)
            try:
                response = call(
                    ParseDict(request, request_class()),
                    timeout=deadline.until - time.monotonic(),
                    metadata=[("token", token)] if token else [],
                )
            except grpc.RpcError as error:
                raise self._translate_error(error, deadline) from error
        return dict(MessageToDict(response, preserving_proto_field_name=True))

    def _reachable_address(self, deadline: Deadline) -> str:
        """Open a test connection, and return the member's IP address.  Raises GatewayError.

        Only a failure here proves that a call was not sent, because gRPC returns the same codes
        before and after sending.  Unlike gRPC, this also finds the member while DNS is down.
        """
        if self.client_url.startswith("https:") and self.tls_identity is None:
            raise GatewayError(Outcome.UNREACHABLE, NO_CERTIFICATE)
        try:
            with open_connection(
                self.client_url, limits=deadline.limits(), tls_identity=self.tls_identity
            ) as connection:
                return str(connection.getpeername()[0])
        except NotConnected as error:
            raise gateway_error(error) from error
        except OSError as error:  # the member has reset the connection already
            raise self._early_close_error(Outcome.UNREACHABLE, deadline) from error

    def _early_close_error(self, outcome: Outcome, deadline: Deadline) -> GatewayError:
        """Return the error for a connection that the member has closed before any request.

        TLS 1.3 rejects a client's certificate after the handshake, and gRPC may miss that alert.
        The HTTP client does not miss it.
        """
        if self.client_url.startswith("https:"):
            try:
                self.send(self.client_url, "/version", deadline, tls_identity=self.tls_identity)
            except GatewayError as error:
                if isinstance(error, GatewayTlsError):
                    return GatewayTlsError(outcome, str(error))
        return GatewayError(outcome, CONNECTION_LOST)

    def _translate_error(self, error: grpc.RpcError, deadline: Deadline) -> GatewayError:
        """Return etcd's own error, or else an UNKNOWN one in the words of our other clients."""
        reason = " ".join((error.details() or error.code().name).split())
        # A status code alone proves no refusal, because gRPC and proxies use the same codes.
        if reason.startswith(("etcdserver:", "auth:")):
            return error_of_etcd(error.code().value[0], reason)
        if is_timeout(error):
            return GatewayTimeout(Outcome.UNKNOWN, f"no answer within {deadline.seconds:g} s")
        if tls_failure := explain_tls_failure(reason):
            return GatewayTlsError(Outcome.UNKNOWN, tls_failure)
        if "Failed parsing HTTP/2" in reason:
            reason = NOT_GRPC
        elif _CONNECTION_CLOSED.search(reason):
            if reason.startswith("failed to connect"):
                return self._early_close_error(Outcome.UNKNOWN, deadline)
            reason = CONNECTION_LOST
        return GatewayError(Outcome.UNKNOWN, reason)
