"""Planted bugs in storing the change log, and in restoring from it."""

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
from etcdmesos.statemachine.step import Event
from tests.simulation.planted.registry import planted, with_patched_module

ROUNDING_SECONDS = 3.0


@planted("segments_hold_the_history")
def renumbers_what_it_reads() -> Cores:
    """Plant a bug: the change log's watch starts one revision early, and stores each revision under
    the next number instead of its own."""

    class Renumbering(ChangeRecorder):
        def __init__(self, start_watch: Any, *args: Any, **kwargs: Any) -> None:
            def start(
                command: ReadChanges, after: int, on_revisions: Callable[..., None], ttls: Any
            ) -> Any:
                def renumbered(revisions: Sequence[Revision]) -> None:
                    on_revisions(
                        [revision._replace(number=revision.number + 1) for revision in revisions]
                    )

                if after > 1:
                    return start_watch(command, after - 1, renumbered, ttls)
                return start_watch(command, after, on_revisions, ttls)

            super().__init__(start, *args, **kwargs)

    return evolve(real_cores(), following=Renumbering)


def _with_changed_backup_check(change: Callable[[CheckBackup], CheckBackup]) -> Cores:
    """Return controllers that apply `change` to each CheckBackup, and hide that in the result."""

    def check(command: CheckBackup, *args: Any, **kwargs: Any) -> BackupChecked | BackupDamaged:
        return evolve(check_restore_source(change(command), *args, **kwargs), source=command.source)

    return evolve(real_cores(), checked=check)


def _with_shifted_restore_time(seconds: float) -> Cores:
    """Return controllers that miss the requested time of a point-in-time restore by `seconds`."""

    def change(command: CheckBackup) -> CheckBackup:
        at = command.source.at
        if at is None or not at.time or at.revision:
            return command
        return evolve(command, source=evolve(command.source, at=Moment(time=at.time + seconds)))

    return _with_changed_backup_check(change)


@planted("moments_are_exact")
def rounds_moments_up() -> Cores:
    """Plant a bug: a point-in-time restore stops some seconds after the requested time, so the
    unwanted write is restored too."""
    return _with_shifted_restore_time(ROUNDING_SECONDS)


@planted("moments_are_exact")
def rounds_moments_down() -> Cores:
    """Plant a bug: a point-in-time restore stops some seconds before the requested time, although
    the change log has the writes in between."""
    return _with_shifted_restore_time(-ROUNDING_SECONDS)


@planted("restores_reach_the_end_of_the_log")
def restores_the_snapshot_alone() -> Cores:
    """Plant a bug: a restore uses only the backup, instead of also replaying the change log."""
    return _with_changed_backup_check(lambda command: evolve(command, with_log=False))


@planted("acknowledged_writes_are_kept")
def reseeds_without_the_log() -> Cores:
    """Plant a bug: a reseed uses only the survivor's data, instead of adding the newer writes that
    the scheduler's change log has in memory."""
    return with_patched_module(real_cores(), change_log, may_extend_snapshot=lambda *_: False)


@planted("needed_segments_stay")
def deletes_the_log_with_a_newer_backup() -> Cores:
    """Plant a bug: a backup's change log is deleted once the next backup is verified, although the
    writes that were logged while that next backup ran are still needed."""

    class Deleting(ChangeRecorder):
        def _open_log(self, command: OpenLog, log: ChangeLog) -> Event:
            if command.previous is not None:
                log.delete(command.previous.name)
            return super()._open_log(command, log)

    return evolve(real_cores(), following=Deleting)


@planted("the_log_has_no_silent_hole")
def goes_on_after_a_gap() -> Cores:
    """Plant a bug: when a compaction leaves a gap in the change log, logging continues at the
    newest revision instead of starting from a new backup."""
    return with_patched_module(real_cores(), follower, new_backup_reason=lambda *_, **__: "")


@planted("idle_clusters_store_little")
def stores_empty_segments_all_the_time() -> Cores:
    """Plant a bug: an idle cluster stores an empty change log segment every 10 s, not rarely."""
    return with_patched_module(real_cores(), follower, IDLE_SEGMENT_SECONDS=10.0)


@planted("backups_are_not_endless")
def every_log_is_too_long() -> Cores:
    """Plant a bug: a change log counts as full after one segment, so each backup triggers
    another."""
    return with_patched_module(real_cores(), follower, MAX_SEGMENTS_PER_BACKUP=1)


@planted("closed_logs_are_complete")
def reopens_before_the_mark_is_gone() -> Cores:
    """Plant a bug: a cluster that was made read-only for a move accepts writes again before the
    backup target's marker, which says that no more writes follow, is removed."""
    return with_patched_module(real_cores(), closing, closed_mark_removed=lambda _: True)
