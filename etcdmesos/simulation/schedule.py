"""One schedule: a world from a seed, in two phases; in three where members have volumes.

First everything may break, and the oracles judge whatever happens.  Then all faults end, and within
a bounded time the cluster must be healthy, or wait for what only an operator can give, and say so.
At last it is uninstalled, and nothing may be left.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping

from attrs import define, field, frozen

from etcdmesos.cluster.migration.failures import adoption_retry_blocker
from etcdmesos.cluster.migration.members import uninstall_blocker
from etcdmesos.cluster.queries.members import external_members
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.settings import RunMode
from etcdmesos.cluster.status.why import why
from etcdmesos.simulation.engine.virtual_world import PICKS, break_down
from etcdmesos.simulation.faults import registered
from etcdmesos.simulation.invariants import ImpossibleWorld, Runaway, Violation
from etcdmesos.simulation.judging import not_run
from etcdmesos.simulation.options import Cores, Options
from etcdmesos.simulation.oracles.change_log import unstored
from etcdmesos.simulation.oracles.corruption import unrepaired
from etcdmesos.simulation.oracles.writes import unfinished
from etcdmesos.simulation.world import World

__all__ = ["Outcome", "Report", "healthy", "judged", "run", "settle", "uninstall"]


FIRST_HEALTHY_WITHIN = 60.0
"""How long the first phase waits for a healthy cluster before faults begin anyway."""
SETTLES_WITHIN = 1500.0
"""How long the second phase may take: a bootstrap given up (180 s) and tried again a few times,
with the pauses in between (up to 120 s), and agents that are waited for (600 s)."""
LOOKS_EVERY = 1.0
UNINSTALLED_WITHIN = 600.0
MOMENTS = 8
"""How many the operator fetches at the end."""
AT_REST_FOR = 4.0
"""For so long what is found at rest must stay so."""


@frozen(kw_only=True)
class Outcome:
    """How one schedule went."""

    options: Options
    violation: str = ""
    oracle: str = ""
    """Which oracle found it."""
    simulated_seconds: float
    steps: int
    faults: Mapping[str, int]
    faults_skipped: Mapping[str, int] = field(factory=dict)
    phases: Mapping[str, int]
    checks: Mapping[str, int]
    writes: int
    """Acknowledged."""

    @property
    def oracles_not_run(self) -> list[str]:
        """The names of the oracles that received no fact."""
        return not_run(self.checks)

    @property
    def counts(self) -> bool:
        """Whether it was a schedule worth counting for speed."""
        return (
            self.phases.get("healthy", 0) > 0
            and sum(self.faults.values()) >= 5
            and self.steps >= 100
        )


def run(
    options: Options,
    cores: Cores | None = None,
    write: Callable[[str], object] | None = None,
) -> Outcome:
    """Run the schedule of these options; `write` gets the trace."""
    world = World(options, cores, write)

    def story() -> None:
        world.start()
        _break(world)
        settle(world)
        _move_in(world)
        durable = world.books.durable
        if (
            world.initial_settings.volumes
            and durable is not None
            and durable.framework_id
            and not uninstall_blocker(durable)
        ):
            uninstall(world)

    return judged(world, story)


def judged(world: World, story: Callable[[], None]) -> Outcome:
    """Let a story happen in a world, and say how it went."""
    violation = oracle = ""
    try:
        story()
    except Violation as broken:
        violation, oracle = str(broken), broken.oracle
        world.say("violation", violation)
    except Runaway as error:
        violation, oracle = f"{error}", "it_does_not_spin"
    except ImpossibleWorld as error:
        violation, oracle = f"bug in the simulation itself: {error}", "the_world_is_possible"
    return Outcome(
        options=world.options,
        violation=violation,
        oracle=oracle,
        simulated_seconds=world.clock.now,
        steps=world.steps,
        faults=world.faults_injected,
        faults_skipped=world.faults_skipped,
        phases=world.books.phases,
        checks=world.books.checks,
        writes=world.workload.acknowledged,
    )


def _break(world: World) -> None:
    """Phase one: whatever the options want happens."""
    for kind in (registered()[name] for name in world.options.faults):
        if kind.opens:
            world.inject(kind(pick=world.seed, seconds=world.options.fault_seconds))
    if not world.options.early:
        world.clock.run_while(lambda: not healthy(world), FIRST_HEALTHY_WITHIN)
    break_down(world, world.options, registered())


def healthy(world: World) -> bool:
    """Whether the scheduler says so."""
    model = world.scheduler.model
    return model is not None and model.phase == "healthy"


def settle(world: World, within: float = SETTLES_WITHIN) -> None:
    """Phase two: end all faults and demand a good end `within` seconds.  Raises Violation."""
    world.heal()
    until = world.clock.now + within
    while world.clock.now < until:
        if (model := world.scheduler.model) is not None and adoption_retry_blocker(
            model
        ) is not None:
            world.operator.resume()
        if _at_rest(world):
            world.run(AT_REST_FOR)
            if _at_rest(world):
                break
        world.run(LOOKS_EVERY)
    world.check()
    settled = world.observer.settled()
    if world.trace.on and settled.model is not None:
        world.say("at rest", f"{settled.model.phase}: {why(settled.model, settled.now)}")
    world.see(world.observer.data_at_rest())
    world.see(settled)
    if (log := world.observer.log.at_rest()) is not None:
        world.see(log)
        _fetch_moments(world)


def _fetch_moments(world: World) -> None:
    """Have the oracles judge the end of the change log, and some moments of the past."""
    world.operator.fetch()
    for _ in range(MOMENTS if world.books.acknowledged else 0):
        world.operator.fetch(world.operator.moment(world.observer.log.random.randrange(PICKS)))


def _move_in(world: World) -> None:
    """Have a cluster end whole: those with members outside can't be uninstalled."""
    model = world.scheduler.model
    if model is not None and model.phase == "healthy" and model.record.move is not None:
        assert world.outsiders is not None
        world.outsiders.move_in()
        world.run(LOOKS_EVERY)
        settle(world)


def uninstall(world: World) -> None:
    """Phase three: start schedulers to uninstall the cluster, and demand that nothing is left.
    Raises Violation."""
    world.restart_schedulers(run_mode=RunMode.UNINSTALL)
    until = world.clock.now + UNINSTALLED_WITHIN
    world.clock.run_while(lambda: world.books.durable is not None, until)
    for scheduler in world.schedulers:
        scheduler.supervised = False  # there is nothing left to uninstall
    world.run(AT_REST_FOR)
    world.check()
    world.see(world.observer.uninstalled())


def _at_rest(world: World) -> bool:
    """Whether all is as it should be at the end; if it never is, the oracles say what is not."""
    model = world.scheduler.model
    if model is None:
        return False
    if world.proxy is not None and world.proxy.application.is_waiting():
        return False
    settled = world.observer.settled()
    if unfinished(settled, model) or unrepaired(settled, model):
        return False
    if settled.lost_majority and external_members(model.record):
        return False  # the operator may declare them dead a moment after they have ended
    if settled.leaders != 1 or model.record.closure is not None:
        return False
    if (log := world.observer.log.at_rest()) is not None and unstored(world.books, log):
        return False
    idle = all(
        model.record.member_of_task(task) or _only_keeps_data(model, task) for task in settled.alive
    )
    return (model.store.rebuilding or idle) and not settled.unsaid


def _only_keeps_data(model: Model, task_id: str) -> bool:
    """Whether this is the task of a former member whose data is measured, and backed up."""
    leftover = model.record.leftover_of_task(task_id)
    if leftover is None or leftover.released or not leftover.revision:
        return False
    return model.phase == "healthy" and (model.settings.backups is None or bool(leftover.backup))


# The summary of many schedules: what was simulated, what was visited, what was checked, how fast.
#
# Counts and text only; nothing is run here.


@define
class Report:
    """What came of the schedules so far."""

    schedules: int = 0
    counted: int = 0
    """Those that were healthy once, with at least 5 faults and 100 steps."""
    simulated_seconds: float = 0.0
    steps: int = 0
    writes: int = 0
    faults: Counter[str] = field(factory=Counter)
    phases: Counter[str] = field(factory=Counter)
    checks: Counter[str] = field(factory=Counter)
    violations: list[Outcome] = field(factory=list)
    faults_skipped: Counter[str] = field(factory=Counter)

    def add(self, outcome: Outcome) -> None:
        """Count one more."""
        self.schedules += 1
        self.counted += outcome.counts
        self.simulated_seconds += outcome.simulated_seconds
        self.steps += outcome.steps
        self.writes += outcome.writes
        self.faults.update(outcome.faults)
        self.faults_skipped.update(outcome.faults_skipped)
        self.phases.update(outcome.phases)
        self.checks.update(outcome.checks)
        if outcome.violation:
            self.violations.append(outcome)

    def text(self, seconds: float, *, counters: bool = True) -> str:
        """Return the summary of a run that took `seconds`, with or without the long counters."""
        days = self.simulated_seconds / 86400
        full = f"{self.counted} of them full (reached healthy, at least 5 faults and 100 steps)"
        done = f"{self.steps:,} steps, {self.writes:,} acknowledged writes"
        times = f"{self.simulated_seconds / seconds:,.0f} times real time, in {seconds:.1f} s"
        lines = [
            f"schedules   {self.schedules}, {full}",
            f"simulated   {self.simulated_seconds:,.0f} s ({days:.1f} days), {done}",
            f"rate        {self.schedules / seconds:.1f} schedules/s, {times}",
        ]
        unchecked = not_run(self.checks)
        if counters:
            lines += _table("faults", self.faults) + _table("skipped", self.faults_skipped)
            lines += _table("phases", self.phases) + _table("checks", self.checks)
            lines += [f"not checked {', '.join(unchecked)}"] if unchecked else []
        else:
            lines += [
                f"faults      {self.faults.total():,}",
                f"skipped     {self.faults_skipped.total():,}",
                f"not checked {len(unchecked)} of {len(self.checks)} oracles; -verbose lists them",
            ]
        lines.append(f"violations  {len(self.violations)}")
        return "\n".join(lines)


def _table(title: str, counts: Mapping[str, int]) -> list[str]:
    """The counts in columns, most frequent first."""
    entries = [
        f"{name} {count:,}"
        for name, count in sorted(counts.items(), key=lambda item: (-item[1], item[0]))
        if count
    ]
    lines, line = [], ""
    for entry in entries:
        if line and len(line) + len(entry) > 84:
            lines.append(line)
            line = ""
        line += f"{', ' if line else ''}{entry}"
    lines.append(line or "none")
    return [f"{title if number == 0 else '':<12}{text}" for number, text in enumerate(lines)]
