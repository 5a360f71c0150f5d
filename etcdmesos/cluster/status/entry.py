"""Defines an entry of the history, and formats parts of the status as single lines.

The log, GET /v1/events and `etcd-mesos-ctl events` show these entries.  This module is separate
from the code that creates them, because the client and `etcd-mesos-ctl` need nothing else.
"""

import enum
import re
from collections.abc import Hashable, Mapping
from typing import Any

from attrs import field, frozen

from etcdmesos.untrusted_text import truncate_text

_MEMBER_NAME = re.compile(r"\betcd-[0-9]+\b")
_NUMBER_OR_ID = re.compile(r"\b(?:[A-Za-z_]*[0-9]\w*|[a-f]{8,})")


class HistoryKind(enum.Enum):
    """The subject of a history entry.  The values are public and never change."""

    PHASE = "phase"
    AVAILABILITY = "availability"
    """The verdict has changed."""
    ORDER = "order"
    """An operator's command, or its result."""
    LEADER = "leader"
    """Another member leads etcd."""
    LEADERSHIP = "leadership"
    """The active scheduler has changed, or a standby has stopped."""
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
    """The scheduler is stopping a task or an executor."""
    FAILURE = "failure"


@frozen(kw_only=True)
class HistoryEntry:
    """One event in the cluster's history."""

    kind: HistoryKind
    text: str = field(converter=truncate_text)
    """A description in one line."""
    warning: bool = False
    """Whether it needs an operator's attention."""
    reason: str = ""
    """The reason code, as in /stats.  It is "" if the kind is specific enough."""
    about: Mapping[str, str | bool] = {}
    """Facts for the timeline and for incidents; openapi.yaml describes them."""
    topic: str = field(default="", eq=False)
    """What has happened, for an event whose text can vary between repeats.  It is not stored."""

    def repeat_key(self) -> tuple[Hashable, str]:
        """Return what all repeats of this event have in common, and the cause of this one.

        The cause is the text without numbers and IDs, such as a port or a temporary file's name.
        """
        if not self.topic:
            return (self.kind, self.warning, self.text), ""
        members = frozenset(_MEMBER_NAME.findall(self.text))
        return (self.kind, self.warning, self.topic, members), _NUMBER_OR_ID.sub("#", self.text)

    def supersedes(self, earlier: HistoryEntry) -> bool:
        """Return whether, after this history entry, a repeat of `earlier` must be reported again.

        For example, a second disconnection is reported if there was a reconnection in between.
        Warnings do not supersede each other, and neither do requests to stop a task.
        """
        if self.kind is not earlier.kind:
            return False
        is_stop_request = self.kind is HistoryKind.END
        both_are_warnings = self.warning and earlier.warning
        return not (is_stop_request or both_are_warnings)


def verdict_label(state: str) -> str:
    """Return the display text for the cluster's availability, such as "at risk" or "DOWN"."""
    return "DOWN" if state == "down" else state.replace("_", " ")


def overruling_verdict(status: Mapping[str, Any]) -> str:
    """Return the verdict in /v1/status if it contradicts the phase "healthy", or else "".

    That phase only means that all members agree on a leader, as they do during an alarm.
    """
    state = str(status.get("verdict", {}).get("state", "healthy"))
    return state if status["phase"] == "healthy" and state != "healthy" else ""


def phase_and_why(status: Mapping[str, Any]) -> tuple[str, str]:
    """Summarise the body of /v1/status as a short label and a one-line explanation.

    The fields `phase` and `why` alone would make an outage, a lost member and planned work look
    alike.
    """
    state = status.get("verdict", {}).get("state")
    if state == "down" or overruling_verdict(status):
        return verdict_label(state), status["why"]
    if state == "healthy" and status.get("under_way") is not None:
        return "planned work", describe_current_step(status["under_way"])
    if state == "healthy" and status["phase"] == "degraded":
        # No member has failed.  The phase is stricter: even a new leader makes it "degraded".
        return "settling", status["why"]
    return status["phase"], status["why"]


def status_line(status: Mapping[str, Any], separator: str) -> str:
    """Join the two parts of `phase_and_why`, unless the explanation starts with the label."""
    label, why = phase_and_why(status)
    return why if why.startswith(label) else f"{label}{separator}{why}"


def describe_current_step(operation: Mapping[str, Any]) -> str:
    """Format `under_way` of /v1/status as one line: `rollout, step 2 of 3: update etcd-2`."""
    steps = operation["steps"]
    current = next(
        (number for number, step in enumerate(steps, 1) if step["state"] == "now"), len(steps)
    )
    return f"{operation['what']}, step {current} of {len(steps)}: {steps[current - 1]['text']}"


def text_with_count(event: Mapping[str, Any]) -> str:
    """Return the text of an event of /v1/events, with its count if it was repeated."""
    if "count" not in event:
        return str(event["text"])
    return f"{event['text']} ({event['count']} times, last at {event['last_time']})"
