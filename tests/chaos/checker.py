"""Did etcd keep its promises, by what its clients were told?

etcd gives every answer the revision at which it was true, so nothing has to be searched for: each
answer is held against the log of all changes, in which every value is written once.

A reseed or a restore makes another cluster, with its own id and its own history.  That history must
begin with a prefix of the previous one.  The checker finds where the prefix ends by comparing the
two, and `losses.py` decides whether the writes after it may be missing.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import accumulate, pairwise
from math import inf

from attrs import frozen

from tests.chaos.losses import Succession, Truth

LEASED = "leased-"
"""How keys begin that end with a lease."""


@frozen
class Change:
    """An entry of the log, or an event of a watch."""

    revision: int
    key: str
    value: str
    """ "" when the key was deleted."""


@frozen
class Answer:
    """What a client was told, and when, by its own clock."""

    write: bool
    key: str
    value: str
    """Written or read; "" for a key that was not there."""
    begun: float
    ended: float = 0.0
    cluster: int = 0
    revision: int = 0
    """0 when there was no answer: a write may have happened or not."""


@frozen
class Lease:
    """A key that was to stay until `kept + ttl`, and not for ever."""

    cluster: int
    key: str
    ttl: float
    kept: float
    """When the last request began that kept it alive."""


@frozen
class Excerpt:
    """All that one member had, up to revision `last`."""

    member: str
    compacted: int
    """Up to this revision it had only the keys that existed then."""
    last: int
    changes: Sequence[Change]


@frozen
class History:
    """All that happened in one cluster."""

    cluster: int
    logs: Mapping[str, Sequence[Change]]
    """By who told it.  Of a cluster that is gone: as far as it was followed."""
    compacted: int = 0
    """Up to this revision the log has only the last change of each key."""
    raised: bool = False
    """Whether its own revisions must be above those of all earlier clusters."""
    excerpts: Sequence[Excerpt] = ()
    """Read before each compaction by a client, and at the end."""

    @property
    def log(self) -> Sequence[Change]:
        return next(iter(self.logs.values()))


def violations(
    histories: Sequence[History],
    answers: Sequence[Answer],
    watches: Sequence[tuple[int, Sequence[Change]]],
    truth: Truth,
) -> Iterator[str]:
    """Each in a line.  The last history is that of the present cluster, whose members tell their
    logs up to the same revision.  `watches` are each of one cluster."""
    known = _known(histories, answers)
    for history, log in zip(histories, known, strict=True):
        there = [one for one in answers if one.revision and one.cluster == history.cluster]
        yield from _logs(history)
        yield from _excerpts(history)
        yield from _reads(history.log, there, present=history is histories[-1])
        for cluster, watch in watches:
            if cluster == history.cluster:
                yield from _watch(history.log, watch)
        yield from _writes(log, there)
    for old, succession in enumerate(successions(histories, answers)):
        yield from _goes_on(histories[old].log, known[old], known[old + 1], succession.fork)
        yield from truth.violations(succession)
    yield from _order(histories, answers)
    yield from _ended(known[-1])


def successions(histories: Sequence[History], answers: Sequence[Answer]) -> Iterator[Succession]:
    """What each cluster kept of the previous one."""
    past: set[Change] = set()
    kept: list[Answer] = []
    logs = _known(histories, answers)
    for (old, new), (before, after) in zip(pairwise(histories), pairwise(logs), strict=True):
        past |= set(before)
        writes = [one for one in answers if one.write and one.cluster == old.cluster]
        kept += writes
        # Two clusters can delete a key at the same revision, but never write the same value.
        inherited = [
            one for one in after if one.revision <= new.compacted or (one.value and one in past)
        ]
        fork = max(map(_revision, inherited), default=0)
        # Compaction leaves no trace of a key whose lease has ended.
        traceable = [
            one for one in kept if one.revision > new.compacted or not one.key.startswith(LEASED)
        ]
        old_since, new_since = (first_answer(one.cluster, answers) for one in (old, new))
        yield Succession(
            cluster=new.cluster,
            old_since=old_since,
            last_write=max((one.begun for one in writes), default=old_since),
            new_since=new_since,
            revisions={one.value: one.revision for one in (*before, *kept)},
            fork=fork,
            missing=[one.revision for one in traceable if one.revision > fork],
        )
        kept = [one for one in kept if one.revision <= fork]


def first_answer(cluster: int, answers: Iterable[Answer]) -> float:
    """When a client first had an answer from this cluster."""
    return min((one.ended for one in answers if one.cluster == cluster), default=inf)


def early_ends(
    histories: Sequence[History], answers: Sequence[Answer], leases: Sequence[Lease]
) -> Iterator[str]:
    """Nobody is told of a revision from after the end of a lease while that is to last."""
    for history in histories:
        ended = {one.key: one.revision for one in history.log if not one.value}
        there = (one for one in answers if one.revision and one.cluster == history.cluster)
        told = sorted((-one.revision, one.ended) for one in there)
        newer = [revision for revision, _ in told]
        earliest = list(accumulate((at for _, at in told), min, initial=inf))
        for one in leases:
            if one.cluster == history.cluster and one.key in ended:
                known = earliest[bisect_right(newer, -ended[one.key])]
                if known < one.kept + one.ttl:
                    yield f"a lease ended {one.kept + one.ttl - known:.1f} s early: {one}"


def _revision(change: Change) -> int:
    return change.revision


def _known(histories: Sequence[History], answers: Sequence[Answer]) -> list[list[Change]]:
    """Each log.  A past one also gets the writes that were acknowledged after its last watch."""
    logs = [list(history.log) for history in histories]
    for history, log in zip(histories[:-1], logs[:-1], strict=True):
        end = log[-1].revision if log else 0
        writes = (one for one in answers if one.write and one.cluster == history.cluster)
        late = {Change(one.revision, one.key, one.value) for one in writes if one.revision > end}
        log += sorted(late, key=_revision)
    return logs


def _logs(history: History) -> Iterator[str]:
    [(first, log), *others] = history.logs.items()
    for name, other in others:
        if list(other) != list(log):
            yield f"the logs of {first} and {name} differ: {_difference(log, other)}"


def _excerpts(history: History) -> Iterator[str]:
    """A compaction removes only what was overwritten or deleted."""
    for excerpt in history.excerpts:
        alive = (one for one in _state(history.log, excerpt.compacted).values() if one.value)
        later = (one for one in history.log if excerpt.compacted < one.revision <= excerpt.last)
        expected = [*sorted(alive, key=_revision), *later]
        if list(excerpt.changes) != expected:
            yield f"{excerpt.member} had other changes: {_difference(excerpt.changes, expected)}"


def joined(excerpts: Iterable[Excerpt]) -> list[Change]:
    """The log that consecutive excerpts make up."""
    log: list[Change] = []
    last = 0
    for excerpt in excerpts:
        log += (change for change in excerpt.changes if change.revision > last)
        last = max(last, excerpt.last)
    return log


def _difference(one: Sequence[Change], other: Sequence[Change]) -> str:
    return str(sorted(set(one) ^ set(other), key=_revision)[:2])


def _writes(log: Sequence[Change], answers: Iterable[Answer]) -> Iterator[str]:
    """What was acknowledged is there, and nothing is there twice."""
    there = {(change.revision, change.key): change.value for change in log}
    for value, times in Counter(change.value for change in log if change.value).items():
        if times > 1:
            yield f"{value} was written {times} times"
    for one in answers:
        if one.write and there.get((one.revision, one.key)) != one.value:
            yield f"an acknowledged write is lost: {one}"


def _reads(log: Sequence[Change], answers: Iterable[Answer], present: bool) -> Iterator[str]:
    """A read gives what its key had at the revision that it names."""
    revisions: dict[str, list[int]] = {}
    values: dict[str, list[str]] = {}
    for change in log:
        revisions.setdefault(change.key, []).append(change.revision)
        values.setdefault(change.key, [""]).append(change.value)
    end = log[-1].revision if log else 0
    for one in answers:
        if not one.write and (present or one.revision <= end):
            at = bisect_right(revisions.get(one.key, []), one.revision)
            if one.value != values.get(one.key, [""])[at]:
                yield f"a read was wrong: {one}"


def _watch(log: Sequence[Change], watch: Sequence[Change]) -> Iterator[str]:
    """Every change between the first and the last, once and in order."""
    if not watch:
        return
    first, last = watch[0].revision, watch[-1].revision
    expected = [change for change in log if first <= change.revision <= last]
    if list(watch) != expected:
        yield f"a watch missed, repeated or made up changes: {_difference(watch, expected)}"


def _ended(log: Sequence[Change]) -> Iterator[str]:
    """No lease is left, once nobody keeps any alive."""
    for key, change in _state(log, log[-1].revision if log else 0).items():
        if key.startswith(LEASED) and change.value:
            yield f"a lease never ended: {change}"


def _state(log: Iterable[Change], revision: int) -> dict[str, Change]:
    """The last change of each key up to there."""
    return {change.key: change for change in log if change.revision <= revision}


def _goes_on(
    followed: Sequence[Change], before: Sequence[Change], after: Sequence[Change], fork: int
) -> Iterator[str]:
    """The next history has all that the previous one had at `fork`, their last common revision."""
    had, has = _state(before, fork), _state(after, fork)
    end = followed[-1].revision if followed else 0
    for key, change in had.items():
        found = has.get(key)
        gone = found is None and (not change.value or key.startswith(LEASED))
        # What nobody saw may have followed, if nobody followed it to the end.
        newer = found is not None and found.revision > max(end, change.revision)
        if found != change and not gone and not newer:
            yield f"revision {fork} was kept, but an older change is lost: {change}, not {found}"


def _order(histories: Sequence[History], answers: Iterable[Answer]) -> Iterator[str]:
    """Whoever asks after an answer is told nothing older, and a write comes after it."""
    place = {history.cluster: number for number, history in enumerate(histories)}
    told = [one for one in answers if one.revision]
    ended = sorted(told, key=lambda one: one.ended)
    newest, at = (0, 0), 0
    highest = 0
    for one in sorted(told, key=lambda one: one.begun):
        while ended[at].ended < one.begun:
            newest = max(newest, (place[ended[at].cluster], ended[at].revision))
            highest, at = max(highest, ended[at].revision), at + 1
        if (place[one.cluster], one.revision - one.write) < newest:
            yield f"an answer is older than one before it, of revision {newest[1]}: {one}"
        elif histories[place[one.cluster]].raised and one.revision < highest:
            yield f"revision {highest} was told before, and is not reached yet: {one}"
