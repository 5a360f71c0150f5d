"""What the comparisons of the members' data have shown, for people and their tools."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.units import iso


def corruption(model: Model) -> Iterator[tuple[str, Reason]]:
    """What is known to differ, each with the member's name, or "" for the whole cluster."""
    for member in model.record.members:
        if member.corrupt:
            yield member.name, Reason(Code.MEMBER_CORRUPT, member=member.name)
    if model.comparison.split:
        hashes = sorted(model.comparison.last.hashes.items())
        shown = tuple(f"{name} has hash {one.value}" for name, one in hashes)
        yield "", Reason(Code.NO_MAJORITY_AGREES, revision=hashes[0][1].revision, hashes=shown)


def comparison_stats(model: Model) -> dict[str, Any] | None:
    """The `comparison` of /stats; None if the members are not compared."""
    if not model.settings.compare_interval:
        return None
    view, last = model.comparison, model.comparison.last
    return {
        "at": iso(model.unix_time(view.last_asked_at)) if last.conclusive else "",
        "revision": next((one.revision for one in last.hashes.values()), None),
        "hashes": {name: one.value for name, one in sorted(last.hashes.items())},
        "failure": view.failure,
    }


def corruption_news(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """What a step has found or repaired."""
    if before.record is after.record and before.comparison is after.comparison:
        return
    known = {(name, reason.code) for name, reason in corruption(before)}
    for name, reason in corruption(after):
        if (name, reason.code) not in known:
            yield _entry(str(reason), str(reason.code), warning=True)
    if (removed := before.record.corrupt_removed) and not after.record.corrupt_removed:
        yield _entry(f"{removed} was replaced, and all members have the same data")


def _entry(text: str, reason: str = "", *, warning: bool = False) -> HistoryEntry:
    return HistoryEntry(kind=HistoryKind.MEMBER, text=text, reason=reason, warning=warning)
