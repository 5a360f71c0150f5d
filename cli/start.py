"""The console scripts of the scheduler and the proxy.

Their imports take most of a second, so SIGHUP is made harmless first.
"""

import signal

lazy from .proxy import main as run_proxy
lazy from .scheduler import main as run_scheduler


def scheduler() -> None:
    """Run etcd-mesos-scheduler."""
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    run_scheduler()


def proxy() -> None:
    """Run etcd-mesos-proxy."""
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    run_proxy()
