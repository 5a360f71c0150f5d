"""The keys of a living cluster: read page by page, and put back in transactions.

Any member is asked, and the next one where that does not answer.  Which keys are to be put back is
decided in `etcdmesos.backups.keys`.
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
    batches,
    keys_to_write,
    matches_backup,
)
from etcdmesos.etcd.paging import Page

PATIENCE = 60.0
"""Seconds for which members are asked in turn: more than an election takes, or a restart."""
AGAIN = 0.2
"""Seconds until the next one is asked."""
_TOO_MUCH = re.compile("too many operations|request is too large|larger than max")
"""Half of it may do."""
_BUSY = "too many requests"


class Keys:
    """Used by one thread."""

    def __init__(self, members: Sequence[Gateway]) -> None:
        # One value may be as large as the largest request that etcd is configured to accept.
        self._members = deque(evolve(one, longest=sys.maxsize) for one in members)
        self.too_large: set[bytes] = set()
        """Keys that were not put back, as etcd takes no value so large."""

    def revision(self, prefix: bytes) -> int:
        """The cluster's, as a quorum has it, told to who may read what begins with `prefix`.
        Raises GatewayError, as all here do."""
        answer = self._ask("range", {"key": _text(prefix), "count_only": True})
        return int(answer["header"]["revision"])

    def exactly(self, key: bytes) -> list[Entry]:
        """That key, if it exists.  The user needs no permission for any other key."""
        return _entries(self._ask("range", {"key": _text(key)}))

    def below(self, prefix: bytes) -> Iterator[Entry]:
        """The keys that begin with `prefix`, in their order.  Each is as it was when its page was
        read, which is when the last key of the page before had been taken."""
        page: Page | None = Page.first(prefix)
        while page is not None:
            wanted = {"key": _text(page.start), "range_end": _text(page.end), "limit": page.limit}
            # The size of the page may be why a member did not answer: spare the next one.
            answer = self._ask("range", wanted, retry={**wanted, "limit": 1})
            entries = _entries(answer)
            yield from entries
            found = [(one.key, len(one.value)) for one in entries]
            page = page.next_page(found, int(answer.get("count", 0)))

    def granted_ttl(self, lease: int) -> int:
        """Return the seconds for which a renewal extends `lease`, or 0 if it no longer exists."""
        return int(self._ask("lease/timetolive", {"ID": str(lease)}).get("grantedTTL", 0))

    def put_back(self, differences: Sequence[Difference]) -> list[Difference]:
        """Make these keys as they are wanted, all in one transaction if etcd takes that.

        Returns those that are left alone: somebody else has changed them since they were read, or
        they are `too_large`.
        """
        try:
            if not differences or self._try(differences):
                return []
        except GatewayError as error:
            if not _TOO_MUCH.search(str(error)):
                raise
            if len(differences) == 1:
                self.too_large.add(differences[0].key)
        if len(differences) == 1:
            return list(differences)
        half = len(differences) // 2
        return [*self.put_back(differences[:half]), *self.put_back(differences[half:])]

    def _try(self, differences: Sequence[Difference]) -> bool:
        """Whether the keys are now known to be as wanted.  After a conflict only a single key is
        read, because the new values may have any size."""
        first, alone = differences[0], len(differences) == 1
        answer = self._ask(
            "txn",
            {
                "compare": [
                    {
                        "key": _text(one.key),
                        "target": "MOD",
                        "result": "EQUAL",
                        "mod_revision": str(one.revision),
                    }
                    for one in differences
                ],
                "success": [_operation(one) for one in differences],
                "failure": [{"request_range": {"key": _text(first.key)}}] if alone else [],
            },
        )
        if answer.get("succeeded"):
            return True
        if not alone:
            return False
        # It is as wanted if an earlier try was carried out, and its answer lost.
        present = _entries(answer["responses"][0]["response_range"])
        return matches_backup(first.in_backup, present[0] if present else None)

    def _ask(
        self, method: str, request: Mapping[str, Any], *, retry: Mapping[str, Any] | None = None
    ) -> dict[str, Any]:
        """The answer of the first member that has one.  After a failure, `retry` is sent in place
        of `request`.

        All that is asked may be asked twice: a transaction changes nothing that has changed.
        """
        deadline = time.monotonic() + PATIENCE
        while True:
            try:
                return self._members[0].call(f"/v3/kv/{method}", request)
            except GatewayError as error:
                final = error.outcome in (Outcome.REFUSED, Outcome.NOT_ETCD)
                if (final and _BUSY not in str(error)) or time.monotonic() > deadline:
                    raise
            request = retry or request
            self._members.rotate(-1)
            time.sleep(AGAIN)


def _operation(one: Difference) -> dict[str, Any]:
    if one.in_backup is None:
        return {"request_delete_range": {"key": _text(one.key)}}
    put = {"key": _text(one.key), "value": _text(one.in_backup.value), "lease": str(one.lease)}
    return {"request_put": put}


def _entries(answer: Mapping[str, Any]) -> list[Entry]:
    """The gateway leaves out what is zero or empty."""
    return [
        Entry(
            key=b64decode(found["key"]),
            value=b64decode(found.get("value", "")),
            lease=int(found.get("lease", 0)),
            revision=int(found["mod_revision"]),
            created=int(found.get("create_revision", 0)),
        )
        for found in answer.get("kvs", ())
    ]


def _text(content: bytes) -> str:
    return b64encode(content).decode()


def put_back(
    backup: Iterable[Entry],
    keys: Keys,
    wanted: KeyRestoreOptions,
    tell: Callable[[Progress], None],
    before_writing: Callable[[int], None] = lambda _: None,
) -> Progress:
    """Put the keys of `backup`, which come in their order, back into the cluster that serves.

    Nothing that somebody writes meanwhile is overwritten.  Cut off anywhere, it can be done again:
    what is as it was is left alone.

    `tell` is called after each transaction.  `before_writing` is called before the first one, with
    a revision: no value that is newer will be overwritten.  Raises GatewayError.
    """
    progress, since = Progress(), keys.revision(wanted.prefix)
    if wanted.exact:
        backup = takewhile(lambda entry: entry.key == wanted.prefix, backup)
    cluster = keys.exactly(wanted.prefix) if wanted.exact else keys.below(wanted.prefix)
    found = keys_to_write(backup, cluster, wanted, progress, since)
    first = list(islice(found, 1))
    if first and not wanted.dry_run:
        before_writing(since)
    return write(chain(first, found), keys, progress, tell, dry_run=wanted.dry_run)


def write(
    differences: Iterable[Difference],
    keys: Keys,
    progress: Progress,
    tell: Callable[[Progress], None],
    *,
    dry_run: bool,
) -> Progress:
    """Make these keys as they are wanted, unless they have changed since they were read.

    Returns `progress`, in which they are counted.  Raises GatewayError.
    """
    for batch in batches(differences):
        left = [] if dry_run else keys.put_back(batch)
        for one in batch:
            if one in left:
                names = (
                    progress.too_large if one.key in keys.too_large else progress.changed_meanwhile
                )
                names.add(one.key)
                continue
            progress.written[one.kind].add(one.key)
            if one.loses_lease:
                progress.unleased.add(one.key)
        tell(progress)
    return progress
