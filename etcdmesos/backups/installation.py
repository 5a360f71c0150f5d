"""One framework's part of a catalogue, arranged so that no question has to search it."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.backups.manifest import Catalogue, Manifest, origin_in
from etcdmesos.backups.timelines import timelines


class Installation:
    """The backups of the framework `origin`.  Everything is newest first."""

    def __init__(self, catalogue: Catalogue, origin: str) -> None:
        ours = tuple(backup for backup in catalogue.backups if origin_in(backup.name) == origin)
        self.by_name = {backup.name: backup for backup in ours}
        """Only this includes the backups of former members."""
        self.backups = tuple(backup for backup in ours if not backup.leftover)
        self.newest = next(iter(self.backups), None)
        self.with_logs = tuple(backup.name for backup in self.backups if not backup.survivor)
        """The backups that may have a folder of segments."""
        drills = [catalogue.drills[name] for name in self.by_name if name in catalogue.drills]
        self.last_drill = next(iter(drills), None)
        self.last_passed = next((drill.backup for drill in drills if drill.passed), "")
        self.failed = frozenset(drill.backup for drill in drills if not drill.passed)
        self._timelines = {t.cluster_id: t for t in timelines(evolve(catalogue, backups=ours))}

    def of_cluster(self, cluster_id: str) -> tuple[Manifest, ...]:
        """The backups in the timeline of that cluster."""
        timeline = self._timelines.get(cluster_id)
        return () if timeline is None else timeline.backups
