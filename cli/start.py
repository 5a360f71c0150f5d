"""The console scripts of the scheduler and the proxy.

Their imports take most of a second, so SIGHUP is made harmless first.
"""

import signal


def scheduler() -> None:
    """Run etcd-mesos-scheduler."""
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    from .scheduler import main

    main()


def proxy() -> None:
    """Run etcd-mesos-proxy."""
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    from .proxy import main

    main()
