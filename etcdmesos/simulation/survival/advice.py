"""Finds settings that improve bad results.  They count only if new runs with all of them prove it.

No advice makes a reseed more likely, because another row would then advise the opposite.
"""

import math
from collections.abc import Iterable, Iterator
from typing import Any

from attrs import evolve, frozen

from etcdmesos.simulation.engine.workers import Map
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.simulated.scheduler.configuration import TARGET, record_is_in_zookeeper
from etcdmesos.simulation.survival.experiment import DoesNotStart, Effects, measure
from etcdmesos.simulation.survival.timing import SAFE_FAILOVER_SECONDS
from etcdmesos.units import duration

ACCEPTABLE_OUTAGE_SECONDS = 30.0
"""A shorter time without writes, in seconds, needs no advice."""
ACCEPTABLE_REPAIR_SECONDS = 1500.0
"""Nor does a shorter time until all members are back."""
IMPROVEMENT_RATIO = 0.75
"""A figure is better only if it is at most this share of the earlier one."""
_COUNTS = ("agents", "zones")
_SPREAD = "@zone:GROUP_BY:3"
_DRAWBACKS = {
    "reseed_policy": "a lost majority then waits for an operator",
    "restore_policy": "a backup may replace newer data on disks that are mounted late",
}

_Change = dict[str, Any]
"""New values for _COUNTS and for fields of SchedulerConfig."""


@frozen
class Advice:
    """A change to the configuration or to the agents."""

    flags: str
    drawback: str
    effects: Effects
    """The result of the same run with all the changes that the report advises."""


@frozen
class Run:
    """A failure in one world, and its result."""

    failure: str
    options: Options
    effects: Effects


def severity(effects: Effects) -> tuple[float, ...]:
    """Return figures by which results sort from good to bad, with the most important first."""
    return (
        effects.two_clusters,
        effects.all_data_lost,
        effects.max_seconds_of_lost_writes,
        max(effects.seconds_without_writes, ACCEPTABLE_OUTAGE_SECONDS),
        len(effects.operator_actions),
        max(effects.seconds_until_members_back, ACCEPTABLE_REPAIR_SECONDS),
    )


def find_advice(runs: list[Run], run_all: Map) -> dict[str, Advice]:
    """Return the advice for each failure that has any.  All of it can be followed at once."""
    found = dict(zip((run.failure for run in runs), run_all(_first_improvement, runs), strict=True))
    while runs := [run for run in runs if found[run.failure]]:
        combined = _combine(found[run.failure][0] for run in runs)
        effects = {run.failure: found[run.failure][1] for run in runs}
        untried = [run for run in runs if found[run.failure][0] != combined]
        results = run_all(_improvement, untried, [combined] * len(untried))
        effects.update(zip((run.failure for run in untried), results, strict=True))
        spoiled = [run for run in runs if effects[run.failure] is None]
        if not spoiled:
            return {
                failure: _advice({name: combined[name] for name in found[failure][0]}, result)
                for failure, result in effects.items()
            }
        # Drop the least important advice that the rest has spoiled, and try again.
        runs.remove(min(spoiled, key=lambda run: severity(run.effects)))
    return {}


def _first_improvement(run: Run) -> tuple[_Change, Effects] | None:
    """Return the first change that improves `run`, and its result."""
    for proposal in _changes(run.options, run.failure, run.effects):
        change = {
            name: value
            for name, value in proposal.items()
            if _apply({name: value}, run.options) != run.options
        }
        if change and (effects := _improvement(run, change)):
            return change, effects
    return None


def _improvement(run: Run, change: _Change) -> Effects | None:
    """Repeat `run` with `change`, and return the result if it is better."""
    try:
        effects = measure(_apply(change, run.options), run.failure)
    except DoesNotStart:
        return None
    return effects if _is_better(effects, run.effects) else None


def _apply(change: _Change, options: Options) -> Options:
    values = dict(change)
    counts = {name: values.pop(name) for name in _COUNTS if name in values}
    return evolve(options, config=evolve(options.scheduler_config(), **values), **counts)


def _combine(changes: Iterable[_Change]) -> _Change:
    """Merge `changes`.  They can differ only in _COUNTS, where the highest number serves all."""
    combined: _Change = {}
    for change in changes:
        for name, value in change.items():
            combined[name] = max(value, combined[name]) if name in combined else value
    return combined


def _advice(change: _Change, effects: Effects) -> Advice:
    flags = (f"-{name.replace('_', '-')}={_flag_value(value)}" for name, value in change.items())
    drawbacks = (_DRAWBACKS[name] for name in change if name in _DRAWBACKS)
    return Advice(" ".join(flags), ", and ".join(drawbacks), effects)


def _flag_value(value: object) -> str:
    if isinstance(value, float):
        return duration(value)
    if isinstance(value, tuple):
        return ",".join(value)
    return "URL" if "://" in str(value) else str(value).lower()


def _is_better(new: Effects, old: Effects) -> bool:
    """Return whether `new` beats `old` in the most important figure that clearly differs."""
    for new_figure, old_figure in zip(severity(new), severity(old), strict=True):
        low, high = sorted((new_figure, old_figure))
        if low < high and low <= IMPROVEMENT_RATIO * high:
            return new_figure < old_figure
    return False


def _changes(options: Options, failure: str, effects: Effects) -> Iterator[_Change]:
    """Yield the changes that may help, with the most promising first."""
    config = options.scheduler_config()
    long_outage = effects.seconds_without_writes > ACCEPTABLE_OUTAGE_SECONDS
    stays_degraded = math.isinf(effects.seconds_until_members_back) and not effects.all_data_lost
    if long_outage or (stays_degraded and failure == "slow-member"):
        yield from _placement_changes(options, failure)
    lost_scheduler = long_outage and failure in ("power-cut", "schedulers", "zookeeper", "record")
    if lost_scheduler or "rebuild" in effects.operator_actions:
        yield from _scheduler_changes(options, failure)
    if effects.max_seconds_of_lost_writes:
        yield from _safety_changes(options, failure)
    # A scheduler refuses to start with this policy if it cannot decrypt the backups.
    can_decrypt = config.backup_private_key_file or not config.backup_public_key
    if "restore" in effects.operator_actions and can_decrypt:
        yield {"restore_policy": "auto"}
    if stays_degraded:
        yield from _replacement_changes(options, failure)
    slow_repair = effects.seconds_until_members_back > ACCEPTABLE_REPAIR_SECONDS
    if slow_repair and not long_outage:
        yield {"member_timeout": min(config.member_timeout, 60.0)}


def _placement_changes(options: Options, failure: str) -> Iterator[_Change]:
    """Yield the changes of size and placement that could keep a quorum during `failure`."""
    if failure not in ("member", "machine", "leader-machine", "zone", "slow-member"):
        return
    size = options.settings().cluster_size
    # An even size survives no more failures than the odd size below it.
    odd_size = max(3, size if size % 2 else size - 1)
    change: _Change = {"cluster_size": odd_size} if odd_size != size else {}
    change["single_instance_per_slave"] = True
    if odd_size > min(size, options.agents):
        change["agents"] = max(options.agents, odd_size + 2)  # with room for replacements
    if failure == "zone":
        change["zones"] = max(options.zones, 3)
    yield change
    if failure == "zone":
        yield change | {"constraints": (_SPREAD,)}


def _safety_changes(options: Options, failure: str) -> Iterator[_Change]:
    """Yield the changes that could prevent a second cluster or lost writes."""
    config = options.scheduler_config()
    if failure in ("partition", "power-cut"):
        yield {"reseed_policy": "proven"}
    change: _Change = {} if config.backup_url else {"backup_url": TARGET}
    if not 0 < config.change_log_interval <= 10:
        change["change_log_interval"] = 10.0
    yield change


def _scheduler_changes(options: Options, failure: str) -> Iterator[_Change]:
    """Yield the changes that could let the members and the record outlive the schedulers."""
    config = options.scheduler_config()
    timeout = max(config.failover_timeout_seconds, SAFE_FAILOVER_SECONDS)
    change: _Change = {"failover_timeout_seconds": timeout}
    # A file survives a power cut, but not the loss of its machine.
    has_safe_record = record_is_in_zookeeper(config) or failure in ("power-cut", "schedulers")
    if failure != "record" and not has_safe_record:
        change["zk_framework_persist"] = "zk://zookeeper:2181/etcd"
    yield change


def _replacement_changes(options: Options, failure: str) -> Iterator[_Change]:
    """Yield the changes that could let the scheduler replace the failed members."""
    size = options.settings().cluster_size
    spare = size // 2 + 1 if failure in ("zone", "majority") else 1
    change: _Change = {"repair_slow_members": True} if failure == "slow-member" else {}
    change["agents"] = max(options.agents, size + spare)
    yield change
    if failure == "zone":
        yield change | {"zones": options.zones + 1}
    elif options.settings().constraints:  # they may need the spare agents in a particular zone
        yield change | {"agents": options.agents + spare * options.zones}
