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
from typing import Any

from attrs import evolve

from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.http import GatewayError, Outcome
from etcdmesos.backups.keys import Difference, Entry, Progress, Wanted, as_wanted, batches, due

PATIENCE = 60.0
"""Seconds for which members are asked in turn: more than an election takes, or a restart."""
AGAIN = 0.2
"""Seconds until the next one is asked."""
PAGE = 1000
"""Keys asked for at once."""
_TOO_MUCH = re.compile(
    "too many operations|request is too large|larger than max|answer is longer than"
)
"""Half of it may do."""
_BUSY = "too many requests"


class Keys:
    """Used by one thread."""

    def __init__(self, members: Sequence[Gateway]) -> None:
        self._members = deque(members)
        self.too_large: set[bytes] = set()
        """Keys that were not put back, as etcd takes no value so large."""

    def revision(self, prefix: bytes) -> int:
        """The cluster's, as a quorum has it, told to who may read what begins with `prefix`.
        Raises GatewayError, as all here do."""
        answer = self._ask("range", {"key": _text(prefix), "count_only": True})
        return int(answer["header"]["revision"])

    def below(self, prefix: bytes) -> Iterator[Entry]:
        """The keys that begin with `prefix`, in their order.  Each is as it was when its page was
        read, which is when the last key of the page before had been taken."""
        start, limit = prefix or b"\0", PAGE
        while True:
            wanted = {"key": _text(start), "range_end": _text(after(prefix)), "limit": limit}
            try:
                answer = self._ask("range", wanted, whole=limit == 1)
            except GatewayError as error:
                if limit == 1 or not _TOO_MUCH.search(str(error)):
                    raise
                limit //= 2
                continue
            entries = _entries(answer)
            yield from entries
            if not answer.get("more"):
                return
            start, limit = entries[-1].key + b"\0", min(2 * limit, PAGE)

    def put_back(self, differences: Sequence[Difference]) -> list[Difference]:
        """Make these keys as they are wanted, all in one transaction if etcd takes that.

        Returns those that are left alone: somebody else has changed them since they were read, or
        they are `too_large`.
        """
        left: list[Difference] = []
        while differences:
            try:
                now = self._try(differences)
            except GatewayError as error:
                if not _TOO_MUCH.search(str(error)):
                    raise
                if len(differences) == 1:
                    self.too_large.add(differences[0].key)
                    return [*left, *differences]
                half = len(differences) // 2
                return [
                    *left,
                    *self.put_back(differences[:half]),
                    *self.put_back(differences[half:]),
                ]
            if now is None:
                break
            changed = {
                one.key: present
                for one, present in zip(differences, now, strict=True)
                if one.revision != (present.revision if present else 0)
            }
            # It is as wanted if an earlier try was carried out, and its answer lost.
            left += [
                one
                for one in differences
                if one.key in changed and not as_wanted(one.wanted, changed[one.key])
            ]
            differences = [one for one in differences if one.key not in changed]
        return left

    def _try(self, differences: Sequence[Difference]) -> list[Entry | None] | None:
        """None if it is done; else how the keys are now, as one or more were changed."""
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
                "failure": [{"request_range": {"key": _text(one.key)}} for one in differences],
            },
            whole=len(differences) == 1,
        )
        if answer.get("succeeded"):
            return None
        found = (_entries(each["response_range"]) for each in answer["responses"])
        return [entries[0] if entries else None for entries in found]

    def _ask(
        self, method: str, request: Mapping[str, Any], *, whole: bool = False
    ) -> dict[str, Any]:
        """The answer of the first member that has one; `whole`, however long it is: one value may
        be as large as that etcd takes requests.

        All that is asked may be asked twice: a transaction changes nothing that has changed.
        """
        deadline = time.monotonic() + PATIENCE
        while True:
            try:
                member = self._members[0]
                if whole:
                    member = evolve(member, longest=sys.maxsize)
                return member.call(f"/v3/kv/{method}", request)
            except GatewayError as error:
                final = error.outcome in (Outcome.REFUSED, Outcome.NOT_ETCD)
                if (final and _BUSY not in str(error)) or time.monotonic() > deadline:
                    raise
            self._members.rotate(-1)
            time.sleep(AGAIN)


def after(prefix: bytes) -> bytes:
    """The first key after all that begin with `prefix`; etcd takes b"\\0" for the end of all."""
    head = prefix.rstrip(b"\xff")
    return head[:-1] + bytes([head[-1] + 1]) if head else b"\0"


def _operation(one: Difference) -> dict[str, Any]:
    if one.wanted is None:
        return {"request_delete_range": {"key": _text(one.key)}}
    put = {"key": _text(one.key), "value": _text(one.wanted.value), "lease": str(one.lease)}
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
    backup: Iterable[Entry], keys: Keys, wanted: Wanted, tell: Callable[[Progress], None]
) -> Progress:
    """Put the keys of `backup`, which come in their order, back into the cluster that serves.

    Nothing that somebody writes meanwhile is overwritten.  Cut off anywhere, it can be done again:
    what is as it was is left alone.

    `tell` is called after each transaction.  Raises GatewayError.
    """
    progress, since = Progress(), keys.revision(wanted.prefix)
    found = due(backup, keys.below(wanted.prefix), wanted, progress, since)
    return write(found, keys, progress, tell, dry_run=wanted.dry_run)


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
                names = progress.too_large if one.key in keys.too_large else progress.left
                names.add(one.key)
                continue
            progress.done[one.kind] += 1
            if one.loses_lease:
                progress.unleased.add(one.key)
        tell(progress)
    return progress
