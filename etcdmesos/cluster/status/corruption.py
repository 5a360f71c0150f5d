"""Reports the results of comparing the members' data."""

from collections.abc import Iterator
from typing import Any

from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.etcd.hashes import Comparison
from etcdmesos.units import iso


def corruption_reasons(model: Model) -> Iterator[tuple[str, Reason]]:
    """Yield a member's name and a reason for each known corruption.

    The name is "" if the members differ and no majority agrees.
    """
    for member in model.record.members:
        if member.corrupt:
            yield member.name, Reason(Code.MEMBER_CORRUPT, member=member.name)
    if model.comparison.no_majority:
        comparison = model.comparison.last_result
        # All hashes are of the same revision.  There may be none, if only revisions were compared.
        revision = next((member_hash.revision for member_hash in comparison.hashes.values()), 0)
        evidence = tuple(
            _describe_evidence(comparison, name)
            for name in sorted({*comparison.hashes, *comparison.suspect_members})
        )
        yield "", Reason(Code.NO_MAJORITY_AGREES, revision=revision, hashes=evidence)


def _describe_evidence(comparison: Comparison, name: str) -> str:
    """Describe the member's hash, and its revisions if they contradict another member's."""
    facts = [f"hash {comparison.hashes[name].value}"] if name in comparison.hashes else []
    position = comparison.positions.get(name)
    if position and any(map(position.contradicts, comparison.positions.values())):
        # A position has a lower and an upper bound for each value.  Show the lower ones.
        revision, _ = position.revision
        compacted_revision, _ = position.compacted
        facts.append(f"revision {revision}")
        if compacted_revision:
            facts.append(f"history from revision {compacted_revision}")
    return f"{name} has {' and '.join(facts)}"


def comparison_stats(model: Model) -> dict[str, Any] | None:
    """Return the field `comparison` of /stats, or None if comparisons are disabled."""
    if not model.settings.compare_interval:
        return None
    view = model.comparison
    last = model.comparison.last_result
    return {
        "at": iso(model.unix_time(view.last_result_started_at)) if last.is_conclusive else "",
        "revision": next((member_hash.revision for member_hash in last.hashes.values()), None),
        "hashes": {name: member_hash.value for name, member_hash in sorted(last.hashes.items())},
        "failure": view.failure,
    }


def corruption_history(before: Model, after: Model) -> Iterator[HistoryEntry]:
    """Yield the history entries for corruption that a step has found or repaired."""
    if before.record is after.record and before.comparison is after.comparison:
        return
    already_reported = {(name, reason.code) for name, reason in corruption_reasons(before)}
    for name, reason in corruption_reasons(after):
        if (name, reason.code) not in already_reported:
            yield _member_entry(str(reason), str(reason.code), warning=True)
    for suspect in after.record.suspect_logs:
        if suspect not in before.record.suspect_logs:
            source = f"may come from {suspect.member}" if suspect.member else "failed its drill"
            text = f"the change log after revision {suspect.after} is suspect, because it {source}"
            yield _member_entry(text, warning=True)
    # The record names the removed corrupt member until the cluster is healthy and has no alarm.
    corrupt_member = before.record.corrupt_removed
    if corrupt_member and not after.record.corrupt_removed:
        yield _member_entry(f"{corrupt_member} was replaced, and all members have the same data")


def _member_entry(text: str, reason: str = "", *, warning: bool = False) -> HistoryEntry:
    return HistoryEntry(kind=HistoryKind.MEMBER, text=text, reason=reason, warning=warning)
