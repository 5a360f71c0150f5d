"""Clients of etcd that remember what they were told."""

from __future__ import annotations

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
from tests.chaos.checker import LEASED, Answer, Change, Excerpt, Lease
from tests.chaos.corruption import FLIPPED

rpc = etcd3.etcdrpc
KEYS = 10
PATIENCE = 5.0
WATCH = 12.0
"""Seconds after which a watch is begun anew, wherever it had come to."""
TTL = 5
COMPACT_EVERY = 3.0
ALL = {"key": b"\0", "range_end": b"\0"}


@frozen
class Access:
    """Where etcd is, and who is let in."""

    urls: Callable[[], list[str]]
    """Of the members now, or of a proxy."""
    tls_identity: IdentityProvider | None = None
    user: tuple[str, str] = ("", "")

    def at(self, url: str) -> Any:
        """An Etcd3Client for one member.  Raises grpc.RpcError."""
        return cluster_client([url], PATIENCE, *self.user, tls_identity=self.tls_identity)


class KeptLogin(LoginInterceptor):
    """Keeps its token until etcd refuses it, as etcd's Go client and Patroni do."""

    def _forget(self, token: str) -> None:
        """Keep the token after a timeout too."""


class Client(threading.Thread):
    """Runs `use` through one member at a time, and takes its token along to the next member."""

    def __init__(self, name: str, access: Access, seed: str, pause: float) -> None:
        """`pause`: seconds from an answer to the next request."""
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
        """Returns once the last request is over."""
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
        return str(self._auth_stub.Authenticate(request, timeout=PATIENCE).token)

    def use(self, etcd: Any) -> None:
        """Raises grpc.RpcError where there is no answer."""
        raise NotImplementedError


class Asking(Client):
    """Writes and reads."""

    def __init__(self, name: str, access: Access, seed: str, pause: float) -> None:
        self.answers: list[Answer] = []
        super().__init__(name, access, seed, pause)

    def use(self, etcd: Any) -> None:
        while not self._stopped.wait(self._pause):
            key = f"k{self._random.randrange(KEYS)}"
            if self._random.random() < 0.5:
                value = copies.value(self.name, len(self.answers))
                self._ask(etcd.kvstub.Put, Answer(True, key, value, time.monotonic()))
            else:
                self._ask(etcd.kvstub.Range, Answer(False, key, "", time.monotonic()))

    def _ask(self, ask: Callable[..., Any], asked: Answer, **more: Any) -> None:
        self.answers.append(asked)
        if asked.write:
            more["value"] = asked.value.encode()
        request = (rpc.PutRequest if asked.write else rpc.RangeRequest)(
            key=asked.key.encode(), **more
        )
        said = ask(request, timeout=PATIENCE)
        self.served_at = time.monotonic()
        value = asked.value
        if not asked.write and said.kvs:
            value = said.kvs[0].value.decode()
        self.answers[-1] = evolve(
            asked,
            value=value,
            ended=time.monotonic(),
            cluster=said.header.cluster_id,
            revision=said.header.revision,
        )


class Leasing(Asking):
    """Writes keys that are to end some time after it has lost interest in them."""

    def __init__(self, name: str, access: Access, seed: str, pause: float) -> None:
        self.leases: dict[tuple[int, str], Lease] = {}
        """By cluster and key, as each was kept last."""
        super().__init__(name, access, seed, pause)

    def use(self, etcd: Any) -> None:
        while not self._stopped.wait(self._pause):
            begun = time.monotonic()
            granted = etcd.leasestub.LeaseGrant(rpc.LeaseGrantRequest(TTL=TTL), timeout=PATIENCE)
            key = f"{LEASED}{self.name}-{len(self.answers)}"
            write = Answer(True, key, copies.value(self.name, len(self.answers)), time.monotonic())
            self._ask(etcd.kvstub.Put, write, lease=granted.ID)
            self._keep(granted, key, begun)
            over = begun + self._random.uniform(0.0, 4.0 * TTL)
            while time.monotonic() < over and not self._stopped.wait(TTL / 4):
                begun = time.monotonic()
                kept = self._renewed(etcd, granted.ID)
                if kept.TTL <= 0:
                    break
                self._keep(kept, key, begun)

    def _keep(self, said: Any, key: str, begun: float) -> None:
        cluster = said.header.cluster_id
        self.served_at = time.monotonic()
        self.leases[cluster, key] = Lease(cluster, key, said.TTL, begun)

    def _renewed(self, etcd: Any, lease: int) -> Any:
        asked = iter([rpc.LeaseKeepAliveRequest(ID=lease)])
        return next(iter(etcd.leasestub.LeaseKeepAlive(asked, timeout=PATIENCE)))


class Watching(Client):
    """Follows all changes, and goes on where it was when a member fails it."""

    def __init__(self, name: str, access: Access, seed: str, pause: float) -> None:
        self.histories: dict[int, list[Change]] = {}
        """By cluster."""
        self.compacted: dict[int, int] = {}
        """The revision up to which each cluster is compacted."""
        self._cluster = 0
        self.seen: dict[int, int] = {}
        """Up to which revision, by cluster."""
        super().__init__(name, access, seed, pause)

    def stop(self) -> None:
        """Returns at once; its last watch goes on for a while."""
        self._stopped.set()

    def use(self, etcd: Any) -> None:
        begin = self.seen.get(self._cluster, 0) + 1
        for batch in follow(etcd, begin):
            if batch.cluster != self._cluster:
                # Another history, which is to be seen from its beginning.
                self._cluster = batch.cluster
                return
            if batch.compacted:
                self.compacted[batch.cluster] = batch.revision
            self.histories.setdefault(batch.cluster, []).extend(batch.changes)
            self.seen[batch.cluster] = batch.revision
            if batch.changes:
                self.served_at = time.monotonic()


class Compacting(Client):
    """Compacts what every watch has seen, after reading it from each member that answers.  So the
    checker still has the whole history, and a watch has no excuse for a gap."""

    def __init__(self, access: Access, seed: str, watching: list[Watching]) -> None:
        self.excerpts: dict[int, list[Excerpt]] = {}
        """By cluster."""
        self.compactions = 0
        self._watching = watching
        super().__init__("compactor", access, seed, COMPACT_EVERY)

    def use(self, etcd: Any) -> None:
        cluster = newest(etcd).cluster_id
        last = min(watch.seen.get(cluster, 0) for watch in self._watching)
        if last < 2:
            return
        read = []
        for url in self._access.urls():
            with suppress(grpc.RpcError, NoAddress), self._access.at(url) as member:
                read.append(excerpt_of(member, url, cluster, last))
        complete = [excerpt for excerpt in read if excerpt.last == last]
        self.excerpts.setdefault(cluster, []).extend(complete)
        if complete and newest(etcd).cluster_id == cluster:
            # One less, as etcd gives no hash at the compacted revision.
            etcd.kvstub.Compact(rpc.CompactionRequest(revision=last - 1), timeout=PATIENCE)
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
    """All changes from a revision on, for `WATCH` seconds.  If that revision is compacted, the
    first batch has what is left of them.  Raises grpc.RpcError."""
    over = threading.Event()

    def requests() -> Iterator[Any]:
        wanted = rpc.WatchCreateRequest(**ALL, start_revision=begin)
        yield rpc.WatchRequest(create_request=wanted)
        over.wait(WATCH)

    try:
        for said in rpc.WatchStub(etcd.channel).Watch(requests(), timeout=WATCH):
            cluster = said.header.cluster_id
            if said.compact_revision:
                asked = rpc.RangeRequest(**ALL, revision=said.compact_revision)
                left = etcd.kvstub.Range(asked, timeout=PATIENCE)
                changes = sorted(map(_change, left.kvs), key=_revision)
                yield Batch(left.header.cluster_id, said.compact_revision, changes, compacted=True)
                yield from follow(etcd, said.compact_revision + 1)
                return
            if changes := [_change(event.kv) for event in said.events]:
                begin = changes[-1].revision + 1
            yield Batch(cluster, begin - 1, changes)
    finally:
        over.set()


def _change(pair: Any) -> Change:
    key = pair.key.decode()
    # A damaged member serves the wrong value until it is removed; `byte_flipped` checks these.
    return Change(pair.mod_revision, key, key if key.startswith(FLIPPED) else pair.value.decode())


def _revision(change: Change) -> int:
    return change.revision


def excerpt_of(etcd: Any, member: str, cluster: int, last: int) -> Excerpt:
    """What a member has of that cluster up to revision `last`, or as far as it answers."""
    found: list[Change] = []
    compacted = reached = 0
    with suppress(grpc.RpcError):
        for batch in follow(etcd, 1):
            if batch.cluster != cluster:
                break
            if batch.compacted:
                found, compacted = [], batch.revision
            found += (change for change in batch.changes if change.revision <= last)
            if (reached := min(batch.revision, last)) == last:
                break
    return Excerpt(member, compacted, reached, found)


def voters_of(etcd: Any) -> dict[str, str]:
    """The host of each member, by name.  A healthy cluster has no learners."""
    listed = etcd.clusterstub.MemberList(rpc.MemberListRequest(), timeout=PATIENCE).members
    return {one.name: str(urlsplit(one.peerURLs[0]).hostname) for one in listed}


def newest(etcd: Any) -> Any:
    """The header of an answer of now."""
    return etcd.kvstub.Range(rpc.RangeRequest(key=b"k"), timeout=PATIENCE).header


def put(key: str, value: bytes, etcd: Any) -> Any:
    return etcd.kvstub.Put(rpc.PutRequest(key=key.encode(), value=value), timeout=PATIENCE)


def value_of(key: str, etcd: Any) -> bytes:
    """As this member has it; b"" if it has none."""
    asked = rpc.RangeRequest(key=key.encode(), serializable=True)
    return b"".join(one.value for one in etcd.kvstub.Range(asked, timeout=PATIENCE).kvs)


def leased(etcd: Any) -> int:
    """How many keys there are that end with a lease."""
    end = f"{LEASED[:-1]}{chr(ord(LEASED[-1]) + 1)}".encode()
    asked = rpc.RangeRequest(key=LEASED.encode(), range_end=end, count_only=True)
    counted: int = etcd.kvstub.Range(asked, timeout=PATIENCE).count
    return counted


def hash_of(etcd: Any, revision: int) -> int:
    """Of all that the member has, up to there."""
    asked = rpc.HashKVRequest(revision=revision)
    found: int = etcd.maintenancestub.HashKV(asked, timeout=PATIENCE).hash
    return found


def advance_raft_index(etcd: Any, entries: int) -> None:
    """Commit raft entries that create no revision."""
    for _ in range(entries):
        etcd.kvstub.DeleteRange(rpc.DeleteRangeRequest(key=b"missing"), timeout=PATIENCE)


def enable_users(etcd: Any, name: str, password: str) -> None:
    """From here on etcd answers users alone, and this one may do everything."""
    users = rpc.AuthStub(etcd.channel)
    users.UserAdd(rpc.AuthUserAddRequest(name=name, password=password), timeout=PATIENCE)
    users.RoleAdd(rpc.AuthRoleAddRequest(name="root"), timeout=PATIENCE)
    granted = rpc.AuthUserGrantRoleRequest(user=name, role="root")
    users.UserGrantRole(granted, timeout=PATIENCE)
    users.AuthEnable(rpc.AuthEnableRequest(), timeout=PATIENCE)
