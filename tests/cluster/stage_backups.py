"""The stage's directives for backups: the target and an executor answer."""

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
    """`backups=yes`, and optionally `keep=2`, `drills=SECONDS` and `change_log=SECONDS`; all are
    taken out."""
    keep = Keep.parse(options.pop("keep", "48"))
    drills = float(options.pop("drills", "0"))
    change_log = float(options.pop("change_log", "0"))
    if not options.pop("backups", ""):
        return None
    place = "s3://bucket/etcd"
    return BackupSettings(
        target=place,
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
    """What a Stage is given in addition."""

    model: Model | None
    asked: list[Command]
    now: float

    def feed(self, event: Event, said: str = "", quiet: bool = False) -> None:
        raise NotImplementedError

    def do_catalogue(self, *ages: str) -> None:
        """The target is read: these backups lie there, each so many seconds old; `60@150` has
        revision 150; `passed=60` and `failed=60,120` are the stored results of drills."""
        drills = [
            _drill(backed_up.name_at(float(age)), result, backed_up.READ_AT - float(age))
            for result, _, some in (a.partition("=") for a in ages if "=" in a)
            for age in some.split(",")
        ]
        said, ages = " ".join(ages), tuple(a for a in ages if "=" not in a)
        told = sorted(
            (float(age), int(has or 9)) for age, _, has in (a.partition("@") for a in ages)
        )
        made = (evolve(backed_up.manifest(backed_up.name_at(a), a), revision=r) for a, r in told)
        found = evolve(
            backed_up.catalogue(), backups=tuple(made), drills={one.backup: one for one in drills}
        )
        self.feed(e.CatalogueRead(catalogue=found), said)

    def do_drilled(self, result: str) -> None:
        """The drill in progress has `passed` or `failed`."""
        assert self.model is not None
        name = self.model.under_way(c.DrillBackup).manifest.name
        self.feed(
            e.BackupDrilled(drill=_drill(name, result, self.model.unix_time(self.now))), result
        )

    def do_backup_now(self) -> None:
        """The operator asks for one."""
        self.feed(e.BackupAsked(number=1))

    def do_backup(self, what: str, *words: str) -> None:
        """`backup opened` by the target; `backup moved 2`, `sent`, `failed WHY` by the executor
        (`revision=3` to have less); `counted` by the target."""
        name = backed_up.name_at(0)
        if what == "opened":
            opened = e.UploadPrepared(name=name, taken_at=backed_up.READ_AT, way=backed_up.WAY)
            self.feed(opened)
        elif what == "counted":
            counts = [x for x in self.asked if isinstance(x, c.VerifyBackup)]
            self.feed(e.BackupVerified(manifest=counts[-1].manifest))
        else:
            self._report(what, *words)

    def _report(self, what: str, *words: str) -> None:
        assert self.model is not None
        run = self.model.backups.run
        assert isinstance(run, BackupRun)
        epoch = self.model.record.epoch
        sending = {"sent": Sending.SENT, "failed": Sending.FAILED}.get(what, Sending.UNDER_WAY)
        said = backed_up.report(backed_up.name_at(0), sending, task_id=run.task_id, epoch=epoch)
        if what == "moved":
            said = evolve(said, sent=int(words[0]))
        elif what == "failed":
            said = evolve(said, reason=" ".join(words))
        elif words:
            said = evolve(said, revision=int(words[0].removeprefix("revision=")))
        event = e.ExecutorSaid(agent_id="a", executor_id=run.task_id, data=encode(said))
        self.feed(event, f"{run.member} {what} {' '.join(words)}".rstrip())
