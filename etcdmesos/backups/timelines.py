"""The timelines in a repository: whose they are, where they branched off, and how they ended.

A repository is the folder of one cluster name at a backup target.  Each bootstrap, reseed and
restore begins a timeline, within which a revision always means the same data.  An installation is
one framework ID, with all its timelines.  Its owner is the framework's name.
"""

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
    """The cluster was closed for a move.  Only its change log shows this."""
    REPLACED = "replaced"
    """A reseed or restore began another timeline in its place."""
    UNINSTALLED = "uninstalled"


@frozen(kw_only=True, eq=False)
class Timeline:
    """The backups of one etcd cluster."""

    owner: str
    """The framework's name; "" if only earlier versions have written to this installation."""
    origin: str
    """The hash of the framework ID, which identifies the installation."""
    cluster_id: str
    backups: tuple[Manifest, ...]
    """Its backups, newest first, without those of former members.  There is at least one."""
    branch: Branch | None
    """The reseed or restore that it began with; None after a bootstrap, or if that is unknown."""
    ending: Ending | None = None

    @property
    def generation(self) -> int:
        """Return the number that orders a framework's clusters.  Reseeds and restores raise it."""
        return self.backups[0].generation

    @property
    def name(self) -> str:
        """Return the framework ID's hash and the generation, as in the names of its backups."""
        return f"{self.origin}-g{self.generation}"

    def summary(self) -> str:
        """Return a phrase for a message, such as "framework etcd, uninstalled"."""
        ending = self.ending.value if self.ending else "not ended"
        return f"framework {printable(self.owner) or 'unknown'}, {ending}"

    def to_json(self, windows: Sequence[Window] = ()) -> dict[str, Any]:
        """Describe this etcd cluster's series of backups for the HTTP API.

        `windows` are the restorable periods of all clusters.  Only this cluster's are shown.
        """
        own_windows = [window for window in windows if window.cluster_id == self.cluster_id]
        # Only the change log, not `self.ending`, shows that a cluster was closed for a move.
        closed = self.ending is None and bool(own_windows) and own_windows[-1].closed
        timeline = evolve(self, ending=Ending.CLOSED) if closed else self
        branch = self.branch
        return {
            "name": self.name,
            "owner": self.owner,
            "cluster_id": self.cluster_id,
            "branch": {"backup": branch.backup, "revision": branch.revision} if branch else None,
            "ending": timeline.ending.value if timeline.ending else None,
            "windows": [window.to_json() for window in own_windows],
            "text": timeline._description(),
        }

    def _description(self) -> str:
        """Describe the timeline in one line, with the backup that it began from."""
        text = f"timeline {self.name}: {self.summary()}, backups: {len(self.backups)}"
        if branch := self.branch:
            text += f", began from {printable(branch.backup) or 'a snapshot'}"
            text += f" at revision {branch.revision}" if branch.revision else ""
        return text

    def may_belong_to(self, owner: str) -> bool:
        """Return whether the framework with the name `owner` may have taken these backups."""
        either_name_unknown = not owner or not self.owner
        return either_name_unknown or owner == self.owner


def group_into_timelines(catalogue: Catalogue) -> tuple[Timeline, ...]:
    """Group the backups in `catalogue` into timelines, one for each etcd cluster ID.

    The timelines of one framework ID are adjacent, newest first.  Backups of former members
    (`leftover`) belong to no timeline.
    """
    grouped: dict[str, dict[str, list[Manifest]]] = {}
    for backup in catalogue.backups:
        if not backup.leftover:
            clusters = grouped.setdefault(origin_in(backup.name), {})
            clusters.setdefault(backup.cluster_id, []).append(backup)
    all_timelines = [
        timeline
        for origin, clusters in grouped.items()
        for timeline in _installation_timelines(origin, clusters.values())
    ]
    return tuple(
        evolve(timeline, ending=_ending(timeline, all_timelines, catalogue))
        for timeline in all_timelines
    )


def open_timelines(catalogue: Catalogue, owner: str) -> tuple[Timeline, ...]:
    """Return the backup series of the framework name `owner` whose cluster may still be running."""
    owned = (
        timeline for timeline in group_into_timelines(catalogue) if timeline.may_belong_to(owner)
    )
    return tuple(timeline for timeline in owned if timeline.ending is None)


def _installation_timelines(origin: str, clusters: Iterable[list[Manifest]]) -> list[Timeline]:
    """Build the timelines of the framework ID with the hash `origin`, newest first.

    `clusters` has one list of backups for each etcd cluster that the framework has run.
    """
    newest_first = sorted(clusters, key=lambda backups: -backups[0].generation)
    framework_names = (backup.framework for backups in newest_first for backup in backups)
    owner = next(filter(None, framework_names), "")
    return [
        Timeline(
            owner=owner,
            origin=origin,
            cluster_id=backups[0].cluster_id,
            backups=tuple(backups),
            branch=_find_branch_point(backups, oldest=backups is newest_first[-1]),
        )
        for backups in newest_first
    ]


def _find_branch_point(backups: Sequence[Manifest], *, oldest: bool) -> Branch | None:
    """Return the reseed or restore that created the etcd cluster with these backups, if any.

    `oldest` says whether this is its framework ID's oldest cluster that still has backups.
    """
    # A manifest's `branch` says how its own cluster began.  `restored_from` names the backup of
    # another framework that the data once came from, and is inherited across reseeds.
    branch = next((backup.branch for backup in backups if backup.branch), None)
    source = next((backup.restored_from for backup in backups if backup.restored_from), "")
    branch_names_source = branch is not None and branch.backup == source
    if oldest and source and not branch_names_source:
        # The cluster that was restored from `source` may have no backups left.  Treat this one as
        # restored from it, to keep the link between the two frameworks.
        return Branch(backup=source, at=backups[-1].taken_at)
    return branch


def _timelines_restored_from(
    timeline: Timeline, all_timelines: Iterable[Timeline]
) -> list[tuple[Timeline, Branch]]:
    """Return the clusters (timelines) that were restored from a backup of `timeline`'s framework.

    They must have the same framework name, but another ID.  Each is paired with its restore.
    """
    return [
        (other, other.branch)
        for other in all_timelines
        if other.branch is not None
        and origin_in(other.branch.backup) == timeline.origin
        and other.origin != timeline.origin
        and other.may_belong_to(timeline.owner)
    ]


def _ending(
    timeline: Timeline, all_timelines: Sequence[Timeline], catalogue: Catalogue
) -> Ending | None:
    """Return whether the cluster was replaced or uninstalled, or None if it may still run."""
    # Only the newest timeline of a framework ID, which is listed first, can still be running.
    newest = next(other for other in all_timelines if other.origin == timeline.origin)
    if timeline is not newest:
        return Ending.REPLACED
    if timeline.origin in catalogue.uninstalled:
        return Ending.UNINSTALLED
    last_backup = timeline.backups[0]
    # A restore under another framework ID replaces the cluster, unless the cluster took more
    # backups after that restore.  Then it was only copied, as in a rehearsal.
    branches = (branch for _, branch in _timelines_restored_from(timeline, all_timelines))
    if any(
        branch.backup == last_backup.name or last_backup.taken_at <= branch.at
        for branch in branches
    ):
        return Ending.REPLACED
    return None
