"""Reads the keys of a running cluster page by page, and restores keys in transactions.

If a member does not respond, the next one is tried.  `etcdmesos.backups.keys` decides which keys to
restore.
"""

import io
import json
import re
import socket
import sys
import time
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import wait
from contextlib import ExitStack, suppress
from functools import partial
from http.client import HTTPException, HTTPResponse
from itertools import chain, islice, takewhile
from typing import Any

from attrs import evolve

from etcdmesos.adapters.background import run_in_thread
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.http import GatewayError, Outcome, send_request
from etcdmesos.adapters.http.client import Limits, NotConnected, open_connection
from etcdmesos.adapters.http.connecting import silent_last
from etcdmesos.adapters.http.pool import MAX_IDLE_CONNECTIONS, Connection, Pool
from etcdmesos.backups.keys import (
    Difference,
    Entry,
    KeyRestoreOptions,
    Progress,
    batches,
    keys_to_write,
    matches_backup,
)
from etcdmesos.etcd.errors import is_compacted
from etcdmesos.etcd.paging import Range, prefix_range_end, read_in_order

RETRY_TIMEOUT_SECONDS = 60.0
"""How long the members are tried in turn.  This is longer than an election or a restart takes."""
RETRY_PAUSE_SECONDS = 0.2
CONCURRENT_KEYS, CONCURRENT_BYTES = 1600, 2 * 1024 * 1024
"""The most that concurrent transactions write.  They share their round trips, also within raft."""
_PIPELINE_BYTES = 64 * 1024
"""Requests must fit into the sockets' buffers, because etcd stops reading until we read."""
_TOO_LARGE_ERROR = re.compile("too many operations|request is too large|larger than max")
"""The errors after which a smaller transaction may succeed."""
_BUSY_ERROR = "too many requests"


class KeyClient:
    """Reads and writes a cluster's keys, from one thread.  All methods raise GatewayError."""

    def __init__(self, members: Sequence[Gateway]) -> None:
        self._pool = Pool()
        send = partial(send_request, pool=self._pool)
        # One value may be as large as the largest request that etcd is configured to accept.
        self._members = [evolve(m, send=send, max_response_bytes=sys.maxsize) for m in members]
        self._serving = -1  # the index of the member that responded last, once one has
        self.too_large: set[bytes] = set()
        """The keys that were not restored, because etcd rejects values of their size."""

    def close(self) -> None:
        self._pool.shut_down()

    def revision(self, prefix: bytes) -> int:
        """Return the cluster's revision, by a linearizable read that needs access only to
        `prefix`."""
        response = self._call("range", {"key": _base64(prefix), "count_only": True})
        return int(response["header"]["revision"])

    def read_keys(self, keys: Iterable[bytes]) -> Iterator[Entry]:
        """Yield those of `keys` that exist, in key order.  This needs no access to other keys."""
        return self._read(Range(key, key + b"\0") for key in sorted(keys))

    def read_prefix(self, prefix: bytes) -> Iterator[Entry]:
        """Yield the keys that begin with `prefix`, in key order, as of this call or later."""
        # etcd's lowest possible key is a zero byte.
        return self._read([Range(prefix or b"\0", prefix_range_end(prefix))])

    def _read(self, ranges: Iterable[Range]) -> Iterator[Entry]:
        """Yield the keys of `ranges` at the revision of the first page, so that the read ends.

        If that revision is compacted meanwhile, the remaining keys are read at the current one.
        """
        revision = 0

        def read_pages(unread: Sequence[Range], limit: int) -> Iterator[tuple[list[Entry], int]]:
            nonlocal revision
            try:
                for response in self._read_pages(unread, limit, revision):
                    revision = revision or int(response["header"]["revision"])
                    yield _parse_entries(response), int(response.get("count", 0))
            except GatewayError as error:
                if not is_compacted(str(error)):
                    raise
                revision = 0

        return read_in_order(ranges, read_pages)

    def _read_pages(self, ranges: Sequence[Range], limit: int, revision: int) -> Iterator[Any]:
        """Yield the first page of each range.  A failover ends this, and so does `revision` 0."""
        page = {"limit": limit, "revision": revision}
        requests = [
            {"key": _base64(each.start), "range_end": _base64(each.end), **page} for each in ranges
        ]
        is_pipelined = revision > 0 and (len(requests) > 1 or limit > 1)
        if is_pipelined:
            # After a failure, the ordinary call below logs in again, or reports the error.
            with suppress(NotConnected, OSError, HTTPException, ValueError):
                for response in _pipeline(self._members[self._serving], self._pool, requests[:]):
                    del requests[0]
                    yield response
                return
        # A large page may have overloaded the member, so ask for a single key.
        yield self._call("range", {**requests[0], "limit": 1}, failed=is_pipelined)

    def granted_ttls(self, leases: Iterable[int]) -> Iterator[int]:
        """Yield the seconds for which a renewal extends each lease, or 0 if it no longer exists."""
        requests = ({"ID": str(lease)} for lease in leases)
        read_lease = partial(self._call, "lease/timetolive")
        while group := list(islice(requests, MAX_IDLE_CONNECTIONS)):
            yield from (int(lease.get("grantedTTL", 0)) for lease in _at_once(read_lease, group))

    def put_back(self, differences: Sequence[Difference]) -> list[Difference]:
        """Restore these keys in concurrent transactions.

        Returns the skipped keys: those that a client has changed since they were read, and those
        that are `too_large`.
        """
        return list(chain(*_at_once(self._put_batch, batches(differences))))

    def _put_batch(self, differences: Sequence[Difference]) -> list[Difference]:
        """Restore these keys in one transaction, or in halves after a conflict or a size limit."""
        try:
            if self._try_transaction(differences):
                return []
        except GatewayError as error:
            if not _TOO_LARGE_ERROR.search(str(error)):
                raise
            if len(differences) == 1:
                self.too_large.add(differences[0].key)
        if len(differences) == 1:
            return list(differences)
        half = len(differences) // 2
        return [*self._put_batch(differences[:half]), *self._put_batch(differences[half:])]

    def _try_transaction(self, differences: Sequence[Difference]) -> bool:
        """Write the keys unless any has changed.  Return whether all are known to be restored.

        After a conflict, only a single key is read back, because the new values may have any size.
        """
        first = differences[0]
        is_single_key = len(differences) == 1
        read_back = [{"request_range": {"key": _base64(first.key)}}] if is_single_key else []
        response = self._call(
            "txn",
            {
                "compare": [
                    {
                        "key": _base64(difference.key),
                        "target": "MOD",
                        "result": "EQUAL",
                        "mod_revision": str(difference.revision),
                    }
                    for difference in differences
                ],
                "success": [_restore_operation(difference) for difference in differences],
                "failure": read_back,
            },
        )
        if response.get("succeeded"):
            return True
        if not is_single_key:
            return False
        # The conflict may come from an earlier attempt that succeeded but whose response was lost.
        current = _parse_entries(response["responses"][0]["response_range"])
        return matches_backup(first.in_backup, current[0] if current else None)

    def _call(self, method: str, request: object, *, failed: bool = False) -> dict[str, Any]:
        """Try the members in turn until one responds.  With `failed`, the serving one is last.

        Every request is safe to repeat, because a transaction never writes a key that has changed.
        """
        deadline = time.monotonic() + RETRY_TIMEOUT_SECONDS
        index = self._serving
        while True:
            if failed or index < 0:
                urls = [member.client_url for member in self._members]
                index = urls.index(next(silent_last(urls[index + 1 :] + urls[: index + 1])))
            try:
                response = self._members[index].call(f"/v3/kv/{method}", request)
                self._serving = index
                return response
            except GatewayError as error:
                is_rejected = error.outcome in (Outcome.REFUSED, Outcome.NOT_ETCD)
                is_permanent = is_rejected and _BUSY_ERROR not in str(error)
                if is_permanent or time.monotonic() > deadline:
                    raise
            failed = True
            time.sleep(RETRY_PAUSE_SECONDS)


def _pipeline(member: Gateway, pool: Pool, requests: Sequence[Mapping[str, Any]]) -> Iterator[Any]:
    """Send as many range `requests` at once as fit, and yield their responses.

    etcd serves the requests of an HTTP/1.1 connection in turn, so it builds one page at a time.
    A linearizable read would wait for a quorum on each page.  `member` is up to date without that,
    because it has answered an ordinary call.
    """
    url = member.client_url
    head = f"POST /v3/kv/range HTTP/1.1\r\nHost: {url.split('/')[2]}\r\n"
    if member.user and member.user.token:
        head += f"Authorization: {member.user.token}\r\n"
    bodies = (json.dumps({**request, "serializable": True}) for request in requests)
    texts = [f"{head}Content-Length: {len(body)}\r\n\r\n{body}" for body in bodies]
    del texts[max(1, _PIPELINE_BYTES // max(map(len, texts))) :]
    if (connection := pool.take(url)) is None:
        opened, limits = ExitStack(), Limits(total=member.timeout)
        connect = open_connection(url, limits=limits, tls_identity=member.tls_identity)
        connection = Connection(url, opened.enter_context(connect), opened.close)
    with ExitStack() as unless_finished:
        unless_finished.callback(connection.close)
        connection.socket.settimeout(member.timeout)
        connection.socket.sendall("".join(texts).encode())
        # Each response would open and close a file, and so lose the start of the next response.
        reader: Any = io.BufferedReader(socket.SocketIO(connection.socket, "rb"))
        reader.makefile, reader.close = (lambda _: reader), (lambda: None)
        for _ in texts:
            response = HTTPResponse(reader)
            response.begin()
            if response.status != 200:
                raise HTTPException(response.status)
            yield json.loads(response.read())
        unless_finished.pop_all()
    pool.put(connection)


def _at_once(function: Callable[[Any], Any], items: Iterable[object]) -> list[Any]:
    """Call `function` for all `items` concurrently.  Raise an error only after the last call."""
    calls = [run_in_thread(partial(function, item), "etcd-keys") for item in items]
    wait(calls)
    return [call.result() for call in calls]


def _restore_operation(difference: Difference) -> dict[str, Any]:
    """Return the transaction operation that resets one key to its state in the backup."""
    if difference.in_backup is None:
        return {"request_delete_range": {"key": _base64(difference.key)}}
    put = {
        "key": _base64(difference.key),
        "value": _base64(difference.in_backup.value),
        "lease": str(difference.lease),
    }
    return {"request_put": put}


def _parse_entries(response: Mapping[str, Any]) -> list[Entry]:
    """Return the keys in a range response.  The gateway omits fields that are zero or empty."""
    return [
        Entry(
            key=b64decode(key_value["key"]),
            value=b64decode(key_value.get("value", "")),
            lease=int(key_value.get("lease", 0)),
            revision=int(key_value["mod_revision"]),
            created=int(key_value.get("create_revision", 0)),
        )
        for key_value in response.get("kvs", ())
    ]


def _base64(content: bytes) -> str:
    return b64encode(content).decode()


def put_back(
    backup: Iterable[Entry],
    keys: KeyClient,
    options: KeyRestoreOptions,
    on_progress: Callable[[Progress], None],
    before_writing: Callable[[int], None] = lambda _: None,
) -> Progress:
    """Restore the keys of `backup`, which must be sorted, into the running cluster.

    Concurrent writes of clients are never overwritten.  An interrupted restore can be repeated,
    because keys that already match the backup are skipped.

    `on_progress` is called after each batch of writes.  `before_writing` is called before the first
    one, with a revision: no newer value will be overwritten.  Raises GatewayError.
    """
    progress = Progress()
    start_revision = keys.revision(options.prefix)
    if options.exact:
        backup = takewhile(lambda entry: entry.key == options.prefix, backup)
    current_entries = (
        keys.read_keys([options.prefix]) if options.exact else keys.read_prefix(options.prefix)
    )
    differences = keys_to_write(backup, current_entries, options, progress, start_revision)
    # Peek, so that `before_writing` is called only if there is something to write.
    first = list(islice(differences, 1))
    if first and not options.dry_run:
        before_writing(start_revision)
    return write_differences(
        chain(first, differences), keys, progress, on_progress, dry_run=options.dry_run
    )


def write_differences(
    differences: Iterable[Difference],
    keys: KeyClient,
    progress: Progress,
    on_progress: Callable[[Progress], None],
    *,
    dry_run: bool,
) -> Progress:
    """Restore the keys that differ from the backup, in batches.  Raises GatewayError.

    Keys that have changed since they were read are skipped.  Returns `progress`, in which all keys
    have been counted.
    """
    for batch in batches(differences, CONCURRENT_KEYS, CONCURRENT_BYTES):
        skipped = set() if dry_run else {difference.key for difference in keys.put_back(batch)}
        for difference in batch:
            if difference.key not in skipped:
                progress.written[difference.kind].add(difference.key)
                if difference.loses_lease:
                    progress.unleased.add(difference.key)
            elif difference.key in keys.too_large:
                progress.too_large.add(difference.key)
            else:
                progress.changed_meanwhile.add(difference.key)
        on_progress(progress)
    return progress
