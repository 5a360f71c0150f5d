"""Story directives for backups.  They simulate the backup target and an executor."""

from attrs import evolve

from etcdmesos.backups.drill import Drill
from etcdmesos.backups.retention import Keep
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.backups import BackupRun
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.settings import BackupSettings
from etcdmesos.protocol.orders import Sending, encode
from etcdmesos.statemachine.step import Command, Event
from tests.cluster import backed_up


def backup_settings(options: dict[str, str]) -> BackupSettings | None:
    """Pop the backup options from `options`, and return their settings if `backups=yes` is set.

    The other options are `keep=2`, `drills=SECONDS` and `change_log=SECONDS`.
    """
    keep = Keep.parse(options.pop("keep", "48"))
    drills = float(options.pop("drills", "0"))
    change_log = float(options.pop("change_log", "0"))
    if not (target := options.pop("backups", "")):
        return None
    return BackupSettings(
        target="s3://bucket/etcd" if target == "yes" else target,
        tool="test",
        jitter=0.0,
        keep=keep,
        drill_interval=drills,
        change_log_interval=change_log,
    )


def _drill_result(backup: str, result: str, at: float) -> Drill:
    """Return a drill of `backup` whose `result` is "passed", "failed" or "log-differs"."""
    failure = "does not restore" if result == "failed" else ""
    if result == "log-differs":
        return Drill(backup=backup, at=at, seconds=2.0, log_failure=result, log_matches=False)
    return Drill(backup=backup, at=at, seconds=2.0, failure=failure)


class BackupDirectives:
    """A mixin that adds the backup directives to Stage."""

    model: Model | None
    issued_commands: list[Command]
    now: float

    def feed(self, event: Event, label: str = "", quiet: bool = False) -> None:
        raise NotImplementedError

    def do_catalogue(self, *ages: str) -> None:
        """`catalogue [BACKUP ...]`: Deliver the list of backups at the target.

        Ages count back from the start of the story, in seconds.

        - `AGE`: A backup of this age, with revision 9.
        - `AGE@REVISION`: A backup with this revision.
        - `passed=AGE,AGE`: These backups have passed a drill.
        - `failed=AGE,AGE`: These backups have failed a drill.
        """
        drills = [
            _drill_result(backed_up.name_at(float(age)), result, backed_up.READ_AT - float(age))
            for result, _, drilled_ages in (a.partition("=") for a in ages if "=" in a)
            for age in drilled_ages.split(",")
        ]
        label = " ".join(ages)
        ages = tuple(a for a in ages if "=" not in a)
        ages_and_revisions = sorted(
            (float(age), int(revision or 9))
            for age, _, revision in (a.partition("@") for a in ages)
        )
        manifests = (
            evolve(backed_up.manifest(backed_up.name_at(a), a), revision=r)
            for a, r in ages_and_revisions
        )
        catalogue = evolve(
            backed_up.catalogue(),
            backups=tuple(manifests),
            drills={drill.backup: drill for drill in drills},
        )
        self.feed(e.CatalogueRead(catalogue=catalogue), label)

    def do_drilled(self, result: str) -> None:
        """`drilled passed|failed|log-differs`: Finish the current restore drill.

        With `log-differs`, the backup with its change log does not have the members' hash.
        """
        assert self.model is not None
        name = self.model.under_way(c.DrillBackup).manifest.name
        self.feed(
            e.BackupDrilled(drill=_drill_result(name, result, self.model.unix_time(self.now))),
            result,
        )

    def do_backup_now(self) -> None:
        """`backup-now`: Request a backup."""
        self.feed(e.BackupAsked(number=1))

    def do_backup(self, step: str, *arguments: str) -> None:
        """`backup STEP`: Advance the current backup by one step.

        - `opened`: The target has prepared the upload.
        - `moved BYTES`: The executor has uploaded this much.
        - `sent [revision=N]`: The executor has finished the upload.  The default revision is 9.
        - `failed REASON`: The executor reports a failure.
        - `counted`: The upload is verified.
        """
        name = backed_up.name_at(0)
        if step == "opened":
            opened = e.UploadPrepared(
                name=name, taken_at=backed_up.READ_AT, way=backed_up.UPLOAD_TARGET
            )
            self.feed(opened)
        elif step == "counted":
            verifications = [x for x in self.issued_commands if isinstance(x, c.VerifyBackup)]
            self.feed(e.BackupVerified(manifest=verifications[-1].manifest))
        else:
            self._send_executor_report(step, *arguments)

    def _send_executor_report(self, step: str, *arguments: str) -> None:
        assert self.model is not None
        run = self.model.backups.run
        assert isinstance(run, BackupRun)
        epoch = self.model.record.epoch
        sending = {"sent": Sending.SENT, "failed": Sending.FAILED}.get(step, Sending.UNDER_WAY)
        report = backed_up.report(backed_up.name_at(0), sending, task_id=run.task_id, epoch=epoch)
        if step == "moved":
            report = evolve(report, sent=int(arguments[0]))
        elif step == "failed":
            report = evolve(report, reason=" ".join(arguments))
        elif arguments:
            report = evolve(report, revision=int(arguments[0].removeprefix("revision=")))
        event = e.ExecutorSaid(agent_id="a", executor_id=run.task_id, data=encode(report))
        self.feed(event, f"{run.member} {step} {' '.join(arguments)}".rstrip())
