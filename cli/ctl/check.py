"""etcd-mesos-ctl check: tests the configuration of a scheduler or a proxy without starting it."""

import logging
import os
import sys
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path

from attrs import asdict, evolve

from etcdmesos import flags as f
from etcdmesos.cli import config_file, proxy_flags, scheduler_flags
from etcdmesos.cli.flags import no_effect_warnings, parse_settings
from etcdmesos.cli.logs import RED, YELLOW, print_stderr
from etcdmesos.cli.settings import FlagValues, Setting
from etcdmesos.client.admin import Client
from etcdmesos.config.programs import program_folder
from etcdmesos.config.proxy import ProxyConfig
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.deployment.account import Account
from etcdmesos.deployment.preflight import preflight
from etcdmesos.deployment.proxy_checks import check_proxy
from etcdmesos.deployment.results import Outcome, Result
from etcdmesos.errors import BadUsage, EtcdMesosError

from . import FLAGS as COMMON_FLAGS
from . import PROGRAM
from .output import Line, Output


def optional_scheduler_flags(shown: Collection[str] = ()) -> Iterator[f.Flag]:
    """Yield the scheduler's flags for a command whose help lists only those in `shown`."""
    common = {flag.name for flag in COMMON_FLAGS}
    for flag in scheduler_flags.FLAGS:
        if flag.name not in common:
            yield evolve(flag, required=False, hidden=flag.name not in shown)


_SCHEDULER_NAMES = {flag.name for flag in scheduler_flags.FLAGS}
_PROXY_NAMES = {flag.name for flag in proxy_flags.FLAGS}
_ONLY_PROXY_FLAGS = [flag for flag in proxy_flags.FLAGS if flag.name not in _SCHEDULER_NAMES]
FLAGS = (
    f.Flag("timeout", f.duration, 60.0, "how long to wait for all servers together"),
    *optional_scheduler_flags(),
    *(evolve(flag, hidden=True) for flag in _ONLY_PROXY_FLAGS),
)
_COLOURS = {Outcome.WARNING: YELLOW, Outcome.FAILED: RED}


def read_file(path: str, _overrides: Mapping[str, Setting]) -> Mapping[str, Setting]:
    """Read a -config file, which may be a scheduler's or a proxy's.  `_is_proxy` tells which."""
    return config_file.read((*scheduler_flags.FLAGS, *_ONLY_PROXY_FLAGS), path)


def _is_proxy(values: FlagValues) -> bool:
    """Return whether the settings are for a proxy, not a scheduler.  Raises BadUsage for a mix.

    If both programs accept them, the config file's name decides.  Environment variables do not
    count, because one environment may serve both programs.
    """
    settings = values.settings
    # Leave out what was set under the name of the flag's environment variable.
    names = {name for name in settings if settings[name].name != f.variable(name)}
    proxy_only = names & (_PROXY_NAMES - _SCHEDULER_NAMES)
    scheduler_only = names & (_SCHEDULER_NAMES - _PROXY_NAMES)
    if proxy_only and scheduler_only:
        # Assume that the smaller group is the mistake.
        misplaced = min(proxy_only, scheduler_only, key=len)
        owner = "proxy" if misplaced is proxy_only else "scheduler"
        raise BadUsage(f"{settings[min(misplaced)].origin()} is only for a {owner}: remove it")
    if proxy_only:
        return True
    if scheduler_only:
        return False
    return "proxy" in Path(values["config"]).name


def _scheduler_results(values: FlagValues) -> Iterator[Result]:
    """Run the checks of a scheduler's configuration, and return their results."""

    def warnings(config: SchedulerConfig) -> list[str]:
        ignored = no_effect_warnings(scheduler_flags.FLAGS, values, os.environ)
        return ignored + scheduler_flags.warnings(config, values)

    return preflight(values, seconds=values["timeout"], flag_warnings=warnings)


def _proxy_results(values: FlagValues) -> Iterator[Result]:
    """Run the checks of a proxy's configuration, and yield their results."""
    proxy_values = parse_settings(proxy_flags.FLAGS, values.settings)
    try:
        config = f.to_config(ProxyConfig, proxy_values)
    except BadUsage as error:
        yield Result("settings", Outcome.FAILED, str(error), "correct the setting")
        return
    warnings = proxy_flags.warnings(config, proxy_values)
    yield from check_proxy(config, seconds=values["timeout"], flag_warnings=warnings)


def _switch_to_owner(values: FlagValues) -> None:
    """As root, run this command again as the owner of the secrets, and exit with its status.

    Root can read and write every file, so its checks would pass where the daemon fails.
    """
    secret = values["key_file" if _is_proxy(values) else "admin_token_file"]
    owner = Account.owner_of(secret)
    # A -config that is a pipe cannot be read a second time.
    if os.geteuid() != 0 or owner is None or owner.is_current or Path(values["config"]).is_fifo():
        return
    print_stderr(f"checking as {owner.name}, who owns {secret}")
    program = str(program_folder() / PROGRAM)
    try:
        sys.exit(owner.run([program, *values["arguments"]], values["environment"]))
    except OSError as error:
        print_stderr(
            f"warning: checking as root, because {owner.name} cannot run {PROGRAM}: {error}"
        )


def check(_client: Client, values: FlagValues, output: Output) -> None:
    """Check a scheduler's or proxy's setup, printing each result.  Raises EtcdMesosError."""
    if not (values["config"] or values["master"]):
        raise BadUsage("-config is missing: set it to the file of a scheduler or a proxy")
    if values["timeout"] <= 0:
        raise BadUsage("-timeout must be more than 0")
    _switch_to_owner(values)
    # Keep the log off stderr.
    logging.getLogger().addHandler(logging.NullHandler())  # noqa: TID251
    run = _proxy_results if _is_proxy(values) else _scheduler_results
    results = []
    for result in run(values):
        if result.outcome is Outcome.FAILED and result.message.startswith("-"):
            # The message is about a flag, so add the file and line that set it.
            result = evolve(result, message=values.with_location(result.message))
        results.append(result)
        # A table gets each line at once.  JSON and YAML are printed whole, after the loop.
        if output.form == "table":
            output.show(None, [_result_line(result)])
    output.show([asdict(result) | {"outcome": result.outcome.value} for result in results], [])
    if failed := [result.name for result in results if result.outcome is Outcome.FAILED]:
        raise EtcdMesosError(f"these checks failed: {', '.join(failed)}")


def _result_line(result: Result) -> Line:
    outcome = result.outcome.upper() if result.outcome is Outcome.FAILED else result.outcome
    remedy = f".  Remedy: {result.remedy}" if result.remedy else ""
    text = f"{outcome:<9}{result.name:<14}{result.message}{remedy}"
    return Line(text, _COLOURS.get(result.outcome, ""), no_wrap=True)
