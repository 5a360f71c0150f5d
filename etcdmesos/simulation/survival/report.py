"""Runs each failure with several seeds, and keeps the worst of each figure."""

from collections.abc import Sequence

from attrs import evolve, frozen

from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.errors import BadUsage
from etcdmesos.simulation.engine.workers import parallel_map
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.survival.advice import Advice, Run, find_advice, severity
from etcdmesos.simulation.survival.conditions import conditions
from etcdmesos.simulation.survival.experiment import Effects, measure
from etcdmesos.simulation.survival.failures import FAILURES

AGENTS, ZONES, SEEDS = 6, 3, 3
"""The default numbers of agents, zones and random seeds."""
MAX_COUNT = 100
"""The upper limit for the numbers of agents, zones, seeds and jobs."""
_NEVER = 1e9


@frozen(kw_only=True)
class Row(Effects):
    """The worst effects of one failure."""

    description: str
    worst_seed: int
    advice: Advice | None
    """None if the result is good, or if no known change improves it."""
    conditions: tuple[str, ...] = ()
    """What must be true for the result to be no worse."""


def survival_report(
    config: SchedulerConfig,
    *,
    agents: int = AGENTS,
    zones: int = ZONES,
    failures: Sequence[str] = tuple(FAILURES),
    seeds: int = SEEDS,
    advise: bool = True,
    jobs: int = 1,
) -> dict[str, Row]:
    """Simulate a cluster with `config`, and return a row for each failure by its name.

    This opens no file and no connection.  Raises BadUsage, such as DoesNotStart.
    """
    _check_count("seeds", seeds)
    _check_count("jobs", jobs)
    if isinstance(failures, str) or not set(failures) <= set(FAILURES):
        raise BadUsage(f"failures must be a list of names from: {', '.join(FAILURES)}")
    worlds = [evolve(world_for(config, agents, zones), seed=seed) for seed in range(seeds)]
    with parallel_map(jobs) as run_all:
        # With several jobs, `run_all` returns at once, so all runs are queued first.
        queued = {name: run_all(measure, worlds, [name] * seeds) for name in failures}
        results = {name: list(pending) for name, pending in queued.items()}
        worst = [_worst_run(name, worlds, runs) for name, runs in results.items()]
        advice = find_advice(worst, run_all) if advise else {}
    return {run.failure: _row(run, results[run.failure], advice.get(run.failure)) for run in worst}


def world_for(config: SchedulerConfig, agents: int, zones: int) -> Options:
    """Return the report's world, in which only its own clients write.  Raises BadUsage."""
    _check_count("agents", agents)
    _check_count("zones", zones)
    return Options(
        config=config, agents=agents, zones=zones, keeps_sandboxes=True, write_pause=_NEVER
    )


def _check_count(name: str, count: int) -> None:
    if not 1 <= count <= MAX_COUNT:
        raise BadUsage(f"-{name}={count}: must be 1 to {MAX_COUNT}")


def _worst_run(failure: str, worlds: Sequence[Options], results: Sequence[Effects]) -> Run:
    return max(
        (Run(failure, world, effects) for world, effects in zip(worlds, results, strict=True)),
        key=lambda run: (
            severity(run.effects),
            run.effects.lost_writes,
            run.effects.seconds_until_members_back,
        ),
    )


def _row(worst: Run, runs: Sequence[Effects], advice: Advice | None) -> Row:
    """Combine a failure's runs into one row, with the worst value of each figure."""
    actions = (action for run in runs for action in run.operator_actions)
    return Row(
        description=FAILURES[worst.failure].describe(worst.options.scheduler_config()),
        seconds_without_writes=max(run.seconds_without_writes for run in runs),
        seconds_until_members_back=max(run.seconds_until_members_back for run in runs),
        lost_writes=max(run.lost_writes for run in runs),
        max_seconds_of_lost_writes=max(run.max_seconds_of_lost_writes for run in runs),
        all_data_lost=any(run.all_data_lost for run in runs),
        two_clusters=any(run.two_clusters for run in runs),
        operator_actions=tuple(dict.fromkeys(actions)),
        worst_seed=worst.options.seed,
        conditions=tuple(conditions(worst.options, worst.failure, worst.effects)),
        advice=advice,
    )
