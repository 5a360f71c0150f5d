"""Oracles on restores: when one may begin, from what, what comes of it, and what is left if nothing
does.

What is decided is judged by what the scheduler was told; what was restored, by what really was.
"""

from __future__ import annotations

from collections.abc import Iterator

from etcdmesos.backups.manifest import Manifest, origin_in, origin_of
from etcdmesos.backups.source import Source
from etcdmesos.cluster.state.commands import Launch
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.cluster.state.restore import Restore, RestorePoint, RestoreStage
from etcdmesos.protocol.member_spec import MemberSpec
from etcdmesos.simulation.facts import (
    Committed,
    DataRestored,
    EtcdStarted,
    Released,
    Settled,
    Stepped,
    Stored,
)
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Books, oracle
from etcdmesos.simulation.oracles.restore_books import under_way

AS_SOON = 0.001
"""Seconds that may be missing where a difference of times is rounded."""


# When one may begin, and from what


@oracle(Invariant.RESTORE, Stepped, Stored)
def only_the_lost_are_restored(books: Books, fact: Stepped | Stored) -> Iterator[str]:
    """A restore is begun only by a scheduler that is connected, where every member was said to be
    dead and none runs, or where none ever was; and its members, with their ends, are kept apart."""
    if isinstance(fact, Stepped) and (fact.step.save is None or not fact.before.store.loaded):
        return
    told, before, record = books.to(fact.process), books.durable, _record_of(fact)
    if isinstance(fact, Stepped):
        before = fact.before.record
        if _begins(before, record) and not (told.subscribed and told.leads):
            yield "a restore starts while the scheduler is not connected"
    if not _begins(before, record):
        return
    kept = {m.name for m in record.lost_members if all(task.ended for task in m.tasks)}
    for member in before.members if before is not None else ():
        if not {task.id for task in member.tasks} <= told.dead:
            yield f"a restore starts, but {member.name} was never reported dead"
        if any(task.executor_id in books.running for task in member.tasks):
            yield f"a restore starts while {member.name} is running"
        if member.name not in kept:
            yield f"a restore starts, but the record omits that {member.name} has exited"


@oracle(Invariant.RESTORE, Stored)
def restores_are_wanted(books: Books, fact: Stored) -> Iterator[str]:
    """Without a request, only the flags allow a restore: once for a new cluster, or for a lost
    cluster with the policy auto.  The latter never follows a recent or failed restore."""
    before, restore = books.durable, fact.record.restore
    if restore is None or not _begins(before, fact.record):
        return
    settings = books.settings.restore
    if restore.by_operator:
        deferred = before.deferred_restore if before is not None else None
        if fact.process not in books.restores.asked and not (deferred and deferred.by_operator):
            yield "a manual restore starts, but the operator did not request it"
        return
    if before is not None and before.restore is not None:
        yield f"an abandoned restore starts again: {before.restore.failure}"
    if before is None or not before.served:
        requested = (settings.source, *books.restores.later_flags)
        if restore.source not in requested or fact.record.restores:
            yield f"a new cluster is restored from {restore.source}, which was not requested"
        return
    if not settings.automatic:
        yield "a lost cluster is restored without a request"
    since = restore.began - before.restores[-1].at if before.restores else settings.not_again
    if since < settings.not_again - AS_SOON:
        yield f"a lost cluster is restored automatically {since:.0f} s after the last restore"


@oracle(Invariant.RESTORE, Stored)
def only_what_was_read_back_is_restored(books: Books, fact: Stored) -> Iterator[str]:
    """The chosen backup is verified, and this scheduler has read all of it back intact."""
    point, restore = _chosen_now(books.durable, fact.record), fact.record.restore
    if point is None or restore is None:
        return
    made = books.restores.counting.get(point.name)
    if made is None:
        yield f"{point.name} is chosen for a restore, but is not a verified backup"
    elif point.moment is not None:
        built = books.log.built.get(point.sha256)
        if built is None or built.revision != point.revision:
            yield (
                f"{point.name} is chosen for a restore to {point.moment}, "
                "but no such snapshot was made"
            )
    elif (made.sha256, made.size) != (point.sha256, point.size) or not _has(books, made, point):
        yield f"{point.name} is chosen for a restore, but its saved details are wrong"
    if point.sha256 not in books.restores.checked.get(fact.process, ()):
        yield f"{point.name} is chosen for a restore, but was not read back"
    if restore.source.name not in ("", point.name):
        yield f"{point.name} is chosen for a restore, but {restore.source.name} was requested"


def _has(books: Books, made: Manifest, point: RestorePoint) -> bool:
    """Whether the point has the manifest's revision, or the one that the snapshot really has."""
    built = books.log.built.get(point.sha256)
    return point.revision in (made.revision, built.revision if built is not None else None)


@oracle(Invariant.RESTORE, Stored)
def older_ones_are_allowed(books: Books, fact: Stored) -> Iterator[str]:
    """Where the newest is wanted it is the newest that counts, of the lost framework; an older one
    only when that is allowed, or where the newer one is a survivor's that has no more."""
    point, restore, record = (
        _chosen_now(books.durable, fact.record),
        fact.record.restore,
        fact.record,
    )
    if point is None or restore is None or restore.source != Source():
        return
    ours = origin_of(record.framework_id) if record.served else ""
    if ours not in ("", origin_in(point.name)):
        yield f"{point.name} is chosen for a restore, but is another framework's backup"
    newer = [
        one.name
        for name, one in books.restores.counting.items()
        if name > point.name and ours in ("", origin_in(name)) and name not in restore.refused
        if not one.survivor or one.revision > point.revision
    ]
    if newer:
        yield f"{point.name} is chosen for a restore, but {max(newer)} is newer"
    if restore.refused and not restore.older:
        yield f"{point.name} is chosen for a restore instead of {max(restore.refused)}"


@oracle(Invariant.RESTORE, Stored)
def the_living_are_set_back_when_asked(books: Books, fact: Stored) -> Iterator[str]:
    """A restore stops a running cluster only after a request to this scheduler.  The backup must
    have been read back, and a verified undo backup must have all earlier acknowledged writes."""
    before, reseed = books.durable, fact.record.reseed
    if reseed is None or reseed.point is None or before is None:
        return
    if not reseed.cluster_was_serving and _lost_quorum(before):
        return
    if before.reseed is not None and before.reseed.point == reseed.point:
        return
    if fact.process not in books.restores.asked_over_living:
        yield f"the cluster is rolled back to {reseed.point.name} without a request"
        return
    if reseed.point.sha256 not in books.restores.checked.get(fact.process, ()):
        yield f"the cluster is rolled back to {reseed.point.name}, which was not read back"
    saved, newest = (
        books.restores.counting.get(reseed.before),
        books.restores.asked_over_living[fact.process],
    )
    if saved is None or saved.cluster_id != before.cluster_id:
        yield f"the cluster is rolled back without a valid undo backup ({reseed.before or 'none'})"
    elif saved.revision < newest:
        yield (
            f"the cluster is rolled back from revision {newest}, "
            f"but the undo backup {saved.name} has {saved.revision}"
        )


def _lost_quorum(record: Record) -> bool:
    """Whether a reseed is in progress that began after a loss of quorum.  It may use a backup."""
    return record.reseed is not None and not record.reseed.cluster_was_serving


# How it goes


@oracle(Invariant.RESTORE, Released)
def nothing_begins_empty(books: Books, fact: Released) -> Iterator[str]:
    """Where a backup is to be restored, or was given up, one member is launched, which waits for
    it, once that is on record; and no other."""
    record = books.record_of(fact.process)
    if not isinstance(fact.command, Launch) or record is None:
        return
    if all(MemberSpec.from_json(task.data).data_from for task in fact.command.tasks):
        return  # they go on from their own data
    named = ", ".join(task.id for task in fact.command.tasks)
    restore = record.restore
    if restore is None:
        if not record.served and books.settings.restore.source is not None:
            yield f"{named} is launched empty, but the cluster must start from a backup"
    elif restore.stage is not RestoreStage.FETCHING or len(fact.command.tasks) != 1:
        yield f"{named} is launched, but the saved restore stage is {restore.stage.value}"


@oracle(Invariant.RESTORE, Stored)
def attempts_to_restore_are_new(books: Books, fact: Stored) -> Iterator[str]:
    """Every attempt has a generation above all before, and one member, which is its own."""
    restore, record = under_way(fact.record), fact.record
    if restore is None or restore.stage not in (RestoreStage.FETCHING, RestoreStage.SEEDING):
        return
    names = [member.name for member in record.members]
    if len(names) != 1:
        yield f"a restore is {restore.stage.value} with {len(names)} members"
        return
    if restore.generation <= record.generation:
        yield f"an attempt uses generation {restore.generation}, but {record.generation} is current"
    known = books.restores.attempts.get(restore.generation)
    if known is not None and known.member != names[0]:
        yield f"{known.member} and {names[0]} both belong to generation {restore.generation}"
    earlier = books.restores.attempts.keys() - books.forgotten_generations
    if known is None and any(generation >= restore.generation for generation in earlier):
        yield f"generation {restore.generation} is not higher than all earlier ones"


@oracle(Invariant.RESTORE, DataRestored)
def restores_are_on_record(books: Books, fact: DataRestored) -> Iterator[str]:
    """What is restored is, to the byte, the backup on record, which counts; under a token of its
    own, and with revisions raised as recorded."""
    attempt = books.restores.attempts.get(fact.generation)
    if attempt is None:
        seed = books.seeds.get(fact.generation)
        if seed is None:
            yield (
                f"a snapshot is restored in generation {fact.generation}, "
                "which is not in the record"
            )
        elif seed.point is not None and seed.point.sha256 != fact.sha256:
            yield f"the restored snapshot is not {seed.point.name}"
        return
    restore = attempt.restore
    if restore.point is None or fact.sha256 != restore.point.sha256:
        yield "the restored snapshot is not the one in the record"
    built, counting = books.log.built.get(fact.sha256), books.restores.counting
    moved = built is not None and built.backup in counting
    if not moved and not any(fact.sha256 == one.sha256 for one in counting.values()):
        yield "the restored snapshot is not a verified backup"
    if fact.bump != restore.bump:
        yield f"revisions are raised by {fact.bump}, but the record says {restore.bump}"
    if books.generation_of_token.get(fact.token, fact.generation) != fact.generation:
        yield f"{fact.token} was the token of another cluster"


@oracle(Invariant.RESTORE, EtcdStarted)
def restored_clusters_are_new(books: Books, fact: EtcdStarted) -> Iterator[str]:
    """The restored member starts on restored data: another cluster id, itself alone; it is the one
    on record, and no member of the lost cluster runs."""
    attempt, record = books.restores.attempts.get(fact.generation), books.durable
    if attempt is None or record is None or not books.is_attempt(fact.generation):
        return
    if attempt.member != fact.member:
        yield f"{fact.member} starts as the restored member instead of {attempt.member}"
    if fact.generation not in books.restores.restored:
        yield f"{fact.member} starts as the restored member, but no snapshot was restored"
    if fact.cluster_id in ("", record.cluster_id) or fact.voters != 1:
        yield (
            f"the restored member {fact.member} starts on data of cluster "
            f"{fact.cluster_id or 'none'}"
        )
    lost = {member.name for member in record.lost_members}
    for one in books.running.values():
        if one.member in lost:
            yield f"the restored member {fact.member} starts while {one.member} is running"


@oracle(Invariant.RESTORE, Committed)
def the_restored_serve_alone(books: Books, fact: Committed) -> Iterator[str]:
    """Once a restored member has started, no cluster that was in force before it commits."""
    generation = books.generation_of_token.get(fact.token, 0)
    if generation not in books.restores.in_force:
        return  # an attempt that nobody was told of
    newest = max(books.restores.restored.keys() & books.restores.attempts.keys(), default=0)
    if newest > generation:
        yield f"{fact.token} still commits after generation {newest} was restored from a backup"


# What comes of it


@oracle(Invariant.RESTORE, Stored)
def restores_are_told(books: Books, fact: Stored) -> Iterator[str]:
    """The write that makes the restored cluster the one in force says from what it was made, at
    which revision, what was seen before, and where the lost members' data lies."""
    before, after = books.durable, fact.record
    restore = under_way(before)
    if before is None or restore is None or before.generation == after.generation:
        return
    told = after.restores[-1] if after.restores else None
    point, made = restore.point, books.restores.restored.get(after.generation)
    if told is None or point is None or told.generation != after.generation:
        yield f"generation {after.generation} is current, but the restore is not reported"
        return
    if (told.source, told.revision, told.bump) != (point.name, point.revision, restore.bump):
        yield f"the restore is wrongly reported as {told.source} at revision {told.revision}"
    if made is None or told.revision > made.revision:
        yield f"the restored revision is wrongly reported as {told.revision}"
    if told.highest_revision < before.highest_revision:
        yield (
            f"the highest revision is reported as {told.highest_revision}, "
            f"but was {before.highest_revision}"
        )
    released = {member.name for member in before.lost_members if member.data_gone}
    for member in books.restores.lost:
        if member.data_gone or member.name in released:
            continue
        if member.tasks and not any(place.startswith(member.name + " ") for place in told.past):
            yield f"the location of the data of {member.name} is not reported"
    if after.restore is not None or after.lost_members:
        yield "the restore has finished, but the record shows it in progress"


@oracle(Invariant.RESTORE, Stored)
def setting_back_is_told(books: Books, fact: Stored) -> Iterator[str]:
    """The save that completes a restore over a running cluster names its source and undo backup."""
    before, after = books.durable, fact.record
    if before is None or before.reseed is None or before.generation == after.generation:
        return
    reseed, told = before.reseed, after.restores[-1] if after.restores else None
    if reseed.point is None or not reseed.cluster_was_serving:
        return
    if told is None or told.generation != after.generation:
        yield f"generation {after.generation} is current, but the rollback is not reported"
    elif (told.source, told.before) != (reseed.point.name, reseed.before):
        yield f"the restore is wrongly reported as {told.source} with the undo backup {told.before}"


@oracle(Invariant.RESTORE, Stored)
def failed_restores_change_nothing(books: Books, fact: Stored) -> Iterator[str]:
    """A restore that was given up leaves the record as it was, with all members and where their
    data lies, and says what was wrong.  The same write may start a member on that data."""
    before, after = books.durable, fact.record
    if after.restore is None or after.restore.stage is not RestoreStage.FAILED:
        return
    if under_way(before) is None:
        return
    known = {member.name: member for member in after.members}
    for member in books.restores.lost:
        there = known.get(member.name)
        if there is None or not _as_it_was(there, member):
            yield f"a restore was abandoned, but {member.name} has changed in the record"
    if not after.restore.failure:
        yield "a restore was abandoned without a reason"


def _as_it_was(member: Member, lost: Member) -> bool:
    had = {task.id for task in lost.tasks}
    restarted = any(task.id not in had for task in member.tasks)
    return member.sandbox == lost.sandbox and (restarted or member.tasks == lost.tasks)


@oracle(Invariant.RESTORE, Settled)
def the_restored_have_it_all(books: Books, fact: Settled) -> Iterator[str]:
    """At rest, the serving cluster holds every key of the backup that it was made from."""
    generation = books.first_generation(books.durable.generation) if books.durable else 0
    while generation and not books.restores.from_a_backup(generation):
        grown = books.restores.grown.get(generation)
        generation = books.first_generation(grown.base) if grown is not None else 0
    made = books.restores.restored.get(generation)
    if made is None or fact.keys is None or fact.lost_majority:
        return
    if missing := made.keys - fact.keys:
        yield f"{len(missing)} keys of the backup are missing, such as {min(missing)}"


def _record_of(fact: Stepped | Stored) -> Record:
    return fact.record if isinstance(fact, Stored) else fact.step.model.record


def _begins(before: Record | None, after: Record) -> bool:
    """Whether the write begins a restore."""
    return under_way(before) is None and under_way(after) is not None


def _chosen_now(before: Record | None, after: Record) -> RestorePoint | None:
    """What the write says is to be restored, if it is the one that says so."""
    restore = under_way(after)
    known: Restore | None = under_way(before)
    if restore is None or (known is not None and known.point == restore.point):
        return None
    return restore.point
