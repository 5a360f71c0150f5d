"""A simulated cluster that has lost its majority, for testing reseeds.

The surviving executors follow `protocol/orders.py`, and their etcd responds according to their
state.  Messages may be lost.
"""

from collections.abc import Callable

from attrs import define, evolve

from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.record import Member
from etcdmesos.mesos.tasks import TaskState, TaskStatus
from etcdmesos.protocol import orders
from etcdmesos.protocol.orders import ExecutorState, Report, SavedSnapshot
from etcdmesos.statemachine.step import Command, Event
from tests.cluster import make
from tests.cluster.crash_world import CrashWorld, seed_member_id, single_member_list


@define
class Survivor:
    """A running executor and its member.  `index` is the member's commit index."""

    member: Member
    index: int
    responds: bool = True
    """Whether etcd responds while it runs on its original data.  A seed always responds."""
    bad_disk: bool = False
    """Whether restoring a snapshot fails on this agent."""
    loses_commands: bool = False
    """Whether all commands to this executor are lost."""
    epoch: int = 0
    generation: int = 0
    standing: ExecutorState = ExecutorState.UNHELD
    snapshot: SavedSnapshot | None = None
    failed: str = ""
    seeded_in: int = 0

    @property
    def task_id(self) -> str:
        return self.member.tasks[-1].id

    def execute(self, order: orders.Order) -> Report | None:
        """Execute `order` as an executor would.  Return the report, or None if there is none."""
        if self.loses_commands or not isinstance(order, orders.ReseedOrder):
            return None
        if order.epoch >= self.epoch and order.generation >= self.generation:
            self.epoch = order.epoch
            if order.generation > self.generation:
                self.generation, self.failed = order.generation, ""
            self._apply(order)
        return Report(
            task_id=self.task_id,
            epoch=self.epoch,
            generation=self.generation,
            standing=self.standing,
            cluster_id="c1" if not self.seeded_in else f"seed-{self.seeded_in}",
            commit_index=0 if self.standing is ExecutorState.UNHELD else self.index,
            snapshot=self.snapshot,
            failed=self.failed,
        )

    def _apply(self, order: orders.ReseedOrder) -> None:
        match order:
            case orders.TakeSnapshot():
                if self.standing is ExecutorState.UNHELD and self.responds:
                    self._save_snapshot()
            case orders.Hold(in_force=in_force):
                # Like a real executor, ignore a Hold that arrives after this generation's Seed.
                if self.seeded_in != order.generation:
                    assert not self.seeded_in or self.seeded_in > in_force
                    self.standing, self.seeded_in = ExecutorState.HELD, 0
            case orders.MeasureCopy():
                self._save_snapshot()
            case orders.Seed() if not self.seeded_in:
                snapshot = self.snapshot
                assert snapshot is not None
                assert snapshot.sha256 == order.snapshot_sha256
                assert self.standing is ExecutorState.HELD
                if self.bad_disk:
                    self.failed = "seed"
                else:
                    self.standing, self.seeded_in = ExecutorState.SEEDED, order.generation
            case orders.Release():
                self.standing, self.seeded_in = ExecutorState.UNHELD, 0
            case _:
                pass

    def _save_snapshot(self) -> None:
        self.snapshot = SavedSnapshot(
            sha256=f"{self.member.name}@{self.index}",
            size=1,
            revision=self.index,
            applied_index=self.index,
            path="p",
        )


@define(kw_only=True)
class ReseedWorld(CrashWorld):
    """One cluster without quorum, and its schedulers."""

    survivors: dict[str, Survivor]
    dead: tuple[Member, ...]
    unreachable: tuple[Member, ...]
    loses_next_message: Callable[[], bool] = lambda: False
    """A function that returns whether the next message is lost."""

    def __attrs_post_init__(self) -> None:
        surviving = [survivor.member for survivor in self.survivors.values()]
        members = sorted([*surviving, *self.dead, *self.unreachable], key=lambda m: m.name)
        size = len(members)
        self.stored = make.record(*members, size=size, highest_revision=50)
        self.start()

    def assert_invariants(self) -> None:
        """Assert that at most one cluster can serve (invariants 7 and 8)."""
        seeds = [
            survivor
            for survivor in self.survivors.values()
            if survivor.standing is ExecutorState.SEEDED
        ]
        assert len(seeds) <= 1, "two seeds serve at once"
        reseed = self.model.record.reseed
        if not seeds or reseed is None or not reseed.proven_stopped:
            return
        voter_names = {m.name for m in voters(self.model.record)}
        not_held = {
            n for n, survivor in self.survivors.items() if survivor.standing is ExecutorState.UNHELD
        }
        not_held |= {m.name for m in self.unreachable}
        assert not has_quorum(len(voter_names & not_held), len(voter_names)), (
            "a second cluster could serve"
        )

    def respond(self, command: Command) -> list[Event]:
        match command:
            case c.SendMessage():
                return self._send(command)
            case c.Reconcile(tasks=tasks):
                task_ids = {task_id for task_id, _ in tasks}
                return [
                    e.TaskUpdated(status=status)
                    for status in self._statuses()
                    if not task_ids or status.task_id in task_ids
                ]
            case c.Kill(task_id=task_id, agent_id=agent_id):
                survivor = next((s for s in self.survivors.values() if s.task_id == task_id), None)
                if survivor is None:
                    return []
                del self.survivors[survivor.member.name]
                self.dead = (*self.dead, survivor.member)
                return [
                    e.TaskUpdated(status=make.status(task_id, TaskState.KILLED, agent_id, uuid="u"))
                ]
            case c.ProbeMember() | c.ProbeProgress() | c.ListMembers():
                return [self._etcd_response(command)]
            case _:
                return []

    def _send(self, command: c.SendMessage) -> list[Event]:
        """Deliver a command to its executor and return the reply.  Either may be lost."""
        order = orders.decode(command.data)
        assert isinstance(order, orders.Order)
        owner = next((s for s in self.survivors.values() if s.task_id == order.task_id), None)
        if owner is None or self.loses_next_message():
            return []
        report = owner.execute(order)
        if report is None or self.loses_next_message():
            return []
        data = orders.encode(report)
        return [
            e.ExecutorSaid(agent_id=command.agent_id, executor_id=command.executor_id, data=data)
        ]

    def _statuses(self) -> list[TaskStatus]:
        states = [(m, TaskState.FAILED, None) for m in self.dead]
        states += [(m, TaskState.UNREACHABLE, None) for m in self.unreachable]
        living: list[tuple[Member, TaskState, bool | None]] = [
            (s.member, TaskState.RUNNING, False) for s in self.survivors.values()
        ]
        return [
            evolve(make.status(m.tasks[-1].id, state, m.agent_id), healthy=healthy)
            for m, state, healthy in [*states, *living]
        ]

    def _etcd_response(self, command: c.ProbeMember | c.ProbeProgress | c.ListMembers) -> Event:
        survivor = next(
            (s for s in self.survivors.values() if s.member.client_url == command.client_url), None
        )
        running = survivor is not None and survivor.standing in (
            ExecutorState.UNHELD,
            ExecutorState.SEEDED,
        )
        if survivor is None or not running:
            return e.CommandFailed(command=command, reason="connection refused")
        seeded = survivor.standing is ExecutorState.SEEDED
        if not seeded and not survivor.responds:
            return e.CommandFailed(command=command, reason="timed out")
        name, cluster = survivor.member.name, f"seed-{survivor.seeded_in}"
        if isinstance(command, c.ProbeMember):
            health = make.health(name, leader="", commit_index=survivor.index)
            health = evolve(health, applied_index=survivor.index, revision=survivor.index)
            if seeded:
                seed_id = seed_member_id(name)
                health = evolve(health, cluster_id=cluster, member_id=seed_id, leader=seed_id)
            return e.MemberProbed(member=name, health=health)
        if not seeded:
            return e.CommandFailed(command=command, reason="no quorum")
        if isinstance(command, c.ProbeProgress):
            return e.ProgressMade(member=name)
        listed = single_member_list(
            name, cluster, survivor.member.peer_url, survivor.member.client_url
        )
        return e.MembersListed(members=listed)
