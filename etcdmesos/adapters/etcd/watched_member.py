"""What a watch asks its member besides the events: the revision, the users and leases' TTLs.

The gRPC calls share one connection.  None of them writes to the raft log.
"""

from __future__ import annotations

import contextlib
import re
import threading
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, TypeVar

import grpc
from cryptography import x509

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd import etcdrpc
from etcdmesos.adapters.etcd.client import client_of_one
from etcdmesos.adapters.etcd.gateway import FUTURE_REVISION
from etcdmesos.adapters.etcd.grpc_gateway import GrpcGateway
from etcdmesos.adapters.etcd.http import Deadline, GatewayError, Outcome, ask
from etcdmesos.adapters.etcd.ttl_queue import BATCH, TtlQueue
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.adapters.etcd.watch_messages import OTHER_CLUSTER
from etcdmesos.backups.changes import Users
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd.errors import is_access_denied, is_auth_disabled_error

T = TypeVar("T")
rpc: Any = etcdrpc

LEASE_SECONDS = 5.0
"""The timeout of a request for a TTL."""
_PAUSE_SECONDS = 0.05
"""After a batch that was not full, so that many puts with one lease share a request."""
_RETRY_SECONDS = 0.25
_AUTH_REVISION = re.compile(rb"\netcd_debugging_auth_revision (\d+(?:\.\d+)?(?:e\+\d\d)?)\n")


class WatchedMember:
    """`look` and `ask_for_ttls` may each be used from one thread."""

    def __init__(
        self,
        client_url: str,
        cluster_id: str,
        user: EtcdUser | None,
        tls_identity: IdentityProvider | None,
    ) -> None:
        """Does not connect yet.  Raises BadUsage."""
        self._client_url = client_url
        self._cluster_id = int(cluster_id, 16)
        self._user = user
        self._tls_identity = tls_identity
        self._client = client_of_one(client_url, LEASE_SECONDS, tls_identity)
        self._has_metrics = False
        self._may_be_root = tls_identity is not None and _names_a_user(tls_identity().certificate)
        """Then a call that succeeds without a token does not show that authentication is off."""
        self._closed = threading.Event()
        self._users: tuple[int, Users] | None = None
        """The applied index before they were last read, and the users."""

    def close(self) -> None:
        self._closed.set()
        self._client.close()

    def _check(self, answer: Any) -> None:
        """Raises GatewayError if the answer is from another cluster."""
        if answer.header.cluster_id != self._cluster_id:
            raise GatewayError(Outcome.REFUSED, OTHER_CLUSTER)

    def with_token(self, call: Callable[[str], T], seconds: float) -> T:
        """What `call` returns for the user's token.  Raises GatewayError."""
        if self._user is None:
            return call("")
        anonymous = GrpcGateway(self._client_url, seconds, None, self._tls_identity)
        return self._user.speaking(call, anonymous.authenticate, seconds)

    def look(self, deadline: Deadline) -> tuple[int, Users]:
        """The revision and the users.  Uses no token, as a login needs a quorum.

        Raises GatewayError.
        """
        try:
            answer = _call(self._client.maintenancestub.Status, rpc.StatusRequest(), deadline)
        except GatewayError as error:
            if not error.lacks_access:
                raise
            # Newer versions tell the status to users only.  An empty transaction needs none.
            answer = _call(self._client.kvstub.Txn, rpc.TxnRequest(), deadline)
            self._check(answer)
            return answer.header.revision, Users(self._auth_revision(deadline), enabled=True)
        self._check(answer)
        # etcd replies to a client before it raises the applied index, so compare the commit index.
        if self._users is None or self._users[0] != answer.raftIndex:
            self._users = answer.raftAppliedIndex, self._read_users(deadline)
        return answer.header.revision, self._users[1]

    def _read_users(self, deadline: Deadline) -> Users:
        refused, revision = self._needs_user(deadline), self._auth_revision(deadline)
        if refused or not self._may_be_root:
            return Users(revision, refused)
        if not revision:
            return Users(revision, None)
        # Disabling raises the revision, so etcd has to log only one failed login for each.
        enabled = Users(revision, enabled=True)
        if self._users is not None and self._users[1] == enabled:
            return enabled
        return Users(revision, self._takes_logins(deadline))

    def _auth_revision(self, deadline: Deadline) -> int:
        """0 if unknown.  With --listen-client-http-urls, the client URL has no /metrics."""
        try:
            metrics = ask(
                self._client_url, "/metrics", deadline, tls_identity=self._tls_identity
            ).body
        except GatewayError as error:
            if self._has_metrics or error.outcome is Outcome.UNREACHABLE:
                raise
            return 0
        found = _AUTH_REVISION.search(metrics)
        self._has_metrics = found is not None
        return max(1, int(float(found[1]))) if found else 0

    def _takes_logins(self, deadline: Deadline) -> bool | None:
        """Tries a login without a name.  None if there is no answer, as without a quorum."""
        login = rpc.AuthStub(self._client.channel).Authenticate
        try:
            _call(login, rpc.AuthenticateRequest(), deadline)
        except GatewayError as error:
            if not error.lacks_access:
                return False if is_auth_disabled_error(str(error)) else None
        return True

    def _needs_user(self, deadline: Deadline) -> bool:
        """Asks for the hash of a revision that does not exist: etcd checks the user first, and logs
        neither refusal.  AuthStatus goes through raft, and a refused read is logged as an error."""
        request = rpc.HashKVRequest(revision=FUTURE_REVISION)
        try:
            _call(self._client.maintenancestub.HashKV, request, deadline)
        except GatewayError as error:
            if error.lacks_access or "not found" in str(error):  # the certificate's user
                return True
            if "future revision" not in str(error):
                raise
        return False

    def ask_for_ttls(self, queue: TtlQueue) -> None:
        """Answer `queue` until this is closed."""
        while not self._closed.is_set():
            if 0 < queue.ask(self._lease_ttls, _RETRY_SECONDS) < BATCH:
                self._closed.wait(_PAUSE_SECONDS)

    def _lease_ttls(self, leases: Sequence[int]) -> dict[int, int]:
        """The granted TTL by unsigned ID.  It is 0 if the lease is gone, and is left out if no
        answer came in time."""
        # gRPC raises ValueError once the channel is closed.
        with contextlib.suppress(EtcdMesosError, ValueError):
            if ttls := self.with_token(partial(self._ask_ttls, leases), LEASE_SECONDS):
                return ttls
        self._closed.wait(_RETRY_SECONDS)
        return {}

    def _ask_ttls(self, leases: Sequence[int], token: str) -> dict[int, int]:
        """Those that the leader answers.  Raises GatewayError only if another token may help, since
        the user would drop its token after a timeout."""
        begin = self._client.leasestub.LeaseTimeToLive.future
        metadata = (("token", token),) if token else ()
        signed = (int.from_bytes(one.to_bytes(8), signed=True) for one in leases)
        calls = [
            begin(rpc.LeaseTimeToLiveRequest(ID=one), LEASE_SECONDS, metadata) for one in signed
        ]
        ttls = {}
        for lease, call in zip(leases, calls, strict=True):
            if call.exception() is None:
                self._check(call.result())
                ttls[lease] = max(0, call.result().grantedTTL)
            elif is_access_denied(call.details() or ""):
                raise GatewayError(Outcome.REFUSED, call.details())
        return ttls


def _names_a_user(certificate: bytes) -> bool:
    """`common_name` of an identity misses a certificate that is for clients only."""
    if not certificate:
        return False
    subject = x509.load_pem_x509_certificate(certificate).subject
    return bool(subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME))


def _call(method: Any, request: Any, deadline: Deadline) -> Any:
    """Raises GatewayError."""
    try:
        return method(request, deadline.until - time.monotonic())
    except grpc.RpcError as error:
        late = error.code() is grpc.StatusCode.DEADLINE_EXCEEDED
        reason = f"no answer within {deadline.seconds:g} s" if late else error.details()
        raise GatewayError(Outcome.UNKNOWN, " ".join((reason or "no answer").split())) from error
    except ValueError as error:  # gRPC's error for a closed channel
        raise GatewayError(Outcome.UNREACHABLE, "the connection was closed") from error
