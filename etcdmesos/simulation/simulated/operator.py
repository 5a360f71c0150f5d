"""The users in a simulation: a client that writes to etcd, the operator, and another framework."""

from collections.abc import Callable
from random import Random
from typing import Any

from attrs import evolve

from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.etcd.gateway import GatewayError
from etcdmesos.backups.manifest import Manifest, origin_of
from etcdmesos.backups.moment import Moment
from etcdmesos.backups.source import LATEST
from etcdmesos.cluster.configuration import stored_config
from etcdmesos.cluster.placement.places import choose_placements
from etcdmesos.cluster.queries.members import lost_tasks
from etcdmesos.cluster.queries.versions import backup_version_blocker
from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.rollout.running import outdated_voters
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.events import (
    BackupAsked,
    BackupChecked,
    BackupDamaged,
    MoveLeaderAsked,
    PauseAsked,
    ReplaceAsked,
    ReseedAsked,
    ResizeAsked,
    RestartAsked,
    RestoreAsked,
    ResumeAsked,
    RolloutAsked,
)
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.status import report
from etcdmesos.cluster.status.why import reasons
from etcdmesos.cluster.tasks.launch import new_member, server_task
from etcdmesos.simulation.accidents import chosen
from etcdmesos.simulation.engine.network import address_of
from etcdmesos.simulation.facts import NAMESAKE, ReopenForced
from etcdmesos.simulation.simulated.advice_follower import STATUS_POLL_SECONDS, AdviceFollower
from etcdmesos.simulation.simulated.backups.rebuild import check_and_rebuild
from etcdmesos.simulation.simulated.backups.storage import CLUSTER, UNIX_START, SimulatedTarget
from etcdmesos.simulation.simulated.etcd import EtcdClient, EtcdProcess
from etcdmesos.simulation.simulated.etcd.members import hex_id
from etcdmesos.simulation.simulated.etcd.world import Alarm
from etcdmesos.simulation.simulated.mesos.options import FrameworkInfo
from etcdmesos.statemachine.step import Event
lazy from etcdmesos.simulation.world import World

# The workload writes unique keys through the members that the scheduler announces, and records the
# acknowledged writes.  Like a real client it trusts only `/members`, and keeps the last response
# while no scheduler responds.  Some writes go to members that are no longer announced.

CLIENT_ENDPOINT = "client"
TIMEOUT = 5.0
STALE_WRITE_SHARE = 0.2
"""The share of the writes that go to formerly announced members, if there are any."""


class Workload:
    """A client that writes now and then."""

    def __init__(self, world: World, pause: float) -> None:
        """Start writing, with an average of `pause` seconds between two writes."""
        self.avoided_urls: set[str] = set()
        """Client URLs to which no write is sent."""
        self.sent = 0
        self.acknowledged = 0
        self.sent_at: dict[str, float] = {}
        """The time at which each key's write was sent."""
        self._world = world
        self._mean_interval = pause
        self._client = EtcdClient(world.network, CLIENT_ENDPOINT, TIMEOUT, user=True)
        self._announced: tuple[str, ...] = ()
        self._ever_announced: dict[str, None] = {}
        """Every client URL that was ever announced."""
        # A separate generator, so that stale writes do not shift other random draws.
        self._random = Random(f"clients {world.options.seed}")  # noqa: S311 (nothing secret)
        world.network.add_endpoint(CLIENT_ENDPOINT)
        world.clock.call_after(pause, self._write)

    def _write(self) -> None:
        """Write a new key, report it to the observer if acknowledged, and schedule the next."""
        world = self._world
        world.clock.call_after(self._mean_interval * (0.5 + world.random.random()), self._write)
        self._refresh_members()
        url = self._choose_url()
        if not url or url in self.avoided_urls:
            return
        key = self.next_key()

        def answered(answer: Any) -> None:
            if not isinstance(answer, GatewayError):
                self.acknowledged += 1
                world.observer.on_write_acknowledged(key, answer)

        self._client.put(url, key, answered)

    def put(self, url: str, done: Callable[[object], None]) -> None:
        """Write a key that the oracles do not track, and pass its revision or error to `done`."""
        self._client.put(url, self.next_key(), done)

    def next_key(self) -> str:
        """Return a unique key for a write that is sent now."""
        self.sent += 1
        key = f"key-{self.sent}"
        self.sent_at[key] = self._world.clock.now
        return key

    def _choose_url(self) -> str:
        """Return the client URL for the next write, or "" if no member is known.

        Some writes deliberately go to members that the scheduler no longer announces.
        """
        world = self._world
        stale_urls = [known for known in self._ever_announced if known not in self._announced]
        if not self._announced:
            # Clients with a static endpoint list keep trying the members that they once knew.
            listening = [url for url in stale_urls if world.network.listener(*address_of(url))]
            candidates = listening if world.options.static_clients else []
            return self._random.choice(candidates) if candidates else ""
        url = self._announced[world.random.randrange(len(self._announced))]
        if stale_urls and self._random.random() < STALE_WRITE_SHARE:
            return self._random.choice(stale_urls)
        return url

    def _refresh_members(self) -> None:
        """Ask the scheduler for the members that serve, if one answers."""
        scheduler = self._world.scheduler
        model = scheduler.model
        if model is None or scheduler.paused or not model.record.served:
            return
        members = report.members(model, scheduler.now)
        self._announced = tuple(m["clientURL"] for m in members if m["serving"])
        self._ever_announced.update(dict.fromkeys(self._announced))


# The operator sends requests to the scheduler, or bypasses it with etcdctl.  Manual membership
# changes are recorded, so that no oracle blames the scheduler for them.


REOPEN_ATTEMPTS = 10
RESTORE_TIME_OFFSETS = (-5.0, -0.2, 0.0, 0.2, 1.5, 5.0, 30.0)
"""The offsets in seconds from a write to the times that the operator restores to."""
ETCDCTL_RETRY_SECONDS = 5.0
"""The interval between attempts to disarm an alarm or to switch authentication."""


class Operator:
    """A human operator, who uses etcdctl and the admin API from the client's machine."""

    def __init__(self, world: World) -> None:
        self.manual_changes: set[str] = set()
        """The peer URLs that the operator added, and the member IDs that the operator removed."""
        self._world = world
        self.request_number = 0
        # A separate generator, so that the operator's choices do not shift other random draws.
        self._random = Random(f"operator {world.options.seed}")  # noqa: S311 (nothing secret)
        self._client = EtcdClient(world.network, CLIENT_ENDPOINT, TIMEOUT, user=True)
        self._wanted_auth: bool | None = None
        self._wanted_size: int | None = None
        self._polls_rollouts = self._has_applied_config = False
        self._follower = AdviceFollower(world)

    @property
    def has_sent_requests(self) -> bool:
        """Return whether the operator has ever sent a request to the scheduler."""
        return self.request_number > 0

    def send(self, request: type[e.OperatorAsked], **arguments: Any) -> None:
        """Send a request to the active scheduler."""
        self.request_number += 1
        self._world.scheduler.post(request(number=self.request_number, **arguments))

    def add(self, through: EtcdProcess, peer_url: str, *, learner: bool) -> None:
        """Run `etcdctl member add` against the etcd `through`.  The new member never starts."""
        self.manual_changes.add(peer_url)
        url = through.options.client_url
        self._client.add_member(url, (peer_url,), _ignore_result, learner=learner)

    def remove(self, through: EtcdProcess, member: int) -> None:
        """Run `etcdctl member remove` for the ID `member` against the etcd `through`."""
        self.manual_changes.add(hex_id(member))
        self._client.remove_member(through.options.client_url, hex_id(member), _ignore_result)

    def reseed(self, member: str = "") -> None:
        """Send `POST /reseed` to use the data of `member`.  By default, the scheduler chooses."""
        self.send(ReseedAsked, member=member)

    def pause(self, seconds: int) -> None:
        """Send `POST /pause`."""
        self.send(PauseAsked, seconds=seconds)

    def resume(self) -> None:
        """Send `POST /resume`."""
        self.send(ResumeAsked)

    def replace(self, pick: int) -> None:
        """Send `POST /replace` for a member that the random number `pick` selects.

        If that member is already leaving, cancel its replacement instead.
        """
        model = self._world.scheduler.model
        if model is None or not model.record.members:
            return
        member = model.record.members[pick % len(model.record.members)]
        undo = bool(member.replace_reason)
        self.send(ReplaceAsked, member=member.name, undo=undo)

    def restart(self, pick: int) -> None:
        """Send `POST /restart` for a member that the random number `pick` selects."""
        model = self._world.scheduler.model
        if model is not None and model.record.members:
            member = model.record.members[pick % len(model.record.members)]
            self.send(RestartAsked, member=member.name)

    def keep_rolling_out(self) -> None:
        """From now on, request a rolling update whenever a voter's launch config is outdated."""
        if not self._polls_rollouts:
            self._polls_rollouts = True
            self._roll_out_if_outdated()

    def apply_config(self, **changes: Any) -> None:
        """Send `config apply` for the schedulers' file, with these fields changed."""
        self._has_applied_config = True
        file = evolve(self._world.settings.config, cluster_size=None)
        self.send(e.ApplyConfigAsked, settings=evolve(file, **changes))

    def set_config(self, **changes: Any) -> None:
        """Send `config set` with these fields of the settings."""
        if (model := self._world.scheduler.model) is not None:
            self.send(e.SetConfigAsked, settings=evolve(stored_config(model), **changes))

    def allow_shared_agents(self) -> None:
        """Send `config set single-instance-per-slave=false`, and tell the oracles."""
        ledger = self._world.ledger
        ledger.settings = evolve(ledger.settings, single_instance_per_agent=False)
        self.set_config(single_instance_per_slave=False)

    def reset_config(self) -> None:
        """Send `config reset`."""
        self.send(e.ResetConfigAsked)

    def undo_rollout(self) -> None:
        """Ask the scheduler to undo its rolling update (`POST /rollout`)."""
        self.send(RolloutAsked, action="undo")

    def _roll_out_if_outdated(self) -> None:
        """Poll periodically, and request a rolling update if a voter's config is outdated."""
        self._world.clock.call_after(STATUS_POLL_SECONDS, self._roll_out_if_outdated)
        model = self._world.scheduler.model
        if model is not None and model.record.rollout is None and outdated_voters(model):
            self.send(RolloutAsked, action="start")

    def move_leader(self) -> None:
        """Send `POST /move-leader`."""
        self.send(MoveLeaderAsked)

    def resize(self, size: int) -> None:
        """Send `POST /resize` from now on whenever the record's target size is not `size`."""
        already_polling = self._wanted_size is not None
        self._wanted_size = size
        if not already_polling:
            self._resize_if_needed()

    def _resize_if_needed(self) -> None:
        self._world.clock.call_after(STATUS_POLL_SECONDS, self._resize_if_needed)
        model = self._world.scheduler.model
        size = self._wanted_size
        if model is None or size is None or model.record.target_size == size:
            return
        if not self._has_applied_config:
            self.send(ResizeAsked, size=size)
        else:  # unlike `resize`, this works in every phase
            self.set_config(cluster_size=size)

    def defragment(self) -> None:
        """Send `POST /defrag`."""
        self.send(e.DefragAsked)

    def rebuild_when_asked(self) -> None:
        """From now on, follow the scheduler's advice when its saved record is lost or outdated.

        That is usually `rebuild`, or a restore if only backups are left.
        """
        steps = ("rebuild", "-restore-from", "restore -cancel", "etcdctl member remove")
        self._follower.expect(steps)

    def return_to_wanted_size(self) -> None:
        """Resize the cluster to the size that was last requested, or else to the initial one."""
        self.resize(self._wanted_size or self._world.initial_settings.cluster_size)

    def confirm_backup_target(self) -> None:
        """Send `acknowledge backup_target`."""
        self.send(e.AcknowledgeAsked, finding="backup_target")

    def rebuild(self, *without: str, force: bool = False) -> None:
        """Send `rebuild`.  `without` names the unread data to give up."""
        self.send(e.RebuildAsked, without=without, force=force)

    def _remove_unknown_member(self, model: Model) -> None:
        """Remove an etcd member that is neither running nor in the scheduler's record."""
        processes = [process for process in self._world.etcd.processes if process.ready]
        leader = next(
            (process for process in processes if process.raft.leadership is not None), None
        )
        member_list = model.membership.member_list
        if leader is None or member_list is None:
            return
        known = {process.options.name for process in processes}
        known |= {member.name for member in model.record.members}
        for entry in member_list.members:
            if entry.name and entry.name not in known:
                self.remove(leader, int(entry.id, 16))
                return

    def back_up(self) -> None:
        """Send `POST /backup`."""
        self._world.observer.log.note_disturbance()
        self.send(BackupAsked)

    def restore(
        self,
        source: str = LATEST,
        *,
        older: bool = False,
        over_living: bool = False,
        at: Moment | None = None,
    ) -> None:
        """Send `POST /restore`, and cancel it later if the lost members' data reappears.

        `older` allows an older backup if the newest is damaged.  `over_living` allows rolling back
        a running cluster.  `at` is the time or revision to restore to.
        """
        self.send(RestoreAsked, source=source, older=older, at=at, over_living=over_living)
        self._follower.expect(["restore -cancel"])

    def declare_dead(self) -> None:
        """Declare the members dead whose agents have no power."""
        world = self._world
        model = world.scheduler.model
        if model is None or world.scheduler.paused:
            return
        off = {agent for agent in world.mesos.agents if not world.hosts[agent].up}
        if names := tuple(member.name for member in model.record.members if member.host in off):
            self.send(e.DeclareDeadAsked, members=names)

    def give_up_lost_agents(self) -> None:
        """Follow the advice of an uninstall that waits for agents, if they cannot return."""
        mesos, model = self._world.mesos, self._world.scheduler.model
        if model is None or Code.TASKS_UNREACHABLE not in self.reason_codes():
            return
        living = {mesos.agent_id(agent) for agent in mesos.agents if self._world.hosts[agent].up}
        for task_id, agent_id in lost_tasks(model).items():
            if agent_id in mesos.registry.unreachable.keys() - living:
                mesos.master.dispatch(mesos.master.agents.mark_gone, agent_id)
            elif agent_id not in living and (member := model.record.member_of_task(task_id)):
                for executor in list(self._world.executors.running):
                    if executor.container.executor_id == task_id:
                        executor.kill()
                self.send(e.DeclareDeadAsked, members=(member.name,))

    def choose_restore_moment(self, pick: int) -> Moment:
        """Choose a point to restore to: an acknowledged write's revision, or a time near it."""
        # The random `pick` selects a write, and then its revision (0) or one of 7 time offsets.
        write = chosen(list(self._world.ledger.acknowledged.values()), pick // 8)
        if pick % 8 == 0:
            return Moment(revision=write.revision)
        return Moment(time=UNIX_START + write.at + RESTORE_TIME_OFFSETS[pick % 8 - 1])

    def fetch(self, at: Moment | None = None) -> BackupChecked | BackupDamaged:
        """Run `backup fetch latest`, with `-at` if `at` is set.  Raises TargetFailed."""
        world = self._world
        storage = world.storage
        assert storage is not None
        repository = BackupRepository(
            SimulatedTarget(storage, CLIENT_ENDPOINT), CLUSTER, lambda: storage.unix_time
        )
        command = world.observer.log.latest_backup_check(at)
        result, _snapshot = check_and_rebuild(world, command, repository)
        return result

    def close(self) -> None:
        """Send `POST /close`, which makes the cluster read-only."""
        self.send(e.CloseAsked)

    def reopen(self, attempts: int = 0) -> None:
        """Poll, and send `POST /reopen` whenever `POST /close` has made the cluster read-only.

        Use force after REOPEN_ATTEMPTS attempts.
        """
        world = self._world
        model = world.scheduler.model
        closed = model is not None and model.record.closure is not None
        world.clock.call_after(STATUS_POLL_SECONDS, self.reopen, attempts + 1 if closed else 0)
        if not closed:
            return
        if force := attempts >= REOPEN_ATTEMPTS:
            world.see(ReopenForced())
        world.observer.log.note_disturbance()  # an empty segment removes the closing mark
        self.send(e.ReopenAsked, force=force)

    def restorable_backups(self) -> tuple[Manifest, ...]:
        """Return the intact backups that could be restored, oldest first.

        Once the cluster has served, only its own framework's backups qualify.
        """
        storage = self._world.storage
        record = self._world.ledger.saved_record
        if storage is None or storage.refusing or record is None:
            return ()
        intact = storage.intact_backups(origin_of(record.installation_id) if record.served else "")
        model = self._world.scheduler.model
        if model is None:
            return intact
        # A scheduler does not restore a backup from a newer etcd version.
        return tuple(
            backup
            for backup in intact
            if backup_version_blocker(model, backup.name, backup.etcd_version) is None
        )

    def restore_when_asked(self) -> None:
        """Request a restore from now on whenever the status asks for one and a backup exists."""
        self._follower.expect(["restore"])

    def intervene_when_asked(self) -> None:
        """From now on, take every step that the status advises, including last resorts."""
        commands = ("reseed", "restore", "release", "etcdctl member remove", "REACTIVATE_AGENT")
        self._follower.expect((*commands, "etcdctl alarm disarm"))
        self._follower.allow_last_resorts()

    def restart_agents_when_asked(self) -> None:
        """From now on, restart the Mesos agents that the status names, also during an uninstall."""
        world = self._world
        world.clock.call_after(STATUS_POLL_SECONDS, self.restart_agents_when_asked)
        model = world.scheduler.model
        for reason in reasons(model, world.scheduler.now) if model else ():
            if reason.code is Code.AGENT_NEEDS_RESTART:
                world.say("operator", f"restarts the Mesos agent on {reason.about['hostname']}")
                world.mesos.restart_agent(str(reason.about["hostname"]))

    def remove_unwanted_member(self) -> None:
        """Remove a member that the status reports as foreign, or as having different data."""
        codes, model = self.reason_codes(), self._world.scheduler.model
        if Code.NO_MAJORITY_AGREES in codes:
            self._remove_corrupt_voter()
        elif Code.FOREIGN_MEMBERS in codes and model is not None:
            self._remove_unknown_member(model)

    def _remove_corrupt_voter(self) -> None:
        """Find a voter whose data is wrong, and remove it while all voters run."""
        running = self._world.observer.damage.voters()
        damaged = next(
            (voter for voter in running if voter.raft.state.corruptions_from(voter.cluster_id)),
            None,
        )
        if damaged is None:
            return
        all_voters_run = len(running) == len(damaged.raft.state.voters)
        if all_voters_run and len(running) > 1:
            other_voter = next(voter for voter in running if voter is not damaged)
            self._world.observer.copies.on_removed_as_wrong(damaged.options.name)
            self.remove(other_voter, damaged.member_id)

    def reason_codes(self) -> set[Code]:
        """Return the codes of the reasons for which the scheduler is waiting."""
        model, now = self._world.scheduler.model, self._world.scheduler.now
        return set() if model is None else {reason.code for reason in reasons(model, now)}

    def set_auth_enabled(self, on: bool) -> None:
        """Enable or disable auth with etcdctl, and again if a reseed or a restore reverts it."""
        already_polling = self._wanted_auth is not None
        self._wanted_auth = on
        if not already_polling:
            self._set_auth_if_needed()

    def _set_auth_if_needed(self) -> None:
        """Poll etcd, and enable or disable auth if any member differs from the wanted state."""
        world = self._world
        world.clock.call_after(ETCDCTL_RETRY_SECONDS, self._set_auth_if_needed)
        ready = [p for p in world.etcd.processes if p.ready]
        if any(p.raft.state.users != self._wanted_auth for p in ready):
            url = self._random.choice(ready).options.client_url
            self._client.set_auth_enabled(url, bool(self._wanted_auth), _ignore_result)

    def disarm(self, alarm: str) -> None:
        """Run `etcdctl alarm disarm`, and retry until it succeeds."""

        def answered(answer: Any) -> None:
            if isinstance(answer, GatewayError):
                self._world.clock.call_after(ETCDCTL_RETRY_SECONDS, self.disarm, alarm)

        ready = [p for p in self._world.etcd.processes if p.ready]
        if ready:
            url = self._world.random.choice(ready).options.client_url
            self._client.disarm(url, Alarm(hex_id(0), alarm), answered)
        else:
            self._world.clock.call_after(ETCDCTL_RETRY_SECONDS, self.disarm, alarm)


def _ignore_result(_answer: Any) -> None:
    """Do nothing: the operator does not check whether the request succeeded."""


# Another framework of the same name, left over from running this cluster with another record.  Its
# task must keep the tested scheduler from bootstrapping until the operator tears it down, which
# happens when the faults end.  Its member runs a real executor.  Its scheduler only launches,
# acknowledges and tears down.


NEIGHBOUR = "neighbour"
MESOS_RETRY_SECONDS = 1.0


class SameNameFramework:
    """The other framework, with one task."""

    def __init__(self, world: World) -> None:
        self.task_id = ""
        self._world = world
        self._framework_id = ""
        self._torn_down = False
        world.network.add_endpoint(NEIGHBOUR)
        info = FrameworkInfo(name=world.settings.framework_name)
        self._port = world.mesos.scheduler_port(NEIGHBOUR, self._on_event, info)

    def start(self) -> None:
        """Subscribe, and then launch on the first offer."""
        self._subscribe()

    def _subscribe(self) -> None:
        if not self._torn_down:
            self._port.submit(c.Subscribe(framework_id=self._framework_id))

    def tear_down(self) -> None:
        """Tear the framework down, and retry until that succeeds."""
        if self._framework_id and not self._torn_down:
            self._port.submit(c.Teardown())
            self._world.clock.call_after(MESOS_RETRY_SECONDS, self.tear_down)

    def _on_event(self, event: Event) -> None:
        """Handle a Mesos event as the minimal scheduler of another, same-named framework."""
        if isinstance(event, e.Subscribed):
            self._framework_id = event.framework_id
        elif isinstance(event, e.OffersReceived):
            self._launch_or_decline(event)
        elif isinstance(event, e.TaskUpdated) and event.status.uuid:
            self._port.submit(c.Acknowledge(status=event.status))
        elif isinstance(event, e.Disconnected):
            self._world.clock.call_after(MESOS_RETRY_SECONDS, self._subscribe)
        elif isinstance(event, e.CommandDone) and isinstance(event.command, c.Teardown):
            self._torn_down = True

    def _launch_or_decline(self, event: e.OffersReceived) -> None:
        """Launch the framework's only task on the first suitable offer, and decline later ones."""
        settings = evolve(self._world.settings, volumes=None)
        placements = choose_placements(event.offers, 1, settings)
        if self.task_id or not placements:
            unused = tuple(offer.id for offer in event.offers)
            self._port.submit(c.Decline(offer_ids=unused, refuse_seconds=1e6))
            return
        # The task is a member of another cluster, whose framework has the same name as ours.
        member = evolve(new_member(placements[0], 0, 0, settings), name=NAMESAKE)
        task = evolve(member.tasks[0], id=f"{NAMESAKE}-1", executor_id=f"{NAMESAKE}-1")
        member = evolve(member, tasks=(task,))
        record = Record(
            cluster_name="neighbour",
            framework_name=settings.framework_name,
            framework_id=self._framework_id,
            target_size=1,
            members=(member,),
        )
        self.task_id = task.id
        launched = server_task(member, placements[0], record, settings)
        self._port.submit(c.Launch(offer_ids=placements[0].offer_ids, tasks=(launched,)))
