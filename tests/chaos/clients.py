"""etcd clients that record every response for the checker."""

import random
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any
from urllib.parse import urlsplit

from attrs import evolve, frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.client import NoAddress, _replace_channel, cluster_client, etcd3, grpc
from etcdmesos.adapters.etcd.interceptors import LoginInterceptor
from tests.chaos import copies
from tests.chaos.checker import LEASED_PREFIX, Answer, Change, Excerpt, Lease
from tests.chaos.corruption import FLIPPED
from tests.chaos.order import ETCD_TIMEOUT

rpc = etcd3.etcdrpc
KEYS = 10
TIMEOUT_SECONDS = 5.0
PATIENT_SECONDS = 20.0
"""The timeout of the clients that wait for etcd's own error."""
MAX_COUNTING_PAUSE = 3.0
WATCH_SECONDS = 12.0
"""The duration of one watch.  The next watch resumes after its last revision."""
TTL = 5
HELD_TTL = 10
RENEWAL_SECONDS = 2.0
"""The interval and the timeout of the renewals of a held lease."""
COMPACT_EVERY = 3.0
ALL_KEYS = {"key": b"\0", "range_end": b"\0"}


@frozen
class Access:
    """The endpoints and credentials with which clients connect to etcd."""

    urls: Callable[[], list[str]]
    """A function that returns the current client URLs of the members, or a proxy's URL."""
    tls_identity: IdentityProvider | None = None
    user: tuple[str, str] = ("", "")

    def at(self, url: str) -> Any:
        """Return an Etcd3Client that connects only to `url`.  Raises grpc.RpcError."""
        return cluster_client([url], TIMEOUT_SECONDS, *self.user, tls_identity=self.tls_identity)


class KeptLogin(LoginInterceptor):
    """Keeps its token until etcd refuses it, as etcd's Go client and Patroni do."""

    def _drop_token(self, token: str) -> None:
        """Keep the token after a timeout too."""


class Client(threading.Thread):
    """Runs `use` through one member at a time, and takes its token along to the next member."""

    def __init__(self, name: str, access: Access, seed: str, pause: float) -> None:
        """Start the client, which waits `pause` seconds after each response."""
        super().__init__(name=name, daemon=True)
        self._pause = pause
        self._access = access
        self._random = random.Random(f"{seed}/{name}")
        self._stopped = threading.Event()
        self._login: KeptLogin | None = None
        self._auth_stub: Any = None
        self.served_at = 0.0
        """When etcd last served this client."""
        self.last_error = ""
        self.start()

    def stop(self) -> None:
        """Stop the client, and wait until its last request has finished."""
        self._stopped.set()
        self.join()

    def run(self) -> None:
        anonymous = evolve(self._access, user=("", ""))
        while not self._stopped.wait(self._pause):
            try:
                with anonymous.at(self._random.choice(self._access.urls())) as etcd:
                    if self._access != anonymous:
                        self._attach_token(etcd)
                    self.use(etcd)
            except grpc.RpcError as error:
                self.last_error = error.details()
            except NoAddress as error:
                self.last_error = str(error)

    def _attach_token(self, etcd: Any) -> None:
        """Make a new connection send this client's token.  Raises grpc.RpcError."""
        self._auth_stub = rpc.AuthStub(etcd.channel)
        self._login = self._login or KeptLogin(self._authenticate)
        _replace_channel(etcd, grpc.intercept_channel(etcd.channel, self._login))

    def _authenticate(self) -> str:
        name, password = self._access.user
        request = rpc.AuthenticateRequest(name=name, password=password)
        return str(self._auth_stub.Authenticate(request, timeout=TIMEOUT_SECONDS).token)

    def use(self, etcd: Any) -> None:
        """Send this client's requests over one connection.  Raises grpc.RpcError if one fails."""
        raise NotImplementedError


class ReadWriteClient(Client):
    """Writes and reads random keys."""

    timeout = TIMEOUT_SECONDS

    def __init__(self, name: str, access: Access, seed: str, pause: float) -> None:
        self.answers: list[Answer] = []
        super().__init__(name, access, seed, pause)

    def use(self, etcd: Any) -> None:
        while not self._stopped.wait(self._pause):
            key = f"k{self._random.randrange(KEYS)}"
            if self._random.random() < 0.5:
                value = copies.value(self.name, len(self.answers))
                self._send_and_record(etcd.kvstub.Put, Answer(True, key, value, time.monotonic()))
            else:
                self._send_and_record(etcd.kvstub.Range, Answer(False, key, "", time.monotonic()))

    def _send_and_record(self, call: Callable[..., Any], pending: Answer, **fields: Any) -> None:
        """Record a request as unanswered, send it, and complete the entry from the response."""
        self.answers.append(pending)
        if pending.write:
            fields["value"] = pending.value.encode()
        request = (rpc.PutRequest if pending.write else rpc.RangeRequest)(
            key=pending.key.encode(), **fields
        )
        try:
            response = call(request, timeout=self.timeout)
        except grpc.RpcError:
            self.answers[-1] = evolve(pending, ended=time.monotonic())
            raise
        self.served_at = time.monotonic()
        value = pending.value
        if not pending.write and response.kvs:
            value = response.kvs[0].value.decode()
        self.answers[-1] = evolve(
            pending,
            value=value,
            ended=time.monotonic(),
            cluster=response.header.cluster_id,
            revision=response.header.revision,
        )


class CountingClient(ReadWriteClient):
    """Writes one value after the other to its own key, and continues at once after an error.

    Its pauses have a random length, so that some clients still send when others are stuck.
    """

    timeout = PATIENT_SECONDS

    def use(self, etcd: Any) -> None:
        while not self._stopped.is_set():
            value = copies.value(self.name, len(self.answers))
            self._send_and_record(etcd.kvstub.Put, Answer(True, self.name, value, time.monotonic()))
            self._stopped.wait(self._random.uniform(0.0, MAX_COUNTING_PAUSE))


class LockClient(ReadWriteClient):
    """Takes and releases a lock as the Go client's Mutex does, with one key for each session.

    The oldest key holds the lock.  So another client gets it too if the holder's key is deleted.
    """

    timeout = PATIENT_SECONDS

    def __init__(self, name: str, access: Access, seed: str, pause: float, lock: str) -> None:
        self.violations: list[str] = []
        self.acquisitions = 0
        self._prefix = f"{LEASED_PREFIX}{lock}/"
        self._lease = 0
        super().__init__(name, access, seed, pause)

    def use(self, etcd: Any) -> None:
        while not self._stopped.wait(self._pause):
            if not (self._lease and self._renew(etcd)):
                request = rpc.LeaseGrantRequest(TTL=HELD_TTL)
                self._lease = etcd.leasestub.LeaseGrant(request, timeout=self.timeout).ID
            key = f"{self._prefix}{self._lease:x}"
            write = Answer(True, key, copies.value(self.name, len(self.answers)), time.monotonic())
            self._send_and_record(etcd.kvstub.Put, write, lease=self._lease)
            cluster, holder = self._holder(etcd)
            if holder == key:
                self._hold(etcd, key, cluster)
                self._release(etcd, key)

    def _hold(self, etcd: Any, key: str, cluster: int) -> None:
        """Keep the lock for a moment, and note a violation if it is gone but its lease is not."""
        self.acquisitions += 1
        self._stopped.wait(2 * self._pause)
        request = rpc.RangeRequest(key=key.encode())
        response = etcd.kvstub.Range(request, timeout=self.timeout)
        if not response.kvs and response.header.cluster_id == self._renew(etcd) == cluster:
            self.violations.append(f"{self.name} held {key} with a live lease, and it was deleted")

    def _release(self, etcd: Any, key: str) -> None:
        """Delete the key.  After etcd's own timeout, a careful client gives up its session."""
        begun = time.monotonic()
        try:
            etcd.kvstub.DeleteRange(rpc.DeleteRangeRequest(key=key.encode()), timeout=self.timeout)
        finally:
            if time.monotonic() - begun >= ETCD_TIMEOUT:
                self._lease = 0

    def _holder(self, etcd: Any) -> tuple[int, str]:
        """Return the cluster's ID, and the key that holds the lock."""
        request = rpc.RangeRequest(key=self._prefix.encode(), range_end=f"{self._prefix}~".encode())
        response = etcd.kvstub.Range(request, timeout=self.timeout)
        oldest = min(response.kvs, key=lambda pair: pair.create_revision, default=None)
        return response.header.cluster_id, oldest.key.decode() if oldest else ""

    def _renew(self, etcd: Any) -> int:
        """Renew the session's lease.  Return the cluster's ID, or 0 if the lease has expired."""
        request = iter([rpc.LeaseKeepAliveRequest(ID=self._lease)])
        renewal = next(iter(etcd.leasestub.LeaseKeepAlive(request, timeout=self.timeout)))
        return renewal.header.cluster_id if renewal.TTL > 0 else 0


class LeaseClient(ReadWriteClient):
    """Writes leased keys, renews each lease for a random time, and then lets it expire."""

    def __init__(self, name: str, access: Access, seed: str, pause: float) -> None:
        self.leases: dict[tuple[int, str], Lease] = {}
        """The latest grant or renewal of each lease, by cluster ID and key."""
        super().__init__(name, access, seed, pause)

    def use(self, etcd: Any) -> None:
        while not self._stopped.wait(self._pause):
            lease, key = self._put_leased_key(etcd, TTL)
            renew_until = time.monotonic() + self._random.uniform(0.0, 4.0 * TTL)
            while time.monotonic() < renew_until and not self._stopped.wait(TTL / 4):
                if not self._renew(etcd, lease, key, TIMEOUT_SECONDS):
                    break

    def _put_leased_key(self, etcd: Any, ttl: int) -> tuple[int, str]:
        """Write a new key with a new lease, and return the lease's ID and the key."""
        begun = time.monotonic()
        granted = etcd.leasestub.LeaseGrant(rpc.LeaseGrantRequest(TTL=ttl), timeout=TIMEOUT_SECONDS)
        key = f"{LEASED_PREFIX}{self.name}-{len(self.answers)}"
        write = Answer(True, key, copies.value(self.name, len(self.answers)), time.monotonic())
        self._send_and_record(etcd.kvstub.Put, write, lease=granted.ID)
        self._record_lease(granted, key, begun)
        return granted.ID, key

    def _record_lease(self, response: Any, key: str, begun: float) -> None:
        cluster = response.header.cluster_id
        self.served_at = time.monotonic()
        self.leases[cluster, key] = Lease(cluster, key, response.TTL, begun)

    def _renew(self, etcd: Any, lease: int, key: str, timeout: float) -> bool:
        """Renew a lease.  Return False if it has expired."""
        begun = time.monotonic()
        request = iter([rpc.LeaseKeepAliveRequest(ID=lease)])
        renewal = next(iter(etcd.leasestub.LeaseKeepAlive(request, timeout=timeout)))
        if renewal.TTL > 0:
            self._record_lease(renewal, key, begun)
        return renewal.TTL > 0


class LeaseHolder(LeaseClient):
    """Keeps one lease for as long as it can, across connections, as the holder of a lock does."""

    _held: tuple[int, str] | None = None

    def use(self, etcd: Any) -> None:
        while not self._stopped.is_set():
            self._held = self._held or self._put_leased_key(etcd, HELD_TTL)
            if not self._renew(etcd, *self._held, RENEWAL_SECONDS):
                self._held = None
            self._stopped.wait(RENEWAL_SECONDS)


class WatchClient(Client):
    """Watches all keys, and resumes after its last revision when a member fails."""

    def __init__(self, name: str, access: Access, seed: str, pause: float) -> None:
        self.histories: dict[int, list[Change]] = {}
        """The changes seen, by cluster ID."""
        self.compacted: dict[int, int] = {}
        """The revision up to which each cluster is compacted."""
        self._cluster = 0
        self.seen: dict[int, int] = {}
        """The last revision seen, by cluster ID."""
        super().__init__(name, access, seed, pause)

    def stop(self) -> None:
        """Stop the client without waiting for its current watch to end."""
        self._stopped.set()

    def use(self, etcd: Any) -> None:
        begin = self.seen.get(self._cluster, 0) + 1
        for batch in follow(etcd, begin):
            if batch.cluster != self._cluster:
                # A new cluster has its own history, so watch it from the beginning.
                self._cluster = batch.cluster
                return
            if batch.compacted:
                self.compacted[batch.cluster] = batch.revision
            self.histories.setdefault(batch.cluster, []).extend(batch.changes)
            self.seen[batch.cluster] = batch.revision
            if batch.changes:
                self.served_at = time.monotonic()


class Compactor(Client):
    """Compacts the revisions that every watch has seen.

    It first reads them from each member that answers.  So the checker still has the whole history,
    and a gap in a watch is always a violation.
    """

    def __init__(self, access: Access, seed: str, watchers: list[WatchClient]) -> None:
        self.excerpts: dict[int, list[Excerpt]] = {}
        """The members' data before each compaction, by cluster ID."""
        self.compactions = 0
        self._watchers = watchers
        super().__init__("compactor", access, seed, COMPACT_EVERY)

    def use(self, etcd: Any) -> None:
        cluster = current_header(etcd).cluster_id
        last = min(watch.seen.get(cluster, 0) for watch in self._watchers)
        if last < 2:
            return
        excerpts = []
        for url in self._access.urls():
            with suppress(grpc.RpcError, NoAddress), self._access.at(url) as member:
                excerpts.append(excerpt_of(member, url, cluster, last))
        complete = [excerpt for excerpt in excerpts if excerpt.last == last]
        self.excerpts.setdefault(cluster, []).extend(complete)
        if complete and current_header(etcd).cluster_id == cluster:
            # One less, as etcd gives no hash at the compacted revision.
            etcd.kvstub.Compact(rpc.CompactionRequest(revision=last - 1), timeout=TIMEOUT_SECONDS)
            self.compactions += 1


@frozen
class Batch:
    """The next changes of a cluster, up to a revision."""

    cluster: int
    revision: int
    changes: list[Change]
    compacted: bool = False
    """Whether these are only the last change of each key."""


def follow(etcd: Any, begin: int) -> Iterator[Batch]:
    """Yield all changes from revision `begin` on, for `WATCH_SECONDS`.

    If that revision is compacted, a batch with the remaining keys comes first.  Raises
    grpc.RpcError.
    """
    finished = threading.Event()

    def requests() -> Iterator[Any]:
        create = rpc.WatchCreateRequest(**ALL_KEYS, start_revision=begin)
        yield rpc.WatchRequest(create_request=create)
        finished.wait(WATCH_SECONDS)

    try:
        for response in rpc.WatchStub(etcd.channel).Watch(requests(), timeout=WATCH_SECONDS):
            cluster = response.header.cluster_id
            if response.compact_revision:
                request = rpc.RangeRequest(**ALL_KEYS, revision=response.compact_revision)
                remaining = etcd.kvstub.Range(request, timeout=TIMEOUT_SECONDS)
                changes = sorted(map(_change, remaining.kvs), key=_revision)
                yield Batch(
                    remaining.header.cluster_id, response.compact_revision, changes, compacted=True
                )
                yield from follow(etcd, response.compact_revision + 1)
                return
            if changes := [_change(event.kv) for event in response.events]:
                begin = changes[-1].revision + 1
            yield Batch(cluster, begin - 1, changes)
    finally:
        finished.set()


def _change(pair: Any) -> Change:
    key = pair.key.decode()
    # A damaged member serves the wrong value until it is removed; `byte_flipped` checks these.
    return Change(pair.mod_revision, key, key if key.startswith(FLIPPED) else pair.value.decode())


def _revision(change: Change) -> int:
    return change.revision


def excerpt_of(etcd: Any, member: str, cluster: int, last: int) -> Excerpt:
    """Read a member's changes in `cluster` up to revision `last`, or until it stops answering."""
    changes: list[Change] = []
    compacted = reached = 0
    with suppress(grpc.RpcError):
        for batch in follow(etcd, 1):
            if batch.cluster != cluster:
                break
            if batch.compacted:
                changes, compacted = [], batch.revision
            changes += (change for change in batch.changes if change.revision <= last)
            if (reached := min(batch.revision, last)) == last:
                break
    return Excerpt(member, compacted, reached, changes)


def voters_of(etcd: Any) -> dict[str, str]:
    """Return the host of each member, by name.  A healthy cluster has no learners."""
    members = etcd.clusterstub.MemberList(rpc.MemberListRequest(), timeout=TIMEOUT_SECONDS).members
    return {member.name: str(urlsplit(member.peerURLs[0]).hostname) for member in members}


def current_header(etcd: Any) -> Any:
    """Return the header of a linearizable read, which has the cluster ID and current revision."""
    return etcd.kvstub.Range(rpc.RangeRequest(key=b"k"), timeout=TIMEOUT_SECONDS).header


def put(key: str, value: bytes, etcd: Any) -> Any:
    return etcd.kvstub.Put(rpc.PutRequest(key=key.encode(), value=value), timeout=TIMEOUT_SECONDS)


def value_of(key: str, etcd: Any) -> bytes:
    """Return the member's local value of `key`, or b"" if it has none."""
    request = rpc.RangeRequest(key=key.encode(), serializable=True)
    return b"".join(pair.value for pair in etcd.kvstub.Range(request, timeout=TIMEOUT_SECONDS).kvs)


def count_leased_keys(etcd: Any) -> int:
    end = f"{LEASED_PREFIX[:-1]}{chr(ord(LEASED_PREFIX[-1]) + 1)}".encode()
    request = rpc.RangeRequest(key=LEASED_PREFIX.encode(), range_end=end, count_only=True)
    counted: int = etcd.kvstub.Range(request, timeout=TIMEOUT_SECONDS).count
    return counted


def hash_of(etcd: Any, revision: int) -> int:
    """Return the member's hash of its keys up to `revision`."""
    request = rpc.HashKVRequest(revision=revision)
    kv_hash: int = etcd.maintenancestub.HashKV(request, timeout=TIMEOUT_SECONDS).hash
    return kv_hash


def advance_raft_index(etcd: Any, entries: int) -> None:
    """Commit raft entries that create no revision."""
    for _ in range(entries):
        etcd.kvstub.DeleteRange(rpc.DeleteRangeRequest(key=b"missing"), timeout=TIMEOUT_SECONDS)


def enable_users(etcd: Any, name: str, password: str) -> None:
    """Create a user with the root role, and enable authentication."""
    users = rpc.AuthStub(etcd.channel)
    users.UserAdd(rpc.AuthUserAddRequest(name=name, password=password), timeout=TIMEOUT_SECONDS)
    users.RoleAdd(rpc.AuthRoleAddRequest(name="root"), timeout=TIMEOUT_SECONDS)
    granted = rpc.AuthUserGrantRoleRequest(user=name, role="root")
    users.UserGrantRole(granted, timeout=TIMEOUT_SECONDS)
    users.AuthEnable(rpc.AuthEnableRequest(), timeout=TIMEOUT_SECONDS)
