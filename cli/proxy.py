"""etcd-mesos-proxy: parses the flags, and runs a Proxy."""

from __future__ import annotations

import os
import resource
import signal
from contextlib import suppress

from etcdmesos.daemons.proxy import Proxy, ProxyConfig
from etcdmesos.daemons.proxy.step_log import log

from . import config_file
from . import flags as f
from .daemon import exit_after, stop_on_signals
from .logs import log_to
from .proxy_flags import FLAGS, warnings
from .settings import FlagValues

PROGRAM = "etcd-mesos-proxy"
ABOUT = "Gives clients one fixed address for the cluster, wherever Mesos runs its members."


def main() -> None:
    """The console script."""
    exit_after(PROGRAM, run)


def run(arguments: list[str]) -> int:
    """Run the proxy until a signal stops it.  Raises EtcdMesosError."""
    values = f.parse(
        PROGRAM,
        ABOUT,
        FLAGS,
        arguments,
        os.environ,
        read_file=lambda path, _: config_file.read(FLAGS, path),
    )
    with values.locating_errors():
        return _run(values)


def _run(values: FlagValues) -> int:
    config = f.to_config(ProxyConfig, values)
    proxy = Proxy(config)
    log_to(PROGRAM, values["log_dir"], values["log_format"])
    for warning in warnings(config, values):
        log.warning(warning)
    _raise_open_file_limit()
    stop_on_signals(proxy, signal.SIGHUP)
    proxy.run()
    return 0


def _raise_open_file_limit() -> None:
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(ValueError):  # not permitted; the proxy warns if the limit is too low
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


if __name__ == "__main__":
    main()
