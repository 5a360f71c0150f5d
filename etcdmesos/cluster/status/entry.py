"""An entry of the history: what the log, GET /v1/events and etcd-mesos-ctl events have lines of.

Apart from what fills it, as the operator's commands need no more than this.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping
from typing import Any

from attrs import field, frozen

from etcdmesos.foreign_text import cut


class HistoryKind(enum.Enum):
    """What a happening is about; the names never change."""

    PHASE = "phase"
    ORDER = "order"
    """An operator ordered something, or that has ended."""
    LEADER = "leader"
    """Another member leads etcd."""
    LEADERSHIP = "leadership"
    MASTER = "master"
    RECORD = "record"
    MEMBER = "member"
    CHANGE = "change"
    RESEED = "reseed"
    RESTORE = "restore"
    CLOSURE = "closure"
    LEFTOVER = "leftover"
    BACKUP = "backup"
    DEFRAG = "defrag"
    TASK = "task"
    LAUNCH = "launch"
    END = "end"
    FAILURE = "failure"


@frozen(kw_only=True)
class HistoryEntry:
    """One thing that happened."""

    kind: HistoryKind
    text: str = field(converter=cut)
    """One line."""
    warning: bool = False
    """Whether somebody should look."""
    reason: str = ""
    """The code of what it is about, as in /stats; "" where the kind says it all."""
    about: Mapping[str, str | bool] = {}
    """What a timeline needs to know: the `phase` and whether the cluster is `serving` in it, the
    `member` that leads, or whether there is a `quorum`."""

    def supersedes(self, earlier: HistoryEntry) -> bool:
        """Whether `earlier` is news again if it recurs after this event, as a disconnection is
        after a reconnection.  Failures and requests to stop a task do not undo each other."""
        independent = self.kind is HistoryKind.END or (self.warning and earlier.warning)
        return self.kind is earlier.kind and not independent


def text_with_count(event: Mapping[str, Any]) -> str:
    """The text of an event of /v1/events, and how often it occurred if it was repeated."""
    if "count" not in event:
        return str(event["text"])
    return f"{event['text']} ({event['count']} times, last at {event['last_time']})"
