"""Injects faults into a real cluster while clients use it, and checks etcd's guarantees.

    python -m tests.chaos.driver MINUTES [SEED [EVERY [PAUSE [FAULTS]]]] [--no-flip]

The seed draws the cluster and each fault.  EVERY is the seconds from one fault to the next, and
PAUSE the seconds that a client waits after each answer.  FAULTS replaces the drawn order with names
from faults.py, where `+` joins two that overlap: `power_cut,member_replaced+disk_full`.
With --no-flip the drawn order has no `byte_flipped`, so every report of corruption is a violation.

The last line is the result.  On any violation the exit status is 1, and the logs are kept.
"""

import pickle
import random
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import nullcontext
from itertools import cycle
from pathlib import Path

from attrs import define, field

from tests.chaos import apart
from tests.chaos.checker import (
    History,
    early_lease_expiries,
    leases_lost_without_fault,
    successions,
    violations,
)
from tests.chaos.clients import LeaseHolder
from tests.chaos.cluster import OLD, ChaosCluster, ClusterKind, NotRecovered, chaos_cluster
from tests.chaos.evidence import Clients, running_clients
from tests.chaos.faults import (
    ACCIDENTS,
    FLIP,
    GRAY,
    INTERRUPTIBLE,
    PLANNED,
    SOLITARY,
    STALLS,
    Faults,
    accident_during,
    possible_faults,
)
from tests.chaos.order import order_violations
from tests.support.gray_failures import slow_disk_blocker
from tests.support.mesos_aborts import aborts_below

EVERY, PAUSE = 20.0, 0.04
OVERLAP_CHANCE = 0.5
"""The chance that an accident happens during a fault that allows it."""
STALL_CHANCE = 0.3
"""The chance that a fault is followed by short stalls."""
FLIP_WITHIN = 5
"""A byte is flipped within this many faults of each round, so that short runs have it, too."""
LOG_FOLDER = Path(".cache/chaos")
LOG_PATTERNS = ("*.log", "log", "stderr")


@define(eq=False)
class Run:
    """The settings and the results of one chaos run."""

    seed: str
    every: float
    pause: float
    chosen: str
    """The argument FAULTS."""
    flips: bool
    faults: int = 0
    requests: int = 0
    unanswered: int = 0
    violations: list[str] = field(factory=list)
    known_early_expiries: int = 0
    """The number of leases that expired early because of a known etcd bug."""
    planned_periods: list[tuple[float, float]] = field(factory=list)
    """The periods that began with a healthy cluster, and had only planned operations."""
    _planned_since: float | None = None

    def __str__(self) -> str:
        known = (
            f" ({self.known_early_expiries} leases ended early: etcd-io/etcd#15247)"
            if self.known_early_expiries
            else ""
        )
        return (
            f"{self.requests:,} requests, {self.unanswered:,} unanswered, {self.faults} faults, "
            f"{len(self.violations)} violations{known}"
        )

    def execute(self, folder: Path, seconds: float, *, isolated: bool) -> None:
        """Run a cluster in `folder`, inject faults for `seconds`, and collect the violations.

        `isolated` means that this process runs in its own namespaces.
        """
        kind = ClusterKind.draw(self.seed)
        print(f"seed {self.seed}: {kind}", flush=True)
        if blocker := slow_disk_blocker():
            print(f"no disk is slow or hangs, because {blocker}", flush=True)
        with (
            chaos_cluster(folder, kind, apart=isolated) as cluster,
            running_clients(cluster, self.seed, self.pause) as workload,
        ):
            evidence: object = None
            try:
                workload.wait_until_served()  # every client has its token before the first fault
                self._inject_faults(cluster, workload, seconds)
                cluster.settle()
                workload.wait_until_served()
                self._end_planned_period()
                workload.stop()
                evidence = self._check_histories(cluster, workload)
            except NotRecovered as error:
                self.violations.append(str(error))
            finally:
                self.violations += aborts_below(folder / "run")
                self._check_reports(cluster)
                if self.violations or evidence is None:
                    self._save_logs(folder, cluster, evidence)
            answers = workload.answers()
        self.requests = len(answers)
        self.unanswered = len([1 for answer in answers if not answer.revision])

    def _inject_faults(self, cluster: ChaosCluster, workload: Clients, seconds: float) -> None:
        """Inject a fault at each interval, for `seconds`.

        After a long fault, the next ones follow at once, until they are on schedule again.
        """
        began = due = time.monotonic()
        turns = cycle(turn.split("+") for turn in self.chosen.split(","))
        for names in turns if self.chosen else self._draw_faults(cluster):
            if time.monotonic() >= began + seconds:
                return
            self.faults += len(names)
            if not set(names) <= set(PLANNED):
                self._end_planned_period()
            elif self._planned_since is None:
                cluster.settle()
                self._planned_since = time.monotonic()
            print(f"{time.monotonic() - began:6.1f} s  ", end="")
            Faults(cluster, random.Random(f"{self.seed}/{self.faults}")).inject(*names)
            print(flush=True)
            workload.wait_until_served()
            due += self.every
            cluster.wait(due - time.monotonic())

    def _end_planned_period(self) -> None:
        if self._planned_since is not None:
            self.planned_periods.append((self._planned_since, time.monotonic()))
        self._planned_since = None

    def _draw_faults(self, cluster: ChaosCluster) -> Iterator[list[str]]:
        """Yield the fault names of each turn.  Every kind has its turn before any repeats."""
        draw = random.Random(f"{self.seed}/order")
        kinds = possible_faults((*ACCIDENTS, *INTERRUPTIBLE, *SOLITARY, *GRAY), cluster)
        flip_draw = random.Random(f"{self.seed}/flips")
        stalls, stall_draw = possible_faults(STALLS, cluster), random.Random(f"{self.seed}/stalls")
        while True:
            names = draw.sample(kinds, len(kinds))
            if self.flips:
                names.insert(flip_draw.randrange(FLIP_WITHIN), FLIP)
            for name in names:
                overlaps = name not in (*SOLITARY, *GRAY, FLIP) and draw.random() < OVERLAP_CHANCE
                yield [name, accident_during(name, cluster, draw)] if overlaps else [name]
                if stall_draw.random() < STALL_CHANCE:
                    yield [stall_draw.choice(stalls)]

    def _check_histories(self, cluster: ChaosCluster, workload: Clients) -> object:
        """Check the members' data and the clients' responses, and return the checker's input."""
        print(f"compactions: {workload.compactor.compactions}")
        workload.wait_for_lease_expiry()
        hashes = workload.hashes()
        if len(set(hashes.values())) > 1:
            self.violations.append(f"members have different data: {hashes}")
        histories, answers, watches = workload.histories(), workload.answers(), workload.watches()
        leases, fault_log = workload.leases(), cluster.witness.fault_log
        for succession in successions(histories, answers):
            print(succession)
        self.violations += [
            *cluster.violations,
            *violations(histories, answers, watches, fault_log),
        ]
        self._check_order(workload, histories)
        held = workload.leases(LeaseHolder)
        print(f"held leases: {len(held)}")
        self.violations += leases_lost_without_fault(held, self.planned_periods)
        early = list(early_lease_expiries(histories, answers, leases))
        if cluster.kind.version == OLD:
            # Until 3.4.31, a former leader can revoke leases that clients still renew.
            self.known_early_expiries = len(early)
        else:
            self.violations += early
        return histories, answers, watches, leases, fault_log

    def _check_order(self, workload: Clients, histories: list[History]) -> None:
        """Check that no write that failed early undid a later one, or released a lock again."""
        proxied, direct = (workload.late_writes(route, histories) for route in ("proxy", "direct"))
        print(f"late writes: {len(proxied)} through the proxy, {len(direct)} directly")
        self.violations += order_violations(proxied, direct)
        print(f"locks taken: {sum(client.acquisitions for client in workload.lock_clients())}")
        self.violations += (
            line for client in workload.lock_clients() for line in client.violations
        )

    def _check_reports(self, cluster: ChaosCluster) -> None:
        """Check the schedulers' reports of corruption, their backups, and their internal errors."""
        corruption = cluster.corruption
        log = [line for scheduler in cluster.stand.schedulers for line in scheduler.daemon.drain()]
        self.violations += corruption.violations(log, cluster.witness.backups)
        if errors := [line for line in log if "the core failed" in line]:
            self.violations.append(f"{len(errors)} steps raised an error, the first: {errors[0]}")
        print(
            f"comparisons seen: {len(corruption.comparisons)}, "
            f"bytes flipped: {len(corruption.flipped)}"
        )

    def _save_logs(self, folder: Path, cluster: ChaosCluster, evidence: object) -> None:
        """Save all logs and the checker's input below `LOG_FOLDER`."""
        destination = LOG_FOLDER / f"seed-{self.seed}"
        shutil.rmtree(destination, ignore_errors=True)
        for log in (path for pattern in LOG_PATTERNS for path in folder.rglob(pattern)):
            if log.is_file():
                copy = destination / log.relative_to(folder)
                copy.parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(log, copy)
        for number, scheduler in enumerate(cluster.stand.schedulers, 1):
            (destination / f"scheduler-{number}.log").write_text(
                "\n".join(scheduler.daemon.drain())
            )
        (destination / "evidence.pickle").write_bytes(pickle.dumps(evidence))
        print(f"\nlogs are in {destination}", flush=True)


def main(
    minutes: str, seed: str, every: str, pause: str, faults: str, *, isolated: bool, flips: bool
) -> None:
    """Do one run, print its result, and exit with status 1 if there were violations."""
    run = Run(seed, float(every), float(pause), faults, flips)
    with (
        tempfile.TemporaryDirectory(prefix="etcd-mesos-chaos-") as folder,
        apart.disk(folder) if isolated else nullcontext(),
    ):
        run.execute(Path(folder), 60 * float(minutes), isolated=isolated)
    for line in run.violations:
        print(line)
    print(run)
    sys.exit(bool(run.violations))


if __name__ == "__main__":
    ALONE, NO_FLIP = "--alone", "--no-flip"
    positional = [argument for argument in sys.argv[1:] if argument not in (ALONE, NO_FLIP)]
    flipping = NO_FLIP not in sys.argv
    defaults = ("10", str(random.randrange(10**6)), str(EVERY), str(PAUSE), "")
    arguments = (*positional, *defaults[len(positional) :])
    # Clean up on SIGTERM too, or the child processes would keep running.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if ALONE in sys.argv:
        apart.run(lambda: main(*arguments, isolated=True, flips=flipping))
    if blocker := apart.namespaces_blocker():
        print(
            f"no network is cut and no disk is full, because there are no namespaces: {blocker}",
            flush=True,
        )
        main(*arguments, isolated=False, flips=flipping)
    flags = (ALONE,) if flipping else (ALONE, NO_FLIP)
    apart.exec_in_namespaces(sys.executable, "-m", "tests.chaos.driver", *arguments, *flags)
