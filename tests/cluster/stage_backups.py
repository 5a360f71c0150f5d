"""Script directives for backups.  They simulate the backup target and an executor."""

from __future__ import annotations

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
    if not options.pop("backups", ""):
        return None
    target_url = "s3://bucket/etcd"
    return BackupSettings(
        target=target_url,
        tool="test",
        jitter=0.0,
        keep=keep,
        drill_interval=drills,
        change_log_interval=change_log,
    )


def _drill(backup: str, result: str, at: float) -> Drill:
    failure = "does not restore" if result == "failed" else ""
    if result == "log-differs":
        return Drill(backup=backup, at=at, seconds=2.0, log_failure=result, log_matches=False)
    return Drill(backup=backup, at=at, seconds=2.0, failure=failure)


class BackupDirectives:
    """A mixin that adds the backup directives to Stage."""

    model: Model | None
    asked: list[Command]
    now: float

    def feed(self, event: Event, label: str = "", quiet: bool = False) -> None:
        raise NotImplementedError

    def do_catalogue(self, *ages: str) -> None:
        """Deliver a catalogue with one backup for each age in seconds.

        `60@150` gives a backup revision 150.  `passed=60` and `failed=60,120` add drill results.
        """
        drills = [
            _drill(backed_up.name_at(float(age)), result, backed_up.READ_AT - float(age))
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
        """Finish the current drill with the result `passed` or `failed`."""
        assert self.model is not None
        name = self.model.under_way(c.DrillBackup).manifest.name
        self.feed(
            e.BackupDrilled(drill=_drill(name, result, self.model.unix_time(self.now))), result
        )

    def do_backup_now(self) -> None:
        """Request a backup, as the operator."""
        self.feed(e.BackupAsked(number=1))

    def do_backup(self, what: str, *words: str) -> None:
        """Advance the current backup by one step.

        The target reports `opened` (upload prepared) and `counted` (verified).  The executor
        reports `moved BYTES`, `failed REASON` and `sent`.  `sent revision=3` sets the revision.
        """
        name = backed_up.name_at(0)
        if what == "opened":
            opened = e.UploadPrepared(
                name=name, taken_at=backed_up.READ_AT, way=backed_up.UPLOAD_TARGET
            )
            self.feed(opened)
        elif what == "counted":
            verifications = [x for x in self.asked if isinstance(x, c.VerifyBackup)]
            self.feed(e.BackupVerified(manifest=verifications[-1].manifest))
        else:
            self._report(what, *words)

    def _report(self, what: str, *words: str) -> None:
        assert self.model is not None
        run = self.model.backups.run
        assert isinstance(run, BackupRun)
        epoch = self.model.record.epoch
        sending = {"sent": Sending.SENT, "failed": Sending.FAILED}.get(what, Sending.UNDER_WAY)
        report = backed_up.report(backed_up.name_at(0), sending, task_id=run.task_id, epoch=epoch)
        if what == "moved":
            report = evolve(report, sent=int(words[0]))
        elif what == "failed":
            report = evolve(report, reason=" ".join(words))
        elif words:
            report = evolve(report, revision=int(words[0].removeprefix("revision=")))
        event = e.ExecutorSaid(agent_id="a", executor_id=run.task_id, data=encode(report))
        self.feed(event, f"{run.member} {what} {' '.join(words)}".rstrip())
