"""Oracles on what a reseed reports as lost, on liveness, and on backups."""

from __future__ import annotations

from collections.abc import Iterator

from etcdmesos.backups.manifest import origin_in, origin_of
from etcdmesos.cluster.queries.members import external_members
from etcdmesos.cluster.queries.versions import backup_version_blocker
from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.state.commands import PrepareUpload
from etcdmesos.cluster.state.migration import MoveStage
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member, Record, Role, Step
from etcdmesos.cluster.status.restore import abandoned_restore_reason
from etcdmesos.cluster.status.why import reasons, why
from etcdmesos.protocol import orders
from etcdmesos.simulation.facts import (
    BackupCounts,
    BackupRemoved,
    Released,
    Settled,
    Stepped,
)
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Books, oracle
from etcdmesos.simulation.oracles.restore_books import backup_order
from etcdmesos.simulation.oracles.told import readdressed_members
from etcdmesos.simulation.simulated.operator import RESEED_WAITED_FOR


@oracle(Invariant.RESEED, Settled)
def losses_are_admitted(books: Books, fact: Settled) -> Iterator[str]:
    """After a reseed no acknowledged write is missing at or below the seed's commit index, nor at
    or below the revision that the record says writes may be missing above."""
    if fact.keys is None:
        return
    for generation, flip in books.flips.items():
        if books.restores.restored_since(flip.generation):
            continue  # what a backup does not hold is missing, whatever the seed had
        chosen = flip.seed.chosen
        for key, write in books.acknowledged.items():
            if key in fact.keys or books.generation_of_token.get(write.token) != generation:
                continue
            if chosen is not None and 0 < write.index <= chosen.commit_index:
                yield f"{key} is lost, at index {write.index}: the seed had {chosen.commit_index}"
            elif write.revision <= flip.told.revision:
                said = f"losses were reported only above revision {flip.told.revision}"
                yield f"{key} of revision {write.revision} is missing, but {said}"


# Oracles on liveness: nothing spins, and once faults stop all ends well or a wait is named.
#
# What an end without health must look like is said here, and nowhere else.


@oracle(Invariant.LIVENESS, Stepped)
def it_does_not_spin(_books: Books, fact: Stepped) -> Iterator[str]:
    """A timer is asked for in the future, or it would fire at once, for ever."""
    wake_at = fact.step.wake_at
    if wake_at is not None and wake_at <= fact.now:
        yield f"a timer is set for {wake_at:.3f}, but the time is already {fact.now:.3f}"


@oracle(Invariant.LIVENESS, Settled)
def it_ends_well(_books: Books, fact: Settled) -> Iterator[str]:
    """Healthy, with N voters and nobody else on etcd's list; or lost, when all members ended; or
    what only people can give is waited for, and why() says so and names the lost."""
    if fact.model is None:
        yield "no scheduler is running"
    elif problem := unfinished(fact, fact.model):
        yield f"{problem}; why() says: {why(fact.model, fact.now)}"


def unfinished(fact: Settled, model: Model) -> str:
    """What is wrong with the end of a run, `model` being the controller's; "" when nothing is."""
    record = model.record
    if model.phase == "healthy":
        listed, wanted = (fact.voters, fact.listed), record.target_size + _beside(record)
        if None not in listed and listed != (wanted, wanted):
            return f"reported healthy while etcd lists {fact.voters} voters, {fact.listed} members"
        return "" if _blocked_by_a_split(fact, model) else _still_moving(record)
    if Code.REBUILDING_RECORD in _codes(fact, model):
        possible = fact.commits or fact.rebuildable
        return "the record is not rebuilt, although a member's data is intact" if possible else ""
    if fact.namesake and Code.CLUSTER_EXISTED in _codes(fact, model):
        return ""  # only the operator knows whose data the other framework had
    if _blocked_by_volumes(fact, model) or _blocked_by_a_split(fact, model):
        return ""
    if Code.EARLIER_CLUSTER_HAS_BACKUPS in _codes(fact, model) and _backup_is_too_new(model):
        return ""
    if record.is_moving_out and record.uninstalling:
        serves = fact.keys is not None or fact.lost_majority
        return "" if serves else "the cluster has moved out, but is not serving"
    if model.phase == "restoring":
        # Only people can start a scheduler with a newer etcd.
        told = _codes(fact, model)
        return "" if Code.BACKUP_TOO_NEW in told else "still restoring"
    if model.phase == "lost" or abandoned_restore_reason(model):
        if problem := _to_be_restored(fact, model):
            return problem
        if not record.members:
            return ""  # one that was to begin from a backup, and says what was wrong with that
    # One that is being added has no task yet that could be lost, and one outside gets a task as it
    # is declared dead.
    members = [m for m in record.members if m.step is not Step.ADDING and m.tasks]
    lost = [m for m in members if not any(task.id in fact.alive for task in m.tasks)]
    # A readdressed member cannot vote, but it is a survivor whose data allows a reseed.
    readdressed = readdressed_members(record)
    if not (lost or readdressed):
        # Members outside have no tasks, and only people know whether they will be back.
        told = _codes(fact, model)
        if fact.lost_majority and not fact.operator and Code.OUTSIDERS_VOTE in told:
            return ""
        return f"still {model.phase}, although no member is lost"
    if record.served and not fact.lost_majority:
        return f"still {model.phase}, although a majority of the {fact.voters} voters is left"
    if record.served and len(lost) < len(members) and not _waits_for_people(fact, model):
        return f"still {model.phase}, although a survivor's data allows a reseed"
    if model.phase not in _waiting_phases(fact, model):
        return f"{model.phase} with {len(lost)} of {len(members)} members lost"
    sentence = why(model, fact.now)
    unnamed = [m.name for m in lost if not _wait_is_named(model, m, sentence)]
    unnamed += sorted(name for name in readdressed if name not in sentence)
    return f"why() does not say that {', '.join(unnamed)} is lost" if unnamed else ""


def _blocked_by_volumes(fact: Settled, model: Model) -> bool:
    """Whether volumes leave no room, and the status says so: those of former members, unless an
    operator releases them, or those of a framework whose record is lost.  A restore must not wait
    behind volumes with which the cluster could restart."""
    if model.phase == "bootstrapping":
        return Code.WAITING_FOR_OFFERS in _codes(fact, model) and "has reserved" in why(
            model, fact.now
        )
    if model.phase == "restoring" and not model.record.served:
        return not fact.rebuildable and "has reserved" in why(model, fact.now)
    waits = model.phase != "restoring" and not fact.operator
    return waits and Code.DATA_TAKES_ROOM in _codes(fact, model)


def _backup_is_too_new(model: Model) -> bool:
    """Return whether an earlier cluster's newest backup can be restored only with a newer etcd."""
    return any(
        backup_version_blocker(model, backup.name, backup.etcd_version)
        for backup in model.endings.unended
    )


def _blocked_by_a_split(fact: Settled, model: Model) -> bool:
    """Whether the voters' data differs, the status says so, and no operator steps in."""
    return fact.split and not fact.operator and Code.NO_MAJORITY_AGREES in _codes(fact, model)


def _codes(fact: Settled, model: Model) -> set[Code]:
    return {reason.code for reason in reasons(model, fact.now)}


def _beside(record: Record) -> int:
    """How many members there are beside the wanted one: the last one outside may stay."""
    moves_in = record.move is not None and record.move.stage is MoveStage.IN
    return int(moves_in and record.target_size == 1 and len(record.members) > 1)


def _still_moving(record: Record) -> str:
    """What is left to do of the way in.  That out takes as long as people take."""
    if record.move is None or record.move.stage is MoveStage.OUT:
        return ""
    outside = len(external_members(record))
    last_may_stay = record.move.stage is MoveStage.IN
    return f"{outside} external members remain" if outside > last_may_stay else ""


def _to_be_restored(fact: Settled, model: Model) -> str:
    """Why a cluster that is lost, or was to begin from a backup, may not be left as it is: somebody
    wants it restored, and it was not given up, or there is a backup that is whole."""
    given_up = bool(abandoned_restore_reason(model))
    if model.settings.restore.automatic and not given_up:
        return f"still {model.phase}, although an automatic restore is due"
    if fact.restored_on_demand and fact.restorable:
        return f"still {model.phase}, although the operator has a backup to restore"
    return ""


def _waits_for_people(fact: Settled, model: Model) -> bool:
    """Whether nobody gives the word that is waited for, or there is nothing to grow from."""
    if not fact.sound:
        return True
    return not fact.operator and any(
        reason.code in (*RESEED_WAITED_FOR, Code.OUTSIDERS_VOTE, Code.ONLY_CORRUPT_LEFT)
        for reason in reasons(model, fact.now)
    )


def _waiting_phases(fact: Settled, model: Model) -> tuple[str, ...]:
    """The phases in which a cluster that has lost members may wait."""
    if not model.record.served:
        return ()  # another attempt is made, or it counts as one that has served
    members = [m for m in model.record.members if m.step is not Step.ADDING]
    if all(model.has_exited(m) or m.name in fact.never_joined for m in members):
        return ("lost",)
    # A change that was in flight when the quorum went stays in flight.
    return ("degraded", "reconfiguring")


def _wait_is_named(model: Model, member: Member, sentence: str) -> bool:
    """Whether the sentence names the member, and, unless it lists where data lie, its state."""
    if member.name not in sentence:
        return False
    states = [model.tasks[task.id].state.value for task in member.tasks if task.id in model.tasks]
    return model.phase == "lost" or any(state in sentence for state in states)


# Oracles on backups: what counts, of whom it is, what goes, and that it goes on.


YOUNG = 3600.0
"""Seconds."""
AFTER = 30.0
"""Seconds that what is due may take to begin."""


@oracle(Invariant.BACKUPS, BackupCounts)
def only_the_sound_count(books: Books, fact: BackupCounts) -> Iterator[str]:
    """A verified backup is stored intact, and has every revision published before it started."""
    made = fact.manifest
    if not fact.sound:
        yield f"{made.name} is accepted, but the stored file differs from the upload"
        return
    if fact.learner and not made.survivor:
        yield f"{made.name} is accepted, but was taken from a learner"
    if fact.revision < made.revision:
        yield f"{made.name} states revision {made.revision}, but has {fact.revision}"
    floor = books.backups.floor_of.get(made.name, 0)
    if not made.survivor and made.revision < floor:
        yield f"{made.name} has revision {made.revision}, but {floor} had been published"


@oracle(Invariant.BACKUPS, BackupCounts)
def survivors_are_marked(books: Books, fact: BackupCounts) -> Iterator[str]:
    """A snapshot without quorum behind it says so, and no other one does."""
    kept = fact.manifest.name in books.backups.kept
    if kept is not fact.manifest.survivor:
        yield (
            f"{fact.manifest.name} is {'' if kept else 'not '}a survivor's snapshot, "
            "but says otherwise"
        )


@oracle(Invariant.BACKUPS, Released)
def backups_are_of_voters(books: Books, fact: Released) -> Iterator[str]:
    """A backup is taken from a recorded voter that has reported every published revision."""
    order, record = backup_order(fact.command), books.record_of(fact.process)
    if order is None or isinstance(order, orders.BackupKept) or record is None:
        return
    if order.name in books.backups.floor_of:
        return  # repeated
    member = record.member_of_task(order.task_id)
    if member is None:
        yield f"{order.name} is requested from {order.task_id}, which is not in the record"
        return
    if member.role is not Role.VOTER:
        yield f"{order.name} is requested from {member.name}, which is a {member.role.value}"
    seen = books.to(fact.process).seen.get(member.name)
    has, floor = seen.health.revision if seen else -1, books.backups.floors.get(fact.process, 0)
    if has < floor:
        yield f"{order.name} is requested from {member.name}, which has revision {has} of {floor}"


@oracle(Invariant.BACKUPS, Released)
def one_backup_at_a_time(books: Books, fact: Released) -> Iterator[str]:
    """No backup starts until the previous one is verified or abandoned."""
    under_way = books.backups.under_way.get(fact.process, "")
    order = backup_order(fact.command)
    other = order is not None and order.name != under_way
    if under_way and (other or isinstance(fact.command, PrepareUpload)):
        yield f"another backup starts while {under_way} is in progress"


@oracle(Invariant.BACKUPS, BackupRemoved)
def old_ones_go_after_newer_ones_count(books: Books, fact: BackupRemoved) -> Iterator[str]:
    """Retention deletes only this framework's backups that are over an hour old, and only if a
    newer one is verified and intact.  It keeps the newest backup that was taken with a quorum."""
    if fact.abandoned:
        if fact.counted:
            yield f"{fact.name} is abandoned after it was verified"
        return
    ours = origin_of(books.durable.framework_id if books.durable else "")
    if origin_in(fact.name) != ours:
        yield f"{fact.name} is deleted, but is another framework's backup"
        return
    # Names begin with the time to the second.
    newer = [one for one in fact.left if origin_in(one.name) == ours and one.name > fact.name]
    if not newer:
        yield f"{fact.name} is deleted, but no newer backup is verified and intact"
    whole = fact.counted and fact.name not in books.backups.survivors
    if newer and whole and all(one.survivor for one in newer):
        yield f"{fact.name} is deleted, but all newer backups are survivors' snapshots"
    if fact.age <= YOUNG:
        yield f"{fact.name} is deleted, but is less than an hour old"


@oracle(Invariant.BACKUPS, Settled)
def backups_go_on(books: Books, fact: Settled) -> Iterator[str]:
    """At rest, no backup is stuck, and the next one is due within an interval."""
    settings = books.settings.backups
    if settings is None or fact.model is None or fact.model.phase != "healthy":
        return
    view = fact.model.backups
    if view.run is not None and fact.now > view.run.deadline + AFTER:
        yield f"a backup of {view.run.member} never finishes"
    if view.run is None and view.due_at > fact.now + settings.interval + AFTER:
        yield f"the next backup is {view.due_at - fact.now:.0f} s away"
