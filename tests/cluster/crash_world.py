"""A small simulation around the controller, in which the scheduler can crash at any save.

Pending events wait in a queue until `run_until` delivers them in order.  A subclass of CrashWorld
defines the responses to commands and the invariants.
"""

from collections import deque
from collections.abc import Callable

from attrs import define, field

from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.etcd.members import ListedMember, MemberList
from etcdmesos.statemachine.step import Command, Event
from tests.cluster import make

MAX_STEPS = 5000
ONLY_OWN_FRAMEWORK = make.master_state(others={"fw-1": ()})
"""A master's state that lists only the scheduler's own framework."""


@define
class Crash:
    """A scheduler crash at save number `saves` from now.  `stored` is whether that save lands."""

    saves: int
    stored: bool


@define(kw_only=True)
class CrashWorld:
    """One cluster and its successive schedulers."""

    settings: Settings
    crash: Crash | None = None
    """The planned crash.  It is reset to None once it has happened."""
    now: float = 0.0
    queue: deque[Event] = field(factory=deque)
    wake_at: float | None = 0.0
    stored: Record = field(init=False)
    model: Model = field(init=False)
    records: list[Record] = field(factory=list)

    def start(self) -> None:
        """Start a new scheduler process, and drop the pending events."""
        self.model = make.CONTROLLER.start(self.settings)
        self.queue = deque([e.TimerFired()])

    def run_until(self, until: Callable[[Model], bool], steps: int = MAX_STEPS) -> bool:
        """Run at most `steps` steps until the condition `until` holds.  Return whether it does."""
        for _ in range(steps):
            if until(self.model):
                return True
            event = self.next_external_event() or (self.queue.popleft() if self.queue else None)
            if event is None:
                if self.wake_at is None:
                    return False
                self.now, event = max(self.now, self.wake_at), e.TimerFired()
            self._step(event)
        return until(self.model)

    def _step(self, event: Event) -> None:
        """Run one controller step, queue the responses to its commands, and check invariants."""
        step = make.CONTROLLER.step(self.model, event, self.now)
        if step.save is not None and self._save_or_crash(step.save):
            self.start()
            return
        self.model, self.wake_at = step.model, step.wake_at
        for command in step.commands:
            self.queue.extend(self._respond_as_store_or_master(command))
        self.assert_invariants()

    def _save_or_crash(self, record: Record) -> bool:
        """Store `record`, unless a crash loses it.  Return whether the scheduler crashes now."""
        if self.crash is not None:
            self.crash.saves -= 1
        due_crash = self.crash if self.crash is not None and self.crash.saves == 0 else None
        if due_crash is None or due_crash.stored:
            self.stored = record
            self.records.append(record)
        if due_crash is not None:
            self.crash = None
        return due_crash is not None

    def _respond_as_store_or_master(self, command: Command) -> list[Event]:
        match command:
            case c.LoadRecord():
                return [e.RecordLoaded(record=self.stored)]
            case c.Subscribe():
                return [e.Subscribed(framework_id="fw-1", master="m:1")]
            case c.ReadMasterState(subscription=number):
                return [e.MasterStateRead(state=ONLY_OWN_FRAMEWORK, subscription=number)]
            case _:
                return self.respond(command)

    # Hooks for subclasses

    def next_external_event(self) -> Event | None:
        """Return an external event to deliver before the queued ones, or None."""
        return None

    def respond(self, command: Command) -> list[Event]:
        """Return the events that result from `command`."""
        raise NotImplementedError

    def assert_invariants(self) -> None:
        """Assert the invariants.  This runs after every step."""
        raise NotImplementedError


def seed_member_id(name: str) -> str:
    """Return the etcd ID that the member `name` has as the seed of a new cluster."""
    return f"seed-{name}"


def single_member_list(name: str, cluster: str, peer_url: str, client_url: str) -> MemberList:
    """Return the member list of a cluster whose only member is the seed `name`."""
    entry = ListedMember(
        id=seed_member_id(name),
        name=name,
        peer_urls=(peer_url,),
        client_urls=(client_url,),
        learner=False,
    )
    return MemberList(cluster_id=cluster, members=(entry,))
