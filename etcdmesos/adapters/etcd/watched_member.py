"""What a watch asks its member besides the events: the revision, the users and leases' TTLs.

The gRPC calls share one connection.  None of them writes to the raft log.
"""

from __future__ import annotations

import contextlib
import re
import threading
import time
from collections import OrderedDict
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from typing import Any, TypeVar

import grpc

from etcdmesos.adapters.certificates.identity import Who
from etcdmesos.adapters.etcd import etcdrpc
from etcdmesos.adapters.etcd.client import client_of_one
from etcdmesos.adapters.etcd.grpc_gateway import GrpcGateway
from etcdmesos.adapters.etcd.http import GatewayError, Outcome, Within, ask
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.adapters.etcd.watch_messages import OTHER_CLUSTER
from etcdmesos.backups.changes import Users
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd.errors import lacks_access

T = TypeVar("T")
rpc: Any = etcdrpc

LEASE_SECONDS = 1.5
"""How long one batch of revisions may wait for the TTLs of its leases."""
CATCH_UP_SECONDS = 30.0
"""How long after the start of a watch revisions may wait instead: a backlog has many leases."""
SILENT_SECONDS = 5.0
"""How long a batch waits for a leader that gives no answer at all."""
_ASK_AGAIN_SECONDS = 0.25
LEASES_KEPT = 20_000
_LEASES_AT_ONCE = 100
_AUTH_REVISION = re.compile(rb"\netcd_debugging_auth_revision (\d+(?:\.\d+)?(?:e\+\d\d)?)\n")
_FUTURE_REVISION = 2**63 - 1


class WatchedMember:
    """`look` and `lease_ttls` may each be used from one thread."""

    def __init__(
        self, client_url: str, cluster_id: str, user: EtcdUser | None, who: Who | None
    ) -> None:
        """Does not connect yet.  Raises BadUsage."""
        self._client_url = client_url
        self._cluster_id = int(cluster_id, 16)
        self._user = user
        self._who = who
        self._client = client_of_one(client_url, LEASE_SECONDS, who)
        self._ttls = OrderedDict[int, int]()
        self._catch_up_until = time.monotonic() + CATCH_UP_SECONDS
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
        anonymous = GrpcGateway(self._client_url, seconds, None, self._who)
        return self._user.speaking(call, anonymous.authenticate, seconds)

    def look(self, within: Within) -> tuple[int, Users]:
        """The revision and the users.  Uses no token, as a login needs a quorum.

        Raises GatewayError.
        """
        try:
            answer = _call(self._client.maintenancestub.Status, rpc.StatusRequest(), within)
        except GatewayError as error:
            if not error.lacks_access:
                raise
            # Newer versions tell the status to users only.  An empty transaction needs none.
            answer = _call(self._client.kvstub.Txn, rpc.TxnRequest(), within)
            self._check(answer)
            return answer.header.revision, Users(self._auth_revision(within), enabled=True)
        self._check(answer)
        if self._users is None or self._users[0] != answer.raftAppliedIndex:
            users = Users(self._auth_revision(within), self._auth_is_enabled(within))
            self._users = answer.raftAppliedIndex, users
        return answer.header.revision, self._users[1]

    def _auth_revision(self, within: Within) -> int:
        metrics = ask(self._client_url, "/metrics", within, who=self._who).body
        if found := _AUTH_REVISION.search(metrics):
            return max(1, int(float(found[1])))
        raise GatewayError(Outcome.NOT_ETCD, "/metrics lacks etcd_debugging_auth_revision")

    def _auth_is_enabled(self, within: Within) -> bool:
        """Asks for the hash of a revision that does not exist: etcd checks the user first, and logs
        neither refusal.  AuthStatus goes through raft, and a refused read is logged as an error."""
        request = rpc.HashKVRequest(revision=_FUTURE_REVISION)
        try:
            _call(self._client.maintenancestub.HashKV, request, within)
        except GatewayError as error:
            if error.lacks_access or "not found" in str(error):  # the certificate's user
                return True
            if "future revision" not in str(error):
                raise
        return False

    def known_ttl(self, lease: int) -> int:
        """The TTL if it was asked for before; else 0.  May be called from any thread."""
        return self._ttls.get(lease, 0)

    def lease_ttls(self, leases: Collection[int]) -> dict[int, int]:
        """The granted TTL by unsigned ID.  It is 0 if the lease is gone, and is left out if no
        answer came in time."""
        ttls = {lease: self._ttls[lease] for lease in leases if lease in self._ttls}
        unknown = [lease for lease in leases if lease not in ttls]
        self._remember(ttls)
        answered_at = time.monotonic()
        until = max(answered_at + LEASE_SECONDS, self._catch_up_until)
        while unknown and not self._closed.is_set():
            left = min(until, answered_at + SILENT_SECONDS) - time.monotonic()
            if left <= 0:
                break
            some, rest = unknown[:_LEASES_AT_ONCE], unknown[_LEASES_AT_ONCE:]
            answers = {}
            # gRPC raises ValueError once the channel is closed.
            with contextlib.suppress(EtcdMesosError, ValueError):
                answers = self.with_token(partial(self._ask_ttls, some, left), left)
            if answers:
                answered_at = time.monotonic()
            else:
                self._closed.wait(min(left, _ASK_AGAIN_SECONDS))
            self._remember(answers)
            ttls |= answers
            unknown = [lease for lease in some if lease not in answers] + rest
        return ttls

    def _remember(self, ttls: Mapping[int, int]) -> None:
        for lease, ttl in ttls.items():
            if ttl:
                self._ttls[lease] = ttl
                self._ttls.move_to_end(lease)
        while len(self._ttls) > LEASES_KEPT:
            self._ttls.popitem(last=False)

    def _ask_ttls(self, leases: Sequence[int], seconds: float, token: str) -> dict[int, int]:
        """Those that the leader answers.  Raises GatewayError only if another token may help, since
        the user would drop its token after a timeout."""
        begin = self._client.leasestub.LeaseTimeToLive.future
        metadata = (("token", token),) if token else ()
        signed = (int.from_bytes(one.to_bytes(8), signed=True) for one in leases)
        calls = [begin(rpc.LeaseTimeToLiveRequest(ID=one), seconds, metadata) for one in signed]
        ttls = {}
        for lease, call in zip(leases, calls, strict=True):
            if call.exception() is None:
                self._check(call.result())
                ttls[lease] = max(0, call.result().grantedTTL)
            elif lacks_access(call.details() or ""):
                raise GatewayError(Outcome.REFUSED, call.details())
        return ttls


def _call(method: Any, request: Any, within: Within) -> Any:
    """Raises GatewayError."""
    try:
        return method(request, within.until - time.monotonic())
    except grpc.RpcError as error:
        late = error.code() is grpc.StatusCode.DEADLINE_EXCEEDED
        reason = f"no answer within {within.seconds:g} s" if late else error.details()
        raise GatewayError(Outcome.UNKNOWN, " ".join((reason or "no answer").split())) from error
    except ValueError as error:  # gRPC's error for a closed channel
        raise GatewayError(Outcome.UNREACHABLE, "the connection was closed") from error
