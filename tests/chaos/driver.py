"""Breaks a real cluster again and again while clients use it, and holds what they were told against
what etcd promises:

    python -m tests.chaos.driver MINUTES [SEED [EVERY [PAUSE [FAULTS]]]] [--no-flip]

The seed draws the cluster and each fault.  EVERY is the seconds from one fault to the next, and
PAUSE the seconds that a client waits after each answer.  FAULTS replaces the drawn order with names
from faults.py, where `+` joins two that overlap: `power_cut,member_replaced+disk_full`.
With --no-flip the drawn order has no `byte_flipped`, so every report of corruption is a violation.

The last line is the result.  On any violation the exit status is 1, and the logs are kept.
"""

from __future__ import annotations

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
from tests.chaos.checker import early_ends, successions, violations
from tests.chaos.cluster import OLD, Cluster, Kind, Unhealed, cluster
from tests.chaos.evidence import Clients, clients
from tests.chaos.faults import (
    ACCIDENTS,
    FLIP,
    GRAY,
    INTERRUPTIBLE,
    SOLITARY,
    Faults,
    accident_during,
    possible,
)
from tests.support.gray_failures import slow_disk_blocker

EVERY, PAUSE = 20.0, 0.04
OVERLAPPING = 0.5
"""The chance that an accident happens during a fault that allows it."""
FLIP_WITHIN = 5
"""A byte is flipped within so many faults of each round, so that short runs have it, too."""
KEPT = Path(".cache/chaos")
LOGS = ("*.log", "log", "stderr")


@define(eq=False)
class Run:
    """One seed, and what came of it."""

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
    known: int = 0
    """Leases that ended early by a fault of etcd's own."""

    def __str__(self) -> str:
        known = f" ({self.known} leases ended early: etcd-io/etcd#15247)" if self.known else ""
        return (
            f"{self.requests:,} requests, {self.unanswered:,} unanswered, {self.faults} faults, "
            f"{len(self.violations)} violations{known}"
        )

    def torment(self, folder: Path, seconds: float, *, alone: bool) -> None:
        """Run a cluster below `folder` for so long, and judge what its clients were told.  `alone`:
        apart from this machine."""
        kind = Kind.drawn(self.seed)
        print(f"seed {self.seed}: {kind}", flush=True)
        if blocker := slow_disk_blocker():
            print(f"no disk is slow or hangs, because {blocker}", flush=True)
        with (
            cluster(folder, kind, apart=alone) as made,
            clients(made, self.seed, self.pause) as those,
        ):
            evidence: object = None
            try:
                those.check_served()  # every client has its token before the first fault
                self._strike(made, those, seconds)
                made.settle()
                those.check_served()
                those.stop()
                evidence = self._judge(made, those)
            except Unhealed as unhealed:
                self.violations.append(str(unhealed))
            finally:
                self._judge_reports(made)
                if self.violations or evidence is None:
                    self._keep(folder, made, evidence)
            answers = those.answers()
        self.requests = len(answers)
        self.unanswered = len([1 for answer in answers if not answer.revision])

    def _strike(self, made: Cluster, those: Clients, seconds: float) -> None:
        """One fault after the other.  After one that took long, the next ones follow at once,
        until they are on schedule again."""
        began = due = time.monotonic()
        turns = cycle(one.split("+") for one in self.chosen.split(","))
        for names in turns if self.chosen else self._drawn(made):
            if time.monotonic() >= began + seconds:
                return
            self.faults += len(names)
            print(f"{time.monotonic() - began:6.1f} s  ", end="")
            Faults(made, random.Random(f"{self.seed}/{self.faults}")).strike(*names)
            print(flush=True)
            those.check_served()
            due += self.every
            made.wait(due - time.monotonic())

    def _drawn(self, made: Cluster) -> Iterator[list[str]]:
        """Each kind of fault has its turn before any comes again."""
        draw = random.Random(f"{self.seed}/order")
        kinds = possible((*ACCIDENTS, *INTERRUPTIBLE, *SOLITARY, *GRAY), made)
        places = random.Random(f"{self.seed}/flips")
        while True:
            names = draw.sample(kinds, len(kinds))
            if self.flips:
                names.insert(places.randrange(FLIP_WITHIN), FLIP)
            for name in names:
                overlaps = name not in (*SOLITARY, *GRAY, FLIP) and draw.random() < OVERLAPPING
                yield [name, accident_during(name, made, draw)] if overlaps else [name]

    def _judge(self, made: Cluster, those: Clients) -> object:
        """By all that is returned."""
        print(f"compactions: {those.compacting.compactions}")
        those.leases_end()
        hashes = those.hashes()
        if len(set(hashes.values())) > 1:
            self.violations.append(f"members have different data: {hashes}")
        histories, answers, watches = those.histories(), those.answers(), those.watches()
        leases, truth = those.leases(), made.witness.truth
        for succession in successions(histories, answers):
            print(succession)
        self.violations += [*made.violations, *violations(histories, answers, watches, truth)]
        early = list(early_ends(histories, answers, leases))
        if made.kind.version == OLD:
            # Until 3.4.31 a leader of the past ends leases that others keep alive.
            self.known = len(early)
        else:
            self.violations += early
        return histories, answers, watches, leases, truth

    def _judge_reports(self, made: Cluster) -> None:
        """Check the schedulers' reports of corruption, their backups, and their internal errors."""
        found = made.corruption
        log = [line for one in made.here.started for line in one.daemon.drain()]
        self.violations += found.violations(log, made.witness.backups)
        if errors := [line for line in log if "the core failed" in line]:
            self.violations.append(f"{len(errors)} steps raised an error, the first: {errors[0]}")
        print(f"comparisons seen: {len(found.comparisons)}, bytes flipped: {len(found.flipped)}")

    def _keep(self, folder: Path, made: Cluster, evidence: object) -> None:
        """All logs, and what the checker was given."""
        kept = KEPT / f"seed-{self.seed}"
        shutil.rmtree(kept, ignore_errors=True)
        for log in (path for pattern in LOGS for path in folder.rglob(pattern)):
            if log.is_file():
                copy = kept / log.relative_to(folder)
                copy.parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(log, copy)
        for number, one in enumerate(made.here.started, 1):
            (kept / f"scheduler-{number}.log").write_text("\n".join(one.daemon.drain()))
        (kept / "evidence.pickle").write_bytes(pickle.dumps(evidence))
        print(f"\nlogs are in {kept}", flush=True)


def main(
    minutes: str, seed: str, every: str, pause: str, faults: str, *, alone: bool, flips: bool
) -> None:
    """Exits."""
    run = Run(seed, float(every), float(pause), faults, flips)
    with (
        tempfile.TemporaryDirectory(prefix="etcd-mesos-chaos-") as folder,
        apart.disk(folder) if alone else nullcontext(),
    ):
        run.torment(Path(folder), 60 * float(minutes), alone=alone)
    for line in run.violations:
        print(line)
    print(run)
    sys.exit(bool(run.violations))


if __name__ == "__main__":
    ALONE, NO_FLIP = "--alone", "--no-flip"
    given = [word for word in sys.argv[1:] if word not in (ALONE, NO_FLIP)]
    flipping = NO_FLIP not in sys.argv
    defaults = ("10", str(random.randrange(10**6)), str(EVERY), str(PAUSE), "")
    words = (*given, *defaults[len(given) :])
    # Or what this one started would go on without it.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if ALONE in sys.argv:
        apart.run(lambda: main(*words, alone=True, flips=flipping))
    if why := apart.why_not():
        print(f"no network is cut and no disk is full, for want of namespaces: {why}", flush=True)
        main(*words, alone=False, flips=flipping)
    flags = (ALONE,) if flipping else (ALONE, NO_FLIP)
    apart.become(sys.executable, "-m", "tests.chaos.driver", *words, *flags)
