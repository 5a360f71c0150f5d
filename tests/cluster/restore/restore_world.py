"""A simulated cluster of which only backups are left, for testing restores.

Executors follow `protocol/orders.py`, and etcd responds like a restored member.  Messages and
responses may be lost.
"""

from collections.abc import Callable

from attrs import define, evolve, field

from etcdmesos.backups.manifest import origin_of
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.restore import RestorePoint, RestoreStage
from etcdmesos.mesos.tasks import Task, TaskState
from etcdmesos.protocol import orders
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.protocol.orders import ExecutorState, Report, SavedSnapshot
from etcdmesos.statemachine.step import Command, Event
from tests.cluster import backed_up, make
from tests.cluster.crash_world import CrashWorld, seed_member_id, single_member_list

AGENTS = "pqrst"


@define
class RestoringExecutor:
    """An executor that was launched to restore, and its member."""

    task: Task
    spec: MemberSpec
    epoch: int
    standing: ExecutorState = ExecutorState.HELD
    snapshot: SavedSnapshot | None = None
    failed: str = ""
    bad_disk: bool = False
    """Whether restoring a snapshot fails on this agent."""

    @property
    def cluster(self) -> str:
        return f"seed-{self.spec.generation}"

    def execute(self, order: orders.Order, urls: set[str]) -> Report:
        """Execute `order` as an executor would.  `urls` are the valid download URLs."""
        assert isinstance(order, orders.FetchBackup | orders.Seed)
        if order.epoch >= self.epoch and order.generation == self.spec.generation:
            self.epoch = order.epoch
            self._apply(order, urls)
        return Report(
            task_id=self.task.id,
            epoch=self.epoch,
            generation=self.spec.generation,
            standing=self.standing,
            cluster_id=self.cluster if self.standing is ExecutorState.SEEDED else "",
            snapshot=self.snapshot,
            failed=self.failed,
        )

    def _apply(self, order: orders.FetchBackup | orders.Seed, urls: set[str]) -> None:
        if isinstance(order, orders.FetchBackup):
            if order.url in urls:
                self.failed, self.snapshot = "", fetched_snapshot(order)
            elif self.snapshot is None:
                self.failed = "fetch"
        elif self.standing is ExecutorState.HELD:
            assert self.snapshot is not None
            assert order.snapshot_sha256 == self.snapshot.sha256, "another snapshot is restored"
            if self.bad_disk:
                self.failed = "seed"
            else:
                self.standing = ExecutorState.SEEDED


def fetched_snapshot(order: orders.FetchBackup) -> SavedSnapshot:
    """Return the snapshot that an executor reports after it has fetched the backup."""
    return SavedSnapshot(
        sha256=order.sha256, size=order.size, revision=order.revision, applied_index=0, path="p"
    )


@define(kw_only=True)
class RestoreWorld(CrashWorld):
    """One cluster that was lost, or is new, and its schedulers."""

    backups: dict[float, bool]
    """Whether each backup is intact, by its age in seconds."""
    lost: bool = True
    next_operation_fails: Callable[[], bool] = lambda: False
    """A function that returns whether the next fallible operation fails."""
    nodes: dict[str, RestoringExecutor] = field(factory=dict)
    generations: list[int] = field(factory=list)
    urls: set[str] = field(factory=set)
    offers: int = 0

    def __attrs_post_init__(self) -> None:
        dead = [make.member(n, agent) for n, agent in ((1, "a"), (2, "b"), (3, "c"))]
        ended = [
            evolve(m, tasks=tuple(evolve(t, final_state="TASK_FAILED") for t in m.tasks))
            for m in dead
        ]
        self.stored = make.record(*(ended if self.lost else ()), highest_revision=50)
        self.start()

    def start(self) -> None:
        """Start a new scheduler process, which invalidates the previous one's download URLs."""
        super().start()
        self.urls = set()

    def next_external_event(self) -> Event | None:
        """Return an offer if the restore is waiting for one."""
        restore = self.model.record.restore
        waits = restore is not None and restore.stage is RestoreStage.LAUNCHING
        if not waits or self.model.phase != "restoring" or self.model.offers:
            return None
        self.offers += 1
        agent = AGENTS[self.offers % len(AGENTS)]
        return e.OffersReceived(offers=(make.offer(f"{agent}-{self.offers}"),))

    def assert_invariants(self) -> None:
        """Assert that every member starts from a backup (invariant 9), and at most one serves."""
        assert all(node.spec.restores for node in self.nodes.values())
        seeds = [node for node in self.nodes.values() if node.standing is ExecutorState.SEEDED]
        assert len(seeds) <= 1, "two restored clusters serve at once"

    def respond(self, command: Command) -> list[Event]:
        match command:
            case c.Reconcile(tasks=tasks):
                return [self._status(task_id, agent) for task_id, agent in tasks]
            case c.Launch():
                return self._launch(command)
            case c.Kill(task_id=task_id) if task_id in self.nodes:
                return [self._kill(task_id)]
            case c.SendMessage():
                return self._send(command)
            case c.CheckBackup() | c.PublishSnapshot():
                return [self._backup_response(command)]
            case c.ReadCatalogue() if not self.lost:
                return [e.CatalogueRead(catalogue=backed_up.catalogue())]
            case c.UnpublishSnapshot():
                self.urls = set()
            case c.ProbeMember() | c.ProbeProgress() | c.ListMembers():
                return [self._etcd_response(command)]
        return []

    # Mesos

    def _launch(self, command: c.Launch) -> list[Event]:
        """Simulate a launch, which may fail, and whose response may be lost."""
        [task] = command.tasks
        spec = MemberSpec.from_json(task.data)
        assert spec.generation not in self.generations, "a generation was used twice"
        self.generations.append(spec.generation)
        answered = not self.next_operation_fails()
        if self.next_operation_fails():
            if answered:
                return [e.CommandFailed(command=command, reason="refused")]
            return [e.CommandUnknown(command=command, reason="cut")]
        node = RestoringExecutor(
            task=task, spec=spec, epoch=spec.epoch, bad_disk=self.next_operation_fails()
        )
        self.nodes[task.id] = node
        unknown: list[Event] = [e.CommandUnknown(command=command, reason="cut")]
        return [*([] if answered else unknown), self._status(task.id, task.agent_id)]

    def _status(self, task_id: str, agent: str) -> Event:
        exists = task_id in self.nodes
        state = TaskState.STARTING if exists else TaskState.GONE
        return e.TaskUpdated(status=make.status(task_id, state, agent, uuid="u" if exists else ""))

    def _kill(self, task_id: str) -> Event:
        node = self.nodes.pop(task_id)
        status = make.status(task_id, TaskState.KILLED, node.task.agent_id, uuid="u")
        return e.TaskUpdated(status=status)

    def _send(self, command: c.SendMessage) -> list[Event]:
        order = orders.decode(command.data)
        assert isinstance(order, orders.Order)
        node = self.nodes.get(order.task_id)
        if node is None or isinstance(order, orders.DescribeCopy) or self.next_operation_fails():
            return []
        report = node.execute(order, self.urls)
        if self.next_operation_fails():
            return []
        data = orders.encode(report)
        return [
            e.ExecutorSaid(agent_id=command.agent_id, executor_id=command.executor_id, data=data)
        ]

    # The backup target

    def _backup_response(self, command: c.CheckBackup | c.PublishSnapshot) -> Event:
        if self.next_operation_fails():
            return e.CommandFailed(command=command, reason="the target does not answer")
        if isinstance(command, c.PublishSnapshot):
            url = f"http://x/{len(self.records)}-{self.offers}-{self.now}"
            self.urls = {url}
            return e.SnapshotPublished(point=command.point, url=url)
        assert command.origin == (origin_of("fw-1") if self.lost else "")
        names = {backed_up.name_at(age): (age, intact) for age, intact in self.backups.items()}
        candidates = sorted((name for name in names if name not in command.refused), reverse=True)
        if not candidates:
            return e.BackupDamaged(source=command.source, name="", reason="there is no backup")
        age, intact = names[candidates[0]]
        if not intact:
            return e.BackupDamaged(source=command.source, name=candidates[0], reason="is damaged")
        taken_at = backed_up.READ_AT - age
        point = RestorePoint(
            name=candidates[0],
            revision=int(100 - age),
            taken_at=taken_at,
            size=3,
            sha256=candidates[0],
        )
        return e.BackupChecked(source=command.source, point=point)

    # etcd

    def _etcd_response(self, command: c.ProbeMember | c.ProbeProgress | c.ListMembers) -> Event:
        node = next(
            (n for n in self.nodes.values() if n.spec.client_url == command.client_url), None
        )
        if node is None or node.standing is not ExecutorState.SEEDED or self.next_operation_fails():
            return e.CommandFailed(command=command, reason="connection refused")
        name, seed_id = node.spec.name, seed_member_id(node.spec.name)
        if isinstance(command, c.ProbeMember):
            health = make.health(name, leader="", revision=1_000_000_060)
            health = evolve(health, cluster_id=node.cluster, member_id=seed_id, leader=seed_id)
            return e.MemberProbed(member=name, health=health)
        if isinstance(command, c.ProbeProgress):
            return e.ProgressMade(member=name)
        listed = single_member_list(name, node.cluster, node.spec.peer_url, node.spec.client_url)
        return e.MembersListed(members=listed)
