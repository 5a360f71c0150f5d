"""The proxy: connects the controller in `etcdmesos.proxy` to its adapters."""

import random
import socket
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from functools import partial

from etcdmesos.adapters.locator.cluster_finder import FinderPort
from etcdmesos.adapters.processes.front import LOG_FILE
from etcdmesos.adapters.proxy.member_checks import MemberChecks
from etcdmesos.config.master import MasterAccess
from etcdmesos.config.proxy import ProxyConfig, cluster_finder, find_etcd, read_tls_files, warnings
from etcdmesos.daemons.adapter import Adapter, attach
from etcdmesos.daemons.daemon import Daemon
from etcdmesos.daemons.proxy import fronts
from etcdmesos.daemons.proxy.monitor import Monitor
from etcdmesos.daemons.proxy.report import report_headers
from etcdmesos.daemons.proxy.step_log import log
from etcdmesos.proxy.controller import Controller
from etcdmesos.proxy.model import ClusterNotFound, FrontChecked, Model, Settings, StopAsked
from etcdmesos.statemachine.ports import NoRecord, Post
from etcdmesos.statemachine.runtime import Runtime
from etcdmesos.statemachine.step import Event, Exit, Step

__all__ = ["Proxy", "ProxyConfig"]


class Proxy(Daemon):
    """Gives clients one fixed address for a cluster."""

    def __init__(
        self,
        config: ProxyConfig,
        *,
        locator: Adapter | None = None,
        checks: Adapter | None = None,
        sockets: Sequence[socket.socket] = (),
        on_front_closed: Callable[[], None] = lambda: None,
    ) -> None:
        """Read the files that `config` names.  Raises BadUsage and Unavailable.

        `locator` is the adapter for FindCluster, and `checks` is the adapter for CheckMember.
        The proxy takes ownership of `sockets`, on which a supervisor listens for it.  When it
        stops, it calls `on_front_closed` as soon as the tcp front has no more clients.
        """
        super().__init__()
        self._config = config
        self._locator = locator
        self._checks = checks
        self._sockets = sockets
        self._on_front_closed = on_front_closed
        self._close_tcp_front: Callable[[], None] | None = None
        self._access = MasterAccess.read(config)
        self._files = read_tls_files(config)
        self._etcd = find_etcd(config)
        self._front = fronts.front_settings(config, self._etcd)

    def _start(self, resources: ExitStack) -> Runtime[Model, None]:
        """Build the runtime, with the server for clients (the front), checks and cluster lookup."""
        config, front = self._config, self._front
        sockets = [resources.enter_context(passed) for passed in self._sockets]
        listener = fronts.choose_listener(config, front.kind, sockets)
        if listener is None:
            fronts.check_address(config)
        for warning in warnings(config):
            log.warning(warning)
        jitter = random.random()  # noqa: S311 - no secret
        settings = Settings(front=front, fast_failover=config.fast_failover, jitter=jitter)
        model = Model(settings=settings)
        self._monitor = monitor = Monitor(model, self._files)
        runtime: Runtime[Model, None] = Runtime(
            step=Controller().step,
            model=model,
            store=NoRecord(),
            clock=time.monotonic,
            on_step=self._on_step,
        )
        resources.callback(runtime.close)
        details = {
            "framework": config.framework,
            "master": self._access.master,
            "front": front.kind.value,
            "listen": front.listen,
            "socket": "systemd" if listener else "own",
        }
        identity = self._files.identity if self._files and config.cert_file else None
        last_response_at = None
        # Without an etcd binary to run as the front, the proxy forwards TCP itself.
        if self._etcd is None:
            tcp_front = fronts.tcp_front(runtime.post, config, identity, listener)
            runtime.attach(tcp_front)
            self._close_tcp_front = tcp_front.close
            last_response_at = tcp_front.last_response_at
        else:
            log.info(
                "-front=tcp is recommended: this front lacks fast failover after leader changes, "
                "moving clients before planned work, and restarts without failed requests"
            )
            folder = resources.enter_context(fronts.working_folder(config.data_dir))
            runtime.attach(fronts.etcd_front(runtime.post, config, self._etcd, folder))
            details["front_log"] = str(folder / LOG_FILE)
        attach(runtime, self._checks, MemberChecks(runtime.post, identity, last_response_at))
        attach(runtime, self._locator, self._mesos_locator(runtime.post, resources))
        if config.metrics_address:
            monitor.serve(config.metrics_address, config.framework, resources)
        log.info("started", extra=details)
        return runtime

    def _on_step(self, event: Event, before: Model, step: Step[Model, None]) -> None:
        self._monitor.on_step(event, before, step)
        # The built-in TCP forwarder listens from the start.  etcd's own proxy is ready after its
        # first health check (`FrontChecked`).  It cannot start while the cluster is not found, but
        # report readiness then too, so that the machine can boot while the cluster is down.
        uses_tcp_forwarder = self._etcd is None
        if uses_tcp_forwarder or isinstance(event, FrontChecked | ClusterNotFound):
            self._report_ready()
        # Close the front before the other adapters, which may wait for servers that hang.
        if self._close_tcp_front and any(isinstance(command, Exit) for command in step.commands):
            self._close_tcp_front()
            self._on_front_closed()

    def _stop_event(self, signal: int) -> Event:
        return StopAsked(signal=signal)

    def _mesos_locator(self, post: Post[Event], resources: ExitStack) -> FinderPort:
        """Return the port that finds the cluster through its scheduler and the Mesos master."""
        config, access = self._config, self._access
        sessions = resources.enter_context(closing(access.new_sessions()))
        detector = resources.enter_context(closing(access.start_detector(sessions)))
        headers = partial(report_headers, config.framework, self._front.listen, self._files)
        finder = cluster_finder(config, access, detector, self._files, self._etcd, headers)
        return FinderPort(post, finder)
