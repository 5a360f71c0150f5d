"""Story directives for restores.  They simulate the backup reader and an executor."""

from attrs import evolve

from etcdmesos.backups.source import Source
from etcdmesos.cluster.requests.restore import dry_run_of_restore
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.restore import RestorePoint
from etcdmesos.cluster.state.settings import RestoreSettings
from etcdmesos.protocol.orders import ExecutorState, Preparation, Report, SavedSnapshot, encode
from etcdmesos.statemachine.step import Command, Event
from tests.cluster import backed_up, make
from tests.cluster.stage_etcd import Etcd

TARGET = "s3://bucket/etcd"


def restore_settings(options: dict[str, str]) -> RestoreSettings:
    """Pop `restore-from=latest`, `restore-policy=auto` and `older=yes`, and return the settings."""
    text = options.pop("restore-from", "")
    return RestoreSettings(
        source=Source.parse(text, TARGET, "c") if text else None,
        automatic=options.pop("restore-policy", "") == "auto",
        older=bool(options.pop("older", "")),
    )


class RestoreDirectives:
    """A mixin that adds the restore directives to Stage."""

    model: Model | None
    issued_commands: list[Command]
    etcd: Etcd | None
    now: float

    def feed(self, event: Event, label: str = "", quiet: bool = False) -> None:
        raise NotImplementedError

    def emit(self, line: str) -> None:
        raise NotImplementedError

    def _last_check(self) -> c.CheckBackup:
        """Return the most recent CheckBackup command."""
        return next(x for x in reversed(self.issued_commands) if isinstance(x, c.CheckBackup))

    def do_restore(self, source: str = "latest", older: str = "") -> None:
        """`restore [SOURCE [older]]`: Request a restore, by default from `latest`.

        `older` allows an older backup if the newest one is damaged.
        """
        self.feed(e.RestoreAsked(number=1, source=source, older=bool(older)), source)

    def do_set_back(self, source: str = "latest", older: str = "") -> None:
        """`set-back [SOURCE [older]]`: Request a rollback of the running cluster.

        A number as SOURCE is a backup's age.  `older` is as in `restore`.
        """
        name = backed_up.name_at(float(source)) if source.isdecimal() else source
        request = e.RestoreAsked(number=1, source=name, older=bool(older), over_living=True)
        self.feed(request, f"{source}, over the living")

    def do_restore_dry_run(self, source: str = "latest", rollback: str = "") -> None:
        """`restore-dry-run [SOURCE [yes]]`: Print the dry run of a restore.

        With "yes", it is that of a rollback.
        """
        assert self.model is not None
        options = {"over_living": bool(rollback), "now": self.now}
        for line in dry_run_of_restore(self.model, source, **options)["lines"]:
            self.emit(f"dry run: {line}")

    def do_checked(self, age: str = "0", revision: str = "9") -> None:
        """`checked [AGE [REVISION]]`: Report that the backup of this age in seconds is intact."""
        name, taken_at = backed_up.name_at(float(age)), backed_up.READ_AT - float(age)
        point = RestorePoint(
            name=name, revision=int(revision), taken_at=taken_at, size=3, sha256="ab"
        )
        source = self._last_check().source
        point = evolve(point, etcd_version="3.5.30", without_leased=source.without_leased)
        self.feed(e.BackupChecked(source=source, point=point), name)

    def do_damaged(self, age: str = "0") -> None:
        """`damaged [AGE]`: Report that the backup of this age in seconds is damaged."""
        name = backed_up.name_at(float(age))
        reason = "is damaged: it does not end in its own hash"
        event = e.BackupDamaged(source=self._last_check().source, name=name, reason=reason)
        self.feed(event, name)

    def do_lent(self, sha256: str = "") -> None:
        """`lent [SHA256]`: Report that the snapshot has a download URL.

        SHA256 changes its hash, which can happen when the source is a data directory.
        """
        command = next(
            x for x in reversed(self.issued_commands) if isinstance(x, c.PublishSnapshot)
        )
        point = evolve(command.point, sha256=sha256) if sha256 else command.point
        self.feed(e.SnapshotPublished(point=point, url="http://planted-key"))

    def do_fetched(self, name: str, epoch: str = "") -> None:
        """`fetched MEMBER [epoch=N]`: Report that the executor has downloaded the snapshot."""
        assert self.model is not None
        record = self.model.record
        attempt = record.reseed or record.restore
        assert attempt is not None
        point = attempt.restore_point if record.reseed else attempt.point
        task = f"{name}-1"
        snapshot = SavedSnapshot(
            sha256=point.sha256, size=3, revision=point.revision, applied_index=0, path="p"
        )
        report = Report(
            task_id=task,
            epoch=int(epoch.removeprefix("epoch=") or record.epoch),
            generation=attempt.generation,
            standing=ExecutorState.HELD,
            snapshot=snapshot,
        )
        event = e.ExecutorSaid(agent_id="a", executor_id=task, data=encode(report))
        self.feed(event, f"{name} fetched")

    def do_prepared(self, outcome: str = "", name: str = "") -> None:
        """`prepared [failed]`: Publish a rollback's backup, and report how its preparation ended.

        `prepared held MEMBER`: Report in the reseed that the member is held, and has that backup.
        """
        if outcome != "held":
            self.do_lent()
            name = self.model.rollback.preparing.member
        reseed, request = self.model.record.reseed, self.model.rollback
        point = reseed.restore_point if reseed else request.point
        snapshot = SavedSnapshot(
            sha256=point.sha256, size=3, revision=point.revision, applied_index=0, path="p"
        )
        order_id = "" if reseed else request.preparing.order.id
        result = Preparation(id=order_id, failure="no space") if outcome == "failed" else None
        report = Report(
            task_id=f"{name}-1",
            epoch=self.model.record.epoch,
            preparation=result or Preparation(id=order_id, snapshot=snapshot),
        )
        if reseed:
            report = evolve(report, generation=reseed.generation, standing=ExecutorState.HELD)
        event = e.ExecutorSaid(agent_id="a", executor_id=report.task_id, data=encode(report))
        self.feed(event, f"{name} prepared {outcome}".strip())

    def do_restored(self, name: str) -> None:
        """`restored MEMBER`: Replace the fake etcd with a new cluster that has only this member."""
        assert self.model is not None
        member = self.model.record.member(name)
        assert member is not None
        entry = evolve(make.listed(member), id=f"seed-{name}")
        self.etcd = Etcd(up=(name,), cluster="c2", seed=name, members=(entry,))
