"""Scheduler processes on one Mesos: each can be killed, paused and started again."""

from __future__ import annotations

import json
import signal
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from attrs import define, field

from tests.end_to_end import diagnosis
from tests.end_to_end.commands import ctl
from tests.end_to_end.stand import (
    BIN,
    Daemon,
    control,
    destroy,
    etcd_process,
    get,
    local,
    mesos_of,
    stats,
    until,
)
from tests.support.free_ports import free_port
from tests.support.real_etcd import VERSIONS, binary, etcdctl
from tests.support.waiting import LIMIT

OLD, VERSION = VERSIONS
PROBES = "-probe-interval-seconds=1"
LASTING = 0.3
"""Seconds between two checks for a state that lasts.  Each costs the scheduler CPU time."""
SESSION = 10.0
"""Seconds after which ZooKeeper lets the next scheduler take over.  A scheduler gives ZooKeeper a
third of that to answer, which a busy machine needs."""
OF_SESSION = f"-zk-session-timeout-seconds={SESSION:g}"


@define(eq=False)
class Scheduler:
    """One scheduler process, and how to ask it."""

    daemon: Daemon
    admin: str
    token_file: str = ""

    @property
    def access(self) -> tuple[str, ...]:
        """The flags with which etcd-mesos-ctl reaches it."""
        token = (f"-token-file={self.token_file}",) if self.token_file else ()
        return f"-admin={self.admin}", *token

    def ctl(self, *words: str, **options: Any) -> str:
        return ctl(*self.access, *words, **options)

    def kill(self) -> None:
        self.daemon.end(signal.SIGKILL)

    def signal(self, number: int) -> None:
        self.daemon.process.send_signal(number)

    def reasons(self) -> list[str]:
        """The codes of what it says of the phase."""
        return [reason["reason"] for reason in self.stats()["reasons"]]

    def findings(self) -> list[str]:
        return [finding["name"] for finding in self.stats()["findings"]]

    def members_with(self, finding: str) -> list[str]:
        """The members that have this finding, sorted; "" stands for the cluster."""
        return sorted(f["member"] for f in self.stats()["findings"] if f["name"] == finding)

    def stats(self) -> dict[str, Any]:
        """Raises OSError while it does not answer, which `until` waits for."""
        return stats(self.admin)

    def ended(self) -> int:
        """Its exit status, once it has ended by itself."""
        self.daemon.read_to_the_end()
        return self.daemon.process.wait(LIMIT)


@define(eq=False)
class Stand:
    """A Mesos, and the schedulers started on it."""

    folder: Path
    master: str
    control: str
    artifact_port: int = field(factory=free_port)
    started: list[Scheduler] = field(factory=list)

    @property
    def file(self) -> Path:
        """Where the record is kept, unless a scheduler is told otherwise."""
        return self.folder / "record" / "etcd-mycluster" / "record.json"

    def record(self) -> dict[str, Any]:
        stored: dict[str, Any] = json.loads(self.file.read_text())["record"]
        return stored

    def last_tasks(self) -> list[dict[str, Any]]:
        """What is on record of the task of each member."""
        return [member["tasks"][-1] for member in self.record()["members"]]

    def scheduler(
        self,
        *flags: str,
        artifact_port: int | None = None,
        prefix: tuple[str, ...] = (),
        executables: Path = BIN,
    ) -> Scheduler:
        """Another scheduler of the cluster; `flags` come last."""
        admin = free_port()
        given = dict(flag.partition("=")[::2] for flag in flags)
        daemon = Daemon(
            str(executables / "etcd-mesos-scheduler"),
            f"-master={self.master}",
            "-cluster-name=mycluster",
            f"-executor-bin={executables / 'etcd-mesos-executor'}",
            f"-etcd-bin={given.get('-etcd-bin') or binary(VERSION)}",
            f"-admin-port={admin}",
            f"-artifact-port={self.artifact_port if artifact_port is None else artifact_port}",
            f"-zk-framework-persist=file://{self.folder}/record",
            PROBES,
            *flags,
            prefix=prefix,
        )
        # It listens where it reaches the master.
        address = f"{self.master.partition(':')[0]}:{admin}"
        made = Scheduler(daemon, address, given.get("-admin-token-file", ""))
        self.started.append(made)
        return made

    def etcds(self, *names: str) -> dict[str, int]:
        """The pids of these members' etcds."""
        return {name: etcd_process(self.folder, name) for name in names}

    def end_member(self, name: str) -> None:
        destroy(self.folder, name)

    def inject(self, action: str, **body: Any) -> None:
        """Break or repair a part of Mesos, through the control API."""
        status, answer = control(self.control, action, **body)
        assert status == 200, answer

    def frameworks(self, kind: str = "frameworks") -> list[str]:
        return [f["id"] for f in json.loads(get(self.master, "/state")[1])[kind]]


def names(scheduler: Scheduler) -> list[str]:
    return [member["name"] for member in scheduler.stats()["members"]]


def healthy(scheduler: Scheduler, without: Collection[str] = ()) -> dict[str, Any]:
    """Its /stats, once the cluster is healthy and these members are gone."""

    def when_healthy() -> dict[str, Any] | None:
        now = scheduler.stats()
        remaining = [member for member in now["members"] if member["name"] in without]
        return now if now["phase"] == "healthy" and not remaining else None

    what = f"healthy without {', '.join(without)}" if without else "healthy"
    return until(when_healthy, what, LASTING)


def seen(condition: Callable[[], bool], what: str) -> None:
    """Waits for something that passes in milliseconds."""
    until(condition, what, pause=0.0)


def caught(stand: Stand, lost: str, moment: Callable[[dict[str, Any]], bool]) -> bool:
    """Whether the record was seen at that moment of the replacement of `lost`, before it was over.

    Such a moment may last milliseconds, in which this process need not get to run.
    """

    def now() -> str:
        record = stand.record()
        if moment(record):
            return "caught"
        steps = {member["name"]: member["step"] for member in record["members"]}
        whole = len(steps) == record["target_size"] and set(steps.values()) == {"voter"}
        return "missed" if whole and lost not in steps else ""

    return bool(until(now, f"{lost} is being replaced", pause=0.0) == "caught")


def listed(stand: Stand, scheduler: Scheduler) -> list[str]:
    """The names that etcd lists as voters, sorted."""
    endpoints = ",".join(m["clientURL"] for m in scheduler.stats()["members"])
    said = etcdctl(VERSION, endpoints, "member", "list", "-w=json")
    return sorted(m["name"] for m in json.loads(said)["members"] if not m.get("isLearner"))


@contextmanager
def stand(folder: Path, *flags: str) -> Iterator[Stand]:
    """`flags` are for etcd-mesos-local, and come last."""
    with local(folder, "-mesos-only", "-agents=5", *flags) as mesos:
        with on(folder, *mesos_of(mesos)) as made:
            yield made


@contextmanager
def on(folder: Path, master: str, control: str = "") -> Iterator[Stand]:
    """On a Mesos that somebody else has started below `folder`."""
    made = Stand(folder, master, control)
    try:
        yield made
    except BaseException:
        diagnosis.tell([scheduler.daemon for scheduler in made.started])
        raise
    finally:
        for scheduler in made.started:
            if scheduler.daemon.process.poll() is None:
                scheduler.signal(signal.SIGCONT)
                scheduler.kill()
