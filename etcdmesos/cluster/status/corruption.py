"""What the comparisons of the members' data have shown, for people and their tools."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.etcd.hashes import Comparison
from etcdmesos.units import iso


def corruption(model: Model) -> Iterator[tuple[str, Reason]]:
    """What is known to differ, each with the member's name, or "" for the whole cluster."""
    for member in model.record.members:
        if member.corrupt:
            yield member.name, Reason(Code.MEMBER_CORRUPT, member=member.name)
    if model.comparison.split:
        last = model.comparison.last
        revision = next((found.revision for found in last.hashes.values()), 0)
        shown = tuple(_evidence(last, name) for name in sorted({*last.hashes, *last.disputed}))
        yield "", Reason(Code.NO_MAJORITY_AGREES, revision=revision, hashes=shown)


def _evidence(comparison: Comparison, name: str) -> str:
    """The member's hash, and its revisions if they differ from another member's."""
    facts = [f"hash {comparison.hashes[name].value}"] if name in comparison.hashes else []
    position = comparison.positions.get(name)
    if position and any(map(position.contradicts, comparison.positions.values())):
        facts.append(f"revision {position.revision[0]}")
        if position.compacted[0]:
            facts.append(f"history from revision {position.compacted[0]}")
    return f"{name} has {' and '.join(facts)}"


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
    for suspect in after.record.suspect_logs:
        if suspect not in before.record.suspect_logs:
            source = f"may come from {suspect.member}" if suspect.member else "failed its drill"
            text = f"the change log after revision {suspect.after} is suspect, because it {source}"
            yield _entry(text, warning=True)
    if (removed := before.record.corrupt_removed) and not after.record.corrupt_removed:
        yield _entry(f"{removed} was replaced, and all members have the same data")


def _entry(text: str, reason: str = "", *, warning: bool = False) -> HistoryEntry:
    return HistoryEntry(kind=HistoryKind.MEMBER, text=text, reason=reason, warning=warning)
