"""etcd-mesos-sim: runs random or systematic faults, and checks every invariant.

Given a scheduler's configuration, it prints the report of `sim_report` instead.
"""

import gc
import itertools
import os
import sys
import time
from collections.abc import Iterator, Sequence
from typing import Any

from attrs import evolve

from etcdmesos.cluster.state.cluster_config import MAX_CLUSTER_SIZE
from etcdmesos.errors import BadUsage
from etcdmesos.flags import Flag, boolean, group, minutes, text, whole_number
from etcdmesos.simulation import schedule, sweep
from etcdmesos.simulation.engine.workers import parallel_map
from etcdmesos.simulation.faults import registered
from etcdmesos.simulation.schedule import Outcome, Report
from etcdmesos.simulation.shrink import as_test, shrink
from etcdmesos.simulation.swarm import draw

from . import scheduler_flags, sim_report
from .daemon import run_and_exit
from .flags import parse

PROGRAM = "etcd-mesos-sim"
DESCRIPTION = "Simulates failures, to report what a configuration survives or to find bugs."
BATCH_SIZE = 8
"""Schedules that a job runs at a time: few, so that a run stops soon after -minutes."""
PROGRESS_SECONDS = 0.5
MAXIMUM_VALUES = {"cluster_size": MAX_CLUSTER_SIZE, "jobs": 1000}
"""Upper limits.  A larger value is probably a typo, and would overload this machine."""

Run = int | sweep.AnyCase
"""A seed, or a case of the sweep."""

SHARED_FLAGS = group(
    "Runs",
    Flag(
        "seeds",
        whole_number,
        100,
        "number of simulations, each with its own seed; a report runs 3 for each failure",
    ),
    Flag("seed", whole_number, None, "replay this seed, and print every state change"),
    Flag("jobs", whole_number, 1, "number of parallel processes; a report uses all cores"),
    Flag("cluster-size", whole_number, None, "number of members", unset="random, or as configured"),
)
SEARCH_FLAGS = group(
    "Finding bugs",
    Flag("first-seed", whole_number, 0, "seed of the first simulation"),
    Flag(
        "sweep",
        boolean,
        False,
        "try each fault at each save, and each outdated record, instead of random seeds",
    ),
    Flag("operation", text, "", "sweep only this operation, such as reseed or record"),
    Flag("case", text, "", "replay this case of the sweep, such as reseed/4/MasterAway/long"),
    Flag(
        "minutes",
        minutes,
        None,
        "run for this long, instead of a fixed number of seeds; a plain number means minutes",
    ),
    Flag("verbose", boolean, False, "count each fault, phase and oracle in the summary"),
)
FLAGS = (*sim_report.FLAGS, *SHARED_FLAGS, *SEARCH_FLAGS)
SCHEDULER_FLAGS = tuple(
    evolve(flag, hidden=True)
    for flag in scheduler_flags.FLAGS
    if flag.name not in {own.name for own in FLAGS}
)


def main() -> None:
    """Run the program.  The exit status is 1 for a violated invariant, and 2 for bad usage."""
    gc.set_threshold(50_000)  # a world keeps most of its objects until it ends
    try:
        run_and_exit(PROGRAM, run)
    except KeyboardInterrupt, BrokenPipeError:
        sys.exit(130)


def run(arguments: list[str]) -> int:
    """Run the simulations that `arguments` select, and return the exit status.  Raises BadUsage."""
    if report_flag := _first_flag_used((*sim_report.FLAGS, *SCHEDULER_FLAGS), arguments):
        return _report(arguments, report_flag)
    # Ignore the environment variables for the report's flags: they are meant for other programs.
    foreign = {flag.variable for flag in sim_report.FLAGS}
    environment = {name: value for name, value in os.environ.items() if name not in foreign}
    values = parse(PROGRAM, DESCRIPTION, FLAGS, arguments, environment)
    _validate(values)
    if values["seed"] is not None:
        return _replay(values)
    if values["case"]:
        return _finish_replay(sweep.run(sweep.parse(values["case"]), write=print))
    return _run_many(values)


def _first_flag_used(flags: Sequence[Flag], arguments: Sequence[str]) -> str:
    """Return the first of `flags` that is on the command line, or ""."""
    typed_flags = {argument.partition("=")[0] for argument in arguments}
    return next((f"-{flag.name}" for flag in flags if typed_flags.intersection(flag.spellings)), "")


def _report(arguments: list[str], report_flag: str) -> int:
    """Print which failures a scheduler's configuration survives, and return the exit status.

    `report_flag` is the flag that selected this mode instead of the search for bugs.
    """
    if search_flag := _first_flag_used(SEARCH_FLAGS, arguments):
        raise BadUsage(f"{search_flag} cannot be used with {report_flag}, which asks for a report")
    values = parse(
        PROGRAM,
        DESCRIPTION,
        (*FLAGS, *SCHEDULER_FLAGS),
        arguments,
        os.environ,
        read_file=lambda path, _: scheduler_flags.read_config_file(path),
    )
    with values.errors_with_location():
        return sim_report.run(values)


def _validate(values: dict[str, Any]) -> None:
    for name in ("seeds", "jobs", "minutes", "cluster_size"):
        if values[name] is not None and values[name] <= 0:
            raise BadUsage(f"-{name.replace('_', '-')}: must be more than 0")
    for name, maximum in MAXIMUM_VALUES.items():
        if (values[name] or 0) > maximum:
            raise BadUsage(f"-{name.replace('_', '-')}={values[name]}: must be at most {maximum}")
    if values["operation"] and not values["sweep"]:
        raise BadUsage("-operation requires -sweep")
    if values["operation"] not in ("", *sweep.OPERATION_NAMES):
        raise BadUsage(f"-operation: must be one of {', '.join(sweep.OPERATION_NAMES)}")
    for name in ("seed", "minutes", "cluster_size"):
        if values[name] is not None and (values["sweep"] or values["case"]):
            raise BadUsage(f"-{name.replace('_', '-')} cannot be used with -sweep or -case")


def _replay(values: dict[str, Any]) -> int:
    """Run the simulation of -seed again, print its trace, and return the exit status."""
    options = draw(values["seed"], registered(), values["cluster_size"])
    print(options)
    return _finish_replay(_with_test(schedule.run(options, write=print)))


def _with_test(outcome: Outcome) -> Outcome:
    """If a seed has failed, add a test with only the faults that matter to its violation."""
    if not outcome.violation:
        return outcome
    shrunk = shrink(outcome)
    kept = f"{len(shrunk.script.faults)} of its {len(outcome.script.faults)} faults"
    test = as_test(shrunk)
    return evolve(outcome, violation=f"{outcome.violation}\n\n# The same with {kept}:\n{test}")


def _finish_replay(outcome: Outcome) -> int:
    """Print the violation if there is one, and return the exit status."""
    if outcome.violation:
        print(f"\n{outcome.violation}", file=sys.stderr)
    return 1 if outcome.violation else 0


# Running many simulations


def _run_many(values: dict[str, Any]) -> int:
    """Run all selected simulations, and print a summary.  Return 1 if an invariant was violated."""
    report = Report()
    started_at = time.monotonic()
    last_progress_at = 0.0
    runs = _seeds_or_cases(values)
    for seed_or_case, outcome in _simulate_all(values, runs, started_at):
        # Shrinking takes many runs, so only the first seed that fails an oracle gets it.
        is_new = all(outcome.oracle != earlier.oracle for earlier in report.violations)
        report.add(outcome)
        if outcome.violation and is_new and isinstance(seed_or_case, int):
            _print_violation(values, seed_or_case, _with_test(outcome))
        elif outcome.violation:
            _print_violation(values, seed_or_case, outcome)
        if sys.stderr.isatty() and time.monotonic() - last_progress_at > PROGRESS_SECONDS:
            last_progress_at = time.monotonic()
            _print_progress(values, report, len(runs), last_progress_at - started_at)
    if sys.stderr.isatty():
        print("\r\033[K", end="", file=sys.stderr)
    print(report.text(time.monotonic() - started_at, counters=values["verbose"]))
    return 1 if report.violations else 0


def _seeds_or_cases(values: dict[str, Any]) -> Sequence[Run]:
    """Return what to simulate: systematic fault cases with -sweep, and otherwise random seeds.

    With -minutes, the seeds never run out.
    """
    if values["sweep"]:
        return list(sweep.cases(values["operation"]))
    count = values["seeds"] if values["minutes"] is None else sys.maxsize
    return range(values["first_seed"], values["first_seed"] + count)


def _simulate_all(
    values: dict[str, Any], runs: Sequence[Run], started_at: float
) -> Iterator[tuple[Run, Outcome]]:
    """Run the simulations in -jobs processes, and yield their outcomes in order."""
    batches = ((values, batch) for batch in _batches(values, runs, started_at))
    if values["jobs"] == 1:
        yield from itertools.chain.from_iterable(map(_run_batch, batches))
        return
    with parallel_map(values["jobs"]) as run_all:
        # Submit a few batches at a time, because -minutes is checked when a batch is created.
        while next_batches := list(itertools.islice(batches, values["jobs"] * 2)):
            for outcomes in run_all(_run_batch, next_batches):
                yield from outcomes


def _batches(
    values: dict[str, Any], runs: Sequence[Run], started_at: float
) -> Iterator[Sequence[Run]]:
    """Yield `runs` in batches, until the time of -minutes is over."""
    for first in range(0, len(runs), BATCH_SIZE):
        if (
            values["minutes"] is not None
            and time.monotonic() - started_at >= values["minutes"] * 60
        ):
            return
        yield runs[first : first + BATCH_SIZE]


def _run_batch(batch: tuple[dict[str, Any], Sequence[Run]]) -> list[tuple[Run, Outcome]]:
    """Simulate each random seed or systematic fault case of a batch, and return the outcomes."""
    values, runs = batch

    def outcome(seed_or_case: Run) -> Outcome:
        if isinstance(seed_or_case, sweep.AnyCase):
            return sweep.run(seed_or_case)
        options = draw(seed_or_case, registered(), values["cluster_size"])
        return schedule.run(options)

    return [(seed_or_case, outcome(seed_or_case)) for seed_or_case in runs]


# Output


def _print_violation(values: dict[str, Any], seed_or_case: Run, outcome: Outcome) -> None:
    if sys.stderr.isatty():
        print("\r\033[K", end="", file=sys.stderr)
    flag = "-case" if isinstance(seed_or_case, sweep.AnyCase) else "-seed"
    replay = f"{PROGRAM} {flag}={seed_or_case}"
    if values["cluster_size"]:
        replay += f" -cluster-size={values['cluster_size']}"
    if outcome.writes_to_old_data:
        replay += f"  # the old data took {outcome.writes_to_old_data} writes"
    print(f"{outcome.violation}\n  replay: {replay}\n", file=sys.stderr)


def _print_progress(values: dict[str, Any], report: Report, runs: int, seconds: float) -> None:
    """Redraw the progress bar: by elapsed `seconds` with -minutes, or else by finished runs."""
    if values["minutes"] is not None:
        done = min(1.0, seconds / (values["minutes"] * 60))
    else:
        done = report.schedules / runs
    bar = "#" * int(done * 30)
    line = (
        f"\r[{bar:<30}] {done:4.0%}  {report.schedules} schedules, "
        f"{report.schedules / seconds:.1f}/s, {len(report.violations)} violations"
    )
    print(line, end="", file=sys.stderr, flush=True)


if __name__ == "__main__":
    main()
