"""Asks the scheduler what an operation would do."""

import math
from collections.abc import Iterable

from attrs import frozen

from etcdmesos.client.connection import Connection
from etcdmesos.client.settings import preview_settings
from etcdmesos.client.status import Document
lazy from etcdmesos.client import restore
lazy from etcdmesos.client.repository import At


@frozen
class DryRun:
    """The scheduler's description of what an operation would do now."""

    document: Document

    @property
    def refused(self) -> str:
        """The reason why the operation would be rejected, or "" if it would start."""
        return str(self.document["refused"])

    @property
    def changed(self) -> bool:
        """Whether the operation would change anything."""
        return not self.refused and bool(self.document.get("changed", True))

    @property
    def lines(self) -> tuple[str, ...]:
        return tuple(self.document["lines"])

    @property
    def version(self) -> str:
        """For a change of settings, the version of those that it starts from.  Otherwise ""."""
        return str(self.document.get("version", ""))


class DryRuns:
    """Each method is the dry run of the `Client` method with the same name, and changes nothing."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def backup(self) -> DryRun:
        return self._get("backup")

    def resize(self, size: int) -> DryRun:
        return self._get("resize", size=size)

    def replace(self, member: str, *, undo: bool = False) -> DryRun:
        return self._get("replace", member=member, undo=undo)

    def restart(self, member: str) -> DryRun:
        return self._get("restart", member=member)

    def rollout(self, action: str = "start", *, without_backup: bool = False) -> DryRun:
        """Describe how the members would be updated to the settings."""
        return self._get("rollout", action=action, without_backup=without_backup)

    def move_leader(self, member: str = "") -> DryRun:
        return self._get("move-leader", member=member)

    def pause(self, seconds: float = 0, *, reason: str = "") -> DryRun:
        return self._get("pause", seconds=math.ceil(seconds), reason=reason)

    def resume(self) -> DryRun:
        return self._get("resume")

    def revoke(self, serial: str) -> DryRun:
        return self._get("revoke", serial=serial)

    def acknowledge(self, finding: str = "") -> DryRun:
        return self._get("acknowledge", **({"finding": finding} if finding else {}))

    def cancel_restore(self) -> DryRun:
        return self._get("cancel-restore")

    def move_in(self) -> DryRun:
        return self._get("move-in")

    def forget(self, cluster_name: str) -> DryRun:
        return self._get("forget", cluster=cluster_name)

    def set_config(self, settings: Document) -> DryRun:
        """Test the settings, and describe what they would change.  This needs the token."""
        return DryRun(preview_settings(self._connection, "set-config", {"settings": settings}))

    def unset_config(self, *names: str) -> DryRun:
        """Describe what unsetting these settings would change.  This needs the token."""
        return DryRun(preview_settings(self._connection, "unset-config", {"names": names}))

    def apply_config(self, settings: Document) -> DryRun:
        """Test the settings, and describe what they would change.  This needs the token."""
        return DryRun(preview_settings(self._connection, "apply-config", {"settings": settings}))

    def reset_config(self) -> DryRun:
        """Describe what a return to the active scheduler's own settings would change."""
        return self._get("reset-config")

    def defrag(self) -> DryRun:
        return self._get("defrag")

    def reseed(self, member: str = "") -> DryRun:
        """Describe how a new cluster would be started from a surviving member."""
        return self._get("reseed", member=member)

    def restore(
        self,
        source: str = "latest",
        *,
        at: At | None = None,
        older: bool = False,
        over_living: bool = False,
        without_leased: bool | None = None,
    ) -> DryRun:
        """Describe what `Client.restore` would do with the same arguments.

        For a running cluster, the result also lists the leased keys.  That needs the token.
        """
        request = restore.RestoreRequest(
            source, at=at, older=older, over_living=over_living, without_leased=without_leased
        )
        return DryRun(restore.dry_run(self._connection, request.resolved(self._connection)))

    def declare_dead(self, *members: str) -> DryRun:
        """Describe what would happen if these members were declared dead."""
        return self._get("declare-dead", members=members)

    def release(self, *members: str) -> DryRun:
        """Describe what deleting the data of these former members would do."""
        return self._get("release", members=members)

    def move_out(self, member: str = "") -> DryRun:
        """Describe the next step of moving the cluster off Mesos, to the external `member`."""
        return self._get("move-out", member=member)

    def close_cluster(self) -> DryRun:
        """Describe how all writes would be stopped, for a move to another site."""
        return self._get("close")

    def reopen_cluster(self, *, force: bool = False) -> DryRun:
        """Describe how writes would be allowed again after `close_cluster`."""
        return self._get("reopen", force=force)

    def uninstall(self, cluster_name: str, *, without_backup: bool = False) -> DryRun:
        """Describe what uninstalling the cluster would delete."""
        return self._get("uninstall", cluster=cluster_name, without_backup=without_backup)

    def rebuild(self, *, force: bool = False, without: Iterable[str] = ()) -> DryRun:
        """Describe the data that a rebuild of the record would read.  This needs the token."""
        return self._get("rebuild", force=force, without=list(without))

    def _get(self, operation: str, **fields: object) -> DryRun:
        return DryRun(self._connection.dry_run(operation, fields))
