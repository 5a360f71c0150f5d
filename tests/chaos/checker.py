"""Checks the responses that clients received against etcd's consistency guarantees.

Every response names the revision at which it was true, so no search for a linearization is needed.
Each response is compared with the log of all changes, in which every value is written once.

A reseed or a restore makes another cluster, with its own id and its own history.  That history must
begin with a prefix of the previous one.  The checker finds where the prefix ends by comparing the
two, and `losses.py` decides whether the writes after it may be missing.
"""

from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import accumulate, pairwise
from math import inf

from attrs import frozen

from tests.chaos.losses import FaultLog, Succession

LEASED_PREFIX = "leased-"
"""The prefix of the keys that are attached to a lease."""


@frozen
class Change:
    """An entry of the log, or an event of a watch."""

    revision: int
    key: str
    value: str
    """The new value, which is empty if the key was deleted."""


@frozen
class Answer:
    """A client's request and etcd's response, with times from the client's clock."""

    write: bool
    key: str
    value: str
    """The value that was written or read.  It is empty if the key did not exist."""
    begun: float
    ended: float = 0.0
    cluster: int = 0
    revision: int = 0
    """The response's revision.  0 means no response, so a write may or may not have happened."""


@frozen
class Lease:
    """A leased key, which must exist until `kept + ttl` and must expire eventually."""

    cluster: int
    key: str
    ttl: float
    kept: float
    """The start time of the last request that granted or renewed the lease."""


@frozen
class Excerpt:
    """The changes that one member held, up to revision `last`."""

    member: str
    compacted: int
    """The compacted revision.  Of the changes up to it, only the live keys' latest remain."""
    last: int
    changes: Sequence[Change]


@frozen
class History:
    """All changes in one cluster."""

    cluster: int
    logs: Mapping[str, Sequence[Change]]
    """The log according to each source.  A past cluster's log ends where its watches did."""
    compacted: int = 0
    """Up to this revision the log has only the last change of each key."""
    raised: bool = False
    """Whether its own revisions must be above those of all earlier clusters."""
    excerpts: Sequence[Excerpt] = ()
    """The members' data, as read before each compaction by a client, and at the end."""

    @property
    def log(self) -> Sequence[Change]:
        return next(iter(self.logs.values()))


def violations(
    histories: Sequence[History],
    answers: Sequence[Answer],
    watches: Sequence[tuple[int, Sequence[Change]]],
    fault_log: FaultLog,
) -> Iterator[str]:
    """Yield one line for each violated guarantee.

    The last history is that of the present cluster, and its members' logs end at the same revision.
    Each of `watches` is a cluster ID and the changes that a watch saw there.
    """
    logs = _completed_logs(histories, answers)
    for history, log in zip(histories, logs, strict=True):
        cluster_answers = [
            answer for answer in answers if answer.revision and answer.cluster == history.cluster
        ]
        yield from _check_logs_agree(history)
        yield from _check_excerpts(history)
        yield from _check_reads(history.log, cluster_answers, present=history is histories[-1])
        for cluster, watch in watches:
            if cluster == history.cluster:
                yield from _check_watch(history.log, watch)
        yield from _check_writes(log, cluster_answers)
    for old, succession in enumerate(successions(histories, answers)):
        yield from _check_prefix_kept(histories[old].log, logs[old], logs[old + 1], succession.fork)
        yield from fault_log.violations(succession)
    yield from _check_real_time_order(histories, answers)
    yield from _check_leases_expired(logs[-1])


def successions(histories: Sequence[History], answers: Sequence[Answer]) -> Iterator[Succession]:
    """Yield, for each cluster but the first, which of its predecessor's writes it kept and lost."""
    past: set[Change] = set()
    kept: list[Answer] = []
    logs = _completed_logs(histories, answers)
    for (old, new), (before, after) in zip(pairwise(histories), pairwise(logs), strict=True):
        past |= set(before)
        writes = [answer for answer in answers if answer.write and answer.cluster == old.cluster]
        kept += writes
        # Two clusters can delete a key at the same revision, but never write the same value.
        inherited = [
            change
            for change in after
            if change.revision <= new.compacted or (change.value and change in past)
        ]
        fork = max(map(_revision, inherited), default=0)
        # Compaction leaves no trace of a key whose lease has ended.
        traceable = [
            answer
            for answer in kept
            if answer.revision > new.compacted or not answer.key.startswith(LEASED_PREFIX)
        ]
        old_since, new_since = (
            first_answer_time(history.cluster, answers) for history in (old, new)
        )
        yield Succession(
            cluster=new.cluster,
            old_since=old_since,
            last_write=max((answer.begun for answer in writes), default=old_since),
            new_since=new_since,
            revisions={write.value: write.revision for write in (*before, *kept)},
            fork=fork,
            missing=[answer.revision for answer in traceable if answer.revision > fork],
        )
        kept = [answer for answer in kept if answer.revision <= fork]


def first_answer_time(cluster: int, answers: Iterable[Answer]) -> float:
    """Return when a client first got a response from this cluster, or infinity."""
    return min((answer.ended for answer in answers if answer.cluster == cluster), default=inf)


def early_lease_expiries(
    histories: Sequence[History], answers: Sequence[Answer], leases: Sequence[Lease]
) -> Iterator[str]:
    """Yield a violation for each lease whose expiry a client saw before its TTL had passed."""
    for history in histories:
        deletions = {change.key: change.revision for change in history.log if not change.value}
        cluster_answers = (
            answer for answer in answers if answer.revision and answer.cluster == history.cluster
        )
        newest_first = sorted((-answer.revision, answer.ended) for answer in cluster_answers)
        negated_revisions = [revision for revision, _ in newest_first]
        # earliest[n] is the time of the first of the n responses with the highest revisions.
        earliest = list(accumulate((at for _, at in newest_first), min, initial=inf))
        for lease in leases:
            if lease.cluster == history.cluster and lease.key in deletions:
                seen_at = earliest[bisect_right(negated_revisions, -deletions[lease.key])]
                if seen_at < lease.kept + lease.ttl:
                    yield f"a lease ended {lease.kept + lease.ttl - seen_at:.1f} s early: {lease}"


def leases_lost_without_fault(
    held: Sequence[Lease], periods: Sequence[tuple[float, float]]
) -> Iterator[str]:
    """Yield a violation for each held lease whose last TTL ran out within one of `periods`.

    These are the times without a fault.  A TTL that overlaps with a fault proves nothing.
    """
    for lease in held:
        if any(start <= lease.kept and lease.kept + lease.ttl < end for start, end in periods):
            yield f"a lease was lost during planned operations: {lease}"


def _revision(change: Change) -> int:
    return change.revision


def _completed_logs(histories: Sequence[History], answers: Sequence[Answer]) -> list[list[Change]]:
    """Return each cluster's log.  A past log also gets the writes acknowledged after its end."""
    logs = [list(history.log) for history in histories]
    for history, log in zip(histories[:-1], logs[:-1], strict=True):
        end = log[-1].revision if log else 0
        writes = (
            answer for answer in answers if answer.write and answer.cluster == history.cluster
        )
        late = {
            Change(answer.revision, answer.key, answer.value)
            for answer in writes
            if answer.revision > end
        }
        log += sorted(late, key=_revision)
    return logs


def _check_logs_agree(history: History) -> Iterator[str]:
    [(first, log), *others] = history.logs.items()
    for name, other in others:
        if list(other) != list(log):
            yield f"the logs of {first} and {name} differ: {_difference(log, other)}"


def _check_excerpts(history: History) -> Iterator[str]:
    """Yield a violation if a member's changes differ from the log, allowing for compaction."""
    for excerpt in history.excerpts:
        alive = (
            change for change in _state_at(history.log, excerpt.compacted).values() if change.value
        )
        later = (
            change for change in history.log if excerpt.compacted < change.revision <= excerpt.last
        )
        expected = [*sorted(alive, key=_revision), *later]
        if list(excerpt.changes) != expected:
            yield f"{excerpt.member} had other changes: {_difference(excerpt.changes, expected)}"


def join_excerpts(excerpts: Iterable[Excerpt]) -> list[Change]:
    """Combine consecutive, possibly overlapping excerpts into one log."""
    log: list[Change] = []
    last = 0
    for excerpt in excerpts:
        log += (change for change in excerpt.changes if change.revision > last)
        last = max(last, excerpt.last)
    return log


def _difference(log: Sequence[Change], other: Sequence[Change]) -> str:
    """Describe the first two changes that only one of the logs has."""
    return str(sorted(set(log) ^ set(other), key=_revision)[:2])


def _check_writes(log: Sequence[Change], answers: Iterable[Answer]) -> Iterator[str]:
    """Yield a violation for each value written twice, and each acknowledged write that is lost."""
    values = {(change.revision, change.key): change.value for change in log}
    for value, times in Counter(change.value for change in log if change.value).items():
        if times > 1:
            yield f"{value} was written {times} times"
    for answer in answers:
        if answer.write and values.get((answer.revision, answer.key)) != answer.value:
            yield f"an acknowledged write is lost: {answer}"


def _check_reads(log: Sequence[Change], answers: Iterable[Answer], present: bool) -> Iterator[str]:
    """Yield a violation for each read that differs from its key's value at that revision.

    Reads beyond the end of the log are checked only in the `present` cluster.
    """
    revisions: dict[str, list[int]] = {}
    values: dict[str, list[str]] = {}
    for change in log:
        revisions.setdefault(change.key, []).append(change.revision)
        values.setdefault(change.key, [""]).append(change.value)
    end = log[-1].revision if log else 0
    for answer in answers:
        if not answer.write and (present or answer.revision <= end):
            index = bisect_right(revisions.get(answer.key, []), answer.revision)
            if answer.value != values.get(answer.key, [""])[index]:
                yield f"a read was wrong: {answer}"


def _check_watch(log: Sequence[Change], watch: Sequence[Change]) -> Iterator[str]:
    """Yield a violation unless the watch saw every change in its range, once and in order."""
    if not watch:
        return
    first, last = watch[0].revision, watch[-1].revision
    expected = [change for change in log if first <= change.revision <= last]
    if list(watch) != expected:
        yield f"a watch missed, repeated or made up changes: {_difference(watch, expected)}"


def _check_leases_expired(log: Sequence[Change]) -> Iterator[str]:
    """Yield a violation for each leased key that still exists at the end of the log."""
    for key, change in _state_at(log, log[-1].revision if log else 0).items():
        if key.startswith(LEASED_PREFIX) and change.value:
            yield f"a lease never ended: {change}"


def _state_at(log: Iterable[Change], revision: int) -> dict[str, Change]:
    """Return the last change of each key, up to `revision`."""
    return {change.key: change for change in log if change.revision <= revision}


def _check_prefix_kept(
    watched: Sequence[Change], before: Sequence[Change], after: Sequence[Change], fork: int
) -> Iterator[str]:
    """Yield a violation for each key whose state at `fork` the new cluster did not keep.

    `fork` is the last common revision of the old log `before` and the new log `after`.  `watched`
    is the part of `before` that a watch saw.
    """
    old_state, new_state = _state_at(before, fork), _state_at(after, fork)
    end = watched[-1].revision if watched else 0
    for key, change in old_state.items():
        kept = new_state.get(key)
        gone = kept is None and (not change.value or key.startswith(LEASED_PREFIX))
        # An unacknowledged write may have changed the key after the watch ended.
        newer = kept is not None and kept.revision > max(end, change.revision)
        if kept != change and not gone and not newer:
            yield f"revision {fork} was kept, but an older change is lost: {change}, not {kept}"


def _check_real_time_order(
    histories: Sequence[History], answers: Iterable[Answer]
) -> Iterator[str]:
    """Yield a violation for each response that is older than one received before its request.

    A write must be strictly newer.
    """
    position = {history.cluster: number for number, history in enumerate(histories)}
    answered = [answer for answer in answers if answer.revision]
    by_end = sorted(answered, key=lambda answer: answer.ended)
    newest = (0, 0)  # the cluster's position, and the revision
    index = 0
    highest = 0
    for answer in sorted(answered, key=lambda answer: answer.begun):
        while by_end[index].ended < answer.begun:
            newest = max(newest, (position[by_end[index].cluster], by_end[index].revision))
            highest = max(highest, by_end[index].revision)
            index += 1
        if (position[answer.cluster], answer.revision - answer.write) < newest:
            yield f"an answer is older than one before it, of revision {newest[1]}: {answer}"
        elif histories[position[answer.cluster]].raised and answer.revision < highest:
            yield f"revision {highest} was returned earlier, but this answer is below it: {answer}"
