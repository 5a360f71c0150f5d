"""etcd-mesos-proxy: parses the flags, and runs a Proxy."""

import os
import threading
from functools import partial

from etcdmesos import flags as f
from etcdmesos.config.master import MasterAccess
from etcdmesos.config.proxy import files_read_once, read_tls_files
from etcdmesos.daemons.proxy import Proxy, ProxyConfig
from etcdmesos.daemons.proxy.step_log import log

from . import config_file
from .daemon import raise_open_file_limit, run_and_exit, stop_on_signals
from .flags import parse
from .logs import configure_logging
from .proxy_flags import FLAGS, warnings
from .reload import Reloader, defer_sighup
from .settings import FlagValues
from .systemd import take_notifier, take_sockets

PROGRAM = "etcd-mesos-proxy"
ABOUT = "Gives clients one fixed address for the cluster, wherever Mesos runs its members."
_CLEANUP_SECONDS = 0.5


def main() -> None:
    """Run the program, and exit."""
    defer_sighup()
    run_and_exit(PROGRAM, run)


def run(arguments: list[str]) -> int:
    """Run the proxy until a signal stops it.  Raises EtcdMesosError."""
    values = _parse(arguments)
    with values.errors_with_location():
        return _run(values, arguments)


def _parse(arguments: list[str]) -> FlagValues:
    return parse(
        PROGRAM,
        ABOUT,
        FLAGS,
        arguments,
        os.environ,
        read_file=lambda path, _: config_file.read(FLAGS, path),
    )


def _read_files(values: FlagValues) -> None:
    """Read the credential and TLS files, only to check them.  Raises EtcdMesosError."""
    config = f.to_config(ProxyConfig, values)
    MasterAccess.read(config)
    read_tls_files(config)


def _run(values: FlagValues, arguments: list[str]) -> int:
    notify_ready = take_notifier()
    config = f.to_config(ProxyConfig, values)
    proxy = Proxy(config, sockets=take_sockets(), on_front_closed=_limit_cleanup)
    configure_logging(PROGRAM, values["log_dir"], values["log_format"])
    for warning in warnings(config, values):
        log.warning(warning)
    raise_open_file_limit()
    stop_on_signals(proxy)
    Reloader(
        values,
        parse=partial(_parse, arguments),
        read_files=_read_files,
        read_once=files_read_once(config),
    ).start()
    proxy.run(on_ready=notify_ready)
    return 0


def _limit_cleanup() -> None:
    """Exit soon even if a server hangs, because clients are waiting for the next proxy."""

    def exit_now() -> None:
        log.info("exiting without waiting for the remaining lookups and checks")
        os._exit(0)  # noqa: TID251 - the main thread is stuck closing the ports

    timer = threading.Timer(_CLEANUP_SECONDS, exit_now)
    timer.daemon = True
    timer.start()


if __name__ == "__main__":
    main()
