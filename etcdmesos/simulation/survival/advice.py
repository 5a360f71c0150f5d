"""Finds a setting that improves a bad result.  A setting counts only if a new run proves it."""

from __future__ import annotations

import math
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from attrs import evolve, frozen

from etcdmesos.simulation.options import Options
from etcdmesos.simulation.simulated.scheduler.configuration import TARGET
from etcdmesos.simulation.survival.experiment import TIME_LIMIT, DoesNotStart, Effects, measure

ACCEPTABLE_OUTAGE_SECONDS = 30.0
"""A shorter time without writes, in seconds, needs no advice."""
IMPROVEMENT_RATIO = 0.75
"""A figure is better only if it is at most this share of the earlier one."""
_WEEK = 7 * 86400.0


@frozen
class Advice:
    """A change to the configuration or to the agents."""

    flags: str
    drawback: str
    effects: Effects
    """The result of the same run with the change."""


@frozen
class _Change:
    flags: str
    options: Options
    drawback: str = ""


def severity(effects: Effects) -> tuple[float, ...]:
    """Return figures by which results sort from good to bad, with the most important first."""
    return (
        effects.two_clusters,
        math.inf if effects.all_data_lost else effects.lost_writes,
        max(effects.seconds_without_writes, ACCEPTABLE_OUTAGE_SECONDS),
        len(effects.operator_actions),
        math.isinf(effects.seconds_until_members_back),
    )


def find_advice(options: Options, failure: str, effects: Effects) -> Advice | None:
    """Return the first change that improves `effects`, which is the result with `options`."""
    for change in _changes(options, failure, effects):
        if change.options == options:
            continue
        with suppress(DoesNotStart):
            result = measure(change.options, failure)
            if _is_better(result, effects):
                return Advice(change.flags, change.drawback, result)
    return None


def _is_better(new: Effects, old: Effects) -> bool:
    """Return whether `new` beats `old` in the most important figure that clearly differs."""
    for new_figure, old_figure in zip(severity(new), severity(old), strict=True):
        low, high = sorted((new_figure, old_figure))
        if low < high and low <= IMPROVEMENT_RATIO * high:
            return new_figure < old_figure
    return False


def _changes(options: Options, failure: str, effects: Effects) -> Iterator[_Change]:
    """Yield the changes that may help, with the most promising first."""
    long_outage = effects.seconds_without_writes > ACCEPTABLE_OUTAGE_SECONDS
    if long_outage:
        yield from _placement_changes(options, failure)
    if effects.two_clusters or effects.lost_writes:
        yield from _safety_changes(options, effects)
    if long_outage or effects.operator_actions:
        yield from _recovery_changes(options, failure, effects)
    if math.isinf(effects.seconds_until_members_back) and not effects.all_data_lost:
        yield from _replacement_changes(options, failure)


def _placement_changes(options: Options, failure: str) -> Iterator[_Change]:
    """Yield the changes of size and placement that could keep a quorum during `failure`."""
    if failure not in ("member", "machine", "leader-machine", "zone", "slow-member"):
        return
    size = options.settings().cluster_size
    if size < 3:
        yield _config_change(options, "-cluster-size=3", cluster_size=3)
    yield _config_change(options, "-single-instance-per-slave=true", single_instance_per_slave=True)
    if failure == "zone" and options.zones < 3:
        yield _Change("-zones=3", evolve(options, zones=3))
    elif failure == "zone":
        yield _config_change(
            options, "-constraints=@zone:GROUP_BY:3", constraints=("@zone:GROUP_BY:3",)
        )


def _safety_changes(options: Options, effects: Effects) -> Iterator[_Change]:
    """Yield the changes that could prevent a second cluster or lost writes."""
    config = options.scheduler_config()
    if effects.two_clusters:
        drawback = "a lost majority then waits for an operator"
        yield _config_change(options, "-reseed-policy=proven", drawback, reseed_policy="proven")
    if not config.backup_url:
        yield _config_change(options, "-backup-url=URL", backup_url=TARGET)
    elif not 0 < config.change_log_interval <= 10:
        yield _config_change(options, "-change-log-interval=10s", change_log_interval=10.0)


def _recovery_changes(options: Options, failure: str, effects: Effects) -> Iterator[_Change]:
    """Yield the changes that could make the recovery faster or automatic."""
    config = options.scheduler_config()
    if config.failover_timeout_seconds < TIME_LIMIT:
        yield _config_change(
            options, "-failover-timeout-seconds=7d", failover_timeout_seconds=_WEEK
        )
    if failure in ("schedulers", "power-cut") and not config.zk_framework_persist:
        url = "zk://zookeeper:2181/etcd"
        yield _config_change(options, "-zk-framework-persist=URL", zk_framework_persist=url)
    if "restore" in effects.operator_actions:
        drawback = "a backup may replace newer data on agents that return late"
        yield _config_change(options, "-restore-policy=auto", drawback, restore_policy="auto")
    if failure not in ("majority", "zone"):
        return
    drawback = "a long partition can then lead to two clusters"
    yield _config_change(options, "-auto-reseed=true", drawback, auto_reseed=True)
    yield _config_change(options, "-reseed-policy=timeout", drawback, reseed_policy="timeout")
    if config.reseed_timeout > 30:
        drawback = "machines have less time to return, and a partition less time to heal"
        yield _config_change(options, "-reseed-timeout=30s", drawback, reseed_timeout=30.0)


def _replacement_changes(options: Options, failure: str) -> Iterator[_Change]:
    """Yield the changes that could let the scheduler replace the failed members."""
    if failure == "slow-member":
        yield _config_change(options, "-repair-slow-members=true", repair_slow_members=True)
    size = options.settings().cluster_size
    spare = size // 2 + 1 if failure in ("zone", "majority") else 1
    agents = max(options.agents, size + spare)
    yield _Change(f"-agents={agents}", evolve(options, agents=agents))
    if failure == "zone":
        zones = options.zones + 1
        yield _Change(
            f"-agents={agents} -zones={zones}", evolve(options, agents=agents, zones=zones)
        )
    elif options.settings().constraints:  # they may need the spare agents in a particular zone
        agents = options.agents + spare * options.zones
        yield _Change(f"-agents={agents}", evolve(options, agents=agents))
    if options.scheduler_config().member_timeout > 60:
        yield _config_change(options, "-member-timeout=1m", member_timeout=60.0)


def _config_change(options: Options, flags: str, drawback: str = "", **values: Any) -> _Change:
    """Return a suggestion that sets these config `values`, and is shown as `flags`."""
    config = evolve(options.scheduler_config(), **values)
    return _Change(flags, evolve(options, config=config), drawback)
