"""The scheduler's admin interface, with the events and measurements that it shows."""

import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack

from etcdmesos.adapters.admin.event_keeper import EventKeeper
from etcdmesos.adapters.admin.event_log import EventLog
from etcdmesos.adapters.admin.leased_keys import LeasedKeys
from etcdmesos.adapters.admin.measuring import LoadMonitor
from etcdmesos.adapters.admin.member_logs import MemberLogs
from etcdmesos.adapters.admin.operations import Operator
from etcdmesos.adapters.admin.posts import Snapshot
from etcdmesos.adapters.admin.proxy_connections import refuses_handshake
from etcdmesos.adapters.admin.routes import admin_app
from etcdmesos.adapters.admin.step_log import step_log
from etcdmesos.adapters.http.listen_socket import listen_ip_address
from etcdmesos.adapters.http.server import HttpServer
from etcdmesos.adapters.mesos.sandbox_reading import Sandboxes
from etcdmesos.adapters.own_token import OwnToken
from etcdmesos.adapters.restore.snapshots import Snapshots
from etcdmesos.adapters.stores.history import HistoryStore
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.config.addresses import Addresses
from etcdmesos.config.certificates import admin_identity
from etcdmesos.config.scheduler_setup import SchedulerSetup
from etcdmesos.daemons.scheduler.settings_check import SettingsCheck
from etcdmesos.etcd.members import bracket_ipv6
from etcdmesos.statemachine.runtime import Runtime
from etcdmesos.statemachine.step import Event, Step


class AdminInterface:
    """Observes the controller's steps, and serves the admin port."""

    def __init__(
        self, setup: SchedulerSetup, model: Callable[[], Model], history: HistoryStore | None
    ) -> None:
        """`model` returns the current model, on any thread."""
        self._setup = setup
        self._model_and_time: Snapshot = lambda: (model(), time.monotonic())
        self._events = EventLog()
        self._log_step = step_log(self._events)
        self._event_saver = None if history is None else EventKeeper(self._events, history)
        self._load_monitor = LoadMonitor(
            self._model_and_time, history, setup.certificates.tls_identity
        )

    def on_step(self, event: Event, before: Model, step: Step[Model, Record]) -> None:
        """Log a step.  Once this scheduler is active, start measuring load and saving events."""
        self._log_step(event, before, step)
        if step.model.may_change_record:
            self._load_monitor.start()
            if self._event_saver is not None:
                self._event_saver.start()

    def serve(
        self,
        runtime: Runtime[Model, Record],
        addresses: Addresses,
        resources: ExitStack,
        *,
        phases: Sequence[str],
        sandboxes: Sandboxes,
        snapshots: Callable[[], Snapshots],
        check_settings: SettingsCheck,
    ) -> str:
        """Open the admin port, and return its advertised URL.  Raises BadUsage and Unavailable."""
        setup, config = self._setup, self._setup.config
        identity = None
        if config.admin_tls and (authority := setup.certificates.authority):
            identity = admin_identity(authority, addresses.listen, addresses.advertised)
        leased = LeasedKeys(snapshots, setup.etcd_user, setup.certificates.tls_identity)
        operator = Operator(
            runtime.post,
            check_settings,
            lambda ask: leased.objection(*self._model_and_time(), ask),
            check_settings.with_master_state,
        )
        runtime.attach(operator)
        logins = (setup.master.credentials, config.mesos_cert_file, setup.etcd_user)
        app = admin_app(
            self._model_and_time,
            operator,
            setup.admin_tokens,
            self._events,
            phases,
            tls_identity=(lambda: identity) if identity else None,
            stalled_seconds=lambda: runtime.stalled_seconds,
            logs=MemberLogs(sandboxes, requires_token=any(logins) or bool(config.ca_cert_file)),
            measured=self._load_monitor.to_json,
            leased=leased,
        )
        server = HttpServer(
            app,
            addresses.listen,
            config.admin_port,
            tls=identity.server_context() if identity else None,
            refuses=refuses_handshake if identity else None,
        )
        server.start()
        resources.callback(server.close)
        if isinstance(tokens := setup.admin_tokens, OwnToken):
            ip = listen_ip_address(addresses.listen)
            tokens.create(config.state_dir, ip, server.port, resources)
        scheme = "https" if identity else "http"
        port = config.advertise_admin_port or server.port
        return f"{scheme}://{bracket_ipv6(addresses.advertised)}:{port}"

    def stop_recording(self) -> None:
        """Save the remaining events, and stop measuring the cluster's load."""
        if self._event_saver is not None:
            self._event_saver.close()
        self._load_monitor.close()
