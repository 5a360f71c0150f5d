"""The interpreter of the stories in `scripts/`.  Each line is a directive: a `do_*` method.

Most directives send the controller an event.  Its reaction is printed in the format of `short.py`.
Recurring work (timers, probes, DescribeCopy) runs silently, and is printed only if it leads to more
than another probe.

README.md lists the directives.  `directive_reference.py` generates that list from the docstrings.
"""

import base64
import json
import re
import shlex
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from attrs import evolve, fields_dict

from etcdmesos.adapters.admin.operations import OPERATIONS
from etcdmesos.change_log.model import FollowerCommand, OpenLog, ReadChanges
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.setting_values import as_texts, values_in_effect
from etcdmesos.cluster.requests.configure import dry_run_of_config
from etcdmesos.cluster.requests.declare_dead import dry_run_of_declare_dead
from etcdmesos.cluster.requests.rebuild import dry_run_of_rebuild
from etcdmesos.cluster.requests.release import dry_run_of_release
from etcdmesos.cluster.requests.reseed import dry_run_of_reseed
from etcdmesos.cluster.requests.uninstall import dry_run_of_uninstall
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.backups import BackupView
from etcdmesos.cluster.state.cluster_config import CLUSTER_FLAGS
from etcdmesos.cluster.state.constraints import parse
from etcdmesos.cluster.state.contender import Contender
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import (
    ReseedPolicy,
    RollingUpdate,
    Settings,
    TlsSettings,
    VolumeSettings,
)
from etcdmesos.cluster.status.findings import findings
from etcdmesos.cluster.status.report import health as healthz
from etcdmesos.cluster.status.report import stats
from etcdmesos.cluster.status.why import reasons
from etcdmesos.cluster.tasks.labels import Labels
from etcdmesos.etcd.members import ListedMember
from etcdmesos.mesos.offers import InverseOffer, MachineWindow, Unavailability
from etcdmesos.mesos.resources import Resource, as_reserved, as_volume
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.protocol.orders import (
    CopyReport,
    ExecutorState,
    LogReport,
    Report,
    SavedSnapshot,
    encode,
)
from etcdmesos.protocol.seed_note import ReplacedData, SeedNote
from etcdmesos.statemachine.step import Command, Event
from etcdmesos.statemachine.triggers import event_name
from tests.cluster import make, short
from tests.cluster.stage_agents import AgentDirectives, Master
from tests.cluster.stage_backups import BackupDirectives, backup_settings
from tests.cluster.stage_closing import ClosingDirectives
from tests.cluster.stage_defrag import DefragDirectives
from tests.cluster.stage_etcd import RECURRING, Etcd
from tests.cluster.stage_log import LogDirectives
from tests.cluster.stage_moving import MovingDirectives
from tests.cluster.stage_restores import RestoreDirectives, restore_settings

MASTER_REPORTED_STATES = {
    "unreachable",
    "unknown",
    "dropped",
    "error",
    "lost",
    "gone",
    "gone_by_operator",
}
"""Task states that the master itself reports.  These updates need no acknowledgement."""

TASK_STATE_DIRECTIVES = {state.name.lower() for state in TaskState}

STATUS_DATA_KEYS = ("sandbox", "ended", "draining", "loading", "down")
"""The keys that an executor puts into the data of a status update."""

LONG_TICK_SECONDS = 150.0
SPARSE_PROBES = {70.0: 20.0, 40.0: 10.0, 20.0: 4.0}
"""The probe interval in a long tick, by the distance in seconds from its start or its end.

Most steps of a long tick would be probes that get the same response.
"""


class Stage(
    AgentDirectives,
    BackupDirectives,
    ClosingDirectives,
    LogDirectives,
    DefragDirectives,
    MovingDirectives,
    RestoreDirectives,
):
    """The controller and its simulated environment, for one run of a story.

    With `exact_ticks`, the controller keeps its probe interval during long ticks.
    """

    def __init__(self, exact_ticks: bool = False) -> None:
        self.exact_ticks = exact_ticks
        self.now = 0.0
        self.wake_at: float | None = None
        self.settings: Settings = make.settings()
        self.model: Model | None = None
        self.stored: Record | None = None  # the record in the simulated ZooKeeper
        self.record_copy: Record | None = None
        self.store = "ok"  # the result of saves, from the `store` directive
        self.etcd: Etcd | None = None
        # Every command that the controller has issued, oldest first.
        self.issued_commands: list[Command] = []
        self.pending_probes: list[Command] = []
        self.schedule: tuple[MachineWindow, ...] | None = None
        self.schedule_read_pending = False
        self.story_answers_listings = False
        self.master = Master()
        self.lines: list[str] = []  # the output of the current block
        self.muted = False
        self.ended = False  # whether the scheduler has exited
        self.id_counters: Counter[str] = Counter()

    def play(self, block: str) -> str:
        """Run the directives in `block`, and return their output."""
        self.lines = []
        for line in block.splitlines():
            directive, *arguments = shlex.split(line.replace("\\n", "\n"))
            if directive in TASK_STATE_DIRECTIVES:
                self._send_task_updates(directive, arguments)
            else:
                handler: Callable[..., None] = getattr(self, "do_" + directive.replace("-", "_"))
                handler(*arguments)
        if self.model is not None and not self.muted:
            self.emit(f"why: {'; '.join(map(short.reason, reasons(self.model, self.now)))}")
        return "\n".join(self.lines)

    def emit(self, line: str) -> None:
        """Add `line` to the output, unless the stage is muted."""
        if not self.muted:
            self.lines.append(line)

    # Event processing

    def feed(self, event: Event, label: str = "", quiet: bool = False) -> None:
        """Send `event` to the controller, print the step, and answer the recurring commands.

        `label` is printed after the event's name.  With `quiet`, the event is printed only if it
        has a visible effect.
        """
        assert self.model is not None, "use `start` or `given` first"
        if self.ended:
            return
        before = self.model
        step = make.CONTROLLER.step(before, event, self.now)
        assert step.wake_at is None or step.wake_at > self.now, "the timer would fire in a loop"
        self.model, self.wake_at = step.model, step.wake_at
        save_fails = step.save is not None and self.store != "ok"
        silent = (
            *RECURRING,
            c.ReadMaintenance,
            c.ListLogs,
            *(() if self.master.shown else (c.ReadAgents, c.AcknowledgeOperation)),
            c.CheckRestorable,
            *(() if self.story_answers_listings else (c.ListSandbox,)),
            *((ReadChanges, OpenLog) if self.logged else ()),
        )
        output = [short.command(x) for x in step.commands if not isinstance(x, silent)]
        output = [line for line in output if " describe_" not in line]
        if step.save is not None:
            if self.store in ("ok", "unknown-written"):
                self.stored = step.save
            output.insert(0, short.record(step.save) + (f" -> {self.store}" if save_fails else ""))
        phase_changed = step.model.phase != before.phase
        if output or phase_changed or not quiet:
            at = f" at {self.now:g} s" if quiet else ""
            phase = f": {before.phase} -> {step.model.phase}" if phase_changed else ""
            self.emit(f"{event_name(type(event))}{label and ' ' + label}{at}{phase}")
            for line in output:
                self.emit(f"  {line}")
        if save_fails:
            self._report_failed_save(step.commands)
            return
        self.issued_commands += step.commands
        self.ended = any(isinstance(command, c.Exit) for command in step.commands)
        answered = (*RECURRING, FollowerCommand) if self.logged else RECURRING
        self.pending_probes += [x for x in step.commands if isinstance(x, answered)]
        self.schedule_read_pending |= any(isinstance(x, c.ReadMaintenance) for x in step.commands)
        self._answer_schedule_read()
        self._refuse_listings(step.commands)
        self.answer_for_agents(step.commands)
        self._answer_probes()

    def _refuse_listings(self, commands: Iterable[Command]) -> None:
        """Fail each sandbox listing, unless the story answers them itself."""
        for command in commands:
            if isinstance(command, c.ListSandbox) and not self.story_answers_listings:
                self.feed(e.CommandFailed(command=command, reason="403"), "ListSandbox", quiet=True)

    def _answer_schedule_read(self) -> None:
        if self.schedule_read_pending and self.schedule is not None:
            self.schedule_read_pending = False
            self.feed(e.MaintenanceRead(machines=self.schedule), quiet=True)

    def _answer_probes(self) -> None:
        while self.etcd is not None and self.pending_probes:
            probe = self.pending_probes.pop(0)
            if isinstance(probe, FollowerCommand):
                self.feed(self.answer_follower(probe), quiet=True)
                continue
            if isinstance(probe, c.HashMembers) and self.etcd.options.get("hashes") == "wait":
                self.emit(f"hash {probe.only} at {self.now:g} s")
                continue
            self.feed(self.etcd.answer(probe), getattr(probe, "member", ""), quiet=True)

    def _report_failed_save(self, dropped: tuple[Command, ...]) -> None:
        """Report the failed save, then fail each command of that step, as the runtime does."""
        store = self.store
        self.feed(
            e.SaveFailed(reason=store, conflict=store == "conflict", forbidden=store == "forbidden")
        )
        for command in dropped:
            failed = e.CommandFailed(command=command, reason="the record was not saved")
            self.feed(failed, type(command).__name__, quiet=True)

    # Directives for setup and time

    def do_start(self, *options: str) -> None:
        """`start [SETTING=VALUE ...]`: Start a new scheduler process.

        It keeps the previous settings only if none are given.  A setting is one of the listed
        options, a field of `Settings` with a JSON value, or a field of `ClusterConfig` with the
        flag's value.

        - `size=N`: The cluster size.  The default is 3.
        - `constraints=TEXT`: Placement constraints, such as `rack:UNIQUE`.
        - `rolling_update=MODE`: `manual`, `auto` or `off`.
        - `adopt=URL,URL`: The client URLs of an external cluster to adopt.
        - `role=ROLE`: The Mesos role.
        - `volume=MIB`: Keep the members' data on persistent volumes of this size.
        - `etcd=VERSION`: The version of the scheduler's etcd.
        - `kept=VERSION`: An etcd version that the scheduler has kept from an earlier start.
        - `ca=NAME`: Use TLS, with the CA of this name.
        - `backups=yes`: Give the scheduler a backup target.  A URL as the value is another one.
        - `keep=RETENTION`: The value of -backup-keep.
        - `drills=SECONDS`: The time between restore drills.  By default there are none.
        - `change_log=SECONDS`: Enable the change log, with this interval.
        - `restore-from=SOURCE`: Create the cluster from this backup.
        - `restore-policy=auto`: Restore a lost cluster automatically.
        - `older=yes`: Restore an older backup if the newest one is damaged.
        """
        if options:
            texts = _parse_options(options)
            size = int(texts.pop("size", "3"))
            constraints = parse(texts.pop("constraints", ""))
            backups, restore = backup_settings(texts), restore_settings(texts)
            etcd_version, kept = texts.pop("etcd", ""), texts.pop("kept", "")
            artifacts = make.artifacts(etcd_version=etcd_version)
            if kept:
                artifacts = evolve(artifacts, kept=(make.artifacts(etcd_version=kept),))
            rolling = RollingUpdate(texts.pop("rolling_update", "manual"))
            adopt = tuple(filter(None, texts.pop("adopt", "").split(",")))
            role, volume = texts.pop("role", "*"), float(texts.pop("volume", "0"))
            ca = texts.pop("ca", "")
            others = {name: _parse_setting(name, text) for name, text in texts.items()}
            self.settings = make.settings(
                size,
                constraints=constraints,
                rolling_update=rolling,
                backups=backups,
                restore=restore,
                artifacts=artifacts,
                adopt=adopt,
                role=role,
                volumes=VolumeSettings(size=volume, role=role) if volume else None,
                tls=TlsSettings(lifetime=365 * 86400.0, authorities=(ca,)) if ca else None,
                **others,
            )
        self.model, self.ended = make.CONTROLLER.start(self.settings), False
        self.recorder = None
        self.feed(e.TimerFired())

    def do_given(self, state: str, *options: str) -> None:
        """`given STATE [SETTING=VALUE ...]`: Silently bring a new cluster into a state.

        The settings are those of `start`.  The members are etcd-1, etcd-2, ... on the agents a, b,
        and so on.

        - `looking`: The scheduler is subscribed, and the backup target has not responded yet.
        - `connected`: The scheduler is subscribed, and waits for offers.
        - `launched`: All members are launched, and Mesos has not reported on them yet.
        - `started`: All tasks are STARTING.  etcd does not respond to probes yet.
        - `healthy`: All members serve, and etcd-1 is the leader.  The time is 1 s.
        """
        self.muted = True
        self.do_start(*options)
        size = self.settings.cluster_size
        names = [f"etcd-{n}" for n in range(1, size + 1)]
        for line in ("record none", "subscribed fw-1", "state"):
            self.play(line)
        if self.model.endings.reading_since is not None and state != "looking":
            self.play("catalogue")
        if state not in ("looking", "connected"):
            self.play("offers " + " ".join("abcdefg"[:size]))
            # Forget the empty catalogue, so that the story can deliver its own.
            self.model = evolve(self.model, backups=BackupView())
        if state in ("started", "healthy"):
            self.play("starting " + " ".join(names))
        if state == "healthy":
            self.play("running " + " ".join(names))
            self.play("etcd " + " ".join(names))
            self.play("tick 1")
        self.muted = False
        assert self.model is not None
        version = f"{self.model.record.epoch}.{self.model.record.sequence}"
        self.emit(f"{self.model.phase} at {self.now:g} s with record {version}")

    def do_store(self, mode: str) -> None:
        """`store RESULT`: Set the result of all later saves of the record.

        - `ok`: The save succeeds.
        - `conflict`: The save fails, because another scheduler has written the record.
        - `forbidden`: The save fails, because this scheduler may not write the record.
        - `unavailable`: The save fails, because the store is down.
        - `unknown-written`: The record is written, but the response is lost.
        - `unknown-lost`: The record is not written, and there is no response.
        """
        self.store = mode

    def do_etcd(self, *arguments: str) -> None:
        """`etcd [MEMBER ...] [OPTION=VALUE ...]`: Set which members respond to probes, and how.

        All other members refuse connections.  Each `etcd` replaces the options of the previous one.
        Before the first, probes get no response at all.  MEMBERS are names separated by commas.

        - `leader=MEMBER`: The leader that all members name.  The default is etcd-1 if it responds,
          or else the first member.  "none" means no leader, and "flapping" alternates between two.
        - `term=N`: The raft term.  The default is 2.
        - `leaderless=MEMBER`: This member has no leader.
        - `follows-2=MEMBERS`: These members name etcd-2 as their leader.
        - `learner=MEMBER`: This member reports that it is a learner.
        - `progress=HOW`: Test writes time out with any value, such as `lost` or `stuck`.  With
          `slow`, they succeed if the scheduler waits longer.  With `tls`, the handshake fails.
        - `revision=N`: The revision of all members.  The default is 1.
        - `revision_of_MEMBER=N`: The revision of one member.
        - `stuck=MEMBERS`: These members stop applying entries.
        - `behind=MEMBER`: This member has applied only 80 % of the committed entries.
        - `blocked=MEMBERS`: The database of these members is blocked, so Status times out.
        - `defragmenting=MEMBER`: This member reports that it is being defragmented.
        - `replicated=MEMBER`: The leader reports that this member stores every write.
        - `replays=MEMBER`: The leader reports that this member is working off a long backlog.
        - `snapshot=MEMBER`: The leader reports that it is sending this member a snapshot.
        - `foreign=MEMBER`: An etcd of another cluster responds at this member's address.
        - `cluster=ID`: The cluster ID in the member list.  The default is c1, or c2 for a seed.
        - `runs=VERSION`: The members' etcd version.  The default is 3.5.30.
        - `version=VERSION`: The cluster version in the member list.
        - `db=BYTES`: The database size of all members.  The default is 20480.
        - `db-MEMBER=BYTES`: The database size of one member.
        - `in-use=BYTES`: The part of the database that is in use.  The default is all of it.
        - `nospace=MEMBERS`: These members have raised a NOSPACE alarm.
        - `corrupt=MEMBERS`: These members have a CORRUPT alarm.  `unknown` names no member.
        - `differs=MEMBERS`: Each of these members has a different data hash.
        - `compacted=MEMBERS`: These members have compacted further than the others.
        - `lost=MEMBERS`: These members have a lower revision at the same raft index.
        - `hashes=HOW`: With `fail`, hash requests time out.  With `wait`, they wait for `hashed`.
        - `stall=SECONDS`: How long hashing stalls a member.
        - `fsync-MEMBER=MS`: The duration of this member's fsyncs.  The default is 2.
        - `delay-MEMBER=MS`: This member's response time.  The default is 1.
        - `files-MEMBER=N`: This member's open files, of at most 1150.  The default is 30.
        - `users=on`: Authentication is enabled, and the scheduler has no user.
        - `refuses=MEMBERS`: These members deny even the scheduler's status requests.
        - `token=TEXT`: The token that the scheduler gets when it logs in.
        - `auth-revision=N`: The revision of etcd's users, for the change log.  The default is 1.
        - `distrusts=MEMBERS`: These members reject the scheduler's certificate as expired.
        - `starved=MEMBERS`: The scheduler lacks the CPU time to read these members' responses.
        """
        up = tuple(argument for argument in arguments if "=" not in argument)
        if self.etcd is None:
            assert self.model is not None
            self.etcd = Etcd.from_record(self.model.record)
        self.etcd.configure(up, _parse_options(a for a in arguments if "=" in a))
        self._answer_probes()

    def do_tick(self, seconds: str) -> None:
        """`tick SECONDS`: Let time pass.  Timers fire when they are due."""
        start, end = self.now, self.now + float(seconds)
        sparse = float(seconds) >= LONG_TICK_SECONDS and not self.exact_ticks
        while self.wake_at is not None and self.wake_at <= end:
            self.now = self.wake_at
            if sparse:
                self._thin_out_probes(margin=min(self.now - start, end - self.now))
            self.feed(e.TimerFired(), quiet=True)
        if sparse:
            self._thin_out_probes(margin=0.0)
        self.now = end

    def _thin_out_probes(self, margin: float) -> None:
        """Set the probe interval for a moment `margin` seconds from a long tick's nearer end."""
        interval = next((SPARSE_PROBES[least] for least in SPARSE_PROBES if margin > least), 0.0)
        usual = self.settings
        settings = evolve(
            self.model.settings,
            probe_interval=max(usual.probe_interval, interval),
            probe_interval_joining=max(usual.probe_interval_joining, interval),
            probe_interval_settling=max(usual.probe_interval_settling, interval),
            watch_gap=max(usual.watch_gap, 3 * interval),
        )
        if settings != self.model.settings:
            self.model = evolve(self.model, settings=settings)

    def do_asleep(self, seconds: str) -> None:
        """`asleep SECONDS`: Suspend the scheduler's process, and then fire its overdue timers."""
        self.now += float(seconds)
        self.feed(e.TimerFired(), quiet=True)

    # Directives for external events

    def do_record(self, result: str, *reason: str) -> None:
        """`record RESULT [REASON]`: Finish reading the record.  Only the failures take a reason.

        - `none`: There is no record.
        - `stored`: The result is the record that was last saved.
        - `unavailable`: The store is down.
        - `forbidden`: This scheduler may not read the record.
        - `unreadable`: The record is damaged.
        - `too-new`: A newer version has written the record.
        """
        if result in ("unavailable", "forbidden", "unreadable", "too-new"):
            self.feed(
                e.RecordUnavailable(
                    reason=" ".join(reason),
                    unreadable=result in ("unreadable", "too-new"),
                    too_new=result == "too-new",
                    forbidden=result == "forbidden",
                )
            )
        else:
            self.feed(e.RecordLoaded(record=self.stored if result == "stored" else None), result)

    def do_put_aside(self, name: str) -> None:
        """`put-aside NAME`: Report that the stored record was archived as NAME."""
        self.stored = None
        self.feed(e.RecordPutAside(name=name), name)

    def do_wiped(self) -> None:
        """`wiped`: Delete the stored record without the scheduler's knowledge."""
        self.stored = None

    def do_copied(self) -> None:
        """`copied`: Copy the stored record, for a later `put-back`."""
        self.record_copy = self.stored

    def do_put_back(self) -> None:
        """`put-back`: Overwrite the stored record with the copy that `copied` made."""
        self.stored = self.record_copy

    def do_somebody_else_wrote(self, epoch: str) -> None:
        """`somebody-else-wrote EPOCH`: Let another scheduler take over the stored record."""
        assert self.stored is not None
        self.stored = evolve(self.stored, epoch=int(epoch), sequence=1)

    def do_leadership(self, result: str, *reason: str) -> None:
        """`leadership gained|suspended|lost [REASON]`: Report this scheduler's election result."""
        text = " ".join(reason)
        event = {
            "gained": e.LeadershipGained(),
            "suspended": e.LeadershipSuspended(reason=text),
            "lost": e.LeadershipLost(reason=text),
        }[result]
        self.feed(event)

    def do_exposed(self, *reason: str) -> None:
        """`exposed [REASON]`: Report why other ZooKeeper clients can change the record.

        Without a reason, they cannot.
        """
        self.feed(e.RecordExposed(reason=" ".join(reason)))

    def do_schedulers(self, *schedulers: str) -> None:
        """`schedulers [HOST[:FLAG=VALUE] ...]`: Report which schedulers are running."""
        contenders = []
        for host, *settings in (text.split(":", 1) for text in schedulers):
            values = {"backup-url": "", **_parse_options(settings)}
            contenders.append(
                Contender(host=host, pid=1, admin="a:1", version="1", settings=values)
            )
        self.feed(e.SchedulersSeen(schedulers=tuple(contenders)))

    def do_leader_seen(self, holder: str = "") -> None:
        """`leader-seen [ADDRESS]`: Report which other scheduler is active, or that none is."""
        self.feed(e.LeaderSeen(holder=holder), holder)

    def do_subscribed(self, framework: str, *options: str) -> None:
        """`subscribed FRAMEWORK_ID [OPTION ...]`: Accept the subscription, and deliver the record.

        A pending read of the master's state is answered first, and shows no other framework.

        - `unread`: Do not deliver the stored record yet.
        - `without-principal`: The framework was registered without a principal.
        - `URL`: The master lists this admin URL for the scheduler, such as `http://s1`.
        """
        assert self.model is not None
        if self.model.under_way(c.ReadMasterState) and not self.model.rebuilding:
            self.feed(
                e.MasterStateRead(
                    state=make.master_state(), subscription=self.model.mesos.subscription_number
                ),
                quiet=True,
            )
        subscribed = e.Subscribed(
            framework_id=framework,
            master="m:5050",
            principal_refused="without-principal" in options,
            webui_url=next((option for option in options if "://" in option), ""),
        )
        self.feed(subscribed, framework)
        if "unread" not in options and not self.ended:
            self.feed(e.RecordLoaded(record=self.stored), "stored", quiet=True)

    def do_disconnected(self, *reason: str) -> None:
        """`disconnected [REASON]`: End the connection to the master.

        The reason `not-ready` means that the master is still recovering.
        """
        self.feed(e.Disconnected(reason=" ".join(reason), not_ready=reason == ("not-ready",)))

    def do_framework_refused(self, *message: str) -> None:
        """`framework-refused MESSAGE`: Report that the master refuses the framework permanently."""
        self.feed(e.FrameworkRefused(message=" ".join(message)))

    def do_stop(self) -> None:
        """`stop`: Ask the scheduler's process to exit."""
        self.feed(e.StopAsked())

    def do_operator(self, request: str, cluster: str = "c", without_backup: str = "") -> None:
        """`operator uninstall|forget [CLUSTER [without-backup]]`: Send that request.

        This cluster's name is c.
        """
        event_type = {"uninstall": e.UninstallAsked, "forget": e.ForgetAsked}[request]
        options = {"without_backup": True} if without_backup else {}
        self.feed(event_type(number=1, cluster=cluster, **options), cluster)

    def do_rebuild(self, *options: str) -> None:
        """`rebuild [OPTION ...]`: Request that the record be rebuilt.

        - `dry-run`: Only print the dry run.
        - `force`: Rebuild although nothing shows that the record is wrong.
        - `without=NAME`: Continue without the data of this member, or without `backups`.
        """
        assert self.model is not None
        without = tuple(o.removeprefix("without=") for o in options if o.startswith("without="))
        request = e.RebuildAsked(number=1, force="force" in options, without=without)
        if "dry-run" not in options:
            self.feed(request, " ".join(options))
            return
        for line in dry_run_of_rebuild(self.model, self.now, request)["lines"]:
            self.emit(f"dry run: {line}")

    def do_uninstall_dry_run(self, cluster: str = "c") -> None:
        """`uninstall-dry-run [CLUSTER]`: Print the dry run of an uninstall."""
        assert self.model is not None
        request = e.UninstallAsked(number=1, cluster=cluster)
        for line in dry_run_of_uninstall(self.model, self.now, request)["lines"]:
            self.emit(f"dry run: {line}")

    def do_pause(self, seconds: str = "0", *reason: str) -> None:
        """`pause [SECONDS [REASON]]`: Request a pause.  With 0 seconds, it lasts until `resume`."""
        request = e.PauseAsked(number=1, seconds=int(seconds), reason=" ".join(reason))
        self.feed(request, " ".join([seconds, *reason]))

    def do_acknowledge(self, finding: str = "data_loss") -> None:
        """`acknowledge [FINDING]`: Acknowledge a finding, by default `data_loss`."""
        self.feed(e.AcknowledgeAsked(number=1, finding=finding), finding)

    def do_resume(self) -> None:
        """`resume`: Request the end of a pause."""
        self.feed(e.ResumeAsked(number=1))

    def do_replace(self, member: str, undo: str = "") -> None:
        """`replace MEMBER [undo]`: Request a member's replacement, or withdraw that request."""
        self.feed(
            e.ReplaceAsked(number=1, member=member, undo=bool(undo)), f"{member} {undo}".strip()
        )

    def do_restart(self, member: str) -> None:
        """`restart MEMBER`: Request a member's restart."""
        self.feed(e.RestartAsked(number=1, member=member), member)

    def do_inverse_offer(self, agent: str, start: str, end: str) -> None:
        """`inverse-offer AGENT START END`: Announce that the agent's machine goes down.

        The times are seconds since the story began.
        """
        offer = InverseOffer(id=f"inverse-{agent}", agent_id=agent, window=_window(start, end))
        self.feed(e.InverseOffersReceived(offers=(offer,)), f"{agent} {start} {end}")

    def do_inverse_offer_rescinded(self, agent: str) -> None:
        """`inverse-offer-rescinded AGENT`: Rescind the agent's inverse offer."""
        self.feed(e.InverseOfferRescinded(offer_id=f"inverse-{agent}"), agent)

    def do_schedule(self, *machines: str) -> None:
        """`schedule [AGENT:START[-END] ...]`: Set Mesos' maintenance schedule.

        Until a story does so, the master does not respond to reads of the schedule.
        """
        self.schedule = tuple(
            MachineWindow(
                hostname=f"HOST-{agent}",
                ip=make.offer("", agent).address,
                window=_window(start, end),
            )
            for agent, start, end in (re.split("[:-]", f"{text}-")[:3] for text in machines)
        )
        self._answer_schedule_read()

    def do_rollout(self, action: str = "start", without_backup: str = "") -> None:
        """`rollout [ACTION [without_backup]]`: Print a rollout's dry run, and request the action.

        The actions are `start` (the default), `pause`, `resume`, `stop` and `undo`.
        """
        assert self.model is not None
        request = e.RolloutAsked(number=1, action=action, without_backup=bool(without_backup))
        operation = next(operation for operation in OPERATIONS if operation.name == "rollout")
        start = evolve(request, action="start")
        for line in operation.dry_run(self.model, self.now, start)["lines"]:
            self.emit(f"dry run: {line}")
        self.feed(request, " ".join(filter(None, (action, without_backup))))

    def do_resize(self, size: str) -> None:
        """`resize SIZE`: Request a new cluster size."""
        self.feed(e.ResizeAsked(number=1, size=int(size)), size)

    def do_config(self, action: str, *assignments: str) -> None:
        """`config set|dry-run|reset [FLAG=VALUE ...]`: Change the settings, or print a preview.

        Write the flags as in `start`.  Those that only stories turn off get their defaults.
        """
        assert self.model is not None
        values = {name: _parse_flag(name, x) for name, x in _parse_options(assignments).items()}
        config = evolve(self.model.settings.config, **{"cluster_size": None, **values})
        request = e.SetConfigAsked(number=1, settings=config)
        if action == "dry-run":
            for line in dry_run_of_config(self.model, self.now, request)["lines"]:
                self.emit(f"dry run: {line}")
        else:
            event = {"set": request, "reset": e.ResetConfigAsked(number=1)}[action]
            self.feed(event, " ".join(assignments))

    def do_move_leader(self, member: str = "") -> None:
        """`move-leader [MEMBER]`: Request a transfer of etcd's leadership."""
        self.feed(e.MoveLeaderAsked(number=1, member=member), member)

    def do_reseed(self, member: str = "") -> None:
        """`reseed [MEMBER]`: Request a reseed, from this member or from the best survivor."""
        self.feed(e.ReseedAsked(number=1, member=member), member)

    def do_declare_dead(self, *names: str) -> None:
        """`declare-dead MEMBER ...`: Print the dry run of declare-dead, and send the request."""
        assert self.model is not None
        for line in dry_run_of_declare_dead(self.model, self.now, names)["lines"]:
            self.emit(f"dry run: {line}")
        self.feed(e.DeclareDeadAsked(number=1, members=names), " ".join(names))

    def do_cancel_restore(self) -> None:
        """`cancel-restore`: Request that the current restore be cancelled."""
        self.feed(e.CancelRestoreAsked(number=1))

    def do_release(self, *names: str) -> None:
        """`release [MEMBER ...]`: Print the dry run of deleting former members' data.

        Then send that request.
        """
        assert self.model is not None
        for line in dry_run_of_release(self.model, self.now, names)["lines"]:
            self.emit(f"dry run: {line}")
        self.feed(e.ReleaseAsked(number=1, members=names), " ".join(names))

    def do_dry_run(self, member: str = "") -> None:
        """`dry-run [MEMBER]`: Print the dry run of a reseed."""
        assert self.model is not None
        for line in dry_run_of_reseed(self.model, self.now, member)["lines"]:
            self.emit(f"dry run: {line}")

    def do_report(self, task: str, executor_state: str, *options: str) -> None:
        """`report TASK STATE [OPTION=VALUE ...]`: Send an executor's report on a reseed or restore.

        STATE is an `ExecutorState`, such as "unheld", "held", "measuring", "seeding" or "seeded".

        - `commit=INDEX`: The commit index of the member's log.
        - `snapshot=INDEX`: The executor has a snapshot with this applied index.  Its revision is
          the index plus 90.
        - `size=BYTES`: The size of that snapshot.
        - `failed=STEP`: This step has failed, such as `seed` or `fetch`.
        - `reason=TEXT`: The cause of that failure.
        - `epoch=N`: The epoch that the executor has seen.  The default is the record's.
        - `generation=N`: The generation of the report.  The default is the current one.
        - `kept=PATH,PATH`: The files that earlier attempts have left in the sandbox.
        """
        assert self.model is not None
        record = self.model.record
        texts: dict[str, Any] = dict(_parse_options(options))
        recovery = record.reseed or record.restore
        generation = recovery.generation if recovery else record.generation
        applied = texts.pop("snapshot", "")
        kept = tuple(path for path in texts.pop("kept", "").split(",") if path)
        snapshot = SavedSnapshot(
            sha256=f"{task}@{applied}",
            size=int(texts.pop("size", "1")),
            revision=int(applied or 0) + 90,
            applied_index=int(applied or 0),
            path="reseed/snapshot.db",
        )
        report = Report(
            task_id=_task_id(task),
            epoch=int(texts.pop("epoch", record.epoch)),
            generation=int(texts.pop("generation", generation)),
            standing=ExecutorState(executor_state),
            commit_index=int(texts.pop("commit", "0")),
            snapshot=snapshot if applied else None,
            kept=kept,
            **texts,
        )
        agent = self._agent_of(report.task_id)
        event = e.ExecutorSaid(agent_id=agent, executor_id=report.task_id, data=encode(report))
        self.feed(event, f"{task} {executor_state}")

    def do_log(self, task: str, *blocker: str) -> None:
        """`log TASK [REASON]`: Report why a newer etcd cannot start from this member's data.

        Without a reason, it can.
        """
        data = encode(LogReport(task_id=_task_id(task), obstacle=" ".join(blocker)))
        agent, executor = self._agent_of(_task_id(task)), _task_id(task)
        self.feed(e.ExecutorSaid(agent_id=agent, executor_id=executor, data=data), task)

    def do_copy(self, task: str, *options: str) -> None:
        """`copy TASK [OPTION=VALUE ...]`: Send an executor's reply to DescribeCopy.

        - `revision=N`: The revision of its data.  The default is 100.
        - `cluster_id=ID`: The cluster of its data.  The default is c1, and an empty ID is no data.
        - `generation=N`: The latest generation that the executor has seen.  The default is 1.
        - `seeded=N`: The generation for which the executor has made a seed.
        - `down=WHY`: Why its etcd is not running, such as `crashing` or `"disk full"`.
        - `reason=TEXT`: etcd's error message.
        - `members=MEMBER,MEMBER`: The member list in its data.  By default it reports none.
        - `replaces=ID[@REVISION]`: Its data is a seed with writes, and the note names this cluster.
          The member had this revision there, by default 100.  `seeded` is the note's generation.
        """
        report = self._copy_report(_task_id(task), _parse_options(options))
        event = e.ExecutorSaid(agent_id="a", executor_id=report.task_id, data=encode(report))
        self.feed(event, f"{task} has revision {report.revision}")

    def do_copies(self) -> None:
        """`copies`: Let each executor that was asked describe a copy of the fake etcd's cluster."""
        assert self.model is not None
        assert self.etcd is not None
        for task_id, view in sorted(self.model.task_views.items()):
            if view.describe_requests.count and view.copy_report is None:
                report = self._copy_report(task_id, {"cluster_id": self.etcd.cluster})
                data = encode(evolve(report, members=self.etcd.members))
                event = e.ExecutorSaid(agent_id="a", executor_id=task_id, data=data)
                self.feed(event, f"{task_id} has revision {report.revision}")

    def _copy_report(self, task_id: str, texts: dict[str, str]) -> CopyReport:
        """Return the reply with the options of `copy`.  It has a note only on request."""
        lines = map(short.command, self.issued_commands)
        questions = [line for line in lines if f" describe_copy {task_id}@" in line]
        assert questions, f"{task_id} was not asked"
        seeded, note = int(texts.pop("seeded", "0")), None
        cluster_id, _, revision = texts.pop("replaces", "").partition("@")
        if cluster_id and any(question.endswith(" with note") for question in questions):
            member_id = make.member_id(task_id.rpartition("-")[0])
            old_data = ReplacedData(member_id=member_id, revision=int(revision or 100))
            note = SeedNote(
                generation=seeded, revision=old_data.revision, replaced={cluster_id: old_data}
            )
        names = filter(None, texts.pop("members", "").split(","))
        return CopyReport(
            task_id=task_id,
            epoch=1,
            generation=int(texts.pop("generation", "1")),
            revision=int(texts.pop("revision", "100")),
            seeded=seeded,
            seed_note=note,
            members=tuple(map(self._launched_member, names)),
            **{"cluster_id": "c1", "sandbox": f"/sandbox/{task_id}", **texts},
        )

    def _launched_member(self, name: str) -> ListedMember:
        """Return the entry of a member in etcd's list, from the labels of its first task."""
        launches = (x for x in self.issued_commands if isinstance(x, c.Launch))
        task = next(task for x in launches for task in x.tasks if task.id == _task_id(name))
        labels = Labels.parse(dict(task.labels), self.settings.cluster_name, "fw-1")
        assert labels is not None
        return make.listed(labels.member(), id=make.member_id(name), learner=False)

    def do_receives(self, task: str, *mebibytes: str) -> None:
        """`receives TASK MIB ...`: Report how much of a snapshot has arrived, once every 50 s."""
        task_id = _task_id(task)
        for size in mebibytes:
            earlier = len(self.issued_commands)
            self.do_tick("50")
            messages = [x for x in self.issued_commands[earlier:] if isinstance(x, c.SendMessage)]
            if any(x.executor_id == task_id and b"with_incoming" in x.data for x in messages):
                report = CopyReport(
                    task_id=task_id, epoch=1, generation=1, incoming_bytes=int(size) << 20
                )
                event = e.ExecutorSaid(agent_id="a", executor_id=task_id, data=encode(report))
                self.feed(event, quiet=True)

    def do_seeded(self, name: str) -> None:
        """`seeded MEMBER`: Turn the fake etcd into a new cluster with only this member."""
        assert self.etcd is not None
        self.etcd.reseed(name)

    def do_stats(self, *names: str) -> None:
        """`stats FIELD ...`: Print these fields of /stats."""
        assert self.model is not None
        fields = stats(self.model, self.now)
        for name in names:
            self.emit(f"{name}: {json.dumps(fields[name])}")

    def do_hashed(self, seconds: str) -> None:
        """`hashed SECONDS`: Answer the hash request that `etcd ... hashes=wait` has held back.

        The member reports that hashing has stalled it for this long.
        """
        assert self.model is not None
        assert self.etcd is not None
        command = self.model.under_way(c.HashMembers)
        stalls = {command.only: float(seconds)}
        self.feed(evolve(self.etcd.hashes(command), stalls=stalls), command.only)

    def do_draining(self) -> None:
        """`draining`: Print the members that /stats shows as draining, which proxies avoid."""
        assert self.model is not None
        names = [m["name"] for m in stats(self.model, self.now)["members"] if m["draining"]]
        self.emit(f"draining: {' '.join(names) or 'none'}")

    def do_state(self, *options: str) -> None:
        """`state [OPTION ...]`: Deliver the master's state.

        By default it has only the scheduler's own framework, without tasks.

        - `FRAMEWORK_ID=TASK,TASK`: A framework with this cluster's name, and its task IDs.  A
          leading `-` marks a task that has failed, and `?` an unreachable one.  `+` stands for
          tasks that the master hides.
        - `outstanding=N`: The master still waits for this many agents.
        - `asked=N`: This is the response to a request from the Nth subscription.
        - `hidden`: The master hides the scheduler's own framework.
        - `volume=VOLUME`: Agent a has these unused volumes, written as in `offers`.
        """
        assert self.model is not None
        own_id = self.model.record.framework_id
        texts = {own_id: ""} if own_id and "hidden" not in options else {}
        texts |= _parse_options(option for option in options if option != "hidden")
        subscription = int(texts.pop("asked", self.model.mesos.subscription_number))
        outstanding = int(texts.pop("outstanding", "0"))
        volumes = tuple(map(self._volume_of, texts.pop("volume", "").split()))
        others = {name: tuple(filter(None, tasks.split(","))) for name, tasks in texts.items()}
        launches = [x for x in self.issued_commands if isinstance(x, c.Launch)]
        labels = {task.id: dict(task.labels) for launch in launches for task in launch.tasks}
        state = make.master_state(outstanding, others, labels)
        if volumes:
            state = evolve(state, idle_volumes=(evolve(make.offer("", "a"), resources=volumes),))
        self.feed(e.MasterStateRead(state=state, subscription=subscription))

    def do_offers(self, *agents: str) -> None:
        """`offers AGENT[:OPTION=VALUE ...] ...`: Send one offer from each agent.

        An example is `offers a b:cpus=0.5:zone=z1`.  The offers of agent a are a-1, a-2, and so on.

        - `cpus=N`: The CPUs.  The default is 4.
        - `mem=MIB`: The memory.  The default is 8192.
        - `disk=MIB`: The disk space.  The default is 16384.
        - `ports=FROM-TO+FROM-TO`: The port ranges.  The default is 31000-31999.
        - `region=NAME`: The agent's region.
        - `zone=NAME`: The agent's zone.
        - `down=START[-END]`: A maintenance window, in seconds since the story began.
        - `id=AGENT_ID`: The same machine has registered with this new agent ID.
        - `name=HOSTNAME`: The agent's hostname.  The default for agent a is host-a.
        - `volume=MEMBER`: The offer includes this member's volume.  `MEMBER.FRAMEWORK.CLUSTER` is
          another framework's.  Spaces separate several.
        - `ATTRIBUTE=VALUE`: Any other option is an attribute, such as `rack=r1`.
        """
        offers = []
        for text in agents:
            agent, *amounts = text.split(":")
            self.id_counters[agent] += 1
            options = _parse_options(amounts)
            agent_id, name = options.pop("id", agent), options.pop("name", f"host-{agent}")
            volumes = tuple(map(self._volume_of, options.pop("volume", "").split()))
            base = make.offer(
                f"{agent}-{self.id_counters[agent]}", agent, **_offer_arguments(options)
            )
            base = evolve(base, resources=(*base.resources, *volumes))
            allocated = {"allocation_info": {"role": self.settings.role}}
            resources = tuple(evolve(r, tags={**r.tags, **allocated}) for r in base.resources)
            offers.append(evolve(base, agent_id=agent_id, hostname=name, resources=resources))
        event = e.OffersReceived(offers=tuple(offers))
        self.feed(event, " ".join(offer.id for offer in offers))

    def _volume_of(self, member: str) -> Resource:
        assert self.model is not None
        assert self.settings.volumes is not None
        name, *owner = member.split(".")
        claim = self.model.record.claim_of(name)
        if owner:
            claim = evolve(claim, framework_id=owner[0], cluster=owner[1])
        disk = Resource(name="disk", amount=self.settings.volumes.size, tags={"role": "*"})
        return as_volume(as_reserved([disk], claim, self.settings.role, "")[0], claim, "")

    def do_rescind(self, offer_id: str) -> None:
        """`rescind OFFER_ID`: Rescind an offer."""
        self.feed(e.OfferRescinded(offer_id=offer_id), offer_id)

    def do_agent_lost(self, agent: str) -> None:
        """`agent-lost AGENT`: Report that the master has lost the agent."""
        self.feed(e.AgentLost(agent_id=agent), agent)

    def do_executor_lost(self, task: str) -> None:
        """`executor-lost TASK`: Report that the task's executor was killed."""
        event = e.ExecutorLost(agent_id="a", executor_id=_task_id(task), wait_status=9)
        self.feed(event, task)

    def do_outcome(self, result: str, *words: str) -> None:
        """`outcome RESULT WORD ... [reason=TEXT]`: Finish a command that the scheduler has issued.

        It is the last command whose line in the output contains all the words.

        - `done`: The command succeeds, and the fake etcd applies it.
        - `failed`: The command fails.  `reason` is the error message.
        - `unknown`: There is no response, and the command was not applied.
        - `unknown-applied`: The fake etcd applies the command, but the response is lost.
        """
        options = _parse_options(word for word in words if "=" in word)
        words = tuple(word for word in words if "=" not in word)
        command = self._last_command_matching(words)
        outcome: Event
        if result in ("done", "unknown-applied") and self.etcd is not None:
            self.etcd.apply(command)
        if result == "done":
            outcome = e.CommandDone(command=command)
        elif result == "failed":
            outcome = e.CommandFailed(command=command, reason=options.get("reason", "refused"))
        else:
            outcome = e.CommandUnknown(command=command, reason="the answer was lost")
        self.feed(outcome, short.command(command))

    def do_applied_late(self, *words: str) -> None:
        """`applied-late WORD ...`: Apply a command in etcd, without telling the scheduler.

        The words choose the command as in `outcome`.
        """
        assert self.etcd is not None
        self.etcd.apply(self._last_command_matching(words))

    def _last_command_matching(self, words: Sequence[str]) -> Command:
        """Return the last issued command whose short form contains all of `words`."""
        return next(
            command
            for command in reversed(self.issued_commands)
            if all(word in short.command(command) for word in words)
        )

    def do_by_hand(self, action: str, member: str, *options: str) -> None:
        """`by-hand add|remove MEMBER [started] [learner]`: Change etcd's members directly."""
        assert self.etcd is not None
        entry = make.listed(
            make.member(99, "y"), id=f"id-{member}", name=member if "started" in options else ""
        )
        if action == "add":
            entry = evolve(entry, learner="learner" in options)
            self.etcd.members = (*self.etcd.members, entry)
        else:
            removed_ids = (make.member_id(member), entry.id)
            self.etcd.members = tuple(x for x in self.etcd.members if x.id not in removed_ids)

    def do_list(self) -> None:
        """`list`: Print etcd's member list."""
        assert self.etcd is not None
        for entry in self.etcd.members:
            role = "learner" if entry.learner else "voter"
            self.emit(f"listed: {entry.id} {role} {entry.name or 'unstarted'}")

    def do_probed(self, member: str, *options: str) -> None:
        """`probed MEMBER [OPTION=VALUE ...]`: Deliver one response to a probe.

        The options are those of `etcd`.
        """
        answer = Etcd((member,), _parse_options(options)).answer(
            c.ProbeMember(member=member, client_url="")
        )
        self.feed(answer, member)

    def _send_task_updates(self, state: str, arguments: list[str]) -> None:
        """`STATE TASK ... [OPTION ...]`: Send a Mesos status update for each task.

        STATE is a task state in lower case, without `TASK_`: `running`, `failed`, `unreachable`,
        `gone_by_operator` and so on.  An example is `failed etcd-1 message="out of memory"`.

        - `reconciled`: The update is a result of reconciliation, and needs no acknowledgement.
        - `agent=AGENT`: The task's agent.  The default is the one in the record, or else z.
        - `source=SOURCE`: Who reports it, such as `SOURCE_AGENT` if the executor has said nothing.
        - `reason=REASON`: Mesos' reason, such as `REASON_CONTAINER_LIMITATION_MEMORY`.
        - `message=TEXT`: The update's message.
        - `healthy=true|false`: The result of the executor's health check.
        - `sandbox=PATH`: The executor reports where the member's data is.
        - `ended="for good"`: The executor has exited because it has no data that etcd can use.
        - `loading=yes`: etcd is still loading its data.
        - `down=WHY`: Why etcd is not running, such as `crashing`, `"disk full"` or `"data gone"`.
        - `draining=yes`: The agent is being drained.
        """
        options = _parse_options(a for a in arguments if "=" in a)
        reconciled = "reconciled" in arguments
        for argument in arguments:
            if "=" in argument or argument == "reconciled":
                continue
            self.id_counters["uuid"] += 1
            needs_no_ack = reconciled or state in MASTER_REPORTED_STATES
            status = make.status(
                _task_id(argument),
                TaskState[state.upper()],
                options.get("agent", self._agent_of(_task_id(argument))),
                uuid="" if needs_no_ack else f"u{self.id_counters['uuid']}",
                source=options.get("source", ""),
                reason=options.get("reason", ""),
                message=options.get("message", ""),
                healthy={"true": True, "false": False}.get(options.get("healthy", "")),
                data=_encode_status_data(
                    {k: v for k, v in options.items() if k in STATUS_DATA_KEYS}
                ),
            )
            self.feed(e.TaskUpdated(status=status), f"{status.task_id} {state}")

    def do_last_words(self, task: str, text: str = "", *failure: str) -> None:
        """`last-words TASK [TEXT | failed REASON]`: Deliver the end of an executor's stderr.

        With `failed`, reading it fails.
        """
        reads = [x for x in self.issued_commands if isinstance(x, c.ReadLastWords)]
        command = next(x for x in reads if x.status.task_id == _task_id(task))
        if text == "failed":
            self.feed(e.CommandFailed(command=command, reason=" ".join(failure)), task)
        else:
            event = e.LastWordsRead(member=command.member, status=command.status, text=text)
            self.feed(event, task)

    def do_agents_list_sandboxes(self) -> None:
        """`agents-list-sandboxes`: Let sandbox listings wait for `sandbox`.

        By default they fail at once.
        """
        self.story_answers_listings = True

    def do_sandbox(self, task: str, *entries: str) -> None:
        """`sandbox TASK [ENTRY ...]`: Deliver the listing of a task's sandbox."""
        self.feed(e.SandboxListed(task_id=_task_id(task), entries=entries), task)

    def _agent_of(self, task_id: str) -> str:
        assert self.model is not None
        owner = self.model.record.member_or_leftover_of_task(task_id)
        return "z" if owner is None else owner.agent_id

    # Directives that print state

    def do_members(self) -> None:
        """`members`: Print the members in the record."""
        assert self.model is not None
        for member in self.model.record.members:
            self.emit(f"{short.member(member)} {member.role.value} id {member.id or 'unknown'}")

    def do_settings(self, *names: str) -> None:
        """`settings FLAG ...`: Print the values in effect of these flags, such as `backup-keep`."""
        assert self.model is not None
        texts = as_texts(values_in_effect(self.model))
        self.emit("settings: " + " ".join(f"{name}={texts[name]}" for name in names))

    def do_specs(self) -> None:
        """`specs`: Print the token and the initial cluster of every task launched so far."""
        launches = [x for x in self.issued_commands if isinstance(x, c.Launch)]
        for task in (task for launch in launches for task in launch.tasks):
            spec = MemberSpec.from_json(task.data)
            self.emit(f"{spec.name}: {spec.token} {spec.initial_cluster_state}")
            self.emit(f"  {spec.initial_cluster}")

    def do_findings(self) -> None:
        """`findings`: Print the current findings."""
        assert self.model is not None
        for finding in findings(self.model, assess(self.model, self.now), self.now):
            self.emit(f"finding {finding.kind.value}: {short.reason(finding.reason)}")

    def do_healthz(self) -> None:
        """`healthz`: Print the response of /healthz."""
        assert self.model is not None
        is_healthy, line = healthz(self.model, self.now)
        self.emit(f"healthz {200 if is_healthy else 500} {line.partition(':')[0]}")


def _parse_options(arguments: Iterable[str]) -> dict[str, str]:
    return dict(argument.split("=", 1) for argument in arguments)


def _parse_setting(name: str, text: str) -> Any:
    """Parse a field of `Settings` as JSON, and any other setting as its flag's value."""
    flag = CLUSTER_FLAGS.get(name.replace("_", "-"))
    if name == "reseed_policy":
        return ReseedPolicy(text)
    if flag is None or name in fields_dict(Settings):
        return json.loads(text)
    return _parse_flag(name, text)


def _parse_flag(name: str, text: str) -> Any:
    flag = CLUSTER_FLAGS[name.replace("_", "-")]
    value = flag.kind(text)
    return (value,) if flag.repeatable else value


def _offer_arguments(options: Mapping[str, str]) -> dict[str, Any]:
    """Convert the options of the `offers` directive to keyword arguments for `make.offer`."""
    scalars = ("cpus", "mem", "disk")
    amounts: dict[str, Any] = {k: float(v) for k, v in options.items() if k in scalars}
    amounts |= {k: v for k, v in options.items() if k in ("region", "zone")}
    non_attributes = (*scalars, *amounts, "ports", "down")
    amounts["attributes"] = {k: v for k, v in options.items() if k not in non_attributes}
    if "ports" in options:
        pairs = [text.split("-") for text in options["ports"].split("+") if text]
        amounts["ports"] = tuple((int(begin), int(end)) for begin, end in pairs)
    if "down" in options:
        start, _, end = options["down"].partition("-")
        amounts["unavailability"] = _window(start, end)
    return amounts


def _window(start: str, end: str) -> Unavailability:
    """Return a maintenance window, given in seconds since the story began.  `end` may be empty."""
    return Unavailability(
        start=make.UNIX_START + float(start), end=make.UNIX_START + float(end or "inf")
    )


def _task_id(name: str) -> str:
    """Expand a member name such as `etcd-2` to its first task's ID.  Leave task IDs as they are."""
    return f"{name}-1" if re.fullmatch(r"etcd-\d+", name) else name


def _encode_status_data(texts: Mapping[str, str]) -> str:
    return base64.b64encode(json.dumps(texts).encode()).decode() if texts else ""
