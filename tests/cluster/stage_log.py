"""Story directives for the change log in a reseed.  They simulate its adapter and an executor."""

from attrs import evolve

from etcdmesos.backups.changes import Extent
from etcdmesos.backups.moment import Moment
from etcdmesos.change_log.model import OpenLog, TailState
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.reseed import Continuation
from etcdmesos.cluster.state.restore import RestorePoint
from etcdmesos.protocol.orders import ExecutorState, encode
from etcdmesos.statemachine.step import Command, Event
from tests.cluster import backed_up

SEGMENT = "backup.log/105-110-0-0.seg"


class LogDirectives:
    """A mixin that adds the change log directives to Stage.  `change_log=10` enables the log."""

    model: Model | None
    issued_commands: list[Command]

    def feed(self, event: Event, label: str = "", quiet: bool = False) -> None:
        raise NotImplementedError

    def _command_in_progress[C: Command](self, kind: type[C]) -> C:
        assert self.model is not None
        command = self.model.under_way(kind)
        assert command is not None, f"no {kind.__name__} is in progress"
        return command

    def do_followed(self, last: str) -> None:
        """`followed REVISION`: Report that the follower has the changes up to it in memory."""
        tail = TailState(after=1, last=int(last), stored=1, unstored_bytes=1, until=0, users=None)
        self.feed(e.ChangesRead(cluster_id="c1", tail=tail), last)

    def do_log_opened(self, last: str) -> None:
        """`log-opened REVISION`: Report how far the stored log continues the newest backup."""
        base = next(
            command for command in reversed(self.issued_commands) if isinstance(command, OpenLog)
        ).base
        logs = {base.name: (Extent(after=base.revision, last=int(last), since=0, until=0),)}
        self.feed(e.LogOpened(cluster_id="c1", backup=base.name, logs=logs, segments=1), last)

    def do_found(self, location: str, last: str, end: str = "") -> None:
        """`found memory|target LAST [END]`: Report how far the log extends the survivor's snapshot.

        With END, the log reaches that revision, but is usable only up to LAST.  At the target, the
        cause is a damaged segment.
        """
        stored = location == "target"
        command = self._command_in_progress(c.FindStoredChanges if stored else c.FindChanges)
        continuation = Continuation(
            after=command.after,
            last=int(last),
            end=int(end or last),
            stored=stored,
            damage=f"{SEGMENT} is damaged" if stored and end else "",
        )
        self.feed(
            e.ChangesFound(cluster_id="c1", found=continuation), f"{location} {last} {end}".strip()
        )

    def do_changes_published(self) -> None:
        """`changes-published`: Report that the changes for the survivor have a download URL."""
        command = self._command_in_progress(c.PublishChanges)
        self.feed(
            e.ChangesPublished(after=command.after, last=command.last, url="http://planted-key")
        )

    def do_extended(self, name: str, revision: str) -> None:
        """`extended MEMBER REVISION`: Report that the executor has extended its snapshot."""
        assert self.model is not None
        report = self.model.task_view(f"{name}-1").recovery_report
        assert report.snapshot is not None
        extended = evolve(report.snapshot, revision=int(revision), sha256=f"{name}+log@{revision}")
        report = evolve(report, standing=ExecutorState.HELD, extended=extended)
        event = e.ExecutorSaid(agent_id="a", executor_id=report.task_id, data=encode(report))
        self.feed(event, f"{name} extended to {revision}")

    def do_rebuilt(self, revision: str) -> None:
        """`rebuilt REVISION`: Report that the checked backup reaches this revision with its log."""
        source = self._command_in_progress(c.CheckBackup).source
        point = RestorePoint(
            name=source.name,
            revision=int(revision),
            taken_at=backed_up.READ_AT,
            size=3,
            sha256="backup+log",
            moment=Moment(revision=int(revision)),
        )
        self.feed(e.BackupChecked(source=source, point=point), f"at {revision}")

    def do_segment_damaged(self) -> None:
        """`segment-damaged`: Report that a log segment of the checked backup is damaged."""
        source = self._command_in_progress(c.CheckBackup).source
        self.feed(e.BackupDamaged(source=source, name=SEGMENT, reason="is damaged"), SEGMENT)
