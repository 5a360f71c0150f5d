"""Story directives for closing a cluster.  They use a real ChangeRecorder and directory."""

import shutil
import tempfile
import weakref
from collections.abc import Callable, Sequence
from pathlib import Path

from attrs import evolve

from etcdmesos.adapters.backups.change_log.following import ChangeRecorder
from etcdmesos.adapters.backups.change_log.log_clock import LogClock
from etcdmesos.adapters.backups.change_log.segments import ChangeLog
from etcdmesos.adapters.backups.targets.directory import DirectoryTarget
from etcdmesos.adapters.restore.checking import point_of
from etcdmesos.backups.changes import Change, Revision, Users
from etcdmesos.backups.manifest import Catalogue, Manifest
from etcdmesos.backups.plan import Request, plan_restore
from etcdmesos.backups.repository import RepositoryView
from etcdmesos.change_log.model import FollowerCommand, StoreSegment
from etcdmesos.cluster.queries.closing_alarm import closing_alarm
from etcdmesos.cluster.requests.close import dry_run_of_close, dry_run_of_reopen
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.codec import decode
from etcdmesos.cluster.state.codec import encode as encode_record
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status.restore import describe_restore
from etcdmesos.errors import EtcdMesosError
from etcdmesos.protocol.orders import Sending, encode
from etcdmesos.statemachine.step import Command, Event
from tests.cluster import backed_up
from tests.cluster.stage_etcd import Etcd


class _FakeWatch:
    """A fake etcd watch that delivers one put for each new revision of the stage's etcd."""

    def __init__(self, stage: ClosingDirectives, after: int, deliver: Callable[..., None]) -> None:
        self._stage = stage
        self._after = after
        self._deliver = deliver

    def poll(self) -> tuple[int, Users]:
        etcd = self._stage.etcd
        if etcd is None or not etcd.up:
            raise EtcdMesosError("connection refused")
        revision = int(etcd.options.get("revision", 1))
        put = (Change(False, b"x"),)
        numbers = range(self._after + 1, revision + 1)
        self._deliver([Revision(number, self._stage.unix_time(), put) for number in numbers])
        self._after = revision
        return revision, Users(int(etcd.options.get("auth-revision", 1)), True)

    def close(self) -> None:
        pass


class ClosingDirectives:
    """A mixin that adds the directives for closing and reopening to Stage."""

    model: Model | None
    issued_commands: list[Command]
    etcd: Etcd | None
    now: float
    lines: list[str]
    muted: bool

    logged = False
    """Whether the change log is recorded, so that the follower's commands need no directive."""
    recorder: ChangeRecorder | None = None
    """The change recorder of the current scheduler process."""
    folder: Path | None = None
    """The temporary folder that serves as the backup target."""
    stored_backups: tuple[Manifest, ...] = ()
    target_state = "up"
    """The argument of the last `target` directive."""

    def feed(self, event: Event, label: str = "", quiet: bool = False) -> None:
        raise NotImplementedError

    def emit(self, line: str) -> None:
        raise NotImplementedError

    def play(self, block: str) -> str:
        raise NotImplementedError

    def unix_time(self) -> float:
        return backed_up.READ_AT + self.now

    def _target(self) -> DirectoryTarget:
        if self.folder is None:
            self.folder = Path(tempfile.mkdtemp(prefix="stage-"))
            weakref.finalize(self, shutil.rmtree, self.folder)
        return DirectoryTarget(self.folder)

    def answer_follower(self, command: FollowerCommand) -> Event:
        """Execute a command of the change log's follower, and return the resulting event."""

        def watch(
            _: Command, after: int, deliver: Callable[[Sequence[Revision]], None], _ttls: object
        ) -> _FakeWatch:
            return _FakeWatch(self, after, deliver)

        clock = LogClock(self.unix_time, self.unix_time)
        self.recorder = self.recorder or ChangeRecorder(watch, self._target, clock)
        if not isinstance(command, StoreSegment) or self.target_state == "up":
            return self.recorder.carry_out(command)
        if self.target_state == "mute":
            self.recorder.carry_out(command)
            return e.CommandUnknown(command=command, reason="the answer was lost")
        return e.CommandFailed(command=command, reason="no space left")

    def do_target(self, state: str) -> None:
        """`target up|down|mute`: Set how the backup target handles segments of the change log.

        With `mute`, it stores them but does not respond.
        """
        self.target_state = state

    def do_listed(self) -> None:
        """`listed`: Deliver the list of the backups that `backed-up` has stored."""
        catalogue = Catalogue(backups=self.stored_backups, read_at=self.unix_time())
        self.feed(e.CatalogueRead(catalogue=catalogue), quiet=True)

    def do_backed_up(self, at_revision: str = "") -> None:
        """`backed-up [REVISION]`: Run the current backup through all its remaining steps."""
        assert self.model is not None
        assert self.etcd is not None
        run = self.model.backups.run
        name = backed_up.name_at(-self.now)
        assert run is not None
        opened = e.UploadPrepared(name=name, taken_at=self.unix_time(), way=backed_up.UPLOAD_TARGET)
        self.feed(opened, quiet=True)
        revision = int(at_revision or self.etcd.options.get("revision", 1))
        epoch = self.model.record.epoch
        sent = backed_up.report(
            name, Sending.SENT, task_id=run.task_id, epoch=epoch, revision=revision
        )
        self.feed(e.ExecutorSaid(agent_id="a", executor_id=run.task_id, data=encode(sent)))
        manifest = next(
            x for x in reversed(self.issued_commands) if isinstance(x, c.VerifyBackup)
        ).manifest
        self.stored_backups = (manifest, *self.stored_backups)
        self.feed(e.BackupVerified(manifest=manifest))
        self.do_listed()

    def do_given_logged(self, setting: str = "") -> None:
        """`given-logged [SETTING=VALUE]`: Silently set up a healthy cluster with a change log.

        It has revision 9 and one backup.  From then on, the change log is stored in a temporary
        folder without further directives.
        """
        lines, self.logged = self.lines, True
        self.play(f"given healthy backups=yes change_log=10 {setting}")
        self.lines = lines
        self._play_silently(
            "etcd etcd-1 etcd-2 etcd-3 revision=9\ntick 3\nlisted\nbacked-up\ntick 2"
        )

    def do_failover(self, *members: str) -> None:
        """`failover [MEMBER ...]`: Silently let a new scheduler take over.

        Mesos reports these members as running, by default etcd-1 to etcd-3.
        """
        running = " ".join(members or ("etcd-1", "etcd-2", "etcd-3"))
        self._play_silently(
            f"start\nrecord stored\nsubscribed fw-1\nrunning {running} reconciled\nstate"
        )
        self.emit("another scheduler has taken over")
        self.do_listed()

    def _play_silently(self, block: str) -> None:
        """Run the directives in `block` without output."""
        lines, self.muted = self.lines, True
        self.play(block)
        self.lines, self.muted = lines, False

    def do_close(self, dry_run: str = "") -> None:
        """`close [dry-run]`: Request that the cluster be closed, or only print the dry run."""
        assert self.model is not None
        if not dry_run:
            self.feed(e.CloseAsked(number=1))
            return
        for line in dry_run_of_close(self.model, self.now)["lines"]:
            self.emit(f"dry run: {line}")

    def do_reopen(self, variant: str = "") -> None:
        """`reopen [force|dry-run]`: Request that the cluster be reopened, or print the dry run."""
        assert self.model is not None
        if variant != "dry-run":
            self.feed(e.ReopenAsked(number=1, force=variant == "force"))
            return
        for line in dry_run_of_reopen(self.model, force=False)["lines"]:
            self.emit(f"dry run: {line}")

    def do_stopped(self, response_lost: str = "") -> None:
        """`stopped [unheard]`: Raise the alarm that stops writes.  "unheard" loses the response."""
        assert self.etcd is not None
        command = next(x for x in reversed(self.issued_commands) if isinstance(x, c.StopWrites))
        self.etcd.apply(command)
        if not response_lost:
            revision = int(self.etcd.options.get("revision", 1))
            self.feed(e.WritesStopped(cluster_id=self.etcd.cluster, revision=revision))

    def do_disarmed_by_hand(self) -> None:
        """`disarmed-by-hand`: Clear the scheduler's alarms, as `etcdctl alarm disarm` does."""
        assert self.etcd is not None
        self.etcd.raised_alarms = frozenset()

    def do_inherited_alarm(self) -> None:
        """`inherited-alarm`: Give etcd another cluster's closing alarm, as a restore would."""
        assert self.etcd is not None
        self.etcd.raised_alarms = frozenset({closing_alarm("c0")})

    def do_other_site(self) -> None:
        """`other-site`: Print what a restore would find, and whether etcd accepts writes."""
        assert self.etcd is not None
        catalogue = Catalogue(backups=self.stored_backups, read_at=self.unix_time())
        plan = plan_restore(RepositoryView(catalogue, ChangeLog(self._target())), Request())
        users = plan.base.users.revision if plan.base.users else "unknown"
        contents = f"revision {plan.log.last_reachable_revision(plan.base.revision)}, users {users}"
        writes = "rejects" if self.etcd.raised_alarms else "takes"
        mark = "closed" if plan.closed else "not closed"
        self.emit(f"the target has {contents}, {mark}; etcd {writes} writes")

    def do_checked_log(self, closed: str = "") -> None:
        """`checked-log [closed]`: Finish the check for -restore-from.  The log may be closed."""
        check = next(x for x in reversed(self.issued_commands) if isinstance(x, c.CheckBackup))
        point = evolve(point_of(backed_up.manifest(backed_up.name_at(0))), closed=bool(closed))
        self.feed(e.BackupChecked(source=check.source, point=point))

    def do_last_restore(self) -> None:
        """`last-restore`: Print the last restore, as a scheduler that reads the record shows it."""
        assert self.model is not None
        self.emit(describe_restore(decode(encode_record(self.model.record)).restores[-1]))
