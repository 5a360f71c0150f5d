"""A simulated agent, etcd and sandbox around the executor's controller.

They do only what the real ones can do.  The test decides when and in which order commands complete,
and the world checks the invariants after every step.  It drives the controller only through `step`.
"""

import json
import signal
from collections.abc import Callable

from attrs import evolve

from etcdmesos.certificates.expiry import Expiry
from etcdmesos.etcd.members import MemberHealth
from etcdmesos.executor import events as ev
from etcdmesos.executor.commands import (
    CancelWork,
    FetchSnapshot,
    FetchTool,
    InstallCertificate,
    MakeKey,
    Prepare,
    ProbeMember,
    PutBack,
    ReadCopy,
    ReadExpiry,
    ReadLog,
    RestoreSeed,
    RunCopy,
    SaveSnapshot,
    SearchLog,
    SendBackup,
    SendMessage,
    SendUpdate,
    SignalEtcd,
    StartEtcd,
    StopBackup,
    Subscribe,
)
from etcdmesos.executor.controller import Controller
from etcdmesos.executor.crashes import MEMBER_REMOVED_MESSAGE
from etcdmesos.executor.model import ExecutorRecord, Model, Update
from etcdmesos.executor.settings import Settings
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.protocol.orders import (
    BackupReport,
    CertificateReport,
    CertificateRequest,
    CopyReport,
    LogReport,
    Order,
    Report,
    decode,
    encode,
)
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed, Event, Exit, Step
from tests.executor.sandbox import DataWork, Sandbox

CONTROLLER = Controller()
TASK = "etcd-1-1"
KILL = ev.KillAsked(task_id=TASK, grace_seconds=None)
MEMBER_ID = "00000000000000a1"
EXPIRY_READ = ev.ExpiryRead(
    expiry=Expiry(own_until=1.81e9, chain_until=1.82e9, trusted_until=1.83e9), clock=1.8e9
)
CLUSTER_ID = "00000000000000c1"
SPEC = MemberSpec(
    name="etcd-1",
    generation=1,
    epoch=3,
    token="demo/f/1",
    initial_cluster="etcd-1=http://127.0.0.11:31000,etcd-2=http://127.0.0.12:31000",
    initial_cluster_state="new",
    scheme="http",
    host="127.0.0.11",
    peer_port=31000,
    client_port=31001,
    quota_bytes=1 << 26,
    grace_seconds=3.0,
)
SETTINGS = Settings(
    identity="framework/etcd-1-1/container",
    sandbox="/sandbox",
    checkpoint=True,
    recovery_timeout=60.0,
    shutdown_grace=10.0,
)


def launch_event(spec: MemberSpec = SPEC, task_id: str = TASK) -> ev.TaskLaunched:
    return ev.TaskLaunched(
        task_id=task_id, data=spec.to_json(), task_info=json.dumps({"task_id": {"value": task_id}})
    )


def health(*, leader: str = MEMBER_ID, learner: bool = False) -> MemberHealth:
    return MemberHealth(
        cluster_id=CLUSTER_ID,
        member_id=MEMBER_ID,
        version="3.5.30",
        leader=leader,
        term=2,
        commit_index=9,
        applied_index=9,
        revision=1,
        db_size=20480,
        db_size_in_use=16384,
        learner=learner,
    )


class World:
    """The executor's simulated environment.  `pending` holds the commands in progress."""

    def __init__(self, settings: Settings = SETTINGS, record: ExecutorRecord | None = None) -> None:
        self.now = 1000.0
        self.model: Model = CONTROLLER.start(settings, self.now, record)
        self.wake_at: float | None = None
        self.pending: list[Command] = []
        self.saved: list[ExecutorRecord] = []
        self.exit: Exit | None = None
        self.subscribed = False
        self.etcd_run: int | None = None
        self.started: list[int] = []
        self.removed = False
        self.health = health()
        self.served_in_run: int | None = None
        self.stored_updates: dict[str, Update] = {}
        """The updates that the agent has stored, by UUID, in order of arrival."""
        self.refused_final_update = False
        """Whether the agent refused the final status update."""
        self.sandbox = Sandbox()
        self.reports: list[Report] = []
        """The executor's reports on reseed orders, oldest first."""
        self.backup_reports: list[BackupReport] = []
        self.log_reports: list[LogReport] = []
        self.copy_reports: list[CopyReport] = []
        self.certificate_requests: list[CertificateRequest] = []
        self.certificate_reports: list[CertificateReport] = []
        self.keys_made = 0

    # Steps

    def feed(self, event: Event) -> Step[Model, ExecutorRecord]:
        """Run one step of the controller, queue its commands, and check the invariants."""
        before = self.model
        step = CONTROLLER.step(before, event, self.now)
        self.model, self.wake_at = step.model, step.wake_at
        if step.save is not None:
            self.saved.append(step.save)
        for command in step.commands:
            self._assert_command_allowed(command)
            if isinstance(command, Exit):
                self.exit = command
            else:
                self.pending.append(command)
        self._assert_invariants(before)
        return step

    def feed_unsaved(self, event: Event, failures: int = 1) -> None:
        """Feed `event` and the resulting failure events, while the first `failures` saves fail.

        Each failed save drops the commands of its step.
        """
        events = [event]
        for _ in range(20):
            pending_before = list(self.pending)
            if self.feed(events.pop(0)).save is not None and failures:
                failures -= 1
                self.saved.pop()
                dropped = [command for command in self.pending if command not in pending_before]
                self.pending = pending_before
                events.append(ev.SaveFailed(reason="disk full", conflict=False))
                reason = "the record was not saved"
                events += [ev.CommandFailed(command=c, reason=reason) for c in dropped]
            if not events:
                return
        raise AssertionError("the executor keeps saving, and its failure events never end")

    def _assert_command_allowed(self, command: Command) -> None:
        """Assert that the controller may issue `command` now."""
        sent_updates: tuple[Update, ...] = ()
        match command:
            case StartEtcd():
                assert self.etcd_run is None, "two etcds at once"
                assert not self.pending_of(StartEtcd), "two starts at once"
                assert not self.removed, "a removed member was started again"
                assert self.saved, "etcd started before the epoch was durable"
                assert not self.pending_data_work, (
                    "etcd started on data that another command is using"
                )
                assert self.sandbox.data_in_place != "nothing", "etcd started empty"
                self._assert_start_allowed()
            case ReadLog() | RunCopy() | FetchSnapshot() | RestoreSeed() | PutBack():
                assert self.etcd_run is None, "a command uses the data while etcd has it open"
                assert not self.pending_of(StartEtcd), (
                    "a command uses the data while etcd is starting"
                )
                assert not self.pending_data_work, "two commands use the data at once"
            case SaveSnapshot():
                assert not self.pending_of(SaveSnapshot), "two snapshots in progress"
            case SendBackup():
                assert not self.pending_of(SendBackup), "two backups in progress"
                assert self.etcd_run is not None or command.kept, "a backup has no source"
            case SendUpdate(update=update):
                assert not self.pending_of(SendUpdate), "two updates in progress"
                sent_updates = (update,)
            case Subscribe(updates=updates):
                already_stored = {update.uuid for update in updates} <= self.stored_updates.keys()
                assert already_stored, "an unvalidated update in SUBSCRIBE could crash the agent"
                assert not self.subscribed
                assert not self.pending_of(Subscribe), "two subscriptions in progress"
                sent_updates = updates
            case SignalEtcd(signal=number):
                assert number in (signal.SIGTERM, signal.SIGKILL)
        if any(update.last for update in sent_updates):
            assert self.etcd_run is None, "the final status was sent before etcd was reaped"
            assert not self.pending_of(StartEtcd), (
                "the final status was sent while etcd was starting"
            )
            assert not self.pending_data_work, "the final status was sent while the data was in use"

    def _assert_start_allowed(self) -> None:
        """Assert that the saved record allows etcd to start on the data that is in place."""
        record = self.saved[-1]
        assert record.held is None, "a held member was started"
        assert self.sandbox.data_in_place == (
            f"seed {record.seeded}" if record.seeded else self.sandbox.own
        )

    @property
    def pending_data_work(self) -> list[Command]:
        """The pending commands that need exclusive access to the member's data."""
        return [command for command in self.pending if isinstance(command, DataWork)]

    def _assert_invariants(self, before: Model) -> None:
        assert self.sandbox.own_data_exists
        assert self.model.record.generation >= before.record.generation
        assert self.wake_at is None or self.wake_at > self.now, "a wake-up in the past"
        assert self.model.record.epoch >= before.record.epoch
        if self.exit is not None:
            assert self.etcd_run is None, "the executor exited before etcd was reaped"
        running = [u for u in self.model.updates if u.state == "TASK_RUNNING"]
        assert not running or self.served_in_run is not None, "RUNNING before it ever served"

    # Actions of the environment

    def pending_of[C: Command](self, kind: type[C]) -> list[C]:
        """Return the pending commands of type `kind`."""
        return [command for command in self.pending if isinstance(command, kind)]

    def complete(self, command: Command) -> None:
        """Carry out a pending command as the real adapter would, and feed its result."""
        self.pending.remove(command)
        handler: Callable[[Command], None] = {
            Subscribe: self._subscribe,
            SendUpdate: self._send_update,
            Prepare: lambda _: self._post(ev.EtcdPrepared(version="3.5.30")),
            StartEtcd: self._start,
            SignalEtcd: self._signal,
            ProbeMember: self._probe,
            SearchLog: lambda _: self._post(ev.LogSearched(obstacle="entry 4")),
            ReadCopy: lambda _: self._post(ev.CopyRead(cluster_id=CLUSTER_ID, revision=7)),
            SendMessage: self._deliver_message,
            CancelWork: self._cancel,
            SendBackup: self._back_up,
            StopBackup: self._stop_backup,
            FetchTool: lambda command: self._post(CommandDone(command=command)),
            ReadExpiry: lambda _: self._post(EXPIRY_READ),
            MakeKey: self._make_key,
            InstallCertificate: lambda command: self._post(CommandDone(command=command)),
        }.get(type(command), self._run_in_sandbox)
        handler(command)

    def fail(self, command: Command, reason: str = "no", *, rejected: bool = False) -> None:
        """Fail a pending command without carrying it out."""
        self.pending.remove(command)
        if isinstance(command, Subscribe):
            self._post(ev.Disconnected(reason=reason, rejected=rejected))
        else:
            self._post(ev.CommandFailed(command=command, reason=reason))

    def refuse(self, command: SendUpdate) -> None:
        """Make the agent reject an update as invalid."""
        self.pending.remove(command)
        self.refused_final_update = self.refused_final_update or command.update.last
        self._post(ev.UpdateRefused(uuid=command.update.uuid, reason="the agent answered 400"))

    def lose_answer(self, command: SendUpdate, *, arrived: bool) -> None:
        """Lose the response to an update.  The agent stores the update if it `arrived`."""
        self.pending.remove(command)
        if arrived:
            self._store(command.update)
        self._post(ev.CommandUnknown(command=command, reason="cut"))

    def _post(self, event: Event) -> None:
        if self.exit is None:
            self.feed(event)

    def _subscribe(self, command: Command) -> None:
        assert isinstance(command, Subscribe)
        self.subscribed = True
        self._post(ev.Subscribed())
        for update in command.updates:
            self._store(update)

    def _send_update(self, command: Command) -> None:
        assert isinstance(command, SendUpdate)
        if not self.subscribed:
            self._post(ev.CommandFailed(command=command, reason="not subscribed"))
            return
        self._post(ev.CommandDone(command=command))
        self._store(command.update)

    def _store(self, update: Update) -> None:
        """Store an update at the agent, once per UUID, without acknowledging it."""
        queued = [u.uuid for u in self.model.updates]
        assert len(queued) == len(set(queued)), "two updates have the same uuid"
        plain = evolve(update, accepted_at=None, retry_at=0.0)
        assert self.stored_updates.setdefault(update.uuid, plain) == plain, (
            "two different updates have one UUID"
        )

    def acknowledge(self) -> None:
        """Acknowledge every update that the agent has stored and the executor still keeps."""
        for update in list(self.model.updates):
            if update.uuid in self.stored_updates and self.subscribed:
                self._post(ev.UpdateAcknowledged(task_id=update.task_id, uuid=update.uuid))

    def _start(self, command: Command) -> None:
        assert isinstance(command, StartEtcd)
        self.etcd_run = command.run
        self.started.append(command.run)
        self._post(ev.EtcdStarted(run=command.run, pid=command.run + 100))

    def _signal(self, command: Command) -> None:
        assert isinstance(command, SignalEtcd)
        if self.etcd_run != command.run:
            self._post(ev.CommandFailed(command=command, reason="etcd has already ended"))
            return
        self._post(ev.CommandDone(command=command))
        if command.signal == signal.SIGKILL:
            self.etcd_exits(-9)

    def _probe(self, command: Command) -> None:
        assert isinstance(command, ProbeMember)
        if self.etcd_run != command.run:
            self._post(ev.CommandFailed(command=command, reason="connection refused"))
            return
        if self.health.is_serving_voter:
            self.served_in_run = command.run
        self._post(ev.MemberProbed(run=command.run, health=self.health))

    def _make_key(self, _: Command) -> None:
        self.keys_made += 1
        self._post(ev.KeyMade(public_key=f"key {self.keys_made}", key_file="key"))

    def _deliver_message(self, command: Command) -> None:
        assert isinstance(command, SendMessage)
        report = decode(command.data)
        if self.subscribed and isinstance(report, CertificateRequest):
            self.certificate_requests.append(report)
            self._post(CommandDone(command=command))
        elif self.subscribed and isinstance(report, CertificateReport):
            self.certificate_reports.append(report)
            self._post(CommandDone(command=command))
        elif self.subscribed and isinstance(report, BackupReport):
            self.backup_reports.append(report)
            self._post(CommandDone(command=command))
        elif self.subscribed and isinstance(report, LogReport):
            self.log_reports.append(report)
            self._post(CommandDone(command=command))
        elif self.subscribed and isinstance(report, CopyReport):
            self.copy_reports.append(report)
            self._post(CommandDone(command=command))
        elif self.subscribed:
            assert isinstance(report, Report)
            self.reports.append(report)
            self._post(CommandDone(command=command))
        else:
            self._post(CommandFailed(command=command, reason="not subscribed"))

    def _back_up(self, command: Command) -> None:
        assert isinstance(command, SendBackup)
        kept = command.kept
        if self.etcd_run is None and kept is None:
            self._post(CommandFailed(command=command, reason="the connection was cut"))
            return
        self._post(ev.BackupMoved(name=command.name, sent=1, size=3))
        self._post(
            ev.BackupSent(
                name=command.name,
                size=3,
                sha256=kept.sha256 if kept else "ab",
                tags=("t",),
                revision=kept.revision if kept else 1,
                term=kept.term if kept else 2,
            )
        )

    def _stop_backup(self, command: Command) -> None:
        assert isinstance(command, StopBackup)
        for sending in self.pending_of(SendBackup):
            if sending.name == command.name:
                self.fail(sending, "it was stopped")
        self._post(CommandDone(command=command))

    def _run_in_sandbox(self, command: Command) -> None:
        if isinstance(command, SaveSnapshot) and self.etcd_run is None:
            self._post(CommandFailed(command=command, reason="the connection was cut"))
        else:
            self._post(self.sandbox.carry_out(command))

    def _cancel(self, command: Command) -> None:
        for work in self.pending_data_work:
            if isinstance(work, RunCopy | FetchSnapshot | RestoreSeed):
                self.fail(work, "cancelled")
        self._post(CommandDone(command=command))

    def etcd_exits(
        self, wait_status: int, log: str = "", *, data_kept: bool = True, disk_full: bool = False
    ) -> None:
        assert self.etcd_run is not None
        run, self.etcd_run = self.etcd_run, None
        self.removed = self.removed or MEMBER_REMOVED_MESSAGE in log
        self._post(
            ev.EtcdExited(
                run=run,
                wait_status=wait_status,
                log_tail=log,
                data_kept=data_kept,
                disk_full=disk_full,
            )
        )

    def disconnect(self) -> None:
        self.subscribed = False
        self._post(ev.Disconnected(reason="the agent closed the connection"))

    def pass_time(self, seconds: float) -> None:
        """Advance the clock, and fire the timer at each wake-up time that the controller sets."""
        until = self.now + seconds
        while self.exit is None and self.wake_at is not None and self.wake_at <= until:
            self.now = self.wake_at
            self.feed(ev.TimerFired())
        self.now = until

    # Conveniences for stories

    def order(self, order: Order) -> None:
        """Deliver `order` as a framework message from the scheduler."""
        self.feed(ev.MessageReceived(data=encode(order)))

    @property
    def report(self) -> Report:
        """The last reseed report that reached the agent."""
        return self.reports[-1]

    def settle(self, rounds: int = 100) -> None:
        """Carry out commands and acknowledge updates until nothing is pending."""
        for _ in range(rounds):
            self.acknowledge()
            if not self.pending or self.exit is not None:
                return
            self.complete(self.pending[0])
        raise AssertionError(f"the commands never end: {self.pending}")

    def boot(self) -> None:
        """Start the executor, and let it subscribe."""
        self.feed(ev.TimerFired())
        self.settle()

    def boot_and_launch(self) -> None:
        """Start the executor, launch its task, and let etcd start."""
        self.boot()
        self.feed(launch_event())
        self.settle()

    @property
    def reported_states(self) -> list[tuple[str, bool | None]]:
        """The state and health in each update that the agent has stored, oldest first."""
        return [(update.state, update.healthy) for update in self.stored_updates.values()]


def serving_world() -> World:
    """Return a world whose member serves."""
    world = World()
    world.boot_and_launch()
    return world


def last_status(world: World) -> tuple[str, str]:
    """Return the state and the message of the last status update that the agent stored."""
    update = list(world.stored_updates.values())[-1]
    return update.state, update.message
