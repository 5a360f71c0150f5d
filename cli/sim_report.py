"""The report of etcd-mesos-sim on what a configuration survives: its flags and its output."""

import json
import math
import os
import sys
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from attrs import asdict, evolve

from etcdmesos import flags as f
from etcdmesos.cluster.state.cluster_config import DEFAULT_SIZE
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.errors import BadUsage
from etcdmesos.simulation.simulated.scheduler.configuration import ignored_flags
from etcdmesos.simulation.survival.experiment import OPERATOR_DELAY, Effects, measure
from etcdmesos.simulation.survival.failures import FAILURES
from etcdmesos.simulation.survival.report import (
    AGENTS,
    MAX_COUNT,
    SEEDS,
    ZONES,
    Row,
    survival_report,
    world_for,
)
from etcdmesos.units import duration

from .flags import CONFIG
from .logs import print_line, print_stderr
from .settings import FlagValues
from .table import table

FLAGS = f.group(
    "What a configuration survives",
    evolve(CONFIG, help="a scheduler's configuration file; the scheduler's flags and variables "
           "override it"),
    f.Flag("agents", f.whole_number, AGENTS, "number of agents that may run members"),
    f.Flag("zones", f.whole_number, ZONES, "number of zones or racks, which share the agents"),
    f.Flag("failure", f.OneOf(tuple(FAILURES)), (), f"report only this failure:"
           f" {', '.join(FAILURES)}", repeatable=True,
           unset="all", takes="NAME"),
    f.Flag("output", f.OneOf(("table", "json")), "table", "format of the report"),
)  # fmt: skip


def run(values: FlagValues) -> int:
    """Simulate failures with a scheduler's flags, and print their effects.  Raises BadUsage."""
    master = values["master"] or "zk://zookeeper:2181/mesos"
    config = f.to_config(SchedulerConfig, {**values, "master": master})
    if values["seed"] is not None:
        return _replay(config, values)
    seeds = values["seeds"] if "seeds" in values.settings else SEEDS
    if sys.stderr.isatty():
        print_stderr("Simulating.  A whole report takes a minute or two.")
    rows = survival_report(
        config,
        agents=values["agents"],
        zones=values["zones"],
        failures=values["failure"] or tuple(FAILURES),
        seeds=seeds,
        jobs=values["jobs"] if "jobs" in values.settings else _default_jobs(),
    )
    world = {
        "members": config.cluster_size or DEFAULT_SIZE,
        "agents": values["agents"],
        "zones": values["zones"],
        "seeds": seeds,
    }
    if values["output"] == "json":
        failures = {name: asdict(row, value_serializer=_json_value) for name, row in rows.items()}
        document = {
            "simulated": world,
            "not_simulated": ignored_flags(config),
            "failures": failures,
        }
        text = json.dumps(document, indent=2)
    else:
        text = "\n".join(_report_lines(world, rows, ignored_flags(config)))
    for line in text.splitlines():
        print_line(line)
    return 0


def _replay(config: SchedulerConfig, values: FlagValues) -> int:
    """Simulate one failure with the seed from -seed, and print its trace and its effects."""
    if len(values["failure"]) != 1 or values["output"] == "json":
        raise BadUsage("-seed prints the trace of one run: add one -failure, and no -output")
    options = evolve(world_for(config, values["agents"], values["zones"]), seed=values["seed"])
    print_line(_format_pairs(_cells(measure(options, values["failure"][0], print_line))))
    return 0


def _default_jobs() -> int:
    return min(len(os.sched_getaffinity(0)), MAX_COUNT)


def _json_value(_instance: object, _field: object, value: Any) -> Any:
    """Replace infinity, which JSON lacks, with None.  This is a serializer for `attrs.asdict`."""
    return None if value == math.inf else value


def _report_lines(
    world: Mapping[str, int], rows: Mapping[str, Row], ignored: Sequence[str]
) -> Iterator[str]:
    """Yield the text report: a table with a row per failure, then advice and caveats.

    `world` has the sizes that were simulated, and `ignored` the flags that were not.
    """
    yield f"Simulated with {_format_pairs(world)}.  Each figure is the worst of the seeds.\n"
    cells = [
        {"failure": name, **_cells(row), "what happens": row.description}
        for name, row in rows.items()
    ]
    yield table(cells, {name.upper(): name for name in cells[0]})
    yield from _conditions(rows)
    if advice := [line for name, row in rows.items() for line in _advice(name, row)]:
        yield "\nWhat would help, with the results of all these changes together:"
        yield from advice
    yield "\nAll times are simulated, with a small database and the default timeouts of Mesos."
    yield "Clients write once a second.  AT MOST is the span of writes that the settings can lose."
    yield f"An operator responds after {duration(OPERATOR_DELAY)}, or after a longer outage."
    if ignored:
        yield f"Not simulated: {' '.join(ignored)}"


def _conditions(rows: Mapping[str, Row]) -> Iterator[str]:
    """Yield each condition once, with the failures whose results depend on it."""
    conditions = dict.fromkeys(text for row in rows.values() for text in row.conditions)
    if conditions:
        yield "\nThese results hold only if:"
    for text in conditions:
        failures = (name for name, row in rows.items() if text in row.conditions)
        yield f"  {', '.join(failures)}: {text}"


def _advice(failure: str, row: Row) -> Iterator[str]:
    """Yield the flags that would reduce the failure's effects, with their result and drawback."""
    if row.advice is None:
        return
    before, after = _cells(row), _cells(row.advice.effects)
    changed = {name: value for name, value in after.items() if value != before[name]}
    yield f"  {failure}: {row.advice.flags} ({_format_pairs(changed)})"
    if row.advice.drawback:
        yield f"    but {row.advice.drawback}"


def _cells(effects: Effects) -> dict[str, str]:
    return {
        "no writes": _format_seconds(effects.seconds_without_writes, "for ever"),
        "members back": _format_seconds(effects.seconds_until_members_back, "never"),
        "lost writes": "all" if effects.all_data_lost else str(effects.lost_writes),
        "at most": _format_seconds(effects.max_seconds_of_lost_writes, "no limit"),
        "two clusters": "yes" if effects.two_clusters else "no",
        "operator": " + ".join(effects.operator_actions) or "no",
    }


def _format_seconds(seconds: float, if_infinite: str) -> str:
    return if_infinite if math.isinf(seconds) else duration(round(seconds))


def _format_pairs(cells: Mapping[str, object]) -> str:
    return ", ".join(f"{name}: {value}" for name, value in cells.items())
