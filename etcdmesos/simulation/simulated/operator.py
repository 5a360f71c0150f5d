"""The people of a simulated world: clients that write to etcd, and the operator."""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING, Any

from attrs import evolve

from etcdmesos.adapters.backups.repository import BackupRepository
from etcdmesos.adapters.etcd.gateway import GatewayError
from etcdmesos.backups.manifest import Manifest, origin_of
from etcdmesos.backups.moment import Moment
from etcdmesos.backups.source import LATEST
from etcdmesos.cluster.placement.places import choose_placements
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
from etcdmesos.cluster.state.settings import ReseedPolicy, RunMode
from etcdmesos.cluster.status import report
from etcdmesos.cluster.status.why import reasons
from etcdmesos.cluster.tasks.launch import new_member, server_task
from etcdmesos.simulation.accidents import chosen
from etcdmesos.simulation.engine.network import address_of
from etcdmesos.simulation.facts import NAMESAKE, ReopenForced
from etcdmesos.simulation.simulated.backups.rebuild import find_moment
from etcdmesos.simulation.simulated.backups.storage import CLUSTER, UNIX_START, TargetFrom
from etcdmesos.simulation.simulated.etcd import EtcdClient, EtcdProcess
from etcdmesos.simulation.simulated.etcd.members import hexadecimal
from etcdmesos.simulation.simulated.etcd.options import Version
from etcdmesos.simulation.simulated.etcd.world import Alarm
from etcdmesos.simulation.simulated.mesos.options import FrameworkInfo
from etcdmesos.statemachine.step import Event

if TYPE_CHECKING:
    from etcdmesos.simulation.world import World


__all__ = ["PARTY", "Neighbour", "Operator", "Workload"]


# Clients: they write unique keys through the members that the scheduler announces, and what was
# acknowledged is remembered.
#
# They trust `/members` alone, as real ones do, and keep its last answer while no scheduler gives
# one. Some are behind, and write through members that are announced no more.

PARTY = "client"
TIMEOUT = 5.0
BEHIND = 0.2
"""How many writes go through members of the past, where there are any."""


class Workload:
    """A client that writes now and then."""

    def __init__(self, world: World, pause: float) -> None:
        self.avoided: set[str] = set()
        """Client URLs to which no write is sent."""
        self.sent = 0
        self.acknowledged = 0
        self.sent_at: dict[str, float] = {}
        """By key."""
        self._world = world
        self._pause = pause
        self._client = EtcdClient(world.network, PARTY, TIMEOUT, user=True)
        self._announced: tuple[str, ...] = ()
        self._known: dict[str, None] = {}
        """All that were ever announced."""
        # Of its own, so that a client that is behind shifts nothing else.
        self._random = Random(f"clients {world.options.seed}")  # noqa: S311 (nothing secret)
        world.network.add_party(PARTY)
        world.clock.call_after(pause, self._write)

    def _write(self) -> None:
        world = self._world
        world.clock.call_after(self._pause * (0.5 + world.random.random()), self._write)
        self._look()
        url = self._address()
        if not url or url in self.avoided:
            return
        key = self.next_key()

        def answered(answer: Any) -> None:
            if not isinstance(answer, GatewayError):
                self.acknowledged += 1
                world.observer.acknowledged(key, answer)

        self._client.put(url, key, answered)

    def next_key(self) -> str:
        """Return a unique key for a write that is sent now."""
        self.sent += 1
        key = f"key-{self.sent}"
        self.sent_at[key] = self._world.clock.now
        return key

    def _address(self) -> str:
        """Where the next write goes; "" if the client knows no member to write to."""
        world = self._world
        gone = [known for known in self._known if known not in self._announced]
        if not self._announced:
            listening = [url for url in gone if world.network.listener(*address_of(url))]
            tries = listening if world.options.static_clients else []
            return self._random.choice(tries) if tries else ""
        url = self._announced[world.random.randrange(len(self._announced))]
        return self._random.choice(gone) if gone and self._random.random() < BEHIND else url

    def _look(self) -> None:
        """Ask the scheduler for the members that serve, if one answers."""
        scheduler = self._world.scheduler
        model = scheduler.model
        if model is None or scheduler.paused or not model.record.served:
            return
        members = report.members(model, scheduler.now)
        self._announced = tuple(m["clientURL"] for m in members if m["serving"])
        self._known.update(dict.fromkeys(self._announced))


# The operator: what people do to etcd with etcdctl, behind the scheduler's back, and what they
# order of the scheduler.
#
# Only faults ask anything of him, and he asks etcd as any client does.  What he changed by hand is
# written down, so that no scheduler is blamed for it.


LOOKS_EVERY = 20.0
"""Seconds between two looks at what is waited for."""
RESEED_WAITED_FOR = {
    Code.AUTO_RESEED_DISABLED,
    Code.BACKUPS_UNREADABLE,
    Code.LEARNERS_NEED_CONSENT,
    Code.ETCD_CRASHES,
    Code.SECOND_CLUSTER_POSSIBLE,
}
RESTORE_WAITED_FOR = {
    Code.RESTORE_NOT_AUTOMATIC,
    Code.RESTORE_FAILED_BEFORE,
    Code.LOST_AGAIN,
    Code.RESTORE_GIVEN_UP,
}
REBUILD_WAITED_FOR = {
    Code.FRAMEWORK_NAME_TAKEN,
    Code.RECORD_OUTDATED,
    Code.CLUSTER_EXISTED,
    Code.EARLIER_CLUSTER_HAS_VOLUMES,
}
REOPEN_ATTEMPTS = 10
NEAR = (-5.0, -0.2, 0.0, 0.2, 1.5, 5.0, 30.0)
"""Seconds from a write to the moments that an operator goes back to."""
AGAIN = 5.0
"""Seconds between two attempts to disarm an alarm."""


class Operator:
    """Somebody with etcdctl on a client's machine."""

    def __init__(self, world: World) -> None:
        self.changed: set[str] = set()
        """Peer URLs that he added and ids of members that he removed."""
        self._world = world
        self._asked = 0
        # Of its own, so that who looks after users shifts nothing else.
        self._random = Random(f"operator {world.options.seed}")  # noqa: S311 (nothing secret)
        self._client = EtcdClient(world.network, PARTY, TIMEOUT, user=True)
        self._wants_users: bool | None = None
        self._wants_members: int | None = None
        self._rolls = False
        self._follows_restores = False
        self._rebuilds = False

    def add(self, through: EtcdProcess, peer_url: str, *, learner: bool) -> None:
        """`etcdctl member add`, and nothing is ever started there."""
        self.changed.add(peer_url)
        url = through.options.client_url
        self._client.add_member(url, (peer_url,), _whatever, learner=learner)

    def remove(self, through: EtcdProcess, member: int) -> None:
        """`etcdctl member remove`."""
        self.changed.add(hexadecimal(member))
        self._client.remove_member(through.options.client_url, hexadecimal(member), _whatever)

    def reseed(self, member: str = "") -> None:
        """`POST /reseed`, whatever comes of it."""
        self._asked += 1
        self._world.scheduler.post(ReseedAsked(number=self._asked, member=member))

    def pause(self, seconds: int) -> None:
        """`POST /pause`, whatever comes of it."""
        self._asked += 1
        self._world.scheduler.post(PauseAsked(number=self._asked, seconds=seconds))

    def resume(self) -> None:
        """`POST /resume`, whatever comes of it."""
        self._asked += 1
        self._world.scheduler.post(ResumeAsked(number=self._asked))

    def replace(self, pick: int) -> None:
        """`POST /replace` of some member, whatever comes of it; now and then he takes it back."""
        model = self._world.scheduler.model
        if model is None or not model.record.members:
            return
        member = model.record.members[pick % len(model.record.members)]
        self._asked += 1
        undo = bool(member.leaving)
        self._world.scheduler.post(ReplaceAsked(number=self._asked, member=member.name, undo=undo))

    def restart(self, pick: int) -> None:
        """`POST /restart` of some member, whatever comes of it."""
        model = self._world.scheduler.model
        if model is not None and model.record.members:
            member = model.record.members[pick % len(model.record.members)]
            self._asked += 1
            self._world.scheduler.post(RestartAsked(number=self._asked, member=member.name))

    def roll_on(self) -> None:
        """From now on `POST /rollout` whenever members differ from new ones."""
        looks, self._rolls = self._rolls, True
        if not looks:
            self._see_to_versions()

    def undo_rollout(self) -> None:
        """`POST /rollout` with undo, whatever comes of it."""
        self._asked += 1
        self._world.scheduler.post(RolloutAsked(number=self._asked, action="undo"))

    def _see_to_versions(self) -> None:
        self._world.clock.call_after(LOOKS_EVERY, self._see_to_versions)
        model = self._world.scheduler.model
        if model is not None and model.record.rollout is None and outdated_voters(model):
            self._asked += 1
            self._world.scheduler.post(RolloutAsked(number=self._asked, action="start"))

    def move_leader(self) -> None:
        """`POST /move-leader`, whatever comes of it."""
        self._asked += 1
        self._world.scheduler.post(MoveLeaderAsked(number=self._asked))

    def resize(self, size: int) -> None:
        """`POST /resize`, until that is on record."""
        looks, self._wants_members = self._wants_members is not None, size
        if not looks:
            self._see_to_size()

    def _see_to_size(self) -> None:
        self._world.clock.call_after(LOOKS_EVERY, self._see_to_size)
        model, size = self._world.scheduler.model, self._wants_members
        if model is not None and size is not None and model.record.target_size != size:
            self._asked += 1
            self._world.scheduler.post(ResizeAsked(number=self._asked, size=size))

    def defragment(self) -> None:
        """`POST /defrag`, whatever comes of it."""
        self._asked += 1
        self._world.scheduler.post(e.DefragAsked(number=self._asked))

    def rebuild_when_asked(self) -> None:
        """From now on, restart the schedulers with -rebuild-record when the status asks for it, or
        restore if only backups are left."""
        looks, self._rebuilds = self._rebuilds, True
        if not looks:
            self._see_to_record()
            self._follow_restores()

    def _see_to_record(self) -> None:
        world, waits = self._world, self.waits()
        world.clock.call_after(LOOKS_EVERY, self._see_to_record)
        model, mode = world.scheduler.model, world.settings.run_mode
        if model is None or mode is RunMode.UNINSTALL:
            return
        size = world.settings.cluster_size
        if waits & REBUILD_WAITED_FOR and model.settings.run_mode is not RunMode.REBUILD:
            world.restart_schedulers(run_mode=RunMode.REBUILD)
        elif waits & {Code.EARLIER_CLUSTER_HAS_BACKUPS, Code.ORIGIN_FLAG_USED}:
            self.restore(older=True)
        elif Code.UNREAD_COPIES_NEED_CONSENT in waits and world.healed:
            self._give_up_proven_policy(model)
        elif Code.MORE_MEMBERS_THAN_WANTED in waits:
            world.restart_schedulers(cluster_size=size + 1)
            self.resize(self._wants_members or world.initial_settings.cluster_size)
        elif Code.FOREIGN_MEMBERS in waits:
            self._remove_forgotten(model)
        elif mode is RunMode.REBUILD and model.phase == "healthy":
            world.settings = evolve(world.settings, run_mode=RunMode.RUN)

    def _give_up_proven_policy(self, model: Model) -> None:
        if model.settings.reseed_policy is ReseedPolicy.PROVEN:
            self._world.restart_schedulers(reseed_policy=ReseedPolicy.TIMEOUT)
        else:
            self.acknowledge_protection()

    def acknowledge_protection(self) -> None:
        """Accept the active scheduler's weaker protections."""
        self._asked += 1
        self._world.scheduler.post(e.AcknowledgeAsked(number=self._asked, finding="protection"))

    def _remove_forgotten(self, model: Model) -> None:
        """Remove a listed member that does not run, and that the record does not know."""
        processes = [one for one in self._world.etcd.processes if one.ready]
        through = next((one for one in processes if one.raft.leadership is not None), None)
        known = {one.options.name for one in processes} | {m.name for m in model.record.members}
        listed = (
            model.membership.member_list.members if model.membership.member_list is not None else ()
        )
        entry = next((one for one in listed if one.name and one.name not in known), None)
        if through is not None and entry is not None:
            self.remove(through, int(entry.id, 16))

    def back_up(self) -> None:
        """`POST /backup`, whatever comes of it."""
        self._world.observer.log.disturbed()
        self._asked += 1
        self._world.scheduler.post(BackupAsked(number=self._asked))

    def restore(
        self,
        source: str = LATEST,
        *,
        older: bool = False,
        over_living: bool = False,
        at: Moment | None = None,
    ) -> None:
        """`POST /restore`, whatever comes of it."""
        self._asked += 1
        asked = RestoreAsked(number=self._asked, source=source, older=older, at=at)
        self._world.scheduler.post(evolve(asked, over_living=over_living))
        self._follow_restores()

    def _follow_restores(self) -> None:
        if not self._follows_restores:
            self._follows_restores = True
            self._cancel_if_data_is_back()

    def _cancel_if_data_is_back(self) -> None:
        self._world.clock.call_after(LOOKS_EVERY, self._cancel_if_data_is_back)
        if Code.DATA_IS_BACK in self.waits():
            self._asked += 1
            self._world.scheduler.post(e.CancelRestoreAsked(number=self._asked))

    def declare_dead(self) -> None:
        """Declare the members dead whose agents have no power."""
        world, model = self._world, self._world.scheduler.model
        if model is None or world.scheduler.paused:
            return
        off = {agent for agent in world.mesos.agents if not world.hosts[agent].up}
        if names := tuple(member.name for member in model.record.members if member.host in off):
            self._asked += 1
            world.scheduler.post(e.DeclareDeadAsked(number=self._asked, members=names))

    def moment(self, pick: int) -> Moment:
        """The revision of an acknowledged write, or a time near it."""
        write = chosen(list(self._world.books.acknowledged.values()), pick // 8)
        if pick % 8 == 0:
            return Moment(revision=write.revision)
        return Moment(time=UNIX_START + write.at + NEAR[pick % 8 - 1])

    def fetch(self, at: Moment | None = None) -> BackupChecked | BackupDamaged:
        """`backup fetch latest`, with `-at` or without.  Raises TargetFailed."""
        world, storage = self._world, self._world.storage
        assert storage is not None
        repository = BackupRepository(
            TargetFrom(storage, PARTY), CLUSTER, lambda: storage.unix_time
        )
        return find_moment(world, world.observer.log.newest_wanted(at), repository)[0]

    def close(self) -> None:
        """`POST /close`, whatever comes of it."""
        self._asked += 1
        self._world.scheduler.post(e.CloseAsked(number=self._asked))

    def reopen(self, attempts: int = 0) -> None:
        """From now on `POST /reopen` whenever the cluster is closed; at last with force."""
        world, model = self._world, self._world.scheduler.model
        closed = model is not None and model.record.closure is not None
        world.clock.call_after(LOOKS_EVERY, self.reopen, attempts + 1 if closed else 0)
        if not closed:
            return
        if force := attempts >= REOPEN_ATTEMPTS:
            world.see(ReopenForced())
        self._asked += 1
        world.scheduler.post(e.ReopenAsked(number=self._asked, force=force))

    def restorable(self) -> tuple[Manifest, ...]:
        """The backups that could be restored: those that `backup verify` finds whole, oldest first.
        After a loss those of the lost framework, for a new cluster all."""
        storage, record = self._world.storage, self._world.books.durable
        if storage is None or storage.refusing or record is None:
            return ()
        whole = storage.sound_ones(origin_of(record.framework_id) if record.served else "")
        model = self._world.scheduler.model
        if model is None:
            return whole
        # A scheduler with an older etcd restores none of a newer one.
        return tuple(
            b for b in whole if backup_version_blocker(model, b.name, b.etcd_version) is None
        )

    def can_restore(self) -> bool:
        """Whether he answers what is lost, and our etcd takes a backup that there is."""
        ours = Version(self._world.options.etcd_version).minor
        fit = [one for one in self.restorable() if Version(one.etcd_version).minor <= ours]
        return self._world.options.restore_answered and bool(fit)

    def restore_when_asked(self) -> None:
        """From now on, order a restore whenever that is what is waited for, and there is a backup:
        of the newest; and when nothing came of that, of the newest that is whole."""
        self._world.clock.call_after(LOOKS_EVERY, self.restore_when_asked)
        waits = self.waits()
        if not waits & RESTORE_WAITED_FOR:
            return
        whole = self.restorable()
        if whole and Code.RESTORE_GIVEN_UP in waits:
            self.restore(whole[-1].name)
        elif whole:
            self.restore(older=self._world.config.restore_older)

    def look_after(self) -> None:
        """From now on, request a reseed or release volumes when the status asks for it.  External
        members that block a reseed are stopped, unless a quorum can form."""
        world, waits = self._world, self.waits()
        world.clock.call_after(LOOKS_EVERY, self.look_after)
        if waits & RESEED_WAITED_FOR:
            self.reseed()
        if waits & {Code.ONLY_CORRUPT_LEFT, Code.NEWER_COPY_UNREADABLE}:
            self._name_the_seed()
        if Code.NO_MAJORITY_AGREES in waits:
            self._remove_damaged()
        if Code.DATA_TAKES_ROOM in waits and Code.DATA_IS_BACK not in waits:
            self._release()
        if Code.OUTSIDERS_VOTE in waits and world.observer.settled().lost_majority:
            assert world.outsiders is not None
            world.outsiders.declare_dead()

    def _name_the_seed(self) -> None:
        """`POST /reseed` with a member that the status names.  A newer copy is given up only if
        the end of all faults has not made it readable."""
        model, now = self._world.scheduler.model, self._world.scheduler.now
        for reason in reasons(model, now) if model is not None else ():
            if reason.code is Code.ONLY_CORRUPT_LEFT:
                self.reseed(self._random.choice(reason.about["members"]))
            elif reason.code is Code.NEWER_COPY_UNREADABLE and self._world.healed:
                self.reseed(reason.about["member"])

    def _remove_damaged(self) -> None:
        """Find a voter whose data is wrong, and remove it while all voters run."""
        running = self._world.observer.damage.voters()
        damaged = next((one for one in running if one.raft.state.damage(one.cluster_id)), None)
        if damaged is not None and len(running) == len(damaged.raft.state.voters) > 1:
            self.remove(next(one for one in running if one is not damaged), damaged.member_id)

    def _release(self) -> None:
        """`POST /release` with the members that the status names."""
        model, now = self._world.scheduler.model, self._world.scheduler.now
        for reason in reasons(model, now) if model is not None else ():
            if reason.code is Code.DATA_TAKES_ROOM:
                self._asked += 1
                members = tuple(reason.about["arguments"].split())
                self._world.scheduler.post(e.ReleaseAsked(number=self._asked, members=members))

    def waits(self) -> set[Code]:
        """What the scheduler says that it waits for."""
        model, now = self._world.scheduler.model, self._world.scheduler.now
        return set() if model is None else {reason.code for reason in reasons(model, now)}

    def switch_users(self, on: bool) -> None:
        """`etcdctl auth enable` or disable, and again whenever etcd is found otherwise: a reseed or
        a restore may bring back what was."""
        looks, self._wants_users = self._wants_users is not None, on
        if not looks:
            self._see_to_users()

    def _see_to_users(self) -> None:
        world = self._world
        world.clock.call_after(AGAIN, self._see_to_users)
        ready = [p for p in world.etcd.processes if p.ready]
        if any(p.raft.state.users != self._wants_users for p in ready):
            url = self._random.choice(ready).options.client_url
            self._client.switch_users(url, bool(self._wants_users), _whatever)

    def disarm(self, alarm: str) -> None:
        """`etcdctl alarm disarm`, once there is space again; until it is done."""

        def answered(answer: Any) -> None:
            if isinstance(answer, GatewayError):
                self._world.clock.call_after(AGAIN, self.disarm, alarm)

        ready = [p for p in self._world.etcd.processes if p.ready]
        if ready:
            url = self._world.random.choice(ready).options.client_url
            self._client.disarm(url, Alarm(hexadecimal(0), alarm), answered)
        else:
            self._world.clock.call_after(AGAIN, self.disarm, alarm)


def _whatever(_answer: Any) -> None:
    """He looks no further."""


# Another framework of the same name: somebody once ran this cluster with another record.
#
# Its tasks must keep ours from bootstrapping until an operator tears it down, which healing does.
# Its member runs a real executor; its scheduler only launches, acknowledges and, at the end, tears
# down.


NEIGHBOUR = "neighbour"
AGAIN_AFTER = 1.0


class Neighbour:
    """The other framework, with one task."""

    def __init__(self, world: World) -> None:
        self.task_id = ""
        self._world = world
        self._framework_id = ""
        self._torn_down = False
        world.network.add_party(NEIGHBOUR)
        info = FrameworkInfo(name=world.settings.framework_name)
        self._port = world.mesos.scheduler_port(NEIGHBOUR, self._hear, info)

    def start(self) -> None:
        """Subscribe, and then launch on the first offer."""
        self._subscribe()

    def _subscribe(self) -> None:
        if not self._torn_down:
            self._port.submit(c.Subscribe(framework_id=self._framework_id))

    def tear_down(self) -> None:
        """The operator ends the framework, and tries until that is done."""
        if self._framework_id and not self._torn_down:
            self._port.submit(c.Teardown())
            self._world.clock.call_after(AGAIN_AFTER, self.tear_down)

    def _hear(self, event: Event) -> None:
        if isinstance(event, e.Subscribed):
            self._framework_id = event.framework_id
        elif isinstance(event, e.OffersReceived):
            self._use(event)
        elif isinstance(event, e.TaskUpdated) and event.status.uuid:
            self._port.submit(c.Acknowledge(status=event.status))
        elif isinstance(event, e.Disconnected):
            self._world.clock.call_after(AGAIN_AFTER, self._subscribe)
        elif isinstance(event, e.CommandDone) and isinstance(event.command, c.Teardown):
            self._torn_down = True

    def _use(self, event: e.OffersReceived) -> None:
        settings = evolve(self._world.settings, volumes=None)
        places = choose_placements(event.offers, 1, settings)
        if self.task_id or not places:
            unused = tuple(offer.id for offer in event.offers)
            self._port.submit(c.Decline(offer_ids=unused, refuse_seconds=1e6))
            return
        member = evolve(new_member(places[0], 0, 0, settings), name=NAMESAKE)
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
        launched = server_task(member, places[0], record, settings)
        self._port.submit(c.Launch(offer_ids=places[0].offer_ids, tasks=(launched,)))
