"""Oracles on the data, judged by ground truth: what clients were told, and what every disk, volume
and backup really holds.  Nothing here reads the record, so what a scheduler admits excuses nothing.

An acknowledged write may be missing only in these cases:

- Faults destroyed every copy of it.  A copy that the product deleted, or that Mesos deleted because
  the product let its task end, still counts.
- Faults kept every remaining copy unreachable for -reseed-timeout.  With -restore-policy=auto it is
  enough that none was reachable when the backup was restored.
- An operator accepted the loss of every copy that has it: see `_covers`.

`copy_watch.py` says what counts as a copy, and `reach_watch.py` what counts as unreachable.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from etcdmesos.simulation.facts import (
    ClusterAnnounced,
    ClusterBegan,
    Copy,
    CopyDestroyed,
    DataAtRest,
    LeaderElected,
    WriteAcknowledged,
)
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Books, oracle
from etcdmesos.simulation.oracles.data_books import Consent

SHOWN = 3
"""How many lost keys a message names."""


@oracle(Invariant.WRITES, LeaderElected)
def leaders_hold_every_write(books: Books, fact: LeaderElected) -> Iterator[str]:
    """A new leader's log holds every write that its cluster acknowledged."""
    writes = books.acknowledged.values()
    ours = (one.key for one in writes if (one.token, one.cluster) == (fact.token, fact.cluster))
    if lost := [key for key in ours if key not in fact.keys]:
        yield f"the new leader of {fact.token} lacks {named(lost)}"


@oracle(Invariant.NEWEST_COPY, ClusterAnnounced, WriteAcknowledged, CopyDestroyed, DataAtRest)
def acknowledged_writes_are_kept(
    books: Books, fact: ClusterAnnounced | WriteAcknowledged | CopyDestroyed | DataAtRest
) -> Iterator[str]:
    """No acknowledged write is lost without one of the excuses above.  A new cluster is judged
    when clients first use it, by the copies that existed when it was ordered."""
    if isinstance(fact, CopyDestroyed):
        yield from _last_copy(books, fact)
    elif isinstance(fact, DataAtRest):
        yield from _at_rest(books, fact)
    elif isinstance(fact, ClusterAnnounced) or fact.cluster not in books.data.written_to:
        yield from _left_behind(books, fact.cluster)


def _left_behind(books: Books, cluster: str) -> Iterator[str]:
    """What a cluster began without, and could have had."""
    beginning = books.data.clusters.get(cluster)
    if beginning is None:
        return
    began, timeout = beginning.fact, books.settings.reseed_timeout
    automatic = began.from_backup and books.settings.restore.automatic

    def usable(copy: Copy, write: WriteAcknowledged) -> bool:
        if any(_covers(books, one, began, copy, write) for one in beginning.accepted):
            return False
        return copy.destroyed or (copy.away < timeout and (copy.reachable or not automatic))

    lost = [w for w in _owed(books) if w.at <= began.census.now and w.key not in began.keys]
    yield from _held_by(
        books, f"cluster {cluster} started without", lost, began.census.copies, usable
    )


def _covers(
    books: Books, consent: Consent, began: ClusterBegan, copy: Copy, write: WriteAcknowledged
) -> bool:
    """Whether an operator's request lets the new cluster do without this write of this copy."""
    request = consent.fact
    if books.data.position(write.cluster) >= consent.before:
        return False
    if request.request == "restore -over-living":
        return write.key in began.census.undo or write.key in began.census.uncopyable
    if request.request != "reseed":
        return request.request == "uninstall" or began.from_backup
    if request.member:
        return copy.member != request.member
    return copy.away > 0 or _seed_abandoned(books, consent, write)


def _seed_abandoned(books: Books, consent: Consent, write: WriteAcknowledged) -> bool:
    """Whether the operator asked for a reseed instead of the unverified seed that took `write`."""
    position = books.data.position(write.cluster)
    return consent.fact.request == "reseed" and consent.announced < position < consent.before


def _last_copy(books: Books, fact: CopyDestroyed) -> Iterator[str]:
    if not fact.needed:
        return
    if lost := _only_in(fact, _owed(books)):
        yield f"the product destroyed {fact.copy.name}, the last copy of {_share(books, lost)}"


def _only_in(fact: CopyDestroyed, writes: Iterable[WriteAcknowledged]) -> list[str]:
    only_here = fact.copy.keys.difference(*(other.keys for other in fact.others))
    return [write.key for write in writes if write.key in only_here]


@oracle(Invariant.NEWEST_COPY, CopyDestroyed)
def lost_writes_stay_recoverable(books: Books, fact: CopyDestroyed) -> Iterator[str]:
    """The last copy of writes that the cluster lacks is never destroyed, however old it is, unless
    an operator has released it, or has rolled those writes back and got an undo for them."""
    data, writes = books.data, books.acknowledged.values()
    lacking = (w for w in writes if data.is_given_up(w) and w.key not in data.rolled_back)
    if not data.has_accepted("uninstall") and (lost := _only_in(fact, lacking)):
        yield f"the product destroyed {fact.copy.name}; the cluster lacks {named(lost)}"


def _at_rest(books: Books, fact: DataAtRest) -> Iterator[str]:
    data, copies = books.data, fact.census.copies
    owed = _owed(books)
    if fact.keys is None:  # whether a cluster must serve is a question of liveness
        kept = {key for copy in copies if not copy.destroyed for key in copy.keys}
        gone = [one for one in owed if one.key not in kept]
        yield from _held_by(books, "no copy is left of", gone, copies, lambda c, _: c.destroyed)
        return
    yield from _left_behind(books, fact.cluster)
    ours, beginning = data.position(fact.cluster), data.clusters.get(fact.cluster)
    inherited = beginning.fact.keys if beginning is not None else frozenset()
    missing = [one for one in books.acknowledged.values() if one.key not in fact.keys]
    if lost := [w.key for w in missing if w.cluster == fact.cluster or w.key in inherited]:
        yield f"cluster {fact.cluster} has lost {_share(books, lost)}"
    # A seed took writes, and an earlier cluster serves again.
    gone = [w for w in owed if w.key not in fact.keys and data.position(w.cluster) > ours]

    def usable(copy: Copy, write: WriteAcknowledged) -> bool:
        if any(_seed_abandoned(books, consent, write) for consent in data.accepted):
            return False
        return copy.destroyed or copy.longest_away < books.settings.reseed_timeout

    yield from _held_by(books, "a seed was discarded with", gone, copies, usable)


def _owed(books: Books) -> list[WriteAcknowledged]:
    """The writes whose loss has not been judged before; none after a request to uninstall."""
    data = books.data
    writes = () if data.has_accepted("uninstall") else books.acknowledged.values()
    return [write for write in writes if not data.is_given_up(write)]


def _held_by(
    books: Books,
    said: str,
    lost: list[WriteAcknowledged],
    copies: Iterable[Copy],
    usable: Callable[[Copy, WriteAcknowledged], bool],
) -> Iterator[str]:
    """Name the copy that has most of the lost writes, and whose loss nothing excuses."""
    held = [
        ([write.key for write in lost if write.key in copy.keys and usable(copy, write)], copy)
        for copy in copies
    ]
    keys, copy = max(held, key=lambda one: len(one[0]), default=([], None))
    if not keys or copy is None:
        return
    state = "which was reachable" if copy.reachable else f"unreachable for only {copy.away:.0f} s"
    state = "which the product destroyed" if copy.destroyed else state
    yield f"{said} {_share(books, keys)}; they were in {copy.name}, {state}"


@oracle(Invariant.NEWEST_COPY, ClusterBegan)
def intact_majorities_are_kept(books: Books, fact: ClusterBegan) -> Iterator[str]:
    """Unless an operator asks for it, no new cluster replaces one whose members would form a
    quorum if they were restarted, or given time or disk space."""
    requests = (consent.fact.request for consent in books.data.accepted)
    if books.data.announced is None or any(
        fact.from_backup or "restore" not in r for r in requests
    ):
        return
    if hosts := ", ".join(fact.census.majority):
        yield f"cluster {fact.cluster} started while a majority's data was intact on {hosts}"


@oracle(Invariant.NEWEST_COPY, WriteAcknowledged)
def revisions_never_go_back(books: Books, fact: WriteAcknowledged) -> Iterator[str]:
    """Where the tool that restores a snapshot can raise revisions, none is issued twice, and those
    of a new cluster are above all that clients got from earlier ones."""
    restorer, data = books.settings.artifacts.restorer, books.data
    if restorer is None or not restorer.bumps:
        return
    if (same := data.revisions.get(fact.revision)) is not None:
        yield f"revision {fact.revision} was issued twice: for {same.key} and for {fact.key}"
    if fact.cluster in data.written_to:
        return
    for write in data.revisions.values():
        earlier = data.position(write.cluster) < data.position(fact.cluster)
        if earlier and write.revision > fact.revision:
            said = f"{fact.key} has revision {fact.revision}"
            yield f"{said}, but {write.key} in the previous cluster had {write.revision}"


@oracle(Invariant.VOLUMES, CopyDestroyed)
def volumes_of_members_stay(books: Books, fact: CopyDestroyed) -> Iterator[str]:
    """No volume is destroyed that holds the data of a listed member, unless an operator has
    released it or uninstalls the cluster."""
    data = books.data
    if fact.volume and fact.in_use and data.announced and not data.has_accepted("uninstall"):
        yield f"the volume with {fact.copy.name} is destroyed, but holds a member's data"


def _share(books: Books, keys: list[str]) -> str:
    return f"{len(keys)} of {len(books.acknowledged)} acknowledged writes ({named(keys)})"


def named(keys: Sequence[str]) -> str:
    """The first few keys, for a message."""
    more = f" and {len(keys) - SHOWN} more" if len(keys) > SHOWN else ""
    return ", ".join(keys[:SHOWN]) + more
