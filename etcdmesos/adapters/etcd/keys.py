"""Reads the keys of a running cluster page by page, and restores keys in transactions.

If a member does not respond, the next one is tried.  `etcdmesos.backups.keys` decides which keys to
restore.
"""

from __future__ import annotations

import re
import sys
import time
from base64 import b64decode, b64encode
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import chain, islice, takewhile
from typing import Any

from attrs import evolve

from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.http import GatewayError, Outcome
from etcdmesos.backups.keys import (
    Difference,
    Entry,
    KeyRestoreOptions,
    Progress,
    keys_to_write,
    matches_backup,
    transaction_batches,
)
from etcdmesos.etcd.paging import Page

RETRY_TIMEOUT_SECONDS = 60.0
"""How long the members are tried in turn.  This is longer than an election or a restart takes."""
RETRY_PAUSE_SECONDS = 0.2
_TOO_LARGE_ERROR = re.compile("too many operations|request is too large|larger than max")
"""The errors after which a smaller transaction may succeed."""
_BUSY_ERROR = "too many requests"


class KeyClient:
    """Reads and writes a cluster's keys, from one thread.  All methods raise GatewayError."""

    def __init__(self, members: Sequence[Gateway]) -> None:
        # One value may be as large as the largest request that etcd is configured to accept.
        self._members = deque(evolve(member, max_response_bytes=sys.maxsize) for member in members)
        self.too_large: set[bytes] = set()
        """The keys that were not restored, because etcd rejects values of their size."""

    def revision(self, prefix: bytes) -> int:
        """Return the cluster's revision, by a linearizable read that needs access only to
        `prefix`."""
        response = self._call_with_retries("range", {"key": _base64(prefix), "count_only": True})
        return int(response["header"]["revision"])

    def read_key(self, key: bytes) -> list[Entry]:
        """Return a list with `key`, or an empty list.  This needs no access to any other key."""
        return _parse_entries(self._call_with_retries("range", {"key": _base64(key)}))

    def read_prefix(self, prefix: bytes) -> Iterator[Entry]:
        """Yield the keys that begin with `prefix`, in key order.

        Each page is read after the previous one has been consumed, so their revisions may differ.
        """
        page: Page | None = Page.first(prefix)
        while page is not None:
            request = {
                "key": _base64(page.start),
                "range_end": _base64(page.end),
                "limit": page.limit,
            }
            # A large page may have overloaded the member, so retry with a single key.
            response = self._call_with_retries("range", request, retry={**request, "limit": 1})
            entries = _parse_entries(response)
            yield from entries
            value_sizes = [(entry.key, len(entry.value)) for entry in entries]
            page = page.next_page(value_sizes, int(response.get("count", 0)))

    def granted_ttl(self, lease: int) -> int:
        """Return the seconds for which a renewal extends `lease`, or 0 if it no longer exists."""
        return int(
            self._call_with_retries("lease/timetolive", {"ID": str(lease)}).get("grantedTTL", 0)
        )

    def put_back(self, differences: Sequence[Difference]) -> list[Difference]:
        """Restore these keys in one transaction.  On a conflict or a size limit, retry in halves.

        Returns the skipped keys: those that a client has changed since they were read, and those
        that are `too_large`.
        """
        try:
            if not differences or self._try_transaction(differences):
                return []
        except GatewayError as error:
            if not _TOO_LARGE_ERROR.search(str(error)):
                raise
            if len(differences) == 1:
                self.too_large.add(differences[0].key)
        if len(differences) == 1:
            return list(differences)
        half = len(differences) // 2
        return [*self.put_back(differences[:half]), *self.put_back(differences[half:])]

    def _try_transaction(self, differences: Sequence[Difference]) -> bool:
        """Write the keys unless any has changed.  Return whether all are known to be restored.

        After a conflict, only a single key is read back, because the new values may have any size.
        """
        first = differences[0]
        is_single_key = len(differences) == 1
        read_back = [{"request_range": {"key": _base64(first.key)}}] if is_single_key else []
        response = self._call_with_retries(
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

    def _call_with_retries(
        self, method: str, request: Mapping[str, Any], *, retry: Mapping[str, Any] | None = None
    ) -> dict[str, Any]:
        """Try the members in turn, and return the first response.

        After a failure, `retry` is sent instead of `request`.  Every request is safe to repeat,
        because a transaction never writes a key that has changed.
        """
        deadline = time.monotonic() + RETRY_TIMEOUT_SECONDS
        while True:
            try:
                return self._members[0].call(f"/v3/kv/{method}", request)
            except GatewayError as error:
                is_rejected = error.outcome in (Outcome.REFUSED, Outcome.NOT_ETCD)
                is_permanent = is_rejected and _BUSY_ERROR not in str(error)
                if is_permanent or time.monotonic() > deadline:
                    raise
            request = retry or request
            self._members.rotate(-1)
            time.sleep(RETRY_PAUSE_SECONDS)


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

    `on_progress` is called after each transaction.  `before_writing` is called before the first
    one, with a revision: no newer value will be overwritten.  Raises GatewayError.
    """
    progress = Progress()
    start_revision = keys.revision(options.prefix)
    if options.exact:
        backup = takewhile(lambda entry: entry.key == options.prefix, backup)
    current_entries = (
        keys.read_key(options.prefix) if options.exact else keys.read_prefix(options.prefix)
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
    for batch in transaction_batches(differences):
        skipped = [] if dry_run else keys.put_back(batch)
        for difference in batch:
            if difference not in skipped:
                progress.written[difference.kind].add(difference.key)
                if difference.loses_lease:
                    progress.unleased.add(difference.key)
            elif difference.key in keys.too_large:
                progress.too_large.add(difference.key)
            else:
                progress.changed_meanwhile.add(difference.key)
        on_progress(progress)
    return progress
