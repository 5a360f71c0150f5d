"""The timelines in a repository: whose they are, where they branched off, and how they ended.

A repository is the folder of one cluster name at a backup target.  Each bootstrap, reseed and
restore begins a timeline, within which a revision always means the same data.  An installation is
one framework ID, with all its timelines.  Its owner is the framework's name.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from enum import Enum
from typing import Any

from attrs import evolve, frozen

from etcdmesos.backups.history import Window
from etcdmesos.backups.manifest import Branch, Catalogue, Manifest, origin_in
from etcdmesos.untrusted_text import printable


class Ending(Enum):
    """How a timeline ended."""

    CLOSED = "closed"
    """Only its change log shows this."""
    REPLACED = "replaced"
    UNINSTALLED = "uninstalled"


@frozen(kw_only=True, eq=False)
class Timeline:
    """The backups of one etcd cluster."""

    owner: str
    """The framework's name; "" if only earlier versions have written to this installation."""
    origin: str
    """Identifies the installation."""
    cluster_id: str
    backups: tuple[Manifest, ...]
    """Newest first, without those of former members; never empty."""
    branch: Branch | None
    """None after a bootstrap, or if it is not known."""
    ending: Ending | None = None

    @property
    def generation(self) -> int:
        return self.backups[0].generation

    @property
    def name(self) -> str:
        """As in the names of its backups."""
        return f"{self.origin}-g{self.generation}"

    def summary(self) -> str:
        """Its owner and ending, for people."""
        ending = self.ending.value if self.ending else "not ended"
        return f"framework {printable(self.owner) or 'unknown'}, {ending}"

    def described(self, windows: Sequence[Window] = ()) -> dict[str, Any]:
        """As the API has it.  Of `windows`, it shows its own."""
        ours = [window for window in windows if window.cluster_id == self.cluster_id]
        closed = self.ending is None and bool(ours) and ours[-1].closed
        line = evolve(self, ending=Ending.CLOSED) if closed else self
        text = f"timeline {self.name}: {line.summary()}, backups: {len(self.backups)}"
        if branch := self.branch:
            text += f", began from {printable(branch.backup) or 'a snapshot'}"
            text += f" at revision {branch.revision}" if branch.revision else ""
        return {
            "name": self.name,
            "owner": self.owner,
            "cluster_id": self.cluster_id,
            "branch": {"backup": branch.backup, "revision": branch.revision} if branch else None,
            "ending": line.ending.value if line.ending else None,
            "windows": [window.described() for window in ours],
            "text": text,
        }

    def may_belong_to(self, owner: str) -> bool:
        """An unknown owner may be anyone."""
        return not (owner and self.owner) or owner == self.owner


def timelines(catalogue: Catalogue) -> tuple[Timeline, ...]:
    """All timelines.  Those of an installation stand together, the last one first."""
    grouped: dict[str, dict[str, list[Manifest]]] = {}
    for backup in catalogue.backups:
        if not backup.leftover:
            clusters = grouped.setdefault(origin_in(backup.name), {})
            clusters.setdefault(backup.cluster_id, []).append(backup)
    found = [
        timeline
        for origin, clusters in grouped.items()
        for timeline in _of_installation(origin, clusters.values())
    ]
    return tuple(evolve(line, ending=_ending(line, found, catalogue)) for line in found)


def never_ended(catalogue: Catalogue, owner: str) -> tuple[Timeline, ...]:
    """The timelines of `owner` that were neither replaced nor uninstalled."""
    ours = (timeline for timeline in timelines(catalogue) if timeline.may_belong_to(owner))
    return tuple(timeline for timeline in ours if timeline.ending is None)


def _of_installation(origin: str, clusters: Iterable[list[Manifest]]) -> list[Timeline]:
    in_order = sorted(clusters, key=lambda backups: -backups[0].generation)
    names = (backup.framework for backups in in_order for backup in backups)
    owner = next(filter(None, names), "")
    return [
        Timeline(
            owner=owner,
            origin=origin,
            cluster_id=backups[0].cluster_id,
            backups=tuple(backups),
            branch=_branch(backups, first=backups is in_order[-1]),
        )
        for backups in in_order
    ]


def _branch(backups: Sequence[Manifest], *, first: bool) -> Branch | None:
    """The `first` timeline that is left of an installation tells where that came from."""
    branch = next((backup.branch for backup in backups if backup.branch), None)
    source = next((backup.restored_from for backup in backups if backup.restored_from), "")
    if first and source and (branch is None or branch.backup != source):
        return Branch(backup=source, at=backups[-1].taken_at)
    return branch


def _successors(timeline: Timeline, among: Iterable[Timeline]) -> list[tuple[Timeline, Branch]]:
    """The owner's other installations that were restored from that of `timeline`."""
    return [
        (other, other.branch)
        for other in among
        if other.branch is not None
        and origin_in(other.branch.backup) == timeline.origin != other.origin
        and other.may_belong_to(timeline.owner)
    ]


def _ending(timeline: Timeline, among: Sequence[Timeline], catalogue: Catalogue) -> Ending | None:
    if timeline is not next(other for other in among if other.origin == timeline.origin):
        return Ending.REPLACED
    if timeline.origin in catalogue.uninstalled:
        return Ending.UNINSTALLED
    last = timeline.backups[0]
    # A cluster that took backups afterwards was only copied, as in a rehearsal.
    branches = (branch for _, branch in _successors(timeline, among))
    if any(branch.backup == last.name or last.taken_at <= branch.at for branch in branches):
        return Ending.REPLACED
    return None
