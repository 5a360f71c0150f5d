"""An entry of the history: what the log, GET /v1/events and etcd-mesos-ctl events have lines of.

Apart from what fills it, as the operator's commands need no more than this.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping
from typing import Any

from attrs import field, frozen

from etcdmesos.untrusted_text import cut


class HistoryKind(enum.Enum):
    """What an event is about; the names never change."""

    PHASE = "phase"
    AVAILABILITY = "availability"
    """The verdict has changed."""
    ORDER = "order"
    """An operator's command, or its result."""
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
    """Whether it needs an operator's attention."""
    reason: str = ""
    """The code of what it is about, as in /stats; "" where the kind says it all."""
    about: Mapping[str, str | bool] = {}
    """Facts for the timeline and for incidents; openapi.yaml describes them."""

    def supersedes(self, earlier: HistoryEntry) -> bool:
        """Whether `earlier` is news again if it recurs after this event, as a disconnection is
        after a reconnection.  Failures and requests to stop a task do not undo each other."""
        independent = self.kind is HistoryKind.END or (self.warning and earlier.warning)
        return self.kind is earlier.kind and not independent


def label_of(state: str) -> str:
    """The state of a verdict as people read it."""
    return "DOWN" if state == "down" else state.replace("_", " ")


def phase_and_why(status: Mapping[str, Any]) -> tuple[str, str]:
    """/v1/status for a single line.  The phase and `why` alone would show an outage, a lost member
    and planned work alike."""
    state = status.get("verdict", {}).get("state")
    if state == "down":
        return label_of(state), status["why"]
    if state == "healthy" and status["under_way"] is not None:
        return "planned work", step_in_words(status["under_way"])
    settling = state == "healthy" and status["phase"] == "degraded"
    return "settling" if settling else status["phase"], status["why"]


def step_in_words(operation: Mapping[str, Any]) -> str:
    """`under_way` of /v1/status in one line: `rollout, step 2 of 3: update etcd-2`."""
    steps = operation["steps"]
    at = next((n for n, step in enumerate(steps, 1) if step["state"] == "now"), len(steps))
    return f"{operation['what']}, step {at} of {len(steps)}: {steps[at - 1]['text']}"


def text_with_count(event: Mapping[str, Any]) -> str:
    """The text of an event of /v1/events, and how often it occurred if it was repeated."""
    if "count" not in event:
        return str(event["text"])
    return f"{event['text']} ({event['count']} times, last at {event['last_time']})"
