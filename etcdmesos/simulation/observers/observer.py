"""Turns what happens in a world into facts for the oracles, including its final state.

The observer sees saved records, the etcd processes, and the steps of the executors' state machines.
It checks nothing and changes nothing.
"""

import json

from attrs import define, evolve

from etcdmesos.backups.manifest import Manifest
from etcdmesos.cluster.state.codec import decode
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.status.why import why
from etcdmesos.executor.commands import OwnData, RestoreSeed, SendUpdate, StartEtcd
from etcdmesos.executor.controller import Controller
from etcdmesos.executor.events import KillAsked, MemberProbed, MessageReceived, ShutdownAsked
from etcdmesos.executor.model import ExecutorRecord, Model
from etcdmesos.executor.settings import Settings
from etcdmesos.local_mesos.model.resources import Resources, render
from etcdmesos.mesos.resources import Resource, claim_of, disk_root
from etcdmesos.protocol import orders
from etcdmesos.protocol.member_spec import DOWN, Down
from etcdmesos.simulation import facts as f
from etcdmesos.simulation.engine.hosts import Host
from etcdmesos.simulation.invariants import Invariant, Violation
from etcdmesos.simulation.observers.client_watch import ClientWatch
from etcdmesos.simulation.observers.copy_watch import CopyWatch
from etcdmesos.simulation.observers.damage_watch import DamageWatch
from etcdmesos.simulation.observers.gray_watch import GrayWatch
from etcdmesos.simulation.observers.harm_watch import HarmWatch
from etcdmesos.simulation.observers.log_watch import LogWatch
from etcdmesos.simulation.observers.member_watch import MemberWatch
from etcdmesos.simulation.options import Cores
from etcdmesos.simulation.oracles.books import sandbox_of
from etcdmesos.simulation.simulated.backups.segments import StoredSegment
from etcdmesos.simulation.simulated.backups.storage import UploadedSnapshot
from etcdmesos.simulation.simulated.etcd import EtcdProcess
from etcdmesos.simulation.simulated.etcd.data_directory import DataDirectory, Snapshot
from etcdmesos.simulation.simulated.etcd.log import Entry, Kind
from etcdmesos.simulation.simulated.etcd.members import cluster_id, hex_id, initial_members
from etcdmesos.simulation.simulated.executor.host import find_data
from etcdmesos.simulation.simulated.mesos.master import Call
from etcdmesos.simulation.simulated.scheduler.host import SchedulerHost
from etcdmesos.statemachine.step import Event, Step
lazy from etcdmesos.simulation.world import World

__all__ = ["Observer", "WatchedExecutor"]

REMOVED_LOG_TEXT = "permanently removed"


@define
class _ExecutorView:
    """What the observer has seen of one executor."""

    task_id: str
    model: Model
    served: bool = False
    started: bool = False
    removed_from: int = 0
    """The ID of the cluster that has removed the member, or 0."""
    held: bool = False
    """Whether the member was held when the executor last started etcd."""


class WatchedExecutor(Controller):
    """An executor's controller that runs every step through the observer."""

    def __init__(self, observer: Observer, cores: Cores) -> None:
        self._observer = observer
        self._cores = cores

    def start(self, settings: Settings, now: float, record: ExecutorRecord | None = None) -> Model:
        return self._cores.executor_start(settings, now, record)

    def step(self, model: Model, event: Event, now: float) -> Step[Model, ExecutorRecord]:
        return self._observer.executor_step(model, event, now)


class Observer:
    """Receives callbacks from all parts of one world, and emits facts."""

    def __init__(self, world: World) -> None:
        self.executor_steps = 0
        self._world = world
        self._executors: dict[str, _ExecutorView] = {}
        """The executors by sandbox, because task IDs are reused after the record is lost."""
        self._members = MemberWatch(world)
        self.copies = CopyWatch(world, self._members)
        self.damage = DamageWatch(world, self._members)
        self.log = LogWatch(world)
        self.clients = ClientWatch(world)
        self.gray = GrayWatch(world)
        self.harm = HarmWatch(world)
        self._newest_generation = 0
        """The highest generation of which an etcd was started."""
        self._generations: dict[str, int] = {}
        """The generation of each cluster token."""
        self._tokens: dict[int, str] = {}
        """The token with which each cluster began.  A member's options have another token if it is
        a restarted seed, or if it was launched from a rebuilt record."""
        self._committed_writes: dict[str, f.WriteAcknowledged] = {}
        """The cluster and the raft index of each committed write, by key."""
        world.etcd.on_applied = self._on_entry_applied
        world.etcd.on_event = self._on_etcd_event
        world.etcd.on_elected = self._on_leader_elected

    # The record

    def on_record_saved(self, process: int, data: bytes | None) -> None:
        """Report a saved record, or its deletion if `data` is None."""
        if data is None:
            self._world.see(f.Erased(process=process))
        else:
            record = decode(data)
            self._world.see(f.Stored(process=process, record=record))
            self.log.on_suspect_logs(record.suspect_logs)

    def on_record_replaced(self, data: bytes | None, saved_at: float) -> None:
        """Report that a fault has rolled the record back to `saved_at`, or deleted it."""
        self.copies.on_record_rolled_back(saved_at)
        self._world.see(f.StatusRead(warns_of_loss=False, cleared=True))
        self._world.see(f.RecordReplaced(record=None if data is None else decode(data)))

    # The Mesos master

    def on_master_call(self, call: Call) -> None:
        """Report that the master executes a scheduler's call."""
        self.copies.on_master_call(call.command)
        self._world.see(f.MasterCallExecuted(framework_id=call.framework_id, command=call.command))

    # Executors

    def executor_step(self, model: Model, event: Event, now: float) -> Step[Model, ExecutorRecord]:
        """Run and observe one step of an executor.  An exception in it is a Violation."""
        self.executor_steps += 1
        try:
            step = self._world.cores.executor_step(model, event, now)
        except Exception as error:
            raise Violation(
                Invariant.CORE, "the_core_takes_everything_in", f"executor: {error!r}"
            ) from error
        task = step.model.task
        if task is not None:
            self._observe_executor_step(task.id, event, model, step)
        return step

    def _observe_executor_step(
        self, task_id: str, event: Event, before: Model, step: Step[Model, ExecutorRecord]
    ) -> None:
        """Report an executor step's phase change, exit and status updates to trace and oracles."""
        view = self._executors.get(before.settings.sandbox)
        if view is None:
            view = self._executors[before.settings.sandbox] = _ExecutorView(task_id, step.model)
        view.model = step.model
        if isinstance(event, MessageReceived):
            self._on_executor_message(task_id, event, before, step.model)
        if isinstance(event, MemberProbed) and event.health.is_serving_voter:
            view.served = True
        if before.phase != step.model.phase:
            self._world.say(f"executor {task_id}", f"{before.phase} -> {step.model.phase}")
        if step.model.final_status and not before.final_status:
            if isinstance(event, KillAsked):
                self._world.see(f.EndedByKill(executor=task_id))
            elif not isinstance(event, ShutdownAsked) and not step.model.link.rejected:
                # Nobody told the executor to stop, and its agent still knows it.
                self.copies.on_sandbox_given_up(before.settings.sandbox)
        for command in step.commands:
            if isinstance(command, StartEtcd):
                view.held = step.model.record.held is not None
            elif isinstance(command, SendUpdate):
                self._on_update_sent(task_id, command, view)

    def _on_update_sent(self, task_id: str, command: SendUpdate, view: _ExecutorView) -> None:
        """Report an executor's status update to the trace and the oracles."""
        update = command.update
        self._world.say(f"executor {task_id}", f"says {update.state} {update.message}")
        down_reason = json.loads(update.data or "{}").get(DOWN)
        # A failing task may be killed, because a new one may fix a crash, but not a full disk.
        failing = down_reason not in (None, Down.DISK_FULL.value)
        self._world.see(
            f.UpdateSent(
                executor=task_id,
                task_id=update.task_id,
                state=update.state,
                terminal=update.last,  # the task ends with this update
                has_served=view.served,
                failing=failing,
            )
        )

    def _on_executor_message(
        self, task_id: str, event: MessageReceived, before: Model, after: Model
    ) -> None:
        """Report a scheduler's command to this executor, for the check of epoch fencing."""
        command = orders.decode(event.data)
        if isinstance(command, orders.Order) and command.task_id == task_id:
            self._world.see(
                f.ExecutorCommandReceived(
                    executor=task_id,
                    epoch=command.epoch,
                    epoch_seen=before.record.epoch,
                    recorded=after.record != before.record,
                    certifies=isinstance(command, orders.NewCertificate),
                )
            )

    # The backup target

    def on_backup_completed(self, manifest: Manifest, upload: UploadedSnapshot | None) -> None:
        """Tell the oracles that a backup's manifest was written, and what its snapshot really has.

        `upload` is None if the stored snapshot is not `sound`: it does not match the manifest.
        `damaged` names the source member if its data was corrupt, and `comparable` says whether
        comparing the members' hashes would have revealed that.
        """
        self._world.say("backups", f"{manifest.name} is verified")
        self._world.see(
            f.BackupCompleted(
                manifest=manifest,
                sound=upload is not None,
                revision=upload.snapshot.revision if upload is not None else 0,
                learner=upload is not None and upload.learner,
                damaged_id=self.damage.damaged_source(upload.snapshot)
                if upload is not None
                else "",
                comparable=upload is not None and self.damage.was_detectable_since(upload.taken_at),
                now=self._world.clock.now,
                calm_since=self.log.last_disturbance_time(),
            )
        )

    def on_backup_found(self, manifest: Manifest) -> None:
        """Report a backup that was at the target before the world started."""
        self._world.see(f.BackupFound(manifest=manifest))

    def on_backup_removed(self, removed: f.BackupRemoved) -> None:
        """Report that a backup or an unfinished upload was deleted."""
        outcome = "abandoned" if removed.abandoned else "deleted"
        self._world.say("backups", f"{removed.name} is {outcome}")
        self._world.see(removed)

    def on_segment_stored(self, segment: StoredSegment) -> None:
        """Report that a complete change log segment has arrived at the target."""
        self.log.on_segment_stored(segment)

    def before_folder_removed(self, folder: str) -> None:
        """Report that a folder of segments is about to be deleted."""
        self.log.before_folder_removed(folder)

    # etcd

    def _on_etcd_event(self, process: EtcdProcess, message: str) -> None:
        """Trace an etcd's event, and tell the oracles if an executor's etcd started or exited."""
        self._world.say(process.options.name, message)
        self.damage.update(process)
        if self._is_external(process):
            return  # external members have no executor
        if message == "started":
            self._on_etcd_started(process)
        elif message.startswith("ended"):
            self._on_etcd_exited(process)

    def _on_etcd_started(self, process: EtcdProcess) -> None:
        """Report an etcd's start, with the state of its executor and its data directory."""
        view = self._executor_of(process)
        spec = view.model.spec
        assert spec is not None, "an etcd was started by an executor without a member"
        content = process.host.disk.read(process.options.data_directory)
        data = content if isinstance(content, DataDirectory) and not content.empty else None
        path = process.options.data_directory
        directory = f"{process.host.name}:{process.host.disk.resolve(path)}"
        on_volume = process.host.disk.resolve(path) != path
        restarted = view.started
        view.started = True
        self._newest_generation = max(self._newest_generation, spec.generation)
        self._generations[process.options.token] = spec.generation
        self._world.see(
            f.EtcdStarted(
                executor=view.task_id,
                member=process.options.name,
                token=process.options.token,
                generation=spec.generation,
                epoch=spec.epoch,  # of the scheduler that launched the task
                epoch_seen=view.model.record.epoch,  # the highest that the executor has seen
                directory=directory,
                # A volume is laid out like a sandbox, so `sandbox_of` finds its root too.
                volume=sandbox_of(directory) if on_volume else "",
                removed=bool(view.removed_from)
                and (data is None or data.cluster_id == view.removed_from),
                again=restarted,
                held=view.held,  # the executor was under orders to keep etcd stopped
                forced=process.options.force_new_cluster,
                bootstraps=data is None and process.options.initial_cluster_state == "new",
                cluster_id=hex_id(data.cluster_id) if data is not None else "",
                voters=len(data.state().voters) if data is not None else 0,
            )
        )

    def _on_entry_applied(self, process: EtcdProcess, index: int, entry: Entry) -> None:
        """Pass an applied Raft entry to the observers, and report commits by an older cluster.

        Such a commit may be a split brain, because a newer cluster has already started.
        """
        token = self._token_of(process)
        self.copies.on_entry_applied(process, token)
        self.log.on_entry_applied(process, entry)
        if entry.kind is Kind.PUT and (key := entry.data[0]) not in self._committed_writes:
            cluster = hex_id(process.cluster_id)
            # Prepare the fact that `on_write_acknowledged` reports if the client gets its response.
            write = f.WriteAcknowledged(key=key, token=token, index=index, cluster=cluster)
            self._committed_writes[key] = write
        elif entry.kind is Kind.ALARM and entry.data[0] == "activate":
            self.clients.on_alarm_raised()
        self._members.on_entry_applied(process, index, entry)
        self.damage.update(process)
        is_leader = process.raft.leadership is not None
        generation = self._generations.get(token, self._newest_generation)
        if (
            is_leader
            and generation < self._newest_generation
            and not self._is_last_cluster(process)
        ):
            self._world.see(f.Committed(token=token))

    def _is_last_cluster(self, process: EtcdProcess) -> bool:
        """Return whether faults have destroyed the record, and the data of every other cluster.

        A rebuild then rightly starts this cluster again, even if a reseed had replaced it.
        """
        return self._world.ledger.record_replaced and not any(
            isinstance(data, DataDirectory) and data.cluster_id not in (0, process.cluster_id)
            for host in self._world.hosts.all()
            for data in host.disk.all_contents().values()
        )

    def _is_external(self, process: EtcdProcess) -> bool:
        """Return whether this etcd runs on a machine outside Mesos."""
        external = self._world.outsiders
        return external is not None and external.has_host(process.host.name)

    def _token_of(self, process: EtcdProcess) -> str:
        """Return the `--initial-cluster-token` by which oracles identify the process's cluster.

        A member outside Mesos was started with a token that the scheduler did not choose.  It gets
        the record's token, so that it counts as one cluster with the members on Mesos.
        """
        record = self._world.ledger.saved_record
        if record is not None and self._is_external(process):
            # The record's generation is 0 until it adopts the cluster as generation 1.
            return record.cluster_token_for(max(record.generation, 1))
        return self._tokens.setdefault(process.cluster_id, process.options.token)

    def on_write_acknowledged(self, key: str, revision: int) -> None:
        """Report that etcd has acknowledged a client's write."""
        self._world.see(
            evolve(self._committed_writes[key], revision=revision, at=self._world.clock.now)
        )

    def on_data_moved(self, host: Host, source: str, target: str) -> None:
        """Report that an executor has renamed a data directory."""
        data = host.disk.read(target)
        assert isinstance(data, DataDirectory)
        self._world.say(host.name, f"{source} is now {target}")
        self._world.see(
            f.DataMoved(host=host.name, source=source, target=target, content=fingerprint(data))
        )

    def on_sandbox_deleted(self, host: Host, sandbox: str) -> None:
        """Report that an agent has deleted a sandbox."""
        self._world.see(f.SandboxCollected(path=f"{host.name}:{sandbox}"))

    def on_snapshot_restored(self, path: str, command: RestoreSeed, snapshot: Snapshot) -> None:
        """Report that an executor has restored a snapshot."""
        members = initial_members(f"{command.name}={command.peer_url}", command.token)
        self._tokens[cluster_id(members)] = command.token
        self.copies.on_snapshot_restored(command.token, snapshot)
        self._world.see(
            f.DataRestored(
                path=path,
                generation=command.generation,
                token=command.token,
                sha256=snapshot.sha256,
                revision=snapshot.revision,
                bump=command.bump_revision,
                keys=frozenset(snapshot.keys),
            )
        )

    def on_data_removed(self, host: Host, path: str) -> None:
        """Report that an executor is deleting `path`."""
        self.copies.before_executor_deletes(path)
        self._world.see(f.DataRemoved(path=f"{host.name}:{path}"))

    def on_copy_failed(self, host: Host, path: str) -> None:
        """Note that a fault has kept an executor from copying a data directory."""
        self.copies.on_copy_failed(host.disk.read(path))

    def on_cluster_forced(self, host: Host, path: str, *, own: bool) -> None:
        """Report a run of `--force-new-cluster` on a copy of the data, or on the `own` data."""
        self._world.say(host.name, f"runs {'' if own else 'a copy of '}{path} as a new cluster")
        self._world.see(f.ClusterForced(path=f"{host.name}:{path}", own=own))

    def _on_etcd_exited(self, process: EtcdProcess) -> None:
        """Report an etcd's exit, and whether its last log line says that it was removed."""
        view = self._executor_of(process)
        removed = REMOVED_LOG_TEXT in process.log[-1]
        if removed:
            view.removed_from = process.cluster_id
        self._world.see(f.EtcdEnded(executor=view.task_id, removed=removed))

    def _executor_of(self, process: EtcdProcess) -> _ExecutorView:
        """Return the executor whose sandbox holds this etcd's data directory."""
        for sandbox, view in self._executors.items():
            if process.options.data_directory.startswith(sandbox + "/"):
                return view
        raise AssertionError(f"{process!r} has no known owner")

    def _on_leader_elected(self, process: EtcdProcess) -> None:
        """Report a new leader's keys, so that an oracle can look for lost acknowledged writes."""
        if self._world.ledger.acknowledged:
            token = self._token_of(process)
            cluster = hex_id(process.cluster_id)
            self._world.see(
                f.LeaderElected(token=token, cluster=cluster, keys=_keys_in_log(process))
            )

    # At rest

    def state_after_uninstall(self, promised: frozenset[str] = frozenset()) -> f.Uninstalled:
        """Return what is left after an uninstall.  One backup must have the `promised` keys."""
        mesos, scheduler = self._world.mesos, self._world.scheduler
        lacking = (promised - backup.keys for backup in self.copies.usable_backups())
        record = self._world.ledger.saved_record
        # Skip agents whose resources the master may still withhold: it missed an executor's exit.
        offerable = {
            name: disk for name, disk in mesos.disks.items() if not disk.has_unreported_exit
        }
        return f.Uninstalled(
            has_ended=record is not None and record.uninstalled_by is not None,
            message=why(scheduler.model, scheduler.now) if scheduler.model else "",
            lost_keys=min(lacking, key=len, default=promised),
            alive=frozenset(self._alive_tasks()),
            reserved=tuple(
                name
                for name, disk in offerable.items()
                if self._has_own_reservation(disk.total - disk.spec.total())
            ),
            without_agent=frozenset(
                container.executor_id
                for container in (executor.container for executor in self._world.executors.running)
                if container.agent_id != mesos.agent_id(container.host.name)
            ),
        )

    def _alive_tasks(self) -> set[str]:
        """Return the running tasks, except those that have neither an agent nor an etcd."""
        mesos = self._world.mesos
        beyond_reach = {
            executor.container.executor_id
            for executor in self._world.executors.running
            if executor.etcd is None
            and executor.container.agent_id != mesos.agent_id(executor.container.host.name)
        }
        return {executor.first_task.id for executor in mesos.executors()} - beyond_reach

    def _has_own_reservation(self, total: Resources) -> bool:
        """Return whether resources beyond an agent's flags include any that an uninstall must free.

        Reservations of an earlier framework, whose record was lost, are exempt.  So are MOUNT disks
        that the scheduler leaves to the operator, because they may have another owner's data.
        """
        neighbour = self._world.disk_neighbour
        exempt = neighbour.disks_left_to_operator if neighbour else set()
        reserved = map(Resource.from_json, render(total - total.unreserved))
        claims = (claim_of(resource) for resource in reserved if disk_root(resource) not in exempt)
        lost = self._world.ledger.other_frameworks
        return any(claim is None or claim.framework_id not in lost for claim in claims)

    def final_data(self) -> f.DataAtRest:
        """Return the keys that clients can read now, and what all disks and backups hold."""
        cluster, keys = self.copies.serving_cluster()
        return f.DataAtRest(cluster=cluster, keys=keys, census=self.copies.full_census())

    def final_state(self) -> f.Settled:
        """Return the world's current state, for the oracles that check the end of a run."""
        world = self._world
        alive_tasks = self._alive_tasks()
        record = world.ledger.saved_record
        listed = self._members.member_list(record)
        lost_majority = self._members.lost_majority(
            record, alive_tasks, self._members_with_data(record)
        )
        return f.Settled(
            now=world.scheduler.now,
            model=world.scheduler.model,
            alive=frozenset(alive_tasks),
            keys=self._keys_served(record),
            lost_majority=lost_majority,
            # Whether another framework has the same name.
            namesake=world.neighbour is not None,
            target_refuses=world.storage is not None and world.storage.refusing,
            rebuildable=any(self.copies.usable_directories()),
            commits=self._any_cluster_has_leader(),
            voters=sum(not member.learner for member in listed) if listed else None,
            listed=len(listed) if listed else None,
            leaders=sum(
                self._considers_itself_active(scheduler, record) for scheduler in world.schedulers
            ),
            # Status updates that an executor has sent, but that its agent lacks.
            unsaid=self._undelivered_updates(),
            data=self._data_fingerprints(),
            # Whether enough data survives: a majority, or else one member to reseed from.
            sound=not lost_majority or self._has_usable_survivor(record, alive_tasks),
            operator=world.options.operator,
            restorable=any(self.copies.usable_backups()),
            # Whether the simulated operator requests a restore when the status asks for one.
            restored_on_demand=world.options.restore_answered,
            never_joined=self._never_joined(record),
            damaged=self.damage.detectably_corrupt_voters(),
            split=self.damage.has_no_agreeing_majority(),
            corrupt_alarm=self.damage.alarm_raised(),
        )

    def _any_cluster_has_leader(self) -> bool:
        """Return whether any cluster has a leader, even one that the record does not describe."""
        _cluster, leader_keys = self.copies.serving_cluster()
        return leader_keys is not None

    def _never_joined(self, record: Record | None) -> frozenset[str]:
        """Return the recorded members outside Mesos that never joined the cluster."""
        external = self._world.outsiders
        if record is None or external is None:
            return frozenset()
        names = (member.name for member in record.members if member.is_external)
        return frozenset(name for name in names if not external.has_joined(name))

    def _members_with_data(self, record: Record | None) -> frozenset[str]:
        """Return the members whose data is on their machines, even if they were declared dead."""
        return frozenset(
            member.name
            for member in (record.members if record is not None else ())
            if member.sandbox
            and member.tasks
            and find_data(
                self._world.hosts[self._world.network.endpoint_at(member.host)].disk,
                OwnData(sandbox=member.sandbox, member_id=member.id),
                f"data/{member.name}",
            )
        )

    def _considers_itself_active(self, scheduler: SchedulerHost, record: Record | None) -> bool:
        """Return whether `scheduler` believes that it is the active one, and not a standby."""
        model = scheduler.model
        if model is None or not model.leadership.held:
            return False
        # Without an election, a deposed scheduler finds out only at its next save, which may never
        # come.
        deposed = record is not None and 0 < scheduler.epoch < record.epoch
        return self._world.settings.elected or not deposed

    def _data_fingerprints(self) -> dict[str, object]:
        """Return a fingerprint of every data directory that is not empty, by "host:path"."""
        return {
            f"{host.name}:{path}": fingerprint(data)
            for host in self._world.hosts.all()
            for path in host.disk.paths
            if isinstance(data := host.disk.read(path), DataDirectory) and not data.empty
        }

    def _has_usable_survivor(self, record: Record | None, alive: set[str]) -> bool:
        """Return whether a running member has data from which the cluster can be reseeded."""
        if record is None:
            return False
        task_ids = [task.id for member in record.members for task in member.tasks]
        return any(self._has_seed_data(task_id) for task_id in task_ids if task_id in alive)

    def _has_seed_data(self, task_id: str) -> bool:
        """Return whether this task's executor has a data directory that a reseed could use."""
        executor = self._world.executors.find_by_task(task_id)
        if executor is None or executor.core.model.spec is None:
            return False
        model = executor.core.model
        data = executor.container.host.disk.read(f"{model.settings.sandbox}/{model.data_directory}")
        return isinstance(data, DataDirectory) and _can_be_seed(data)

    def _keys_served(self, record: Record | None) -> frozenset[str] | None:
        """Return the keys that the recorded cluster's leader has applied, or None without one."""
        ledger = self._world.ledger
        cluster_token = (
            record.cluster_token_for(ledger.original_generation(record.generation))
            if record
            else ""
        )
        leaders = [
            p
            for p in self._world.etcd.processes
            if p.serving_peers
            and self._token_of(p) == cluster_token
            and p.raft.leadership is not None
        ]
        if not leaders:
            return None
        newest = max(leaders, key=lambda p: p.raft.term)
        return frozenset(newest.raft.state.keys)

    def _undelivered_updates(self) -> tuple[str, ...]:
        """Describe the tasks whose agent has a different state than their executor last sent."""
        mismatches = []
        for executor in self._world.mesos.executors():
            for task_id, task in executor.launched.items():
                running = self._world.executors.find_by_task(task_id)
                reported = (
                    running.core.model.last_reported_status.state if running is not None else ""
                )
                if reported and task.state.value != reported:
                    mismatches.append(f"{task_id} ({reported}, the agent has {task.state.value})")
        return tuple(mismatches)


def _keys_in_log(process: EtcdProcess) -> frozenset[str]:
    """Return the keys that the member has applied, and those that are only in its raft log."""
    raft = process.raft
    keys = set(raft.state.keys)
    for index in range(raft.state.applied + 1, raft.log.last_index + 1):
        entry = raft.log.entry(index)
        if entry.kind is Kind.PUT:
            keys.add(entry.data[0])
    return frozenset(keys)


def _can_be_seed(data: DataDirectory) -> bool:
    """Return whether a reseed could use `data`: it must be intact, and belong to a voter."""
    return not data.empty and not data.damaged and data.member_id in data.state().voters


def fingerprint(data: DataDirectory) -> object:
    """Return a value that is equal only for data directories with the same contents."""
    log = data.log
    return (
        (data.member_id, data.cluster_id, data.hard_state, data.backend_index),
        (log.base_index, log.base_term, tuple(log.entries)),
        (sorted(data.only_in_backend), data.damaged),
    )
