"""A machine that runs successive scheduler processes, each with a new model.

This module connects the real controller to simulated ports.  It does not judge its decisions.
"""

from collections.abc import Callable

from attrs import evolve

from etcdmesos.certificates.contents import NO_EXPIRY
from etcdmesos.certificates.expiry import Expiry
from etcdmesos.change_log.model import ReadChanges
from etcdmesos.cluster.observe.store import FIRST_SAVE_SEQUENCE
from etcdmesos.cluster.state.commands import (
    AnswerOperator,
    ProbeMember,
    ProbeProgress,
    SignCertificate,
)
from etcdmesos.cluster.state.events import CertificateSigned, EndingsRead, StopAsked
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.executor.commands import InstallCertificate, MakeKey, ReadExpiry
from etcdmesos.executor.events import ExpiryRead, KeyMade
from etcdmesos.simulation import facts as f
from etcdmesos.simulation.engine.clock import Clock, ProcessClock
from etcdmesos.simulation.engine.core_host import CoreHost
from etcdmesos.simulation.engine.hosts import Host, Supervised
from etcdmesos.simulation.invariants import Invariant, Runaway, Violation
from etcdmesos.simulation.simulated.backups.ports import (
    BackupPort,
    ChangeLogPort,
    ChangesPort,
    CheckPort,
    RestorePort,
    SchedulerProcess,
)
from etcdmesos.simulation.simulated.backups.storage import UNIX_START
from etcdmesos.simulation.simulated.mesos.agent import Container
from etcdmesos.simulation.simulated.scheduler.etcd_port import EtcdPort
from etcdmesos.simulation.simulated.zookeeper.record_store import Election, ZooKeeperRecord
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed, Event, Step
lazy from etcdmesos.simulation.world import World

# Member certificates: the counterparts of `adapters.certificates.port` and `member_identity`.  Only
# the exchange is simulated, so a certificate is just the name of its key.


CRYPTO_SECONDS = 0.005
"""The time that it takes to generate or sign a key."""


class AuthorityPort:
    """A scheduler's CommandPort for SignCertificate."""

    carries_out: tuple[type, ...] = (SignCertificate,)

    def __init__(self, clock: Clock, post: Post[Event]) -> None:
        self._clock = clock
        self._post = post

    def submit(self, command: Command, /) -> None:
        """Pretend to sign the member's public key: the key itself serves as the certificate."""
        assert isinstance(command, SignCertificate)
        signed = CertificateSigned(
            task_id=command.task_id,
            certificate=command.public_key,
            authorities="the simulated authority",
            until=command.contents.until,
            revoked=command.revoked,
        )
        self._clock.call_after(CRYPTO_SECONDS, self._post, signed)

    def close(self) -> None:
        """Do nothing: events that are posted after the exit are dropped."""


class IdentityPort:
    """An executor's CommandPort for its key and its certificate."""

    carries_out: tuple[type, ...] = (MakeKey, InstallCertificate, ReadExpiry)

    def __init__(self, clock: Clock, container: Container, post: Post[Event]) -> None:
        self._clock = clock
        self._post = post
        self._key = f"the key of {container.sandbox}"

    def submit(self, command: Command, /) -> None:
        """Generate the key, read the expiry dates, or install a certificate for the key.

        A simulated certificate is simply the public key that it certifies.
        """
        answer: Event
        if isinstance(command, MakeKey):
            answer = KeyMade(public_key=self._key, key_file="tls/member.key")
        elif isinstance(command, ReadExpiry):
            never = Expiry(own_until=NO_EXPIRY, chain_until=NO_EXPIRY, trusted_until=NO_EXPIRY)
            answer = ExpiryRead(expiry=never, clock=UNIX_START + self._clock.now)
        elif isinstance(command, InstallCertificate) and command.certificate == self._key:
            answer = CommandDone(command=command)
        else:
            answer = CommandFailed(command=command, reason="it is for another key")
        self._clock.call_after(CRYPTO_SECONDS, self._post, answer)

    def close(self) -> None:
        """Do nothing: no resources are held."""


PROBES = (ProbeMember, ProbeProgress, ReadChanges)


class _OperatorResponsePort:
    """A CommandPort for the responses to the operator."""

    carries_out: tuple[type, ...] = (AnswerOperator,)

    def submit(self, command: Command, /) -> None:
        """Discard the scheduler's response, because the simulated operator never reads it."""

    def close(self) -> None:
        """Do nothing: no resources are held."""


class SchedulerHost(Supervised[Model, Record]):
    """The schedulers of one machine."""

    name = "scheduler"

    def __init__(self, world: World, host: Host) -> None:
        super().__init__(world, host)
        self.admin_port = 23400
        self._watches: list[Callable[[Command], bool]] = []
        """The callbacks that see each sent command.  One that returns True is removed."""
        self._before_claim: Callable[[], None] | None = None
        """A callback to run once, before a new leader claims its epoch by saving the record."""
        self.change_log: ChangeLogPort | None = None
        """The latest process's change log port, if backups are enabled."""
        self._save_claims_epoch = False
        """Whether the last step saves the first record of a new epoch."""

    @property
    def admin_url(self) -> str:
        """Return the URL at which a proxy asks this scheduler."""
        return f"http://{self.host.name}:{self.admin_port}"

    @property
    def epoch(self) -> int:
        """Return the running scheduler's epoch (the number of its term as leader), or 0."""
        return self._core.model.leadership.epoch if self._core and self._core.running else 0

    @property
    def is_rebuilding(self) -> bool:
        """Return whether the scheduler is rebuilding its lost record."""
        return self.model is not None and self.model.rebuilding

    def _create_process(self, clock: ProcessClock) -> CoreHost[Model, Record]:
        """Create a scheduler process with all its ports, and a random monotonic clock offset."""
        world = self._world
        self._watches = []
        self._client = world.zookeeper_client(clock, self.host.name, self.process)
        offset = world.random.uniform(0.0, 1e5)
        # The Unix time is `wall_clock` plus the monotonic time.
        wall_clock = world.settings.wall_clock + UNIX_START - offset
        settings = evolve(world.settings, wall_clock=wall_clock)
        core: CoreHost[Model, Record] = CoreHost(
            world.clock,
            self._step,
            world.cores.start(settings),
            ZooKeeperRecord(self._client, world.record_path),
            offset=offset,
        )
        core.on_error = self._raise_violation
        etcd = world.cores.etcd_client(
            world.network, self.host.name, world.config.probe_timeout_seconds
        )
        core.attach(EtcdPort(etcd, core.post, world.has_etcd_user, self.host.cpu_wait))
        core.attach(_OperatorResponsePort())
        core.attach(AuthorityPort(world.clock, core.post))
        if world.storage is not None:
            process = SchedulerProcess(world, clock, self.host.name, core.post, self._framework_id)
            self.change_log = ChangeLogPort(process)
            core.attach(self.change_log)
            core.attach(BackupPort(process))
            core.attach(CheckPort(process))
            for port in (RestorePort, ChangesPort):
                core.attach(port(process, self.change_log.recorder.recent))
        for mesos_port in world.mesos_ports(self.host.name, core.post, self.admin_url):
            core.attach(mesos_port)
        return core

    def _on_started(self, core: CoreHost[Model, Record], clock: ProcessClock) -> None:
        """Connect the new process to ZooKeeper, and join the schedulers' leader election if any."""
        world = self._world
        world.see(f.SchedulerStarted(process=self.process))
        record, origin = world.ledger.saved_record, world.records.served_origin
        if world.options.served_note and origin and not (record and record.served):
            note = EndingsRead(origins=frozenset(), served=frozenset({origin}))
            clock.call_after(0.0, core.post, note)
        self._client.start()
        if world.settings.elected:
            name = f"{self.host.name}-{self.process}"
            Election(self._client, clock, world.election_path, name, core.post).start()

    def _framework_id(self) -> str:
        """Return the first framework ID, or "" until the cluster has first served clients."""
        record = self._core.model.record if self._core is not None else None
        return record.installation_id if record is not None and record.served else ""

    def stop(self) -> None:
        """Stop the scheduler as SIGTERM does."""
        self.post(StopAsked())

    def watch(self, callback: Callable[[Command], bool]) -> None:
        """Pass the scheduler's commands, except probes, to `callback` until it returns True."""
        self._watches.append(callback)

    def before_next_epoch_claim(self, callback: Callable[[], None] | None) -> None:
        """Call `callback` once, just before a scheduler here first saves the record as leader."""
        self._before_claim = callback

    # Hooks that observe the process

    def _step(self, model: Model, event: Event, now: float) -> Step[Model, Record]:
        """Run one step of the real scheduler's state machine, and report it to the observers."""
        world = self._world
        step: Step[Model, Record] = world.cores.step(model, event, now)
        self._count_step(now)
        self._save_claims_epoch = (
            step.save is not None and step.save.sequence == FIRST_SAVE_SEQUENCE
        )
        if world.trace.on:
            world.narrator.trace_step(self.process, event, model, step, now)
        stepped = f.Stepped(process=self.process, event=event, before=model, step=step, now=now)
        world.observer.copies.on_scheduler_step(stepped)
        world.see(stepped)
        world.observer.gray.on_scheduler_step(stepped)
        return step

    def _on_command_sent(self, command: Command) -> None:
        """Report a sent command, except a probe, to the `watch` callbacks and the observers."""
        if not isinstance(command, PROBES):
            self._watches = [callback for callback in self._watches if not callback(command)]
            self._world.observer.copies.on_command_sent(command)
            self._world.see(
                f.CommandSent(process=self.process, command=command, now=self._world.clock.now)
            )

    def _on_save(self) -> None:
        """Run the `before_next_epoch_claim` callback if this is a new leader's first save."""
        if self._before_claim is not None and self._save_claims_epoch:
            callback, self._before_claim = self._before_claim, None
            callback()

    def _raise_violation(self, event: Event, error: Exception) -> None:
        """Fail the simulation, because the scheduler raised `error` while handling `event`."""
        if isinstance(error, Violation | Runaway):
            raise error
        raise Violation(
            Invariant.CORE, "the_core_takes_everything_in", f"{type(event).__name__}: {error!r}"
        ) from error
