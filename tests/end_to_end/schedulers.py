"""Scheduler processes on one Mesos: each can be killed, paused and started again."""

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
    destroy_members,
    etcd_mesos_local,
    etcd_process,
    get,
    read_mesos_addresses,
    stats,
    until,
)
from tests.support.free_ports import free_port
from tests.support.real_etcd import VERSIONS, binary, etcdctl
from tests.support.waiting import LIMIT

OLD_VERSION, VERSION = VERSIONS
FAST_PROBES = "-probe-interval-seconds=1"
SLOW_POLL_SECONDS = 0.3
"""The polling interval for a state that lasts.  Each poll costs the scheduler CPU time."""
SESSION_SECONDS = 10.0
"""Seconds after which ZooKeeper lets the next scheduler take over.  A scheduler gives ZooKeeper a
third of that to answer, which a busy machine needs."""
SESSION_FLAG = f"-zk-session-timeout-seconds={SESSION_SECONDS:g}"
REBUILD_ADVICE = "etcd-mesos-ctl rebuild"


@define(eq=False)
class SchedulerProcess:
    """A scheduler process, and a client for its admin API."""

    daemon: Daemon
    admin: str
    token_file: str = ""

    @property
    def access(self) -> tuple[str, ...]:
        """The flags with which etcd-mesos-ctl reaches this scheduler."""
        token = (f"-token-file={self.token_file}",) if self.token_file else ()
        return f"-admin={self.admin}", *token

    def ctl(self, *arguments: str, **options: Any) -> str:
        return ctl(*self.access, *arguments, **options)

    def kill(self) -> None:
        self.daemon.end(signal.SIGKILL)

    def signal(self, number: int) -> None:
        self.daemon.process.send_signal(number)

    def reasons(self) -> list[str]:
        """Return the reason codes that explain the cluster's phase."""
        return [reason["reason"] for reason in self.stats()["reasons"]]

    def findings(self) -> list[str]:
        return [finding["name"] for finding in self.stats()["findings"]]

    def members_with_finding(self, finding: str) -> list[str]:
        """Return the sorted names of the members with `finding`; "" stands for the cluster."""
        return sorted(f["member"] for f in self.stats()["findings"] if f["name"] == finding)

    def stats(self) -> dict[str, Any]:
        """Return /stats.

        Raises OSError if the scheduler does not respond; `until` retries that.
        """
        return stats(self.admin)

    def wait_until_active(self) -> None:
        """Wait until this scheduler has claimed the record, and so accepts commands."""
        until(lambda: (s := self.stats())["role"] == "leader" and s["epoch"], "it has the record")

    def wait_for_rebuild_advice(self) -> None:
        until(lambda: REBUILD_ADVICE in self.stats()["why"], "the status advises a rebuild")

    def uninstall_and_forget(self, *flags: str, name: str = "mycluster") -> None:
        """Remove the cluster and archive its record, after which this scheduler exits."""
        self.wait_until_active()
        self.ctl("uninstall", name, "-wait", *flags)
        self.ctl("forget", name)
        assert self.wait_for_exit() == 0

    def wait_for_exit(self) -> int:
        """Wait for the scheduler to exit by itself, and return its exit status."""
        self.daemon.read_to_the_end()
        return self.daemon.process.wait(LIMIT)


@define(eq=False)
class Stand:
    """A test stand: a running Mesos, and the schedulers that were started on it."""

    folder: Path
    master: str
    control: str
    artifact_port: int = field(factory=free_port)
    schedulers: list[SchedulerProcess] = field(factory=list)

    @property
    def record_file(self) -> Path:
        """The path of the record, unless a scheduler's flags override it."""
        return self.folder / "record" / "etcd-mycluster" / "record.json"

    def record(self) -> dict[str, Any]:
        stored: dict[str, Any] = json.loads(self.record_file.read_text())["record"]
        return stored

    def last_tasks(self) -> list[dict[str, Any]]:
        """Return the record's entry for the latest task of each member."""
        return [member["tasks"][-1] for member in self.record()["members"]]

    def start_scheduler(
        self,
        *flags: str,
        artifact_port: int | None = None,
        prefix: tuple[str, ...] = (),
        executables: Path = BIN,
    ) -> SchedulerProcess:
        """Start another scheduler for the cluster.  `flags` override the defaults."""
        admin_port = self._admin_port()
        flag_values = dict(flag.partition("=")[::2] for flag in flags)
        daemon = Daemon(
            str(executables / "etcd-mesos-scheduler"),
            f"-master={self.master}",
            "-cluster-name=mycluster",
            f"-executor-bin={executables / 'etcd-mesos-executor'}",
            f"-etcd-bin={flag_values.get('-etcd-bin') or binary(VERSION)}",
            f"-admin-port={admin_port}",
            f"-artifact-port={self.artifact_port if artifact_port is None else artifact_port}",
            f"-zk-framework-persist=file://{self.folder}/record",
            FAST_PROBES,
            *flags,
            prefix=prefix,
        )
        # The scheduler listens on the address from which it reaches the master.
        address = f"{self.master.partition(':')[0]}:{admin_port}"
        scheduler = SchedulerProcess(daemon, address, flag_values.get("-admin-token-file", ""))
        self.schedulers.append(scheduler)
        return scheduler

    def _admin_port(self) -> int:
        """Return the last scheduler's port if it has exited, as a supervisor would reuse it.

        After a takeover at another address, planned work waits for almost a minute.
        """
        last = self.schedulers[-1] if self.schedulers else None
        if last is None or last.daemon.process.poll() is None:
            return free_port()
        return int(last.admin.rpartition(":")[2])

    def etcd_pids(self, *names: str) -> dict[str, int]:
        """Return the etcd PIDs of these members, by name."""
        return {name: etcd_process(self.folder, name) for name in names}

    def destroy_member(self, name: str) -> None:
        """Kill the member, and remove its data."""
        destroy_members(self.folder, name)

    def inject(self, action: str, **body: Any) -> None:
        """Break or repair a part of Mesos, through the control API."""
        status, response = control(self.control, action, **body)
        assert status == 200, response

    def framework_ids(self, kind: str = "frameworks") -> list[str]:
        """Return the IDs of the frameworks that the master's /state lists under `kind`."""
        return [f["id"] for f in json.loads(get(self.master, "/state")[1])[kind]]


def member_names(scheduler: SchedulerProcess) -> list[str]:
    return [member["name"] for member in scheduler.stats()["members"]]


def wait_until_healthy(
    scheduler: SchedulerProcess, without: Collection[str] = ()
) -> dict[str, Any]:
    """Wait until the cluster is healthy and has no member in `without`.  Return /stats."""

    def stats_if_healthy() -> dict[str, Any] | None:
        current = scheduler.stats()
        remaining = [member for member in current["members"] if member["name"] in without]
        return current if current["phase"] == "healthy" and not remaining else None

    what = f"healthy without {', '.join(without)}" if without else "healthy"
    return until(stats_if_healthy, what, SLOW_POLL_SECONDS)


def poll_without_pause(condition: Callable[[], bool], what: str) -> None:
    """Wait for a condition that may hold for only a few milliseconds."""
    until(condition, what, pause=0.0)


def catch_replacement_at(
    stand: Stand, lost: str, condition: Callable[[dict[str, Any]], bool]
) -> bool:
    """Poll until `condition(record)` holds.  Return False if `lost` is fully replaced first.

    The condition may hold for only milliseconds, during which this process may not be scheduled.
    """

    def outcome() -> str:
        record = stand.record()
        if condition(record):
            return "caught"
        steps = {member["name"]: member["step"] for member in record["members"]}
        complete = len(steps) == record["target_size"] and set(steps.values()) == {"voter"}
        return "missed" if complete and lost not in steps else ""

    return bool(until(outcome, f"{lost} is being replaced", pause=0.0) == "caught")


def listed_voters(stand: Stand, scheduler: SchedulerProcess) -> list[str]:
    """Return the sorted names of the voters in etcd's member list."""
    endpoints = ",".join(m["clientURL"] for m in scheduler.stats()["members"])
    output = etcdctl(VERSION, endpoints, "member", "list", "-w=json")
    return sorted(m["name"] for m in json.loads(output)["members"] if not m.get("isLearner"))


@contextmanager
def running_stand(folder: Path, *flags: str) -> Iterator[Stand]:
    """Start Mesos with five agents, and yield its `Stand`.  `flags` go to etcd-mesos-local."""
    with etcd_mesos_local(folder, "-mesos-only", "-agents=5", *flags) as mesos:
        with stand_on_master(folder, *read_mesos_addresses(mesos)) as stand:
            yield stand


@contextmanager
def stand_on_master(folder: Path, master: str, control: str = "") -> Iterator[Stand]:
    """Yield a `Stand` for a Mesos that already runs below `folder`.

    Kill its schedulers on exit.
    """
    stand = Stand(folder, master, control)
    try:
        yield stand
    except BaseException:
        diagnosis.print_diagnostics([scheduler.daemon for scheduler in stand.schedulers])
        raise
    finally:
        for scheduler in stand.schedulers:
            if scheduler.daemon.process.poll() is None:
                scheduler.signal(signal.SIGCONT)
                scheduler.kill()
