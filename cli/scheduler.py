"""etcd-mesos-scheduler: parses the flags, installs signal handlers, and runs a Scheduler."""

import faulthandler
import os
import signal
import threading

from etcdmesos.config.scheduler_setup import FILES_READ_ONCE, SchedulerSetup
from etcdmesos.daemons.scheduler import Scheduler, SchedulerConfig
from etcdmesos.errors import BadUsage
from etcdmesos.flags import to_config
from etcdmesos.loggers import get_logger
lazy from etcdmesos.daemons.scheduler.adoption import plan_adoption

from . import scheduler_flags
from .daemon import raise_open_file_limit, run_and_exit, stop_on_signals
from .flags import no_effect_warnings
from .logs import configure_logging, print_line, print_stderr
from .reload import Reloader, defer_sighup
from .scheduler_flags import FLAGS, PROGRAM
from .settings import FlagValues
from .systemd import take_notifier

log = get_logger("etcdmesos.scheduler")


def main() -> None:
    """Run the program, and exit with status 2 for bad usage, or 1 for a failure."""
    defer_sighup()
    # gRPC would print lines such as "Corruption detected" for each rejected certificate.
    os.environ.setdefault("GRPC_VERBOSITY", "NONE")
    run_and_exit(PROGRAM, run)


def run(arguments: list[str]) -> int:
    """Run until a signal stops it, and return the exit status.  Raises EtcdMesosError."""
    values = scheduler_flags.parse(arguments, os.environ)
    with values.errors_with_location():
        return _run(values, arguments)


def _run(values: FlagValues, arguments: list[str]) -> int:
    """Run the scheduler until it stops, or only do -adopt-dry-run.  Return the exit status."""
    notify_ready = take_notifier()
    config = to_config(SchedulerConfig, values)
    if values["adopt_dry_run"]:
        return _print_adoption_plan(config, values)
    scheduler = Scheduler(config, given=values.settings, from_file=values.from_file)
    _start_logging(config, values)
    raise_open_file_limit()
    stop_on_signals(scheduler)
    Reloader(
        values,
        parse=lambda: scheduler_flags.parse(arguments, os.environ),
        read_files=lambda new_values: SchedulerSetup.read(to_config(SchedulerConfig, new_values)),
        read_once=FILES_READ_ONCE,
    ).start()
    if message := scheduler.run(on_ready=notify_ready):
        print_stderr(f"{PROGRAM}: {message}")
    return 0


def _print_adoption_plan(config: SchedulerConfig, values: FlagValues) -> int:
    """Print how -adopt would take over an existing etcd cluster.  Return 1 if it cannot, or 0."""
    if not config.adopt:
        raise BadUsage("-adopt-dry-run needs -adopt with the cluster's client URLs")
    setup = SchedulerSetup.read(config)
    _start_logging(config, values)
    plan = plan_adoption(setup)
    for line in plan.lines:
        print_line(line)
    return 0 if plan.possible else 1


def _start_logging(config: SchedulerConfig, values: FlagValues) -> None:
    configure_logging(PROGRAM, values["log_dir"], values["log_format"])
    _print_stacks_on(signal.SIGUSR1)
    for warning in (
        *no_effect_warnings(FLAGS, values, os.environ),
        *scheduler_flags.warnings(config, values),
    ):
        log.warning(warning)


def _print_stacks_on(signal_number: signal.Signals) -> None:
    """Make a signal print the stack of every thread.  Call this before any thread starts.

    A separate thread waits for the signal, because the main thread may be the one that is stuck.
    It holds the GIL while it prints.  A handler in C would read stacks as they change, and crash.
    """
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal_number})

    def wait() -> None:
        while signal.sigwait({signal_number}):
            faulthandler.dump_traceback(file=2)

    threading.Thread(target=wait, name="where threads are", daemon=True).start()
