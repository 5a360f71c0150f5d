"""Runs a real etcd and records its history, as the ground truth for the snapshot writer.

Revisions come from a watch, and keys and hashes from etcd's own responses.
"""

import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import groupby
from pathlib import Path

import grpc

from etcdmesos.adapters.etcd.grpc_call import call_grpc
from etcdmesos.adapters.etcd.snapshot import LiveSnapshot
from etcdmesos.adapters.etcd_files.protobuf import Message, encode_message
from etcdmesos.backups.changes import Change, Revision
from tests.support.real_etcd import REQUEST_TIMEOUT, VERSIONS, EtcdProcess, binary
from tests.support.waiting import LIMIT, until

ALL_KEYS = {1: b"\0", 2: b"\0"}
_QUICK_ELECTION = ("--heartbeat-interval=5", "--election-timeout=50")
_NEVER_COMPACTED = 2**64 - 1


class Etcd:
    """A gRPC client that identifies fields by their numbers in rpc.proto."""

    def __init__(self, member: EtcdProcess) -> None:
        self.url = member.client_url
        options = (("grpc.enable_http_proxy", 0),)
        self._channel = grpc.insecure_channel(self.url.removeprefix("http://"), options)

    def close(self) -> None:
        self._channel.close()

    def stream(self, method: str, request: bytes):
        method = f"/etcdserverpb.{method}"
        return call_grpc(self.url, method, request, idle_seconds=REQUEST_TIMEOUT, seconds=LIMIT)

    def call(self, method: str, fields: dict | bytes = b"") -> Message:
        request = encode_message(fields) if isinstance(fields, dict) else fields
        return Message(
            self._channel.unary_unary(f"/etcdserverpb.{method}")(request, REQUEST_TIMEOUT)
        )

    def revision(self) -> int:
        return self.call("KV/Range", {1: b"none"}).get_messages(1)[0].get_int(3)

    def keys(self) -> list[tuple]:
        """Return the key, value, create revision, mod revision, version and lease of each key."""
        return [
            (kv.get_bytes(1), kv.get_bytes(5), *map(kv.get_int, (2, 3, 4, 6)))
            for kv in self.call("KV/Range", ALL_KEYS).get_messages(2)
        ]

    def hash_at(self, revision: int = 0) -> tuple[int, int]:
        """Return the compacted revision, and the hash at `revision` (0 is the newest)."""
        response = self.call("Maintenance/HashKV", {1: revision})
        compacted = 0 if response.get_int(3) == _NEVER_COMPACTED else response.get_int(3)
        return compacted, response.get_int(2)

    def lease(self, lease: int) -> int:
        """Return the lease's granted TTL, or 0 if it does not exist."""
        return self.call("Lease/LeaseTimeToLive", {1: lease}).get_int(4)

    def compact(self, revision: int) -> None:
        self.call("KV/Compact", {1: revision, 2: 1})

    def save(self, path: Path) -> Path:
        with LiveSnapshot(self.url, idle_seconds=REQUEST_TIMEOUT, seconds=LIMIT) as snapshot:
            path.write_bytes(b"".join(snapshot))
        return path


@contextmanager
def running(version: str, folder: Path, snapshot: Path | None = None, bump: int = 0):
    """Run a new etcd, either empty or restored from `snapshot` by etcd's own tool."""
    member = EtcdProcess(version, "m", folder)
    cluster = f"m={member.peer_url}"
    if snapshot:
        use_etcdctl = version.startswith("3.4") and not bump
        tool = binary(version, "etcdctl") if use_etcdctl else binary(VERSIONS[-1], "etcdutl")
        command = [
            *(tool, "snapshot", "restore", snapshot, f"--data-dir={member.folder}/data"),
            *("--name=m", f"--initial-cluster={cluster}"),
            f"--initial-advertise-peer-urls={member.peer_url}",
            *((f"--bump-revision={bump}", "--mark-compacted") if bump else ()),
        ]
        result = subprocess.run(command, capture_output=True, text=True, timeout=LIMIT)
        assert result.returncode == 0, result.stderr
    member.start(cluster, options=_QUICK_ELECTION)
    try:
        until(lambda: not member.running or member.leader(), "etcd serves")
        assert member.running, member.log()
        with closing(Etcd(member)) as etcd:
            yield etcd
    except BaseException:
        print(member.log()[-3000:])
        raise
    finally:
        member.kill()


class Record:
    """The history of `etcd` since the recording began."""

    def __init__(self, etcd: Etcd, watch: Iterator[bytes]) -> None:
        self._etcd, self._watch = etcd, watch
        self.revision = etcd.revision()
        self.compacted = 0
        self.revisions: list[Revision] = []
        self.keys: dict[int, list[tuple]] = {}
        self.hashes: dict[tuple[int, int], int] = {}
        """The hashes, by revision and compacted revision."""
        self.ttls: dict[int, int] = {}
        """The TTL to record for each lease ID.  The test fills this in."""
        self.note()

    def note(self) -> None:
        """Record the new revisions, keys and hashes.  Call this after each request."""
        revision = self._etcd.revision()
        while self.revision < revision:
            events = Message(next(self._watch)).get_messages(11)
            for self.revision, group in groupby(
                events, lambda event: event.get_messages(2)[0].get_int(3)
            ):
                self.revisions.append(self._revision(list(group)))
        self.keys[revision] = self._etcd.keys()
        compacted_before = self.compacted
        self.compacted, self.hashes[revision, self.compacted] = self._etcd.hash_at()
        if self.compacted != compacted_before:
            for earlier in range(self.compacted + 1, revision):
                self.hashes[earlier, self.compacted] = self._etcd.hash_at(earlier)[1]

    def _revision(self, events: list[Message]) -> Revision:
        """Convert the watch events of the current revision into a Revision."""
        changes = tuple(
            Change(True, encode_message({1: event.get_messages(2)[0].get_bytes(1)}))
            if event.get_int(1)
            else Change(False, event.get_bytes(2))
            for event in events
        )
        leases = {event.get_messages(2)[0].get_int(6) for event in events} - {0}
        return Revision(self.revision, 0.0, changes, tuple((n, self.ttls[n]) for n in leases))


@contextmanager
def recorded(etcd: Etcd) -> Iterator[Record]:
    with closing(
        etcd.stream("Watch/Watch", encode_message({1: encode_message(ALL_KEYS)}))
    ) as watch:
        assert Message(next(watch)).get_int(3), "the watch is created"
        yield Record(etcd, watch)
