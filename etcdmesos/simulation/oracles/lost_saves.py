"""These functions carry the ledger across a record that was lost, rolled back or rebuilt.

No oracle is switched off then.  The ledger forgets only what no scheduler can know any more, and
never the acknowledged writes or what disks and backups hold.
"""

from collections.abc import Iterator
from typing import Any

from etcdmesos.cluster.migration.members import OWN_MEMBER_NAME
from etcdmesos.cluster.state.record import Member, Record, task_number
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.state.restore import RestoreStage
from etcdmesos.simulation import facts as f
lazy from etcdmesos.simulation.oracles.books import Ledger

PER_FRAMEWORK = (
    "launched", "generation_of", "directory_of", "with_data", "generation_of_token",
    "removed_members", "started", "seeds", "committed_reseeds", "unconfirmed_holds", "failing",
    "certificate_epochs", "renumbered", "restores", "readers", "forgotten_names",
    "forgotten_generations", "given_up",
)  # fmt: skip
"""The fields of `Ledger` that are keyed by member name, task ID or generation.

Each framework counts these from 1.
"""


def before_save(ledger: Ledger, fact: f.Stored) -> None:
    """Before oracles check a save, adjust their history for a lost or rolled-back record."""
    _switch_framework_history(ledger, fact.record)
    if ledger.is_rebuild(fact):
        _note_record_rebuilt(ledger, fact.record)
    elif ledger.saved_record and recalls_former_members(ledger.saved_record, fact.record):
        ledger.removed_members |= {member.name for member in ledger.saved_record.members}
        ledger.removed_members -= {member.name for member in fact.record.members}
        _note_record_rebuilt(ledger, fact.record)
    elif ledger.record_replaced:
        _forget_reused_names(ledger, fact.record)
        _forget_reused_generation(ledger, fact.record)


def recalls_former_members(before: Record, after: Record) -> bool:
    """Return whether a save replaces all members with former ones, which only hold their data.

    Like a rebuild, it describes an earlier cluster.  The oracles on data judge that choice.
    """
    former = {leftover.name for leftover in before.leftovers}
    return bool(after.members) and all(m.name in former and m.is_recalled for m in after.members)


def note_record_replaced(ledger: Ledger, fact: f.RecordReplaced) -> None:
    """Reset the oracles' history to match a record that a fault has rolled back or deleted."""
    record = fact.record
    ledger.record_replaced = True
    ledger.saved_record = record
    # The fault stops all schedulers, and their successors continue from the epoch that they find.
    epoch = record.epoch if record is not None else 0
    ledger.writer_of_epoch = {
        n: writer for n, writer in ledger.writer_of_epoch.items() if n <= epoch
    }
    if record is not None:
        _switch_framework_history(ledger, record)
        _reset_ledger_to(ledger, record)
        ledger.removed_members -= {
            member.name for member in (*record.members, *record.lost_members)
        }


def _note_record_rebuilt(ledger: Ledger, record: Record) -> None:
    """Note a rebuilt record, which describes an existing cluster under a new generation."""
    _reset_ledger_to(ledger, record)
    if not record.cluster_id:
        return
    # If it describes a cluster that had been replaced, that cluster's members are current again.
    ledger.removed_members -= ledger.members_of_replaced_cluster.pop(record.cluster_id, set())
    if not ledger.running_etcds:
        # The member list is from a disk, and a removed member's may be the only one left.
        ledger.removed_members -= {member.name for member in record.members}
    # Oracles know a cluster by the generation in which it began, so map the new one back to that.
    original_generation = ledger.generation_of_cluster.get(record.cluster_id, record.generation)
    ledger.renumbered[record.generation] = original_generation
    # Members are launched with the new generation's token, which must not look like a new cluster.
    ledger.generation_of_token.setdefault(record.cluster_token, record.generation)
    # If an unfinished reseed or restore had created the cluster, that has now taken effect.
    ledger.restores.ever_current.add(original_generation)


def _reset_ledger_to(ledger: Ledger, record: Record) -> None:
    """Make the oracles compare later saves with this rolled-back or rebuilt `record`."""
    ledger.saved_record = record
    ledger.restores.lost_members = record.lost_members
    for member in (*record.members, *record.lost_members):
        ledger.generation_of[member.name] = member.generation
    ledger.damage.keep_marks_of(_current_and_former_members(record))
    # Note the names, and the generations of reseeds and restores, that `record` does not know of.
    ledger.forgotten_names = set(_names_newer_than(ledger, record))
    attempts = {*ledger.seeds, *ledger.restores.attempts}
    ledger.forgotten_generations = {attempt for attempt in attempts if attempt > record.generation}
    ledger.forgotten_generations.discard(_seed_generation(record))


def _current_and_former_members(record: Record) -> tuple[Member, ...]:
    return (*record.members, *record.lost_members, *(kept.member for kept in record.leftovers))


def _names_newer_than(ledger: Ledger, record: Record) -> Iterator[str]:
    """Yield the used member names and task IDs that are too new for `record` to know of."""
    # Both end in a counter, which `task_number` reads: etcd-3-2 is the second task of etcd-3.
    ever_saved_members = ledger.generation_of.keys()
    for name in filter(OWN_MEMBER_NAME.fullmatch, ever_saved_members):
        member_number = task_number(name)
        if member_number >= record.next_member:  # the first number that `record` considers unused
            yield name
    last_task_number = {
        m.name: task_number(m.tasks[-1].id) for m in _current_and_former_members(record) if m.tasks
    }
    for task_id in ledger.launched:
        member_name = task_id.rpartition("-")[0]
        if task_number(task_id) > last_task_number.get(member_name, 0):
            yield task_id


def _forget_reused_names(ledger: Ledger, record: Record) -> None:
    """Erase the ledger's history of the member names and task IDs that `record` may reuse.

    After a record is lost or rolled back, the scheduler cannot know that the `forgotten_names` were
    used before.  So the oracles must treat them as new.
    """
    names = {member.name for member in record.members}
    names |= {task.id for member in _current_and_former_members(record) for task in member.tasks}
    for name in names & ledger.forgotten_names:
        for by_name in (ledger.launched, ledger.generation_of, ledger.directory_of):
            by_name.pop(name, None)
        for group in (
            ledger.removed_members,
            ledger.with_data,
            ledger.readers,
            ledger.given_up,
            ledger.forgotten_names,
        ):
            group.discard(name)


def _forget_reused_generation(ledger: Ledger, record: Record) -> None:
    """Forget a reseed or restore that was lost with a record, once its generation is reused."""
    generation = _seed_generation(record)
    if generation in ledger.forgotten_generations:
        ledger.forgotten_generations.remove(generation)
        ledger.restores.ever_current.discard(generation)
        for attempts in (ledger.seeds, ledger.restores.attempts, ledger.restores.restored):
            attempts.pop(generation, None)


def _seed_generation(record: Record) -> int:
    """Return the generation of the reseed or restore whose first member is chosen, or 0."""
    if record.reseed is not None and record.reseed.stage is ReseedStage.SEEDING:
        return record.reseed.generation
    restore = record.restore
    if restore is not None and restore.stage in (RestoreStage.FETCHING, RestoreStage.SEEDING):
        return restore.generation
    return 0


def _switch_framework_history(ledger: Ledger, record: Record) -> None:
    """Note a change of framework ID, and switch histories if a fault has replaced the record.

    Each Mesos framework then needs its own history, because it numbers its members and generations
    from 1.  A record without members is ignored.
    """
    if not _current_and_former_members(record) or record.installation_id == ledger.framework_id:
        return
    if ledger.record_replaced:  # a fault has rolled back or deleted the record
        previous_restores = ledger.restores
        ledger.other_frameworks[ledger.framework_id] = _framework_fields(ledger)
        saved_fields = ledger.other_frameworks.pop(record.installation_id, None)
        # A new framework starts with the fields of an empty ledger.
        fields = saved_fields or _framework_fields(type(ledger)(ledger.settings))
        for name, value in fields.items():
            setattr(ledger, name, value)
        # The loop has replaced `restores` too, but its backups and requests outlive a framework.
        ledger.restores.inherit(previous_restores)
    ledger.framework_id = record.installation_id


def _framework_fields(ledger: Ledger) -> dict[str, Any]:
    """Return the ledger's fields that apply only to the current Mesos framework, by name."""
    return {name: getattr(ledger, name) for name in PER_FRAMEWORK}
