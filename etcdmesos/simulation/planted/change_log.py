"""Planted bugs in storing the change log, and in restoring from it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from attrs import evolve

from etcdmesos.adapters.backups.change_log.following import ChangeRecorder
from etcdmesos.adapters.backups.change_log.segments import ChangeLog
from etcdmesos.adapters.restore.checking import check_restore_source
from etcdmesos.backups.changes import Revision
from etcdmesos.backups.moment import Moment
from etcdmesos.change_log import controller as follower
from etcdmesos.change_log.model import OpenLog, ReadChanges
from etcdmesos.cluster.closing import stages as closing
from etcdmesos.cluster.safety import change_log
from etcdmesos.cluster.state.commands import CheckBackup
from etcdmesos.cluster.state.events import BackupChecked, BackupDamaged
from etcdmesos.simulation.options import Cores, real_cores
from etcdmesos.simulation.planted.registry import planted, replacing
from etcdmesos.statemachine.step import Event

ROUNDING_SECONDS = 3.0


@planted("segments_hold_the_history")
def renumbers_what_it_reads() -> Cores:
    """A new watch starts one revision early, and the repeated revision is stored as the next
    one."""

    class Renumbering(ChangeRecorder):
        def __init__(self, start_watch: Any, *args: Any, **kwargs: Any) -> None:
            def start(
                command: ReadChanges, after: int, on_revisions: Callable[..., None], ttls: Any
            ) -> Any:
                def renumbered(revisions: Sequence[Revision]) -> None:
                    on_revisions(
                        [revision._replace(number=revision.number + 1) for revision in revisions]
                    )

                starts_early = after > 1
                return start_watch(
                    command,
                    after - starts_early,
                    renumbered if starts_early else on_revisions,
                    ttls,
                )

            super().__init__(start, *args, **kwargs)

    return evolve(real_cores(), following=Renumbering)


def _with_changed_backup_check(change: Callable[[CheckBackup], CheckBackup]) -> Cores:
    """Return controllers that apply `change` to each CheckBackup, and hide that in the result."""

    def check(command: CheckBackup, *args: Any, **kwargs: Any) -> BackupChecked | BackupDamaged:
        return evolve(check_restore_source(change(command), *args, **kwargs), source=command.source)

    return evolve(real_cores(), checked=check)


def _with_shifted_restore_time(seconds: float) -> Cores:
    def change(command: CheckBackup) -> CheckBackup:
        at = command.source.at
        if at is None or not at.time or at.revision:
            return command
        return evolve(command, source=evolve(command.source, at=Moment(time=at.time + seconds)))

    return _with_changed_backup_check(change)


@planted("moments_are_exact")
def rounds_moments_up() -> Cores:
    """The restore time is rounded up by some seconds, so the unwanted write is restored too."""
    return _with_shifted_restore_time(ROUNDING_SECONDS)


@planted("moments_are_exact")
def rounds_moments_down() -> Cores:
    """The restore time is rounded down by some seconds, although the log has the writes in
    between."""
    return _with_shifted_restore_time(-ROUNDING_SECONDS)


@planted("restores_reach_the_end_of_the_log")
def restores_the_snapshot_alone() -> Cores:
    """A lost cluster is restored from its newest backup, without the log."""
    return _with_changed_backup_check(lambda command: evolve(command, with_log=False))


@planted("acknowledged_writes_are_kept")
def reseeds_without_the_log() -> Cores:
    """A reseed takes the survivor as it is, although the scheduler has newer writes in memory."""
    return replacing(real_cores(), change_log, applies=lambda *_: False)


@planted("needed_segments_stay")
def deletes_the_log_with_a_newer_backup() -> Cores:
    """A backup's log is deleted once the next backup is verified, including the writes that were
    stored during that backup."""

    class Deleting(ChangeRecorder):
        def _open(self, command: OpenLog, log: ChangeLog) -> Event:
            if command.previous is not None:
                log.delete(command.previous.name)
            return super()._open(command, log)

    return evolve(real_cores(), following=Deleting)


@planted("the_log_has_no_silent_hole")
def goes_on_after_a_gap() -> Cores:
    """After a compaction the watch starts again at the newest revision, without a new backup."""
    return replacing(real_cores(), follower, new_backup_reason=lambda *_, **__: "")


@planted("idle_clusters_store_little")
def stores_empty_segments_all_the_time() -> Cores:
    """A segment is stored at every interval, whether there are writes or not."""
    return replacing(real_cores(), follower, IDLE_SEGMENT_SECONDS=10.0)


@planted("backups_are_not_endless")
def every_log_is_too_long() -> Cores:
    """The first segment already reaches the log's length limit, so each backup triggers another."""
    return replacing(real_cores(), follower, MAX_SEGMENTS_PER_BACKUP=1)


@planted("closed_logs_are_complete")
def reopens_before_the_mark_is_gone() -> Cores:
    """Writes are allowed again while the target still says that the cluster is closed."""
    return replacing(real_cores(), closing, closed_mark_removed=lambda _: True)
