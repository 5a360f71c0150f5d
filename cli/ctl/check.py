"""etcd-mesos-ctl check: tests a scheduler's configuration without starting a cluster."""

from __future__ import annotations

import logging
import os
from collections.abc import Collection, Iterator, Mapping

from attrs import asdict, evolve

from etcdmesos.cli import config_file, scheduler_flags
from etcdmesos.cli import flags as f
from etcdmesos.cli.logs import RED, YELLOW
from etcdmesos.cli.settings import FlagValues, Setting
from etcdmesos.client.admin import Client
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.deployment.preflight import preflight
from etcdmesos.deployment.results import Outcome, Result
from etcdmesos.errors import BadUsage, EtcdMesosError

from . import FLAGS as COMMON_FLAGS
from .output import Line, Output


def of_the_scheduler(shown: Collection[str] = ()) -> Iterator[f.Flag]:
    """Yield the scheduler's flags for a command whose help lists only those in `shown`."""
    common = {flag.name for flag in COMMON_FLAGS}
    for flag in scheduler_flags.FLAGS:
        if flag.name not in common:
            yield evolve(flag, required=False, hidden=flag.name not in shown)


FLAGS = (
    f.Flag("timeout", f.duration, 60.0, "how long to wait for all servers together"),
    *of_the_scheduler(),
)
_COLOURS = {Outcome.WARNING: YELLOW, Outcome.FAILED: RED}


def read_file(path: str, _overrides: Mapping[str, Setting]) -> Mapping[str, Setting]:
    """Accept exactly the keys that the scheduler accepts."""
    return config_file.read(scheduler_flags.FLAGS, path)


def check(_client: Client, values: FlagValues, output: Output) -> None:
    """Print each result as soon as it is known.  Raises EtcdMesosError if a check has failed."""
    if not (values["config"] or values["master"]):
        raise BadUsage("-config is missing: set it to the scheduler's configuration file")
    if values["timeout"] <= 0:
        raise BadUsage("-timeout must be more than 0")
    logging.getLogger("etcdmesos").addHandler(logging.NullHandler())  # no log on stderr

    def warnings(config: SchedulerConfig) -> list[str]:
        ignored = f.without_effect(scheduler_flags.FLAGS, values, os.environ)
        return ignored + scheduler_flags.warnings(config, values)

    results = []
    for result in preflight(values, seconds=values["timeout"], flag_warnings=warnings):
        if result.outcome is Outcome.FAILED and result.message.startswith("-"):
            result = evolve(result, message=values.located(result.message))
        results.append(result)
        if output.form == "table":
            output.show(None, [_line(result)])
    output.show([asdict(result) | {"outcome": result.outcome.value} for result in results], [])
    if failed := [result.name for result in results if result.outcome is Outcome.FAILED]:
        raise EtcdMesosError(f"these checks failed: {', '.join(failed)}")


def _line(result: Result) -> Line:
    outcome = result.outcome.upper() if result.outcome is Outcome.FAILED else result.outcome
    remedy = f".  Remedy: {result.remedy}" if result.remedy else ""
    text = f"{outcome:<9}{result.name:<14}{result.message}{remedy}"
    return Line(text, _COLOURS.get(result.outcome, ""), whole=True)
