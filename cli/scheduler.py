"""etcd-mesos-scheduler: builds the adapters, and feeds their events to the cluster's controller.

No policy in here: `etcdmesos.cluster` decides what to do.
"""

from __future__ import annotations

import contextlib
import errno
import faulthandler
import logging
import os
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import Future
from datetime import UTC, datetime
from functools import partial
from ipaddress import ip_address
from pathlib import Path
from typing import TYPE_CHECKING, Any

from attrs import evolve

from etcdmesos.adapters.admin.event_log import EventKeeper, EventLog, step_log
from etcdmesos.adapters.admin.leased_keys import LeasedKeys
from etcdmesos.adapters.admin.measuring import Measuring
from etcdmesos.adapters.admin.operations import Operator
from etcdmesos.adapters.admin.routes import admin_app
from etcdmesos.adapters.admin.v1 import MemberLogs
from etcdmesos.adapters.backups.catalogue import CatalogueCache
from etcdmesos.adapters.backups.checking import Checker, CheckPort
from etcdmesos.adapters.backups.drill import DrillPort
from etcdmesos.adapters.backups.following import Following, StartWatch
from etcdmesos.adapters.backups.following_port import ChangeLogPort, watcher
from etcdmesos.adapters.backups.forwarding import ForwardingBackupPort
from etcdmesos.adapters.backups.target import Target
from etcdmesos.adapters.backups.target_url import opener
from etcdmesos.adapters.certificates.identity import Identity, IdentityProvider
from etcdmesos.adapters.etcd.port import EtcdAdapter, EtcdHashing, EtcdMaintenance
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.adapters.http.artifacts import ArtifactServer, Relay
from etcdmesos.adapters.http.intake import Intake
from etcdmesos.adapters.http.server import HttpServer, numeric
from etcdmesos.adapters.mesos.framework import (
    FrameworkDescription,
    MasterDetector,
    ZooKeeperMaster,
)
from etcdmesos.adapters.mesos.master_reading import LastWordsReader, Sandboxes
from etcdmesos.adapters.mesos.scheduler import MasterStateReader, MesosScheduler, wall_clock
from etcdmesos.adapters.processes import etcd_trial, programs
from etcdmesos.adapters.processes.programs import EXECUTOR, RESTORER, described, kept_programs
from etcdmesos.adapters.restore.changes import ChangesPort
from etcdmesos.adapters.restore.port import RestorePort, Tools
from etcdmesos.adapters.restore.snapshots import Snapshots
from etcdmesos.adapters.stores import endings
from etcdmesos.adapters.stores.file import FileStore, directory_of
from etcdmesos.adapters.stores.memory import (
    FileHistory,
    HistoryStore,
    MemoryStore,
    ZooKeeperHistory,
)
from etcdmesos.adapters.stores.zookeeper import RecordGuard, ZooKeeperStore
from etcdmesos.adapters.zookeeper.election import Contender, Election
from etcdmesos.certificates.contents import LONGEST_NAME, members_name, of_scheduler
from etcdmesos.cluster.controller import Controller
from etcdmesos.cluster.state.events import Event, StopAsked, TimerFired
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import Artifacts, RunMode
from etcdmesos.errors import BadChart, BadUsage, EtcdMesosError, Unavailable
from etcdmesos.etcd.members import bracketed
from etcdmesos.etcd.versions import dotted
from etcdmesos.statemachine.ports import ErasableStore, Post
from etcdmesos.statemachine.runtime import Runtime
from etcdmesos.statemachine.step import Event as StepEvent
from etcdmesos.statemachine.step import Step
from etcdmesos.version import VERSION

from . import adoption, backup_flags, encryption_flags, scheduler_settings
from . import scheduler_flags as flags
from .flags import without_effect
from .logs import complain, log_to
from .master_flags import ZooKeeperSessions, credentials_of, detector_of

if TYPE_CHECKING:
    from etcdmesos.adapters.certificates.authority import Authority

log = logging.getLogger("etcdmesos.scheduler")

FIRST_MASTER = 5.0
"""Seconds to wait at the start for ZooKeeper to name the leading master."""
MAY_PASS = (socket.EAI_AGAIN, errno.ENETDOWN, errno.ENETUNREACH)
"""Errors of a machine whose network is not up yet; an unknown host is a permanent error."""


def main() -> None:
    """The console script: exit status 2 for bad usage, 1 for failure."""
    try:
        sys.exit(run(sys.argv[1:]))
    except (BadUsage, BadChart) as error:
        complain(f"{flags.PROGRAM}: {error}")
        sys.exit(2)
    except EtcdMesosError as error:
        complain(f"{flags.PROGRAM}: {error}")
        sys.exit(1)


def run(arguments: list[str]) -> int:
    """Run until told to stop; returns the exit status.  Raises EtcdMesosError."""
    values = flags.parse(arguments, os.environ)
    # Children only exec.  With this on, gRPC restarts its threads in them, and may abort them.
    os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"
    log_to(flags.PROGRAM, values["log_dir"], values["log_format"])
    _say_where_threads_are(signal.SIGUSR1)
    idle = without_effect(flags.FLAGS, values, os.environ)
    for warning in (
        *idle,
        *scheduler_settings.warnings(values),
        *encryption_flags.warnings(values),
    ):
        log.warning(warning)
    sessions = ZooKeeperSessions(values["zk_session_timeout_seconds"], values["zk_tls"])
    try:
        status, reason = _run_beside(values, sessions, detector_of(values, sessions))
    finally:
        sessions.close()
    if reason:
        # Printed after everything that is logged while closing: people look at the last line.
        complain(f"{flags.PROGRAM}: {reason}")
    return status


def _say_where_threads_are(number: signal.Signals) -> None:
    """Make that signal print the stack of every thread, in case one is stuck.

    A thread of its own waits for it, as the main one may be what is stuck.  And it prints while it
    holds the interpreter: a signal's handler in C reads stacks that change, and crashes.
    """
    signal.pthread_sigmask(signal.SIG_BLOCK, {number})

    def wait() -> None:
        while signal.sigwait({number}):
            faulthandler.dump_traceback(file=2)

    threading.Thread(target=wait, name="where threads are", daemon=True).start()


def _run_beside(
    values: dict[str, Any], sessions: ZooKeeperSessions, detector: MasterDetector
) -> tuple[int, str]:
    """(exit status, why it ended)"""
    address, reached = _addresses(values, detector)
    files, relay, intake = _programs(values), Relay(), Intake()
    if values["adopt_dry_run"]:
        return _dry_run_of_adoption(values, files, reached), ""
    kept = kept_programs(values, files)
    every = {**files, **{name: path for one in kept for name, path in one.items()}}
    identity = _for_snapshots(values)
    artifacts = ArtifactServer(
        every,
        address,
        values["artifact_port"],
        (relay.route, intake.route),
        values["advertise_artifact_port"],
        identity.serving() if identity else None,
    )
    artifacts.start()
    backups = partial(
        _attach_backups,
        values=values,
        tools=_tools(values, files),
        relay=relay,
        intake=intake,
        address=artifacts.address(reached),
        certificate=identity.certificate if identity else b"",
    )
    try:
        offered = evolve(
            described(files, artifacts, reached),
            kept=tuple(described(one, artifacts, reached) for one in kept),
        )
        return _run_controller(values, sessions, detector, (address, reached), offered, backups)
    finally:
        artifacts.close()


def _tools(values: dict[str, Any], files: dict[str, Path]) -> Tools:
    return Tools(
        etcd=files["etcd"],
        restorer=files.get(RESTORER),
        version=programs.etcd_version(files["etcd"]),
        folder=Path(values["scratch_dir"]) if values["scratch_dir"] else None,
    )


def _for_snapshots(values: dict[str, Any]) -> Identity | None:
    """The artifact port's identity in TLS, for encrypted backups and for members in an image."""
    if not (
        values["backup_public_key"]
        or values["backup_private_key_file"]
        or values["container_image"]
    ):
        return None
    from etcdmesos.adapters.certificates.authority import self_signed

    return self_signed()


def _dry_run_of_adoption(values: dict[str, Any], files: dict[str, Path], address: str) -> int:
    """Print what adopting the cluster would do; returns the exit status."""
    version = dotted(programs.etcd_version(files["etcd"]))
    # Agents are where this address can be reached from.
    here = f"http://{address}:{values['artifact_port']}/"
    artifacts = Artifacts(executor_uri=here, etcd_uri=here, etcd_sha256="", etcd_version=version)
    settings = scheduler_settings.settings(values, artifacts)
    tls_identity = adoption.external_tls_identity(values, _identity(values, values["authority"]))
    return adoption.dry_run(settings, _etcd_user(values), tls_identity, adoption.trial(values))


def _run_controller(
    values: dict[str, Any],
    sessions: ZooKeeperSessions,
    detector: MasterDetector,
    addresses: tuple[str, str],
    artifacts: Artifacts,
    attach_backups: Callable[[Runtime[Model, Record], StartWatch], Callable[[], Snapshots]],
) -> tuple[int, str]:
    """`addresses` are the one to listen on, and the one at which others reach us."""
    address, reached = addresses
    controller, authority = Controller(), values["authority"]
    settings = scheduler_settings.settings({**values, "wall_clock": wall_clock()}, artifacts)
    events = EventLog()
    identity = _serving(authority, addresses) if authority and values["admin_tls"] else None
    store = _store(values, sessions)
    if notes := _beside_record(values, sessions, endings.FOLDER):
        store = endings.StoreWithEndings(store, notes, settings, lambda event: runtime.post(event))
    history = _beside_record(values, sessions, "history")
    keeper, say = EventKeeper(events, history) if history else None, step_log(events)

    def note(event: StepEvent, before: Model, step: Step[Model, Record]) -> None:
        say(event, before, step)
        for one in (measuring, keeper) if step.model.in_charge else ():
            if one is not None:
                one.begin()

    runtime: Runtime[Model, Record] = Runtime(
        step=controller.step,
        model=controller.start(settings, time.monotonic()),
        store=store,
        clock=time.monotonic,
        on_step=note,
    )
    tls_identity = _certified(runtime, values, authority)
    measuring = Measuring(lambda: (runtime.model, time.monotonic()), history, tls_identity)
    operator, credentials = Operator(runtime.post), credentials_of(values)
    sandboxes = Sandboxes(detector, credentials=credentials, tls_identity=values["mesos_who"])
    runtime.attach(LastWordsReader(sandboxes, runtime.post))
    runtime.attach(operator)
    # The admin port opens first, because the other ports need its address.
    snapshots = Future[Callable[[], Snapshots]]()
    app = admin_app(
        lambda: (runtime.model, time.monotonic()),
        operator,
        values["admin_tokens"],
        events,
        tuple(controller.chart.definition.states),
        (lambda: identity) if identity else None,
        lambda: runtime.busy_seconds,
        MemberLogs(sandboxes, guarded=bool(credentials or values["mesos_cert_file"])),
        measuring.to_json,
        LeasedKeys(lambda: snapshots.result()(), _etcd_user(values), tls_identity),
    )
    admin = HttpServer(
        app, address, values["admin_port"], tls=identity.serving() if identity else None
    )
    admin.start()
    with contextlib.ExitStack() as closing:
        closing.callback(admin.close)
        scheme = "https" if identity else "http"
        place = f"{bracketed(reached)}:{values['advertise_admin_port'] or admin.port}"
        start_watch = _attach_ports(runtime, values, detector, f"{scheme}://{place}", tls_identity)
        snapshots.set_result(attach_backups(runtime, start_watch))
        post, guard = runtime.post, _guard(values, sessions, runtime.post)
        if guard is not None:
            closing.callback(guard.close)
            post = guard.pass_on
        if election := _election(values, sessions, place, post):
            closing.callback(election.close)
            election.start()
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, lambda *_: runtime.post(StopAsked()))
        _tell_of_the_start(values, place)
        moved = _Moved(values, reached, detector, runtime.post)
        closing.callback(measuring.close)
        if keeper is not None:
            closing.callback(keeper.close)
        status = runtime.run(TimerFired())
    if moved.why:
        return 1, moved.why
    _clean_up(store, runtime.model, status, (keeper, election))
    return status, runtime.exit_reason


def _clean_up(
    store: ErasableStore[Record],
    model: Model,
    status: int,
    others: Iterable[EventKeeper | Election | None],
) -> None:
    """Delete what is no longer needed beside the record."""
    if isinstance(store, endings.StoreWithEndings):
        store.drop_notes(model.endings.marked)
    if model.settings.run_mode is RunMode.UNINSTALL and status == 0:
        for other in others:
            if other is not None:
                other.dissolve()


def _tell_of_the_start(values: dict[str, Any], admin: str) -> None:
    told = {"version": VERSION, "admin": admin, "master": values["master"]}
    log.info("started", extra=told)
    log.info("without TLS", extra={"spoken_to": scheduler_settings.in_the_clear(values)})


def _election(
    values: dict[str, Any], sessions: ZooKeeperSessions, admin: str, post: Post[Event]
) -> Election | None:
    """The election of the scheduler that acts, if the record is in ZooKeeper."""
    url = values["zk_framework_persist_zookeeper"]
    if url is None:
        return None
    return Election(
        session=sessions.of(url),
        path=f"{url.path}/{values['framework_name']}",
        contender=Contender(host=socket.gethostname(), pid=os.getpid(), admin=admin),
        post=post,
    )


def _guard(
    values: dict[str, Any], sessions: ZooKeeperSessions, post: Post[Event]
) -> RecordGuard | None:
    """What protects the record from other users of ZooKeeper, if we have a user there."""
    url = values["zk_framework_persist_zookeeper"]
    if url is None or not url.user:
        return None
    return RecordGuard(sessions.of(url), f"{url.path}/{values['framework_name']}", post)


def _attach_ports(
    runtime: Runtime[Model, Record],
    values: dict[str, Any],
    detector: MasterDetector,
    admin_url: str,
    tls_identity: IdentityProvider | None,
) -> StartWatch:
    """`tls_identity` is for members with TLS.  Returns what watches members in the same way."""
    credentials = credentials_of(values)
    role = values["mesos_role"]
    framework = FrameworkDescription(
        name=values["framework_name"],
        user=values["mesos_user"],
        failover_timeout_seconds=scheduler_settings.failover_timeout(values),
        roles=() if role == "*" else (role,),
        region_aware=any(
            one.field == "@region" for one in scheduler_settings.constraints_of(values)
        ),
        principal=values["mesos_authentication_principal"],
        hostname=socket.gethostname(),
        webui_url=values["framework_weburi"] or admin_url,
    )
    scheduler = MesosScheduler(
        detector=detector,
        framework=framework,
        post=runtime.post,
        credentials=credentials,
        tls_identity=values["mesos_who"],
    )
    runtime.attach(scheduler)
    if isinstance(detector, ZooKeeperMaster):
        detector.on_change(scheduler.master_changed)
    runtime.attach(
        MasterStateReader(
            detector=detector,
            framework_name=framework.name,
            role=values["mesos_role"],
            post=runtime.post,
            credentials=credentials,
            tls_identity=values["mesos_who"],
        )
    )
    whose: dict[str, Any] = {
        "user": _etcd_user(values),
        "tls_identity": tls_identity,
        "external_tls_identity": adoption.external_tls_identity(values, tls_identity),
    }
    timeout = values["probe_timeout_seconds"]
    timeouts = {"probe_timeout": timeout, "progress_timeout": timeout}
    runtime.attach(EtcdAdapter(runtime.post, trial=adoption.trial(values), **timeouts, **whose))
    runtime.attach(EtcdMaintenance(runtime.post, **whose))
    runtime.attach(EtcdHashing(runtime.post, **whose))
    return watcher(**whose)


def _etcd_user(values: dict[str, Any]) -> EtcdUser | None:
    known = values["etcd_user"]
    return EtcdUser(partial(flags.etcd_credentials, values), known) if known else None


def _certified(
    runtime: Runtime[Model, Record], values: dict[str, Any], authority: Authority | None
) -> IdentityProvider | None:
    """Have members' keys signed; returns our own certificate for members with TLS."""
    if authority is not None:
        from etcdmesos.adapters.certificates.authority import CertificatePort

        runtime.attach(CertificatePort(runtime.post, authority))
    return _identity(values, authority)


def _identity(values: dict[str, Any], authority: Authority | None) -> IdentityProvider | None:
    """Our own certificate for members with TLS."""
    if authority is None:
        return None
    from etcdmesos.adapters.certificates.authority import signed_by_itself

    return signed_by_itself(
        authority,
        f"scheduler of {values['cluster_name']}"[:LONGEST_NAME],
        members_name(values["framework_name"]),
        scheduler_settings.certificate_lifetime(values),
        lambda: datetime.now(UTC).timestamp(),
    )


def _serving(authority: Authority, addresses: tuple[str, str]) -> Identity:
    """The certificate of the admin interface, valid for as long as the authority is.  Raises
    BadUsage."""
    from etcdmesos.adapters.certificates.authority import NotAccepted

    now = datetime.now(UTC).timestamp()
    # A scheduler that listens on all addresses also has local clients.
    here = (socket.gethostname(), socket.getfqdn(), "localhost", "127.0.0.1", "::1")
    contents = partial(of_scheduler, now=now, lifetime=authority.until - now)
    try:
        authority.try_out(contents(places=addresses[1:]))
    except NotAccepted as error:
        raise BadUsage(
            f"-admin-tls: the CA in -ca-cert-file is not allowed to sign for {addresses[1]}: "
            f"{error}"
        ) from None
    issued = authority.issue(authority.fitting(contents(places=(*addresses, *here))))
    return Identity(
        authorities=authority.certificates, certificate=issued.certificate, key=issued.key
    )


def _attach_backups(
    runtime: Runtime[Model, Record],
    start_watch: StartWatch,
    *,
    values: dict[str, Any],
    tools: Tools,
    relay: Relay,
    intake: Intake,
    address: str,
    certificate: bytes,
) -> Callable[[], Snapshots]:
    """Executors reach `relay` and `intake` at `address`, with TLS if there is a `certificate`.
    Returns a function that opens the backups as a restore does."""
    cluster, access = values["cluster_name"], backup_flags.access(values)
    target = opener(access, cluster) if access is not None else None
    recipients, cache = encryption_flags.public_keys(values), CatalogueCache()
    if target is not None:
        runtime.attach(
            ForwardingBackupPort(
                runtime.post,
                target,
                cluster,
                recipients=recipients,
                cache=cache,
                intake=intake,
                address=address,
                certificate=certificate,
            )
        )
    keys = encryption_flags.private_keys_of_scheduler(values)
    following = Following(start_watch, target, recipients=recipients) if target else None
    if target is not None and following is not None:
        runtime.attach(DrillPort(runtime.post, target, cluster, tools, keys, cache=cache))
        checker = partial(
            Checker,
            recipients=recipients,
            keys=keys,
            lists_deleted=access is not None and access.url.scheme in ("http", "https"),
        )
        runtime.attach(CheckPort(runtime.post, lambda: checker(target(), cluster, cache)))
        runtime.attach(ChangeLogPort(runtime.post, following))
        runtime.attach(
            ChangesPort(
                runtime.post,
                relay=relay,
                address=address,
                opener=target,
                cluster=cluster,
                recent=following.recent,
                cache=cache,
                keys=keys,
                certificate=certificate,
            )
        )

    def elsewhere(folder: str) -> Target:
        return opener(*backup_flags.elsewhere(values, folder))()

    snapshots = partial(
        Snapshots,
        tools=tools,
        opener=target,
        cluster=cluster,
        elsewhere=elsewhere,
        cache=cache,
        keys=keys,
        recent=following.recent if following is not None else lambda: None,
    )
    runtime.attach(
        RestorePort(
            runtime.post,
            relay=relay,
            address=address,
            snapshots=snapshots(),
            certificate=certificate,
        )
    )
    return snapshots


def _programs(values: dict[str, Any]) -> dict[str, Path]:
    """The files agents fetch, by the name each has in the sandbox."""
    here = Path(sys.argv[0]).resolve().parent
    etcd = programs.binary("etcd-bin", values["etcd_bin"], "etcd", here)
    version = programs.etcd_version(etcd)
    options = scheduler_settings.etcd_options(values)[0]
    derived = scheduler_settings.derived(values)
    etcd_trial.check_options(etcd, version, options, derived)
    if scheduler_settings.run_mode(values) is RunMode.RUN:
        etcd_trial.check_member(etcd, version, options, derived, values["authority"])
    of_the_release = scheduler_settings.warnings_about_etcd(version, values)
    for warning in (*etcd_trial.warnings(options), *of_the_release):
        log.warning(warning)
    restorer = programs.restorer(
        etcd, version, etcdutl_bin=values["etcdutl_bin"], etcdctl_bin=values["etcdctl_bin"]
    )
    if restorer is None:
        log.warning(
            "no etcdutl (before 3.5: etcdctl) found next to etcd or on PATH: this cluster cannot "
            "be reseeded if it loses its quorum"
        )
    return {
        EXECUTOR: programs.binary(
            "executor-bin", values["executor_bin"], "etcd-mesos-executor", here
        ),
        "etcd": etcd,
        **({} if restorer is None else {RESTORER: restorer}),
    }


def _store(values: dict[str, Any], sessions: ZooKeeperSessions) -> ErasableStore[Record]:
    place, url = values["zk_framework_persist"], values["zk_framework_persist_zookeeper"]
    if not place:
        return MemoryStore()
    try:
        if url is not None:
            return ZooKeeperStore(sessions.of(url), url.path, values["framework_name"])
        store = FileStore(directory_of(place), values["framework_name"])
        store.hold()
    except BadUsage as error:
        raise BadUsage(f"-zk-framework-persist: {error}") from None
    return store


def _beside_record(
    values: dict[str, Any], sessions: ZooKeeperSessions, folder: str
) -> HistoryStore | None:
    """A folder beside the record, if that outlives this process."""
    place, url = values["zk_framework_persist"], values["zk_framework_persist_zookeeper"]
    if url is not None:
        return ZooKeeperHistory(sessions.of(url), url.path, values["framework_name"], folder)
    return FileHistory(directory_of(place), values["framework_name"], folder) if place else None


def _addresses(values: dict[str, Any], detector: MasterDetector) -> tuple[str, str]:
    """The one to listen on, and the one at which others reach us."""
    given, told = values["address"].strip("[]"), values["advertise_address"].strip("[]")
    address = given or _own_address(values, detector)
    if told:
        return address, told
    reached, here = address, numeric(address)
    if here and ip_address(here).is_unspecified:
        reached = here = _own_address(values, detector)
    for warning in scheduler_settings.warnings_about_address(given, reached, here):
        log.warning(warning)
    return address, reached


class _Moved:
    """Stops a scheduler that chose the wrong address.  While no master is up, as after a power cut,
    the address comes from the route to ZooKeeper.  On a machine with several networks, agents may
    need another one.  The next start chooses correctly."""

    def __init__(
        self, values: dict[str, Any], reached: str, detector: MasterDetector, post: Post[Event]
    ) -> None:
        self.why = ""
        """Why the scheduler stops; "" while it runs."""
        self._reached, self._post = reached, post
        found = not values["advertise_address"] and reached != values["address"].strip("[]")
        if found and isinstance(detector, ZooKeeperMaster):
            detector.on_change(self._look)
            if master := detector.leading():
                self._look(master)

    def _look(self, master: str) -> None:
        """Agents are where the first master is; later ones may be on this very machine."""
        reached, self._reached = self._reached, ""
        with contextlib.suppress(EtcdMesosError):
            now = _address_towards(master) if reached else ""
            if now != reached and not ip_address(now).is_loopback:
                self.why = (
                    f"agents reach this machine at {now}, not at {reached}: restart the scheduler"
                )
                self._post(StopAsked())


def _own_address(values: dict[str, Any], detector: MasterDetector) -> str:
    """The address from which this machine reaches the master or, if there is none, ZooKeeper."""
    if not isinstance(detector, ZooKeeperMaster):
        return _address_towards(str(detector.leading()))
    if master := detector.wait(FIRST_MASTER):
        return _address_towards(master)
    return _address_towards_any(values["master_zookeeper"].hosts)


def _address_towards_any(hosts: Iterable[str]) -> str:
    """The address from which this machine reaches one of `hosts`, preferably a remote one: other
    machines cannot reach us at a loopback address."""
    found, failure = [], None
    for host in hosts:
        try:
            found.append(_address_towards(host))
        except EtcdMesosError as error:
            failure = failure or error
    if failure is not None and not found:
        raise failure
    return next((one for one in found if not ip_address(one).is_loopback), found[0])


def _address_towards(master: str) -> str:
    """The address from which this machine reaches `master` (host:port); nothing is sent."""
    host, _, port = master.removeprefix("https://").rpartition(":")
    family = socket.AF_INET6 if host.startswith("[") else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect((host.strip("[]"), int(port)))
            return str(probe.getsockname()[0])
    except OSError as error:
        kind = Unavailable if error.errno in MAY_PASS else BadUsage
        raise kind(f"-master={master}: {error.strerror or error}") from None
