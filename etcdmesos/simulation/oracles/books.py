"""What oracles remember: what was told to each scheduler process, what is durable, what was done.

Nothing here reads a plan of the controller; every entry comes from a fact.  Nothing is judged here,
but `oracle` registers the functions that do.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from attrs import define, field, frozen

from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.commands import ReadCatalogue
from etcdmesos.cluster.state.record import Record, Role
from etcdmesos.cluster.state.reseed import CompletedReseed, Reseed, ReseedStage
from etcdmesos.cluster.state.restore import RestoreStage
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.mesos.offers import Offer
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.simulation import facts as f
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.judging import Fact, Oracle, Verdict
from etcdmesos.simulation.oracles import lost_saves
from etcdmesos.simulation.oracles.damage_books import DamageBooks
from etcdmesos.simulation.oracles.data_books import DataBooks
from etcdmesos.simulation.oracles.proxy_books import ProxyBooks
from etcdmesos.simulation.oracles.restore_books import (
    TOLD_OF_RESTORES,
    BackupBooks,
    LogBooks,
    RestoreBooks,
    is_regular,
)
from etcdmesos.simulation.oracles.told import RECONFIGURES, Told, hear

USES = (c.Launch, c.DestroyVolumes, c.Decline)
"""Commands after which an offer is not in hand any more."""


@frozen
class Running:
    """An etcd process that runs."""

    host: str
    member: str
    generation: int
    volume: str = ""
    """Host and folder of the one it is on."""


@frozen
class Flip:
    """A new cluster in the place of an old one, as it was recorded."""

    generation: int
    """The new one's."""
    seed: Reseed
    """The attempt, as it was recorded last."""
    told: CompletedReseed
    """What people are told of it."""


def most_members(record: Record, before: Record | None = None) -> int:
    """How many `record` may have: one more than are wanted while one is replaced that may be well,
    and no more than `before` while the cluster is made smaller, or has back whom a restore was to
    replace."""
    joining = any(m.outside is not None and m.role is Role.LEARNER for m in record.members)
    replacing = joining or any(member.leaving for member in record.members)
    there = (before.members or before.lost_members) if before is not None else ()
    return max(record.target_size + replacing, len(there))


@define
class Books:
    """Everything the oracles of one world remember."""

    settings: Settings
    told: dict[int, Told] = field(factory=dict)
    durable: Record | None = None
    record_replaced: bool = False
    """A fault has lost the record, or rolled it back."""
    forgotten_names: set[str] = field(factory=set)
    """Members and tasks that only lost saves had.  A scheduler may use each name once more."""
    forgotten_generations: set[int] = field(factory=set)
    """The same for the generations of reseeds and restores."""
    renumbered: dict[int, int] = field(factory=dict)
    """By the generation of a rebuilt record, the generation in which its cluster began."""
    generation_of_cluster: dict[str, int] = field(factory=dict)
    """By cluster ID, the generation in which it began."""
    framework_id: str = ""
    """The framework that the fields in `lost_saves.PER_FRAMEWORK` describe."""
    other_frameworks: dict[str, dict[str, Any]] = field(factory=dict)
    """By framework ID, the values of those fields for frameworks whose record was lost."""
    most_members: int = 0
    """The most that any record allowed: what is asked of etcd may come late."""
    writer: int = 0
    """The process that wrote what is durable."""
    written: dict[int, Record] = field(factory=dict)
    """By process, the record it wrote last."""
    writer_of_epoch: dict[int, int] = field(factory=dict)
    launched: dict[str, int] = field(factory=dict)
    """Task ids ever launched, and in which generation."""
    agent_of: dict[str, str] = field(factory=dict)
    agents: dict[str, Offer] = field(factory=dict)
    """Agents as they were last offered to anybody: what is true of them, whatever is on record."""
    generation_of: dict[str, int] = field(factory=dict)
    """By member name, as ever recorded."""
    directory_of: dict[str, str] = field(factory=dict)
    member_of: dict[str, str] = field(factory=dict)
    """By data directory."""
    with_data: set[str] = field(factory=set)
    """Members whose etcd ran long enough to have some."""
    collected: set[str] = field(factory=set)
    """Sandboxes that agents have deleted, with their hosts."""
    generation_of_token: dict[str, int] = field(factory=dict)
    caught_up: set[str] = field(factory=set)
    """Ids of learners that once had caught up with their leader."""
    left: set[str] = field(factory=set)
    """Names of members that were on record and are not any more."""
    last_members: dict[str, set[str]] = field(factory=dict)
    """By cluster ID, the members that left only because a reseed or restore replaced it."""
    running: dict[str, Running] = field(factory=dict)
    """etcd processes by executor."""
    started: set[str] = field(factory=set)
    """Executors that have ever started an etcd."""
    acknowledged: dict[str, f.WriteAcknowledged] = field(factory=dict)
    """Acknowledged writes by key."""
    seeds: dict[int, Reseed] = field(factory=dict)
    """By generation, every attempt that was on record as seeding."""
    flips: dict[int, Flip] = field(factory=dict)
    """By the generation that ended, how a reseed ended it."""
    ended_by_force: set[str] = field(factory=set)
    """Executors that were on record as not having confirmed a hold."""
    failing: set[str] = field(factory=set)
    """Executors that have said that their etcd keeps failing: a new task may cure that."""
    readers: set[str] = field(factory=set)
    """Tasks that were launched to keep or read a copy, and that never start etcd on it."""
    aside: dict[str, object] = field(factory=dict)
    """By host and path, what lies in the data that were set aside."""
    certified_by: dict[str, int] = field(factory=dict)
    """By executor, the highest epoch that has sent it a certificate."""
    data: DataBooks = field(factory=DataBooks)
    damage: DamageBooks = field(factory=DamageBooks)
    backups: BackupBooks = field(factory=BackupBooks)
    restores: RestoreBooks = field(factory=RestoreBooks)
    log: LogBooks = field(factory=LogBooks)
    proxy: ProxyBooks = field(factory=ProxyBooks)
    checks: dict[str, int] = field(factory=dict)
    """How often each oracle judged."""
    phases: dict[str, int] = field(factory=dict)
    """Phases entered."""

    def to(self, process: int) -> Told:
        """What this scheduler process was told."""
        told = self.told.get(process)
        if told is None:
            told = self.told[process] = Told(leads=not self.settings.elected)
        return told

    def record_of(self, process: int) -> Record | None:
        """What it may go by when it lets go of a command: the record it wrote last, which another
        one may have taken over meanwhile; or what is durable, if it never wrote one."""
        return self.written.get(process, self.durable)

    def first_generation(self, generation: int) -> int:
        """Return the generation in which a cluster began.  A rebuild gives it a higher number."""
        return self.renumbered.get(generation, generation)

    def is_attempt(self, generation: int) -> bool:
        """Return whether `generation` is above the current one, and has never been current."""
        current = self.durable.generation if self.durable is not None else 0
        return generation > current and generation not in self.restores.in_force

    def is_rebuild(self, fact: f.Stored) -> bool:
        """Return whether this is the first save of a rebuilt record."""
        rebuilt = self.to(fact.process).rebuilt_epoch
        return 0 < rebuilt == fact.record.epoch and rebuilt not in self.writer_of_epoch

    def may_be_killed(self, task_id: str) -> bool:
        """Return whether a member's task may be killed without a saved removal or restart."""
        return task_id in self.ended_by_force | self.failing | self.readers

    # Taking facts in: before the oracles judge them, what was heard; after that, what was done.

    def hear(self, fact: f.Fact) -> None:
        """Take in what a fact says was told to somebody."""
        if isinstance(fact, f.Stepped):
            hear(self.to(fact.process), fact, self.settings)
            if isinstance(fact.event, TOLD_OF_RESTORES):
                self.restores.heard(fact.process, fact, self._acknowledged())
            if isinstance(fact.event, e.OffersReceived):
                self.agents |= {offer.agent_id: offer for offer in fact.event.offers}
            if any(isinstance(command, ReadCatalogue) for command in fact.step.commands):
                told = self.to(fact.process)
                told.listing_asked_at = min(told.listing_asked_at, fact.now)
            if fact.step.model.phase != fact.before.phase:
                phase = fact.step.model.phase
                self.phases[phase] = self.phases.get(phase, 0) + 1
        elif isinstance(fact, f.Stored):
            lost_saves.before_save(self, fact)

    def _acknowledged(self) -> int:
        """The newest revision of the cluster in force that a client has heard of."""
        ours = self.first_generation(self.durable.generation) if self.durable is not None else 0
        writes = self.acknowledged.values()
        known = [w.revision for w in writes if self.generation_of_token.get(w.token) == ours]
        return max(known, default=0)

    def note(self, fact: f.Fact) -> None:
        """Take in what a fact says was done."""
        note = _NOTES.get(type(fact))
        if note is not None:
            note(self, fact)


def _stepped(books: Books, fact: f.Stepped) -> None:
    told = books.to(fact.process)
    books.damage.stepped(fact)
    if isinstance(fact.event, e.BackupVerified):
        books.backups.over(fact.process, fact.event.manifest.name)
    elif isinstance(fact.event, e.CommandFailed) and isinstance(
        fact.event.command, c.AbandonBackup
    ):
        # Given up all the same; what is left of it at the target goes later.
        books.backups.over(fact.process, fact.event.command.name)
    for command in fact.step.commands:
        if isinstance(command, USES):
            told.offered -= set(command.offer_ids)
        elif isinstance(command, c.Kill):
            told.asked[command.task_id] = fact.now
            told.asked_first.setdefault(command.task_id, fact.now)


def _released(books: Books, fact: f.Released) -> None:
    told = books.to(fact.process)
    books.damage.released(fact, told)
    books.backups.released(fact, books.record_of(fact.process))
    if isinstance(fact.command, RECONFIGURES):
        told.changing, told.listing_stands = fact.command, False
        told.asked_since_write = True
        if isinstance(fact.command, c.AddLearner):
            told.added.add(fact.command.member)
    elif isinstance(fact.command, c.Launch):
        generation = books.durable.generation if books.durable else 0
        for task in fact.command.tasks:
            told.launched.add(task.id)
            books.launched[task.id] = generation
            books.agent_of[task.id] = task.agent_id
            spec = MemberSpec.from_json(task.data)
            if spec.restores and spec.data_from:
                books.readers.add(task.id)


def _stored(books: Books, fact: f.Stored) -> None:
    books.proxy.note_save(fact.record.cluster_id, rebuilt=books.is_rebuild(fact))
    before = books.durable
    if before is not None:
        kept = {m.name for m in (*fact.record.members, *fact.record.lost_members)}
        left = {m.name for m in before.members} - kept
        books.left |= left
        if before.served and before.generation != fact.record.generation:
            books.last_members[before.cluster_id] = left
    books.most_members = max(books.most_members, most_members(fact.record))
    books.durable, books.writer = fact.record, fact.process
    books.written[fact.process] = fact.record
    books.to(fact.process).asked_since_write = False
    books.generation_of_cluster.setdefault(fact.record.cluster_id, fact.record.generation)
    books.writer_of_epoch.setdefault(fact.record.epoch, fact.process)
    for member in fact.record.members:
        books.generation_of[member.name] = member.generation
    if fact.record.move is not None:
        books.generation_of_token.setdefault(fact.record.cluster_token, fact.record.generation)
    books.damage.stored(fact.record)
    _note_reseed(books, before, fact.record)
    _note_restore(books, before, fact.record)


def _note_reseed(books: Books, before: Record | None, after: Record) -> None:
    if before is not None and before.reseed is not None and before.generation != after.generation:
        told = after.reseeds[-1] if after.reseeds else None
        if told is not None and told.generation == after.generation:
            flip = Flip(after.generation, before.reseed, told)
            books.flips[books.first_generation(before.generation)] = flip
    reseed = after.reseed
    if reseed is None:
        return
    if reseed.stage is ReseedStage.SEEDING:
        if reseed.generation not in books.seeds:
            writer = books.to(books.writer)
            writer.seeding_at = writer.now
        books.seeds[reseed.generation] = reseed
    for member in after.members:
        if member.name in reseed.disobedient:
            books.ended_by_force |= {task.executor_id for task in member.tasks}


def _note_restore(books: Books, before: Record | None, after: Record) -> None:
    restore = after.restore
    if restore is not None and restore.stage is RestoreStage.SEEDING:
        known = before.restore if before is not None else None
        if known is None or known.stage is not RestoreStage.SEEDING:
            writer = books.to(books.writer)
            writer.seeding_at = writer.now
    books.restores.stored(before, after)


def _erased(books: Books, _: f.Erased) -> None:
    books.durable = None


def _etcd_started(books: Books, fact: f.EtcdStarted) -> None:
    books.running[fact.executor] = Running(
        fact.directory.partition(":")[0], fact.member, fact.generation, fact.volume
    )
    books.started.add(fact.executor)
    if fact.cluster_id:
        books.with_data.add(fact.member)
        books.generation_of_cluster.setdefault(fact.cluster_id, fact.generation)
    books.directory_of.setdefault(fact.member, fact.directory)
    books.member_of.setdefault(fact.directory, fact.member)
    books.generation_of_token.setdefault(fact.token, fact.generation)


def _etcd_ended(books: Books, fact: f.EtcdEnded) -> None:
    ended = books.running.pop(fact.executor, None)
    if ended is not None:
        books.with_data.add(ended.member)


def _update_sent(books: Books, fact: f.UpdateSent) -> None:
    if fact.failing:
        books.failing.add(fact.executor)


def _caught_up(books: Books, fact: f.LearnerCaughtUp) -> None:
    books.caught_up.add(fact.member)


def _acknowledged(books: Books, fact: f.WriteAcknowledged) -> None:
    books.acknowledged[fact.key] = books.data.revisions[fact.revision] = fact
    books.data.written_to.add(fact.cluster)


def _loss_accepted(books: Books, fact: f.LossAccepted) -> None:
    books.data.accept(fact)


def _order_heard(books: Books, fact: f.OrderHeard) -> None:
    if fact.certifies:
        known = books.certified_by.get(fact.executor, 0)
        books.certified_by[fact.executor] = max(known, fact.epoch)


def sandbox_of(path: str) -> str:
    """The sandbox in which a data directory lies, wherever it is there."""
    return path.partition("/data/")[0].partition("/aside/")[0]


def _collected(books: Books, fact: f.SandboxCollected) -> None:
    books.collected.add(fact.path)
    books.aside = {k: v for k, v in books.aside.items() if sandbox_of(k) != fact.path}


def _moved(books: Books, fact: f.DataMoved) -> None:
    source, target = f"{fact.host}:{fact.source}", f"{fact.host}:{fact.target}"
    if sandbox_of(source) != sandbox_of(target):
        # Another task goes on from it.
        member = fact.target.rpartition("/")[2]
        books.directory_of[member], books.member_of[target] = target, member
    books.aside.pop(f"{fact.host}:{fact.source}", None)
    if "/aside/" in fact.target:
        books.aside[f"{fact.host}:{fact.target}"] = fact.content


def _backup_counts(books: Books, fact: f.BackupCounts) -> None:
    if is_regular(fact.manifest):
        books.log.backed_up_at.append(fact.now)
    if fact.sound:
        books.restores.counting[fact.manifest.name] = fact.manifest
    if fact.manifest.survivor:
        books.backups.survivors.add(fact.manifest.name)


def _backup_found(books: Books, fact: f.BackupFound) -> None:
    books.restores.counting[fact.manifest.name] = fact.manifest


def _backup_removed(books: Books, fact: f.BackupRemoved) -> None:
    books.restores.counting.pop(fact.name, None)


def _segment_arrived(books: Books, fact: f.SegmentArrived) -> None:
    if not fact.written:
        books.log.empty_at.setdefault(fact.backup, []).append(fact.now)


def _reopen_forced(books: Books, _: f.ReopenForced) -> None:
    books.log.forced_open = True


def _moment_built(books: Books, fact: f.MomentBuilt) -> None:
    books.log.built[fact.sha256] = fact


def _restored(books: Books, fact: f.DataRestored) -> None:
    books.restores.restored[fact.generation] = fact


_NOTES: dict[type[f.Fact], Callable[[Books, Any], None]] = {
    f.Stepped: _stepped,
    f.Released: _released,
    f.Stored: _stored,
    f.Erased: _erased,
    f.RecordReplaced: lost_saves.record_replaced,
    f.EtcdStarted: _etcd_started,
    f.EtcdEnded: _etcd_ended,
    f.UpdateSent: _update_sent,
    f.LearnerCaughtUp: _caught_up,
    f.WriteAcknowledged: _acknowledged,
    f.ClusterBegan: lambda books, fact: books.data.began(fact),
    f.ClusterAnnounced: lambda books, fact: books.data.announce(fact),
    f.DamageChanged: lambda books, fact: books.damage.changed(fact),
    f.ProxyServed: lambda books, fact: books.proxy.note_write(fact),
    f.LossAccepted: _loss_accepted,
    f.OrderHeard: _order_heard,
    f.DataMoved: _moved,
    f.SandboxCollected: _collected,
    f.BackupCounts: _backup_counts,
    f.BackupFound: _backup_found,
    f.BackupRemoved: _backup_removed,
    f.DataRestored: _restored,
    f.SegmentArrived: _segment_arrived,
    f.ReopenForced: _reopen_forced,
    f.MomentBuilt: _moment_built,
}


# How oracles are registered.  An oracle is a function of (books, fact) that yields what is wrong,
# in words; most yield nothing.  It judges facts of the kinds it names, after the books have heard
# what was told and before they note what was done.

Judgement = TypeVar("Judgement", bound=Callable[[Books, Any], Verdict])

_registered: dict[str, Oracle] = {}


def oracle(invariant: Invariant, *kinds: type[Fact]) -> Callable[[Judgement], Judgement]:
    """Register a function as an oracle of `invariant` for these kinds of facts, by default all."""
    if callable(invariant):
        raise TypeError("@oracle needs an invariant first, as in @oracle(Invariant.STRAYS)")

    def register(function: Judgement) -> Judgement:
        name = function.__name__
        assert name not in _registered, f"two oracles called {name}"
        _registered[name] = Oracle(name, invariant, kinds, function)
        return function

    return register


def registered() -> tuple[Oracle, ...]:
    """All oracles, in the order of their definitions."""
    return tuple(_registered.values())
