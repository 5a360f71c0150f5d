"""The result of one simulated run, and the summary of many."""

from collections import Counter
from collections.abc import Mapping, Sequence

from attrs import define, field, frozen

from etcdmesos.simulation.accidents import Fault
from etcdmesos.simulation.judging import not_run
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.oracles.promises import SEVERAL_DISASTERS

MIN_WRITES = 10
"""A run with fewer acknowledged writes has tested almost nothing."""


@frozen
class Script:
    """The faults of a run, each with the time of its injection, and the time at which all end."""

    faults: Sequence[tuple[float, Fault]] = ()
    end: float = 0.0


@frozen(kw_only=True)
class Outcome:
    """The result and the statistics of one run."""

    options: Options
    violation: str = ""
    oracle: str = ""
    """The name of the oracle that found the violation."""
    simulated_seconds: float
    steps: int
    faults: Mapping[str, int]
    faults_skipped: Mapping[str, int] = field(factory=dict)
    phases: Mapping[str, int]
    checks: Mapping[str, int]
    writes: int
    """The number of acknowledged writes."""
    writes_to_old_data: int = 0
    """In the record sweep: the writes that a replaced cluster took after the record went back."""
    disasters: int = 0
    missing_writes: Mapping[str, int] = field(factory=dict)
    """The number of acknowledged writes that clients lack at the end, by reason."""
    not_recovered: str = ""
    """Why the run passes although the cluster has not recovered, or ""."""
    script: Script = Script()

    @property
    def tested_nothing(self) -> bool:
        """Whether clients had fewer than ten writes to lose."""
        return self.writes < MIN_WRITES

    @property
    def oracles_not_run(self) -> list[str]:
        """The names of the oracles (invariant checks) that never ran."""
        return not_run(self.checks)

    @property
    def counts(self) -> bool:
        """Whether this counts as a full run: healthy once, with at least 5 faults and 100 steps."""
        return (
            self.phases.get("healthy", 0) > 0
            and sum(self.faults.values()) >= 5
            and self.steps >= 100
        )


@define
class Report:
    """The totals of many runs: their faults, phases, checks and speed."""

    schedules: int = 0
    full_schedules: int = 0
    """The number of runs that reached healthy, with at least 5 faults and 100 steps."""
    simulated_seconds: float = 0.0
    steps: int = 0
    writes: int = 0
    faults: Counter[str] = field(factory=Counter)
    phases: Counter[str] = field(factory=Counter)
    checks: Counter[str] = field(factory=Counter)
    violations: list[Outcome] = field(factory=list)
    faults_skipped: Counter[str] = field(factory=Counter)
    writes_to_old_data: int = 0
    with_several_disasters: int = 0
    missing_writes: Counter[str] = field(factory=Counter)
    seeds: dict[tuple[str, str], list[int]] = field(factory=dict)
    """The seeds of the runs that passed with a flaw, by the summary's title and the reason."""

    def add(self, outcome: Outcome) -> None:
        """Add one run to the totals."""
        self.schedules += 1
        self.full_schedules += outcome.counts  # a bool: whether it counts as a full run
        self.simulated_seconds += outcome.simulated_seconds
        self.steps += outcome.steps
        self.writes += outcome.writes
        self.writes_to_old_data += outcome.writes_to_old_data
        self.faults.update(outcome.faults)
        self.faults_skipped.update(outcome.faults_skipped)
        self.phases.update(outcome.phases)
        self.checks.update(outcome.checks)
        self.with_several_disasters += outcome.disasters > 1
        if outcome.violation:
            self.violations.append(outcome)
            return
        self.missing_writes.update(outcome.missing_writes)
        flaws = [("missing", reason) for reason in outcome.missing_writes]
        flaws += [("not back", outcome.not_recovered)] if outcome.not_recovered else []
        flaws += [("untested", f"under {MIN_WRITES} writes")] if outcome.tested_nothing else []
        for flaw in flaws:
            self.seeds.setdefault(flaw, []).append(outcome.options.seed)

    def text(self, seconds: float, *, counters: bool = True) -> str:
        """Return the summary of all runs, which took `seconds`.  `counters` adds counts by name."""
        days = self.simulated_seconds / 86400
        full = (
            f"{self.full_schedules} of them full (reached healthy, at least 5 faults and 100 steps)"
        )
        work = f"{self.steps:,} steps, {self.writes:,} acknowledged writes"
        speed = f"{self.simulated_seconds / seconds:,.0f} times real time, in {seconds:.1f} s"
        lines = [
            f"schedules   {self.schedules}, {full}",
            f"simulated   {self.simulated_seconds:,.0f} s ({days:.1f} days), {work}",
            f"rate        {self.schedules / seconds:.1f} schedules/s, {speed}",
        ]
        several = self.with_several_disasters
        lines.append(f"disasters   at most one in {self.schedules - several}, more in {several}")
        for (title, reason), seeds in sorted(self.seeds.items()):
            writes = f"{self.missing_writes[reason]:,} writes in " if title == "missing" else ""
            listed = seeds if reason == SEVERAL_DISASTERS else seeds[:1]
            runs = "1 run" if len(seeds) == 1 else f"{len(seeds)} runs"
            lines.append(
                f"{title:<12}{writes}{runs}: {reason} (seed {', '.join(map(str, listed))})"
            )
        if self.writes_to_old_data:
            lines.append(f"old data    took {self.writes_to_old_data:,} writes under an old record")
        unchecked = not_run(self.checks)
        if counters:
            lines += _format_counts("faults", self.faults)
            lines += _format_counts("skipped", self.faults_skipped)
            lines += _format_counts("phases", self.phases)
            lines += _format_counts("checks", self.checks)
            lines += [f"not checked {', '.join(unchecked)}"] if unchecked else []
        else:
            lines += [
                f"faults      {self.faults.total():,}",
                f"skipped     {self.faults_skipped.total():,}",
                f"not checked {len(unchecked)} of {len(self.checks)} oracles; -verbose lists them",
            ]
        lines.append(f"violations  {len(self.violations)}")
        return "\n".join(lines)


def _format_counts(title: str, counts: Mapping[str, int]) -> list[str]:
    """Return the nonzero counts as wrapped lines after `title`, highest first."""
    highest_first = sorted(counts.items(), key=lambda item: (-item[1], item[0]))
    entries = [f"{name} {count:,}" for name, count in highest_first if count]
    lines = []
    line = ""
    for entry in entries:
        if line and len(line) + len(entry) > 84:
            lines.append(line)
            line = ""
        line = f"{line}, {entry}" if line else entry
    lines.append(line or "none")
    first, *rest = lines
    return [title.ljust(12) + first, *(" " * 12 + text for text in rest)]
