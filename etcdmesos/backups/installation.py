"""The backups of one installation (one framework ID), indexed so that queries need no search."""

from attrs import evolve

from etcdmesos.backups.manifest import Catalogue, Manifest, origin_in
from etcdmesos.backups.timelines import group_into_timelines


class Installation:
    """The backups and drills of the framework `origin`.  All sequences are newest first."""

    def __init__(self, catalogue: Catalogue, origin: str) -> None:
        """Index one framework's backups and drills.  `origin` is the hash of its ID."""
        own_backups = tuple(
            backup for backup in catalogue.backups if origin_in(backup.name) == origin
        )
        self.by_name = {backup.name: backup for backup in own_backups}
        """This is the only attribute that includes the backups of former members."""
        self.backups = tuple(backup for backup in own_backups if not backup.leftover)
        self.newest = next(iter(self.backups), None)
        self.names_with_logs = tuple(backup.name for backup in self.backups if not backup.survivor)
        """The backups that may have a change log.  Those taken without quorum never have one."""
        drills = [catalogue.drills[name] for name in self.by_name if name in catalogue.drills]
        self.last_drill = next(iter(drills), None)
        self.last_passed_name = next((drill.backup for drill in drills if drill.passed), "")
        """The name of the newest backup that passed a restore drill; "" if none did."""
        self.failed_drill_names = frozenset(drill.backup for drill in drills if not drill.passed)
        """The names of the backups that failed their drill."""
        self._timelines = {
            timeline.cluster_id: timeline
            for timeline in group_into_timelines(evolve(catalogue, backups=own_backups))
        }

    def backups_of_cluster(self, cluster_id: str) -> tuple[Manifest, ...]:
        """Return the backups of the etcd cluster with this ID, newest first."""
        timeline = self._timelines.get(cluster_id)
        return () if timeline is None else timeline.backups
