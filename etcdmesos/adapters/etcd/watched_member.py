"""Decodes a member's watch, and reads its revision, authentication state and leases' TTLs.

The gRPC calls share one connection.  None of them writes to the raft log.
"""

import contextlib
import re
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from itertools import groupby
from operator import attrgetter
from typing import Any

import grpc
from cryptography import x509
from google.protobuf.message import DecodeError

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd import etcdrpc
from etcdmesos.adapters.etcd.client import member_client
from etcdmesos.adapters.etcd.gateway import FUTURE_REVISION
from etcdmesos.adapters.etcd.grpc_gateway import GrpcGateway
from etcdmesos.adapters.etcd.grpc_tls import explain_tls_failure
from etcdmesos.adapters.etcd.http import Deadline, GatewayError, Outcome, send_request
from etcdmesos.adapters.etcd.ttl_queue import LEASES_PER_BATCH, TtlQueue
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.adapters.etcd_files.protobuf import StreamFailed
from etcdmesos.backups.changes import Change, Revision, RevisionCompacted, Users
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd.errors import is_access_denied, is_auth_disabled_error

rpc: Any = etcdrpc

LEASE_SECONDS = 5.0
"""The timeout of a request for a TTL."""
_PAUSE_SECONDS = 0.05
"""The pause after a batch that was not full, so that many puts with one lease share a request."""
_RETRY_SECONDS = 0.25
_AUTH_REVISION = re.compile(rb"\netcd_debugging_auth_revision (\d+(?:\.\d+)?(?:e\+\d\d)?)\n")


class WatchedMember:
    """A gRPC client.  `read_state` and `serve_ttl_queue` may each be used from one thread."""

    def __init__(
        self,
        client_url: str,
        cluster_id: str,
        user: EtcdUser | None,
        tls_identity: IdentityProvider | None,
    ) -> None:
        """Create the client without connecting.  Raises BadUsage."""
        self._client_url = client_url
        self._cluster_id = int(cluster_id, 16)
        self._user = user
        self._tls_identity = tls_identity
        self._client = member_client(client_url, LEASE_SECONDS, tls_identity)
        self._has_metrics = False
        self._certificate_names_user = tls_identity is not None and _has_common_name(
            tls_identity().certificate
        )
        """Whether the certificate names a user.

        If so, a call that succeeds without a token does not show that authentication is off.
        """
        self._closed = threading.Event()
        self._cached_users: Users | None = None
        self._cached_at_index = 0
        """The applied index just before the users were last read."""

    def close(self) -> None:
        self._closed.set()
        self._client.close()

    def _check_cluster_id(self, response: Any) -> None:
        """Raise GatewayError if the response comes from another cluster."""
        if response.header.cluster_id != self._cluster_id:
            raise GatewayError(Outcome.REFUSED, "another cluster answers at this address")

    @staticmethod
    def watch_request(revision: int) -> bytes:
        """Encode a WatchRequest for all keys, starting at `revision`."""
        create = rpc.WatchCreateRequest(key=b"\0", range_end=b"\0", start_revision=revision)
        return bytes(rpc.WatchRequest(create_request=create).SerializeToString())

    def decode_revisions(self, message: bytes) -> list[Revision]:
        """Return the revisions of a WatchResponse.  Their times and TTLs are not known, so are 0.

        Raises RevisionCompacted, GatewayError and StreamFailed.
        """
        try:
            response = rpc.WatchResponse.FromString(message)
        except DecodeError:
            raise StreamFailed("not an etcd response") from None
        self._check_cluster_id(response)
        if compacted := response.compact_revision:
            raise RevisionCompacted(f"the member has compacted its history to revision {compacted}")
        if response.canceled:
            reason = response.cancel_reason.rpartition("desc = ")[2]
            raise GatewayError(Outcome.REFUSED, reason or "the member cancelled the watch")
        by_number = groupby(response.events, attrgetter("kv.mod_revision"))
        return [_revision_of(number, events) for number, events in by_number]

    def with_token[T](self, call: Callable[[str], T], seconds: float) -> T:
        """Return `call(token)` with the user's token, or "" without a user.

        Raises GatewayError.
        """
        if self._user is None:
            return call("")
        anonymous = GrpcGateway(self._client_url, seconds, None, self._tls_identity)
        return self._user.call_with_token(call, anonymous.authenticate, seconds)

    def read_state(self, deadline: Deadline) -> tuple[int, Users]:
        """Return the member's revision and its authentication state.  Raises GatewayError.

        This uses no token, because a login needs a quorum.
        """
        try:
            response = _call(self._client.maintenancestub.Status, rpc.StatusRequest(), deadline)
        except GatewayError as error:
            if not error.lacks_access:
                raise
            # In newer versions, Status needs a user.  An empty transaction does not.
            response = _call(self._client.kvstub.Txn, rpc.TxnRequest(), deadline)
            self._check_cluster_id(response)
            return response.header.revision, Users(self._auth_revision(deadline), enabled=True)
        self._check_cluster_id(response)
        # The cache covers the entries that were applied when it was filled.  Compare that with the
        # commit index (`raftIndex`), not the applied one: etcd may confirm a change of the users
        # before it raises the applied index.
        if self._cached_users is None or self._cached_at_index != response.raftIndex:
            self._cached_users = self._read_users(deadline)
            self._cached_at_index = response.raftAppliedIndex
        return response.header.revision, self._cached_users

    def _read_users(self, deadline: Deadline) -> Users:
        """Return the auth revision, and whether authentication is enabled (None if unknown)."""
        denied = self._needs_user(deadline)  # whether etcd rejects a call without a token
        revision = self._auth_revision(deadline)
        # An accepted call proves that authentication is off, unless our certificate names a user.
        if denied or not self._certificate_names_user:
            return Users(revision, enabled=denied)
        # Only a trial login can tell now.  etcd logs its failure, so try once per auth revision
        # (disabling authentication raises it), and never if that revision is unknown (0).
        if not revision:
            return Users(revision, enabled=None)
        users_if_enabled = Users(revision, enabled=True)
        if self._cached_users == users_if_enabled:  # `read_state` caches the previous result
            return users_if_enabled
        return Users(revision, enabled=self._auth_enabled_by_login(deadline))

    def _auth_revision(self, deadline: Deadline) -> int:
        """Return the auth revision from /metrics, or 0 if it is unknown.

        With --listen-client-http-urls, the client URL has no /metrics.
        """
        try:
            metrics = send_request(
                self._client_url, "/metrics", deadline, tls_identity=self._tls_identity
            ).body
        except GatewayError as error:
            # Ignore the error only if this URL may simply lack /metrics.
            if self._has_metrics or error.outcome is Outcome.UNREACHABLE:
                raise
            return 0
        match = _AUTH_REVISION.search(metrics)
        self._has_metrics = match is not None
        # A known revision is reported as at least 1, because 0 stands for unknown.
        return max(1, int(float(match[1]))) if match else 0

    def _auth_enabled_by_login(self, deadline: Deadline) -> bool | None:
        """Return whether authentication is enabled, by trying a login without a name.

        Returns None if the login fails for another reason, such as a lost quorum.
        """
        login = rpc.AuthStub(self._client.channel).Authenticate
        try:
            _call(login, rpc.AuthenticateRequest(), deadline)
        except GatewayError as error:
            if not error.lacks_access:
                return False if is_auth_disabled_error(str(error)) else None
        return True  # etcd has checked the login, so authentication is on

    def _needs_user(self, deadline: Deadline) -> bool:
        """Return whether etcd denies a call that has no token.

        This requests the hash of a future revision: etcd checks the user first, and logs neither
        error.  AuthStatus would go through raft, and a denied read would be logged as an error.
        """
        request = rpc.HashKVRequest(revision=FUTURE_REVISION)
        try:
            _call(self._client.maintenancestub.HashKV, request, deadline)
        except GatewayError as error:
            # Etcd reports "not found" if the certificate names an unknown user.
            if error.lacks_access or "not found" in str(error):
                return True
            if "future revision" not in str(error):
                raise
        return False

    def serve_ttl_queue(self, queue: TtlQueue) -> None:
        """Fetch the TTLs that `queue` waits for, until this client is closed."""
        while not self._closed.is_set():
            # After a partial batch, pause so that more puts can share the next request.
            if 0 < queue.fetch_batch(self._lease_ttls, _RETRY_SECONDS) < LEASES_PER_BATCH:
                self._closed.wait(_PAUSE_SECONDS)

    def _lease_ttls(self, leases: Sequence[int]) -> dict[int, int]:
        """Return the granted TTLs by unsigned lease ID.

        The TTL of a lease that no longer exists is 0.  A lease whose request failed is left out.
        """
        # gRPC raises ValueError once the channel is closed.
        with contextlib.suppress(EtcdMesosError, ValueError):
            if ttls := self.with_token(partial(self._request_ttls, leases), LEASE_SECONDS):
                return ttls
        self._closed.wait(_RETRY_SECONDS)
        return {}

    def _request_ttls(self, leases: Sequence[int], token: str) -> dict[int, int]:
        """Request the TTLs in parallel, and return those that arrive.

        Raises GatewayError only for denied access or a wrong cluster.  A timeout is not raised,
        because EtcdUser would then drop its token.
        """
        start_request = self._client.leasestub.LeaseTimeToLive.future
        metadata = (("token", token),) if token else ()
        signed_ids = (int.from_bytes(lease_id.to_bytes(8), signed=True) for lease_id in leases)
        calls = [
            start_request(rpc.LeaseTimeToLiveRequest(ID=lease_id), LEASE_SECONDS, metadata)
            for lease_id in signed_ids
        ]
        ttls = {}
        for lease, call in zip(leases, calls, strict=True):
            if call.exception() is None:
                self._check_cluster_id(call.result())
                ttls[lease] = max(0, call.result().grantedTTL)
            elif is_access_denied(call.details() or ""):
                raise GatewayError(Outcome.REFUSED, call.details())
        return ttls


def _revision_of(number: int, events: Iterable[Any]) -> Revision:
    """Return the revision that consists of these watch events."""
    changes, leases = [], set[int]()
    for event in events:
        deleted = event.type == rpc.Event.DELETE
        entry = rpc.KeyValue(key=event.kv.key) if deleted else event.kv
        changes.append(Change(deleted, entry.SerializeToString()))
        if entry.lease:
            leases.add(entry.lease % 2**64)  # the change log stores unsigned IDs
    return Revision(number, 0.0, tuple(changes), tuple((lease, 0) for lease in leases))


def _has_common_name(certificate: bytes) -> bool:
    """Return whether `certificate` has a common name, which etcd treats as a user name.

    `identity.common_name` would miss a certificate that is for clients only.
    """
    if not certificate:
        return False
    subject = x509.load_pem_x509_certificate(certificate).subject
    return bool(subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME))


def _call(method: Any, request: Any, deadline: Deadline) -> Any:
    """Call the gRPC stub `method` within `deadline`, and raise its errors as GatewayError."""
    try:
        return method(request, deadline.until - time.monotonic())
    except grpc.RpcError as error:
        timed_out = error.code() is grpc.StatusCode.DEADLINE_EXCEEDED
        details = " ".join((error.details() or "no answer").split())
        reason = f"no answer within {deadline.seconds:g} s" if timed_out else details
        raise GatewayError(Outcome.UNKNOWN, explain_tls_failure(details) or reason) from error
    except ValueError as error:  # gRPC's error for a closed channel
        raise GatewayError(Outcome.UNREACHABLE, "the connection was closed") from error
