"""Oracles on members whose data differs.  `damage_watch.py` says which members really have wrong
values, so the scheduler's marks excuse nothing."""

from __future__ import annotations

from collections.abc import Iterator

from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.state.commands import DisarmAlarm
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import ChangeKind
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.status.why import reasons, why
from etcdmesos.simulation.facts import BackupCounts, DamagedDataDestroyed, Released, Settled, Stored
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Books, oracle
from etcdmesos.simulation.oracles.told import CORRUPT

OPERATOR_DISARMS = (Code.ALARM_UNCONFIRMED, Code.ALARM_NEEDS_OPERATOR)


@oracle(Invariant.CORRUPTION, Stored)
def only_the_damaged_are_marked(books: Books, fact: Stored) -> Iterator[str]:
    """A member that never had a wrong value is marked only if a majority of the voters has had the
    same wrong values, or if etcd's alarm names it and no voter was damaged at the comparison."""
    damage, cluster = books.damage, fact.record.cluster_id
    if cluster in damage.spread:
        return
    for member in fact.record.members:
        if not member.corrupt or member.id in damage.marked or member.id in damage.ever:
            continue
        if member.id not in books.to(fact.process).corrupt_alarms():
            yield f"{member.name} is marked as corrupt, but its data is intact"
        elif others := _overlooked(books, fact.process, cluster):
            yield (
                f"{member.name} is marked because the alarm names it, but the damage is in {others}"
            )


@oracle(Invariant.CORRUPTION, Released)
def alarms_outlast_the_damage(books: Books, fact: Released) -> Iterator[str]:
    """CORRUPT is not disarmed while a damaged member votes, unless its damage has spread."""
    command, record = fact.command, books.record_of(fact.process)
    if not isinstance(command, DisarmAlarm) or command.alarm.kind != CORRUPT or record is None:
        return
    voters = _overlooked(books, fact.process, record.cluster_id)
    if voters and record.cluster_id not in books.damage.spread:
        yield f"CORRUPT is disarmed while {voters} votes with a wrong value"


def _overlooked(books: Books, process: int, cluster: str) -> str:
    """The damaged voters, except those that were sound when they were compared under the alarm."""
    damage = books.damage
    return ", ".join(
        sorted(damage.voters(cluster) & damage.at_comparison.get(process, damage.ever))
    )


@oracle(Invariant.CORRUPTION, Stored)
def disagreements_are_not_outvoted(books: Books, fact: Stored) -> Iterator[str]:
    """No addition begins while the voters had different data in the last comparison: the new member
    might get the wrong values, and make a majority for them."""
    change, record = fact.record.change, books.durable
    if change is None or change.kind is not ChangeKind.ADD or record is None:
        return
    hashes = books.damage.hashes.get(fact.process, {})
    values = {one.value for name, one in hashes.items() if record.member(name)}
    if record.change is None and len(values) > 1 and books.damage.voters(record.cluster_id):
        yield f"{change.member} is being added while the voters' data differs"


@oracle(Invariant.CORRUPTION, Settled)
def damaged_members_leave(_books: Books, fact: Settled) -> Iterator[str]:
    """At rest no damaged member votes beside a sound majority, and CORRUPT is raised only if the
    status asks the operator to disarm it."""
    if fact.model is not None and (problem := unrepaired(fact, fact.model)):
        yield f"{problem}; why() says: {why(fact.model, fact.now)}"


def unrepaired(fact: Settled, model: Model) -> str:
    """What is left of a corruption at the end of a run; "" when nothing is."""
    moved_out = model.record.is_moving_out and model.record.uninstalling
    if moved_out and not any(member.corrupt for member in model.record.members):
        return ""  # the scheduler no longer manages the cluster
    if fact.damaged:
        return f"{', '.join(fact.damaged)} still votes with a wrong value"
    if not fact.corrupt_alarm or model.phase != "healthy":
        return ""
    alarms = (one for one in reasons(model, fact.now) if one.code is Code.ALARM_CORRUPT)
    told = any(step.code in OPERATOR_DISARMS for one in alarms for step in one.about["remedy"])
    return "" if told else "CORRUPT is still raised"


@oracle(Invariant.CORRUPTION, BackupCounts)
def damage_is_not_backed_up(books: Books, fact: BackupCounts) -> Iterator[str]:
    """No backup with a wrong value counts if its member was marked when it began, or if a sound
    majority could have shown the difference.  A leftover's snapshot only holds lost writes, and an
    operator who names a seed accepts its data."""
    if not fact.damaged or fact.manifest.leftover or fact.manifest.member in books.damage.accepted:
        return
    said = f"{fact.manifest.name} is accepted with a wrong value from {fact.manifest.member}"
    if fact.damaged in books.damage.marked_before_upload:
        yield f"{said}, which was marked as corrupt"
    elif fact.comparable and not fact.manifest.survivor:
        yield f"{said}, although an intact majority was available for comparison"


@oracle(Invariant.CORRUPTION, Stored)
def the_marked_are_no_seeds(books: Books, fact: Stored) -> Iterator[str]:
    """The data of a member that was marked becomes a seed only if an operator has named it."""
    reseed, damage = fact.record.reseed, books.damage
    if reseed is None or reseed.stage is not ReseedStage.SEEDING or reseed.point is not None:
        return
    seed = fact.record.member(reseed.seed)
    if seed is not None and seed.id in damage.marked and seed.name not in damage.accepted:
        yield f"{seed.name} is chosen as the seed member, but was marked as corrupt"


@oracle(Invariant.CORRUPTION, DamagedDataDestroyed)
def damaged_data_is_kept(books: Books, fact: DamagedDataDestroyed) -> Iterator[str]:
    """The data of a member that was removed as corrupt stays for a day, unless an operator releases
    it or uninstalls the cluster."""
    removed_at, record = books.damage.removed_at.get(fact.member), books.durable
    if removed_at is None or record is None or record.uninstalling:
        return
    if (kept := fact.now - removed_at) < books.settings.keep_for:
        name = books.damage.marked[fact.member]
        yield f"the data of {name} is destroyed {kept:.0f} s after its removal as corrupt"
