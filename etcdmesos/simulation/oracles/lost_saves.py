"""These functions carry the books across a record that was lost, rolled back or rebuilt.

No oracle is switched off then.  The books forget only what no scheduler can know any more, and
never what clients were told or what disks and backups hold.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from etcdmesos.cluster.migration.members import OWN_MEMBER_NAME
from etcdmesos.cluster.state.record import Member, Record, task_number
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.state.restore import RestoreStage
from etcdmesos.simulation import facts as f

if TYPE_CHECKING:
    from etcdmesos.simulation.oracles.books import Books

PER_FRAMEWORK = (
    "launched", "generation_of", "directory_of", "with_data", "generation_of_token", "left",
    "started", "seeds", "flips", "ended_by_force", "failing", "certified_by", "renumbered",
    "restores", "readers", "forgotten_names", "forgotten_generations",
)  # fmt: skip
"""The fields of `Books` that go by member name, task ID or generation.  Each framework counts these
from 1."""


def before_save(books: Books, fact: f.Stored) -> None:
    """Prepare the books for the oracles that judge this save."""
    _follow_framework(books, fact.record)
    if books.is_rebuild(fact):
        _record_rebuilt(books, fact.record)
    elif books.record_replaced:
        _reuse_names(books, fact.record)
        _reuse_generation(books, fact.record)


def record_replaced(books: Books, fact: f.RecordReplaced) -> None:
    """Continue from the record that a fault has left, if any."""
    record = fact.record
    books.record_replaced = True
    books.durable = record
    # The fault ends all schedulers, and their successors count on from the epoch that they find.
    epoch = record.epoch if record is not None else 0
    books.writer_of_epoch = {n: writer for n, writer in books.writer_of_epoch.items() if n <= epoch}
    if record is not None:
        _follow_framework(books, record)
        _continue_from(books, record)
        books.left -= {member.name for member in (*record.members, *record.lost_members)}


def _record_rebuilt(books: Books, record: Record) -> None:
    """Take in a rebuilt record, which describes an existing cluster under a new generation."""
    _continue_from(books, record)
    if not record.cluster_id:
        return
    books.left -= books.last_members.pop(record.cluster_id, set())
    first = books.generation_of_cluster.get(record.cluster_id, record.generation)
    books.renumbered[record.generation] = first
    books.generation_of_token.setdefault(record.cluster_token, record.generation)
    books.restores.in_force.add(first)


def _continue_from(books: Books, record: Record) -> None:
    """Make `record` the basis of comparisons, although it does not follow from the last save."""
    books.durable = record
    books.restores.lost = record.lost_members
    for member in (*record.members, *record.lost_members):
        books.generation_of[member.name] = member.generation
    books.damage.keep_marks_of(_holders(record))
    books.forgotten_names = set(_names_after(books, record))
    attempts = {*books.seeds, *books.restores.attempts}
    books.forgotten_generations = {each for each in attempts if each > record.generation}
    books.forgotten_generations.discard(_seed_generation(record))


def _holders(record: Record) -> tuple[Member, ...]:
    return (*record.members, *record.lost_members, *(kept.member for kept in record.leftovers))


def _names_after(books: Books, record: Record) -> Iterator[str]:
    """Yield the members and tasks whose numbers `record` has not reached."""
    members = filter(OWN_MEMBER_NAME.fullmatch, books.generation_of)
    yield from (name for name in members if task_number(name) >= record.next_member)
    last = {m.name: task_number(m.tasks[-1].id) for m in _holders(record) if m.tasks}
    for task_id in books.launched:
        if task_number(task_id) > last.get(task_id.rpartition("-")[0], 0):
            yield task_id


def _reuse_names(books: Books, record: Record) -> None:
    """Drop the history of the forgotten names that `record` gives to a new member or task."""
    names = {member.name for member in record.members}
    names |= {task.id for member in _holders(record) for task in member.tasks}
    for name in names & books.forgotten_names:
        for by_name in (books.launched, books.generation_of, books.directory_of):
            by_name.pop(name, None)
        for group in (books.left, books.with_data, books.readers, books.forgotten_names):
            group.discard(name)


def _reuse_generation(books: Books, record: Record) -> None:
    """Drop a forgotten attempt once `record` has chosen another seed for its generation."""
    generation = _seed_generation(record)
    if generation in books.forgotten_generations:
        books.forgotten_generations.remove(generation)
        books.restores.in_force.discard(generation)
        for attempts in (books.seeds, books.restores.attempts, books.restores.restored):
            attempts.pop(generation, None)


def _seed_generation(record: Record) -> int:
    """Return the generation of the attempt whose seed member is saved, or 0."""
    if record.reseed is not None and record.reseed.stage is ReseedStage.SEEDING:
        return record.reseed.generation
    restore = record.restore
    if restore is not None and restore.stage in (RestoreStage.FETCHING, RestoreStage.SEEDING):
        return restore.generation
    return 0


def _follow_framework(books: Books, record: Record) -> None:
    """Switch to the names and generations of the record's framework once it has members."""
    if not _holders(record) or record.framework_id == books.framework_id:
        return
    if books.record_replaced:
        restores = books.restores
        books.other_frameworks[books.framework_id] = _per_framework(books)
        known = books.other_frameworks.pop(record.framework_id, None)
        for name, value in (known or _per_framework(type(books)(books.settings))).items():
            setattr(books, name, value)
        books.restores.inherit(restores)
    books.framework_id = record.framework_id


def _per_framework(books: Books) -> dict[str, Any]:
    return {name: getattr(books, name) for name in PER_FRAMEWORK}
