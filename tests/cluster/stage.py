"""The interpreter of `scripts/*.txt`.  Each line is a directive, which calls a `do_*` method.

Most directives send the controller an event.  Its reaction is printed in the format of `short.py`.
Recurring work (timers, probes, DescribeCopy) runs silently, and is printed only if it leads to more
than another probe.
"""

from __future__ import annotations

import base64
import json
import re
import shlex
from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from attrs import evolve

from etcdmesos.change_log.model import FollowerCommand, OpenLog, ReadChanges
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.requests.declare_dead import dry_run_of_declare_dead
from etcdmesos.cluster.requests.release import dry_run_of_release
from etcdmesos.cluster.requests.reseed import dry_run_of_reseed
from etcdmesos.cluster.requests.rollout import dry_run_of_rollout as rollout_dry_run
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.backups import BackupView
from etcdmesos.cluster.state.constraints import parse
from etcdmesos.cluster.state.contender import Contender
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import RollingUpdate, RunMode, Settings, VolumeSettings
from etcdmesos.cluster.status.findings import findings
from etcdmesos.cluster.status.report import health as healthz
from etcdmesos.cluster.status.report import stats
from etcdmesos.cluster.status.why import reasons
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
from etcdmesos.statemachine.step import Command, Event
from etcdmesos.statemachine.triggers import event_name
from tests.cluster import make, short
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

STATUS_DATA_KEYS = ("sandbox", "ended", "draining", "loading", "down")
"""The keys that an executor puts into the data of a status update."""

LONG_TICK_SECONDS = 150.0
SPARSE_PROBES = {70.0: 20.0, 40.0: 10.0, 20.0: 4.0}
"""The probe interval in a long tick, by the time to its nearer end.

Most steps of a long tick would be probes that get the same response.
"""


class Stage(
    BackupDirectives,
    ClosingDirectives,
    LogDirectives,
    DefragDirectives,
    MovingDirectives,
    RestoreDirectives,
):
    """The controller and its simulated environment, for one run of a script.

    With `exact_ticks`, the controller keeps its probe interval during long ticks.
    """

    def __init__(self, exact_ticks: bool = False) -> None:
        self.exact_ticks = exact_ticks
        self.now = 0.0
        self.wake_at: float | None = None
        self.settings: Settings = make.settings()
        self.model: Model | None = None
        self.stored: Record | None = None
        self.copy: Record | None = None
        self.store = "ok"
        self.etcd: Etcd | None = None
        # Every command that the controller has issued, oldest first.
        self.asked: list[Command] = []
        self.probes: list[Command] = []
        self.schedule: tuple[MachineWindow, ...] | None = None
        self.reads_schedule = False
        self.scripts_listings = False
        self.lines: list[str] = []
        self.muted = False
        self.ended = False
        self.count: Counter[str] = Counter()

    def play(self, block: str) -> str:
        """Run the directives in `block`, and return their output."""
        self.lines = []
        for line in block.splitlines():
            directive, *arguments = shlex.split(line.replace("\\n", "\n"))
            if directive in _STATES:
                self._update(directive, arguments)
            else:
                handler: Callable[..., None] = getattr(self, "do_" + directive.replace("-", "_"))
                handler(*arguments)
        if self.model is not None and not self.muted:
            self.say(f"why: {'; '.join(map(short.reason, reasons(self.model, self.now)))}")
        return "\n".join(self.lines)

    def say(self, line: str) -> None:
        """Add `line` to the output, unless the stage is muted."""
        if not self.muted:
            self.lines.append(line)

    # Event processing

    def feed(self, event: Event, label: str = "", quiet: bool = False) -> None:
        """Send `event` to the controller, print the step, and answer the recurring commands.

        `label` is printed after the event's name.  With `quiet`, the event is printed only if it
        has a visible effect.
        """
        assert self.model is not None, "the script must start first"
        if self.ended:
            return
        before = self.model
        step = make.CONTROLLER.step(before, event, self.now)
        assert step.wake_at is None or step.wake_at > self.now, "would wake at once, for ever"
        self.model, self.wake_at = step.model, step.wake_at
        save_fails = step.save is not None and self.store != "ok"
        silent = (
            *RECURRING,
            c.ReadMaintenance,
            c.ListLogs,
            c.CheckRestorable,
            *(() if self.scripts_listings else (c.ListSandbox,)),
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
            self.say(f"{event_name(type(event))}{label and ' ' + label}{at}{phase}")
            for line in output:
                self.say(f"  {line}")
        if save_fails:
            self._save_failed(step.commands)
            return
        self.asked += step.commands
        self.ended = any(isinstance(command, c.Exit) for command in step.commands)
        answered = (*RECURRING, FollowerCommand) if self.logged else RECURRING
        self.probes += [x for x in step.commands if isinstance(x, answered)]
        self.reads_schedule |= any(isinstance(x, c.ReadMaintenance) for x in step.commands)
        self._show_schedule()
        self._refuse_listings(step.commands)
        self._answer_probes()

    def _refuse_listings(self, commands: Iterable[Command]) -> None:
        for command in commands:
            if isinstance(command, c.ListSandbox) and not self.scripts_listings:
                self.feed(e.CommandFailed(command=command, reason="403"), "ListSandbox", quiet=True)

    def _show_schedule(self) -> None:
        if self.reads_schedule and self.schedule is not None:
            self.reads_schedule = False
            self.feed(e.MaintenanceRead(machines=self.schedule), quiet=True)

    def _answer_probes(self) -> None:
        while self.etcd is not None and self.probes:
            probe = self.probes.pop(0)
            if isinstance(probe, FollowerCommand):
                self.feed(self.answer_follower(probe), quiet=True)
                continue
            if isinstance(probe, c.HashMembers) and self.etcd.options.get("hashes") == "wait":
                self.say(f"hash {probe.only} at {self.now:g} s")
                continue
            self.feed(self.etcd.answer(probe), getattr(probe, "member", ""), quiet=True)

    def _save_failed(self, dropped: tuple[Command, ...]) -> None:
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
        """Start a new scheduler process.  Options replace the settings: `start size=3 cpus=2`.

        `bumps=no` selects a restore tool that cannot bump revisions.  `etcd=3.5.30` sets the etcd
        version, and `kept=3.4.23` a version kept from an earlier start.  `role=etcd volume=512`
        enables persistent volumes.
        """
        if options:
            texts = _options(options)
            size = int(texts.pop("size", "3"))
            constraints = parse(texts.pop("constraints", ""))
            run_mode = RunMode(texts.pop("run_mode", "run"))
            backups, restore = backup_settings(texts), restore_settings(texts)
            bumps = texts.pop("bumps", "yes") == "yes"
            etcd_version, kept = texts.pop("etcd", ""), texts.pop("kept", "")
            artifacts = make.artifacts(bumps=bumps, etcd_version=etcd_version)
            if kept:
                artifacts = evolve(artifacts, kept=(make.artifacts(etcd_version=kept),))
            rolling = RollingUpdate(texts.pop("rolling_update", "manual"))
            adopt = tuple(filter(None, texts.pop("adopt", "").split(",")))
            role, volume = texts.pop("role", "*"), float(texts.pop("volume", "0"))
            others = {k: json.loads(v) for k, v in texts.items()}
            self.settings = make.settings(
                size,
                constraints=constraints,
                run_mode=run_mode,
                rolling_update=rolling,
                backups=backups,
                restore=restore,
                artifacts=artifacts,
                adopt=adopt,
                role=role,
                volumes=VolumeSettings(size=volume, role=role) if volume else None,
                **others,
            )
        self.model, self.ended = make.CONTROLLER.start(self.settings), False
        self.following = None
        self.feed(e.TimerFired())

    def do_given(self, what: str, *options: str) -> None:
        """Silently bring a new cluster into a state: `given healthy size=5`.

        The states are looking, connected, launched, started and healthy.  `looking` is like
        `connected`, but the backup target has not responded yet.
        """
        self.muted = True
        self.do_start(*options)
        size = self.settings.cluster_size
        names = [f"etcd-{n}" for n in range(1, size + 1)]
        for line in ("record none", "subscribed fw-1", "state"):
            self.play(line)
        if self.model.endings.reading_since is not None and what != "looking":
            self.play("catalogue")
        if what not in ("looking", "connected"):
            self.play("offers " + " ".join("abcdefg"[:size]))
            # The script says what the target has once the cluster serves.
            self.model = evolve(self.model, backups=BackupView())
        if what in ("started", "healthy"):
            self.play("starting " + " ".join(names))
        if what == "healthy":
            self.play("running " + " ".join(names))
            self.play("etcd " + " ".join(names))
            self.play("tick 1")
        self.muted = False
        assert self.model is not None
        version = f"{self.model.record.epoch}.{self.model.record.sequence}"
        self.say(f"{self.model.phase} at {self.now:g} s with record {version}")

    def do_store(self, mode: str) -> None:
        """Set the result of later saves: ok, conflict, forbidden, unavailable, unknown-written or
        unknown-lost."""
        self.store = mode

    def do_etcd(self, *arguments: str) -> None:
        """Set which members respond to probes, and how: `etcd etcd-1 etcd-2 leader=etcd-2`."""
        up = tuple(argument for argument in arguments if "=" not in argument)
        if self.etcd is None:
            assert self.model is not None
            self.etcd = Etcd.of_gang(self.model.record)
        self.etcd.become(up, _options(a for a in arguments if "=" in a))
        self._answer_probes()

    def do_tick(self, seconds: str) -> None:
        """Let time pass; timers fire when they are due."""
        began, end = self.now, self.now + float(seconds)
        sparse = float(seconds) >= LONG_TICK_SECONDS and not self.exact_ticks
        while self.wake_at is not None and self.wake_at <= end:
            self.now = self.wake_at
            if sparse:
                self._space_probes(margin=min(self.now - began, end - self.now))
            self.feed(e.TimerFired(), quiet=True)
        if sparse:
            self._space_probes(margin=0.0)
        self.now = end

    def _space_probes(self, margin: float) -> None:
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
        """Suspend the scheduler for `seconds`, then fire its overdue timers."""
        self.now += float(seconds)
        self.feed(e.TimerFired(), quiet=True)

    # Directives for external events

    def do_record(self, what: str, *reason: str) -> None:
        """Finish reading the record, with the result `none` or `stored`, or with a failure.

        The failures take a reason: unavailable, forbidden, unreadable and too-new.
        """
        if what in ("unavailable", "forbidden", "unreadable", "too-new"):
            self.feed(
                e.RecordUnavailable(
                    reason=" ".join(reason),
                    unreadable=what in ("unreadable", "too-new"),
                    too_new=what == "too-new",
                    forbidden=what == "forbidden",
                )
            )
        else:
            self.feed(e.RecordLoaded(record=self.stored if what == "stored" else None), what)

    def do_put_aside(self, name: str) -> None:
        """Report that the stored record was moved aside to `name`."""
        self.stored = None
        self.feed(e.RecordPutAside(name=name), name)

    def do_wiped(self) -> None:
        """Delete the stored record without the scheduler's knowledge."""
        self.stored = None

    def do_copied(self) -> None:
        """Copy the stored record, for a later `put-back`."""
        self.copy = self.stored

    def do_put_back(self) -> None:
        """Overwrite the stored record with the copy that `copied` made."""
        self.stored = self.copy

    def do_somebody_else_wrote(self, epoch: str) -> None:
        """Let another scheduler take over the stored record in `epoch`."""
        assert self.stored is not None
        self.stored = evolve(self.stored, epoch=int(epoch), sequence=1)

    def do_leadership(self, what: str, *reason: str) -> None:
        """Report an election result: `gained`, `suspended REASON` or `lost REASON`."""
        text = " ".join(reason)
        event = {
            "gained": e.LeadershipGained(),
            "suspended": e.LeadershipSuspended(reason=text),
            "lost": e.LeadershipLost(reason=text),
        }[what]
        self.feed(event)

    def do_exposed(self, *reason: str) -> None:
        """Report why other clients can change the record.  No reason means that they cannot."""
        self.feed(e.RecordExposed(reason=" ".join(reason)))

    def do_schedulers(self, *schedulers: str) -> None:
        """Report the running schedulers.  In `node1 node2:backup-url=s3://b`, one has a setting."""
        contenders = []
        for host, *settings in (text.split(":", 1) for text in schedulers):
            values = {"backup-url": "", **_options(settings)}
            contenders.append(
                Contender(host=host, pid=1, admin="a:1", version="1", settings=values)
            )
        self.feed(e.SchedulersSeen(schedulers=tuple(contenders)))

    def do_leader_seen(self, holder: str = "") -> None:
        self.feed(e.LeaderSeen(holder=holder), holder)

    def do_subscribed(self, framework: str, *options: str) -> None:
        """Accept the subscription, then deliver the stored record unless `unread` is given.

        `without-principal` means that the framework was registered without one.  A pending read of
        the master's state is answered first, and shows no other framework.
        """
        assert self.model is not None
        if self.model.under_way(c.ReadMasterState) and not self.model.store.rebuilding:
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
        )
        self.feed(subscribed, framework)
        if "unread" not in options and not self.ended:
            self.feed(e.RecordLoaded(record=self.stored), "stored", quiet=True)

    def do_disconnected(self, *reason: str) -> None:
        """Disconnect from the master.  `disconnected not-ready` means that it is recovering."""
        self.feed(e.Disconnected(reason=" ".join(reason), not_ready=reason == ("not-ready",)))

    def do_framework_refused(self, *message: str) -> None:
        self.feed(e.FrameworkRefused(message=" ".join(message)))

    def do_stop(self) -> None:
        self.feed(e.StopAsked())

    def do_operator(self, what: str, cluster: str = "c") -> None:
        """Request `uninstall` or `forget`.  `operator forget other` names another cluster."""
        kind = {"uninstall": e.UninstallAsked, "forget": e.ForgetAsked}[what]
        self.feed(kind(number=1, cluster=cluster), cluster)

    def do_pause(self, seconds: str = "0", *reason: str) -> None:
        """Request a pause, as the operator."""
        request = e.PauseAsked(number=1, seconds=int(seconds), reason=" ".join(reason))
        self.feed(request, " ".join([seconds, *reason]))

    def do_acknowledge(self, finding: str = "data_loss") -> None:
        self.feed(e.AcknowledgeAsked(number=1, finding=finding), finding)

    def do_resume(self) -> None:
        """Request the end of a pause, as the operator."""
        self.feed(e.ResumeAsked(number=1))

    def do_replace(self, member: str, undo: str = "") -> None:
        """Request a member's replacement.  `replace etcd-2 undo` withdraws the request."""
        self.feed(
            e.ReplaceAsked(number=1, member=member, undo=bool(undo)), f"{member} {undo}".strip()
        )

    def do_restart(self, member: str) -> None:
        """Request a member's restart, as the operator."""
        self.feed(e.RestartAsked(number=1, member=member), member)

    def do_inverse_offer(self, agent: str, start: str, end: str) -> None:
        """Announce that the agent's machine is down from `start` to `end`."""
        offer = InverseOffer(id=f"inverse-{agent}", agent_id=agent, window=_window(start, end))
        self.feed(e.InverseOffersReceived(offers=(offer,)), f"{agent} {start} {end}")

    def do_inverse_offer_rescinded(self, agent: str) -> None:
        self.feed(e.InverseOfferRescinded(offer_id=f"inverse-{agent}"), agent)

    def do_schedule(self, *machines: str) -> None:
        """Set Mesos' maintenance schedule: `schedule b:300-7200`.

        Until a script does so, the master does not respond to reads of the schedule.
        """
        self.schedule = tuple(
            MachineWindow(
                hostname=f"HOST-{agent}",
                ip=make.offer("", agent).address,
                window=_window(start, end),
            )
            for agent, start, end in (re.split("[:-]", f"{text}-")[:3] for text in machines)
        )
        self._show_schedule()

    def do_rollout(self, action: str = "start", without_backup: str = "") -> None:
        """Print the dry run of a rollout, then request `action`."""
        assert self.model is not None
        for line in rollout_dry_run(self.model, self.now)["lines"]:
            self.say(f"dry run: {line}")
        request = e.RolloutAsked(number=1, action=action, without_backup=bool(without_backup))
        self.feed(request, " ".join(filter(None, (action, without_backup))))

    def do_resize(self, size: str) -> None:
        """Request a new cluster size, as the operator."""
        self.feed(e.ResizeAsked(number=1, size=int(size)), size)

    def do_move_leader(self, member: str = "") -> None:
        """Request a leadership transfer, as the operator."""
        self.feed(e.MoveLeaderAsked(number=1, member=member), member)

    def do_reseed(self, member: str = "") -> None:
        """Request a reseed, as the operator."""
        self.feed(e.ReseedAsked(number=1, member=member), member)

    def do_declare_dead(self, *names: str) -> None:
        """Print the dry run of declare-dead, then send the request."""
        assert self.model is not None
        for line in dry_run_of_declare_dead(self.model, self.now, names)["lines"]:
            self.say(f"dry run: {line}")
        self.feed(e.DeclareDeadAsked(number=1, members=names), " ".join(names))

    def do_cancel_restore(self) -> None:
        self.feed(e.CancelRestoreAsked(number=1))

    def do_release(self, *names: str) -> None:
        """Print the dry run of a release, then send the request."""
        assert self.model is not None
        for line in dry_run_of_release(self.model, self.now, names)["lines"]:
            self.say(f"dry run: {line}")
        self.feed(e.ReleaseAsked(number=1, members=names), " ".join(names))

    def do_dry_run(self, member: str = "") -> None:
        """Print the dry run of a reseed."""
        assert self.model is not None
        for line in dry_run_of_reseed(self.model, self.now, member)["lines"]:
            self.say(f"dry run: {line}")

    def do_report(self, task: str, standing: str, *options: str) -> None:
        """Send an executor's report on the current reseed or restore.

        In `report etcd-1 held commit=10 snapshot=9`, 9 is the snapshot's applied index.  Other
        options: `failed=seed reason=...`, `epoch=7`, `generation=1`,
        `kept=aside/etcd-1-2,reseed/2/snapshot.db`.
        """
        assert self.model is not None
        record = self.model.record
        texts: dict[str, Any] = dict(_options(options))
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
            standing=ExecutorState(standing),
            commit_index=int(texts.pop("commit", "0")),
            snapshot=snapshot if applied else None,
            kept=kept,
            **texts,
        )
        agent = self._agent_of(report.task_id)
        event = e.ExecutorSaid(agent_id=agent, executor_id=report.task_id, data=encode(report))
        self.feed(event, f"{task} {standing}")

    def do_log(self, task: str, *obstacle: str) -> None:
        """Report why etcd 3.7 cannot start from a member's log.  No reason means that it can."""
        data = encode(LogReport(task_id=_task_id(task), obstacle=" ".join(obstacle)))
        agent, executor = self._agent_of(_task_id(task)), _task_id(task)
        self.feed(e.ExecutorSaid(agent_id=agent, executor_id=executor, data=data), task)

    def do_copy(self, task: str, *options: str) -> None:
        """Send an executor's reply to DescribeCopy: `copy etcd-1 revision=120`.

        Other options: `cluster_id=c2`, `generation=7`, `seeded=2`, `down="disk full"`.
        """
        task_id, texts = _task_id(task), _options(options)
        question = f" describe_copy {task_id}@"
        assert any(question in short.command(x) for x in self.asked), f"{task} was not asked"
        report = CopyReport(
            task_id=task_id,
            epoch=1,
            generation=int(texts.pop("generation", "1")),
            revision=int(texts.pop("revision", "100")),
            seeded=int(texts.pop("seeded", "0")),
            **{"cluster_id": "c1", "sandbox": f"/sandbox/{task_id}", **texts},
        )
        event = e.ExecutorSaid(agent_id="a", executor_id=task_id, data=encode(report))
        self.feed(event, f"{task} has revision {report.revision}")

    def do_receives(self, task: str, *mebibytes: str) -> None:
        """Report the size of an incoming snapshot, once every 50 s: `receives etcd-2 10 20 30`."""
        task_id = _task_id(task)
        for size in mebibytes:
            earlier = len(self.asked)
            self.do_tick("50")
            messages = [x for x in self.asked[earlier:] if isinstance(x, c.SendMessage)]
            if any(x.executor_id == task_id and b"with_incoming" in x.data for x in messages):
                report = CopyReport(
                    task_id=task_id, epoch=1, generation=1, incoming_bytes=int(size) << 20
                )
                event = e.ExecutorSaid(agent_id="a", executor_id=task_id, data=encode(report))
                self.feed(event, quiet=True)

    def do_seeded(self, name: str) -> None:
        """Make the member `name` serve as a new single-member cluster."""
        assert self.etcd is not None
        self.etcd.reseed(name)

    def do_stats(self, *names: str) -> None:
        """Print the named fields of /stats."""
        assert self.model is not None
        fields = stats(self.model, self.now)
        for name in names:
            self.say(f"{name}: {json.dumps(fields[name])}")

    def do_hashed(self, seconds: str) -> None:
        """Answer the request that `etcd … hashes=wait` holds back, with a stall of `seconds`."""
        assert self.model is not None
        assert self.etcd is not None
        command = self.model.under_way(c.HashMembers)
        stalls = {command.only: float(seconds)}
        self.feed(evolve(self.etcd.hashes(command), stalls=stalls), command.only)

    def do_draining(self) -> None:
        """Print the members that /stats shows as draining.  A proxy would move their clients."""
        assert self.model is not None
        names = [m["name"] for m in stats(self.model, self.now)["members"] if m["draining"]]
        self.say(f"draining: {' '.join(names) or 'none'}")

    def do_state(self, *options: str) -> None:
        """Deliver the master's state: `state outstanding=2 fw-0=task-1,task-2`.

        A leading dash marks a task that has ended: `fw-1=-etcd-2-1`.  `asked=1` answers a request
        from the first subscription.  `hidden` leaves out the scheduler's own framework.
        """
        assert self.model is not None
        own_id = self.model.record.framework_id
        texts = {own_id: ""} if own_id and "hidden" not in options else {}
        texts |= _options(option for option in options if option != "hidden")
        subscription = int(texts.pop("asked", self.model.mesos.subscription_number))
        outstanding = int(texts.pop("outstanding", "0"))
        others = {name: tuple(filter(None, tasks.split(","))) for name, tasks in texts.items()}
        launches = [x for x in self.asked if isinstance(x, c.Launch)]
        labels = {task.id: dict(task.labels) for launch in launches for task in launch.tasks}
        state = make.master_state(outstanding, others, labels)
        self.feed(e.MasterStateRead(state=state, subscription=subscription))

    def do_offers(self, *agents: str) -> None:
        """Send one offer from each agent: `offers a b:cpus=0.5 c:ports=31000-31000+31005-31005`.

        - `a:zone=z1:rack=r1` sets the region, the zone or an attribute.
        - `a:down=600-900` sets a maintenance window.
        - `a:id=a2:name=host-z` changes the agent's ID and hostname.
        - `a:volume=etcd-1` includes that member's volume.
        """
        offers = []
        for text in agents:
            agent, *amounts = text.split(":")
            self.count[agent] += 1
            options = _options(amounts)
            agent_id, name = options.pop("id", agent), options.pop("name", f"host-{agent}")
            volumes = tuple(map(self._volume_of, options.pop("volume", "").split()))
            base = make.offer(f"{agent}-{self.count[agent]}", agent, **_offer_arguments(options))
            base = evolve(base, resources=(*base.resources, *volumes))
            allocated = {"allocation_info": {"role": self.settings.role}}
            resources = tuple(evolve(r, tags={**r.tags, **allocated}) for r in base.resources)
            offers.append(evolve(base, agent_id=agent_id, hostname=name, resources=resources))
        event = e.OffersReceived(offers=tuple(offers))
        self.feed(event, " ".join(offer.id for offer in offers))

    def _volume_of(self, member: str) -> Resource:
        assert self.model is not None
        assert self.settings.volumes is not None
        claim = self.model.record.claim_of(member)
        disk = Resource(name="disk", amount=self.settings.volumes.size, tags={"role": "*"})
        return as_volume(as_reserved([disk], claim, self.settings.role, "")[0], claim, "")

    def do_rescind(self, offer_id: str) -> None:
        self.feed(e.OfferRescinded(offer_id=offer_id), offer_id)

    def do_agent_lost(self, agent: str) -> None:
        self.feed(e.AgentLost(agent_id=agent), agent)

    def do_executor_lost(self, task: str) -> None:
        event = e.ExecutorLost(agent_id="a", executor_id=_task_id(task), wait_status=9)
        self.feed(event, task)

    def do_outcome(self, how: str, *words: str) -> None:
        """Finish the last command whose short form contains all of `words`.

        `how` is done, failed, unknown, or unknown-applied (etcd made the change, but its response
        was lost).  `reason=...` sets the error message of a failure.
        """
        reasons = _options(w for w in words if "=" in w)
        words = tuple(w for w in words if "=" not in w)
        command = next(x for x in reversed(self.asked) if all(w in short.command(x) for w in words))
        outcome: Event
        if how == "done" and isinstance(command, c.DeleteRecord):
            self.stored = None
        if how in ("done", "unknown-applied") and self.etcd is not None:
            self.etcd.apply(command)
        if how == "done":
            outcome = e.CommandDone(command=command)
        elif how == "failed":
            outcome = e.CommandFailed(command=command, reason=reasons.get("reason", "refused"))
        else:
            outcome = e.CommandUnknown(command=command, reason="the answer was lost")
        self.feed(outcome, short.command(command))

    def do_applied_late(self, *words: str) -> None:
        """Apply a membership change in etcd after the scheduler has stopped waiting for it."""
        assert self.etcd is not None
        self.etcd.apply(
            next(x for x in reversed(self.asked) if all(w in short.command(x) for w in words))
        )

    def do_by_hand(self, what: str, member: str, *options: str) -> None:
        """Change etcd's members directly: `by-hand remove etcd-2`, `by-hand add x started`."""
        assert self.etcd is not None
        entry = make.listed(
            make.member(99, "y"), id=f"id-{member}", name=member if "started" in options else ""
        )
        if what == "add":
            entry = evolve(entry, learner="learner" in options)
            self.etcd.members = (*self.etcd.members, entry)
        else:
            removed_id = make.member_id(member)
            self.etcd.members = tuple(x for x in self.etcd.members if x.id != removed_id)

    def do_list(self) -> None:
        """Print etcd's member list."""
        assert self.etcd is not None
        for entry in self.etcd.members:
            role = "learner" if entry.learner else "voter"
            self.say(f"listed: {entry.id} {role} {entry.name or 'unstarted'}")

    def do_probed(self, member: str, *options: str) -> None:
        """Deliver a late response to a probe: `probed etcd-1 leader=none`."""
        answer = Etcd((member,), _options(options)).answer(
            c.ProbeMember(member=member, client_url="")
        )
        self.feed(answer, member)

    def _update(self, state: str, arguments: list[str]) -> None:
        """Send a status update for each named task: `running etcd-1 etcd-2`.

        Other forms are `failed etcd-1 message="..."`, `running etcd-1 reconciled`, and `failed
        etcd-1 source=SOURCE_AGENT` for a failure that only the agent reports.
        """
        options = _options(a for a in arguments if "=" in a)
        reconciled = "reconciled" in arguments
        for argument in arguments:
            if "=" in argument or argument == "reconciled":
                continue
            self.count["uuid"] += 1
            needs_no_ack = reconciled or state in MASTER_REPORTED_STATES
            status = make.status(
                _task_id(argument),
                TaskState[state.upper()],
                options.get("agent", self._agent_of(_task_id(argument))),
                uuid="" if needs_no_ack else f"u{self.count['uuid']}",
                source=options.get("source", ""),
                reason=options.get("reason", ""),
                message=options.get("message", ""),
                healthy={"true": True, "false": False}.get(options.get("healthy", "")),
                data=_encode_status_data(
                    {k: v for k, v in options.items() if k in STATUS_DATA_KEYS}
                ),
            )
            self.feed(e.TaskUpdated(status=status), f"{status.task_id} {state}")

    def do_last_words(self, task: str, text: str = "", *refused: str) -> None:
        """Deliver an executor's last output.  `last-words etcd-1 failed REASON` fails the read."""
        reads = [x for x in self.asked if isinstance(x, c.ReadLastWords)]
        command = next(x for x in reads if x.status.task_id == _task_id(task))
        if text == "failed":
            self.feed(e.CommandFailed(command=command, reason=" ".join(refused)), task)
        else:
            event = e.LastWordsRead(member=command.member, status=command.status, text=text)
            self.feed(event, task)

    def do_agents_list_sandboxes(self) -> None:
        """Let the script answer sandbox listings with `sandbox`.  By default they fail at once."""
        self.scripts_listings = True

    def do_sandbox(self, task: str, *entries: str) -> None:
        """Deliver the listing of a task's sandbox: `sandbox etcd-1 data stderr`."""
        self.feed(e.SandboxListed(task_id=_task_id(task), entries=entries), task)

    def _agent_of(self, task_id: str) -> str:
        assert self.model is not None
        owner = self.model.record.member_or_leftover_of_task(task_id)
        return "z" if owner is None else owner.agent_id

    # Directives that print state

    def do_members(self) -> None:
        assert self.model is not None
        for member in self.model.record.members:
            self.say(f"{short.member(member)} {member.role.value} id {member.id or 'unknown'}")

    def do_specs(self) -> None:
        """Print the token and the initial cluster of every task launched so far."""
        launches = [x for x in self.asked if isinstance(x, c.Launch)]
        for task in (task for launch in launches for task in launch.tasks):
            spec = MemberSpec.from_json(task.data)
            self.say(f"{spec.name}: {spec.token} {spec.initial_cluster_state}")
            self.say(f"  {spec.initial_cluster}")

    def do_findings(self) -> None:
        assert self.model is not None
        for finding in findings(self.model, assess(self.model, self.now), self.now):
            self.say(f"finding {finding.kind.value}: {short.reason(finding.reason)}")

    def do_healthz(self) -> None:
        assert self.model is not None
        good, line = healthz(self.model, self.now)
        self.say(f"healthz {200 if good else 500} {line.partition(':')[0]}")


_STATES = {state.name.lower() for state in TaskState}


def _options(arguments: Iterable[str]) -> dict[str, str]:
    return dict(argument.split("=", 1) for argument in arguments)


def _offer_arguments(options: Mapping[str, str]) -> dict[str, Any]:
    """Convert the options of the `offers` directive to keyword arguments for `make.offer`."""
    scalars = ("cpus", "mem", "disk")
    amounts: dict[str, Any] = {k: float(v) for k, v in options.items() if k in scalars}
    amounts |= {k: v for k, v in options.items() if k in ("region", "zone")}
    named = (*scalars, *amounts, "ports", "down")
    amounts["attributes"] = {k: v for k, v in options.items() if k not in named}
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
