"""Connects the cluster's controller to its adapters."""

import os
import socket
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from attrs import evolve

from etcdmesos.adapters.mesos.sandbox_reading import Sandboxes
from etcdmesos.adapters.mesos.state_reader import wall_clock_offset
from etcdmesos.adapters.stores.endings import StoreWithEndings
from etcdmesos.cluster.state.contender import Contender
from etcdmesos.cluster.state.events import SchedulersSeen, StopAsked
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import Artifacts
from etcdmesos.config.addresses import choose_addresses
from etcdmesos.config.backups import OpenTarget
from etcdmesos.config.default_places import with_default_places
from etcdmesos.config.programs import find_programs
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.config.scheduler_setup import SchedulerSetup
from etcdmesos.config.scheduler_warnings import unencrypted_connections, warnings
from etcdmesos.config.secrets import masked
from etcdmesos.config.shared_settings import shared_settings
from etcdmesos.daemons.adapter import Adapter, attach
from etcdmesos.daemons.daemon import Daemon
from etcdmesos.daemons.scheduler.address_check import AddressCheck
from etcdmesos.daemons.scheduler.artifact_port import open_artifact_port
from etcdmesos.daemons.scheduler.ports import (
    certificate_ports,
    etcd_ports,
    mesos_ports,
    update_ports,
)
from etcdmesos.daemons.scheduler.readiness import completes_start
from etcdmesos.daemons.scheduler.storage import Election, Storage, open_storage
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine.ports import ErasableStore
from etcdmesos.statemachine.runtime import Runtime
from etcdmesos.statemachine.step import Event, Exit, Step
from etcdmesos.version import VERSION

if TYPE_CHECKING:
    from etcdmesos.cluster.controller import Controller

log = get_logger("etcdmesos.scheduler")


class Scheduler(Daemon):
    """Runs one etcd cluster on Mesos.  The cluster keeps running when the scheduler stops."""

    def __init__(
        self,
        config: SchedulerConfig,
        *,
        store: ErasableStore[Record] | None = None,
        election: Election | None = None,
        mesos: Adapter | None = None,
        etcd: Adapter | None = None,
        backups: OpenTarget | None = None,
        given: Iterable[str] = (),
        from_file: Iterable[str] = (),
    ) -> None:
        """Read the files that `config` names, and start nothing.  Raises BadUsage and Unavailable.

        Each adapter defaults to the one that `config` describes.  `given` names the flags that were
        set, even to their defaults, and `from_file` those of them that were read from a file.
        """
        super().__init__()
        self.admin_url = ""
        """The URL of the admin interface, once the scheduler has started."""
        # A caller who stores the record also decides whether anything outlasts the scheduler.
        config = with_default_places(config) if store is None else config
        self._setup = SchedulerSetup.read(config, backups)
        self._given, self._from_file = frozenset(given), frozenset(from_file)
        self._store, self._election, self._mesos, self._etcd = store, election, mesos, etcd

    def _stop_event(self, _signal: int) -> Event:
        return StopAsked()

    def _start(self, resources: ExitStack) -> Runtime[Model, Record]:
        """Open the storage and servers, attach the adapters, and join the schedulers' election."""
        setup, config, master = self._setup, self._setup.config, self._setup.master
        # With fork support, gRPC restarts its threads in our children, and may abort them.
        os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
        log_warnings(setup, custom_store=self._store is not None)

        with ExitStack() as on_error, ThreadPoolExecutor(1, "artifact-port") as pool:
            if self._store is not None:
                on_error.callback(self._store.close)  # until the runtime owns it
            sessions = resources.enter_context(closing(master.new_sessions()))
            detector = resources.enter_context(closing(master.start_detector(sessions)))
            programs = find_programs(config, setup.certificates)
            addresses = choose_addresses(config, detector)
            opening = pool.submit(open_artifact_port, config, programs, addresses, resources)
            # That thread copies and hashes the programs, which does not need Python's global lock.
            # These imports take about as long, so they run at the same time.
            from etcdmesos.cluster.controller import Controller
            from etcdmesos.daemons.scheduler.admin import AdminInterface
            from etcdmesos.daemons.scheduler.backup_ports import BackupServices
            from etcdmesos.daemons.scheduler.settings_check import SettingsCheck

            controller = Controller()
            artifact_port = opening.result()
            storage = open_storage(setup, sessions, self._store, self._election)
            # The lambda is called only after `runtime` has been created.
            self._admin = AdminInterface(setup, lambda: runtime.model, storage.history)
            runtime: Runtime[Model, Record] = self._create_runtime(
                controller, storage, artifact_port.artifacts
            )
            on_error.pop_all()
        resources.callback(runtime.close)

        post, backups = runtime.post, BackupServices(setup, programs)
        sandboxes = Sandboxes(
            detector, credentials=master.credentials, tls_identity=master.tls_identity
        )
        self.admin_url = url = self._admin.serve(
            runtime,
            addresses,
            resources,
            phases=tuple(controller.chart.definition.states),
            sandboxes=sandboxes,
            snapshots=backups.snapshots,
            check_settings=SettingsCheck(
                setup, programs, self._from_file, detector, lambda: runtime.model
            ),
        )
        settings = runtime.model.settings
        # These "ports" are command handlers.  `attach` lets a custom adapter, if there is one, take
        # commands over from the built-in handlers.
        mesos = mesos_ports(post, setup, settings, detector, sandboxes, url)
        etcd = etcd_ports(post, setup)
        self._update_ports = partial(update_ports, [*mesos, *etcd], setup)
        attach(runtime, self._mesos, *mesos)
        attach(runtime, self._etcd, *etcd)
        for port in (*certificate_ports(post, setup), *backups.ports(post, artifact_port)):
            runtime.attach(port)

        address = urlsplit(url).netloc
        self._join_election(runtime, storage, address, resources)
        resources.callback(self._admin.stop_recording)
        self._address_check = AddressCheck(addresses, detector, self.stop)
        log.info("started", extra={"version": VERSION, "admin": address, "master": master.master})
        places = {"record": masked(config.zk_framework_persist), "state_dir": config.state_dir}
        log.info("storage", extra=places)
        # This list is never empty, because agents always fetch the programs without TLS.
        log.info("without TLS", extra={"spoken_to": unencrypted_connections(config)})
        return runtime

    def _join_election(
        self,
        runtime: Runtime[Model, Record],
        storage: Storage,
        admin_address: str,
        resources: ExitStack,
    ) -> None:
        """Compete to be the active scheduler, or report being the only one without an election."""
        contender = Contender(
            host=socket.gethostname(),
            pid=os.getpid(),
            admin=admin_address,
            version=VERSION,
            settings=shared_settings(self._setup.config, runtime.model.settings),
        )
        if (election := storage.election) is None:
            runtime.post(SchedulersSeen(schedulers=(contender,)))
        else:
            election.start(runtime.post, contender)
            resources.callback(election.close)

    def _create_runtime(
        self, controller: Controller, storage: Storage, artifacts: Artifacts
    ) -> Runtime[Model, Record]:
        settings = self._setup.settings(
            artifacts, elected=storage.election is not None, wall_clock=wall_clock_offset()
        )
        settings = evolve(settings, given=self._given)
        store = storage.store
        # An ending is a note that tells the next cluster that an operator has removed this one.
        if storage.endings is not None:
            # The store and `runtime` need each other, so the lambda looks `runtime` up later.
            store = StoreWithEndings(
                store,
                storage.endings,
                settings,
                lambda event: runtime.post(event),
                lambda: runtime.model.operator_task.forget_requested,
                storage.local_notes,
            )
        self._storage = evolve(storage, store=store)
        runtime: Runtime[Model, Record] = Runtime(
            step=partial(self._step, controller),
            model=controller.start(settings, time.monotonic()),
            store=store,
            clock=time.monotonic,
            on_step=self._on_step,
        )
        return runtime

    def _step(
        self, controller: Controller, model: Model, event: Event, now: float
    ) -> Step[Model, Record]:
        """Run a step.  The ports get changed settings before they get its commands."""
        step = controller.step(model, event, now)
        if step.model.settings is not model.settings:
            self._update_ports(step.model.settings)
        return step

    def _on_step(self, event: Event, before: Model, step: Step[Model, Record]) -> None:
        self._admin.on_step(event, before, step)
        assert self._runtime is not None
        is_saved = self._runtime.model is step.model  # a failed save keeps the previous model
        if is_saved and completes_start(event, before, step):
            self._report_ready()

    def _finish(self, outcome: Exit) -> Exit:
        """Return the exit status, and delete the notes that are no longer needed."""
        if self._address_check.error:
            return Exit(status=1, reason=self._address_check.error)
        assert self._runtime is not None
        model: Model = self._runtime.model
        if isinstance(self._storage.store, StoreWithEndings):
            # The record store has a note for each cluster that an operator has ended.  Delete the
            # notes whose end this scheduler has since recorded in the backup storage.
            self._storage.store.drop_notes(model.endings.marked_origins)
        return outcome


def log_warnings(setup: SchedulerSetup, *, custom_store: bool = False) -> None:
    """Log the settings that are allowed, but probably not intended."""
    for warning in (*warnings(setup.config, custom_store=custom_store), *setup.backups.warnings()):
        log.warning(warning)
