"""An entry of the history: what the log, GET /v1/events and etcd-mesos-ctl events have lines of.

Apart from what fills it, as the operator's commands need no more than this.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping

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
