"""Oracles on members whose data differs.  `damage_watch.py` says which members really have wrong
values, so the scheduler's marks excuse nothing."""

from collections.abc import Iterator

from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.state.commands import DisarmAlarm
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import ChangeKind
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.status.why import reasons, why
from etcdmesos.simulation.facts import (
    BackupCompleted,
    CommandSent,
    DamagedDataDestroyed,
    Settled,
    Stored,
)
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Ledger, oracle
from etcdmesos.simulation.oracles.knowledge import CORRUPT
from etcdmesos.simulation.oracles.writes import blocked_by_data_mismatch

MANUAL_DISARM_CODES = (Code.ALARM_UNCONFIRMED, Code.ALARM_NEEDS_OPERATOR)


@oracle(Invariant.CORRUPTION, Stored)
def only_the_damaged_are_marked(ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check that an intact member is not marked as corrupt.

    There are two excuses: a majority of the voters has had the same wrong values, or etcd's alarm
    names the member and no voter was damaged at the comparison.
    """
    damage = ledger.damage
    cluster = fact.record.cluster_id
    if cluster in damage.majority_damaged:
        return
    for member in fact.record.members:
        newly_marked = member.corrupt and member.id not in damage.marked_corrupt
        if not newly_marked or member.id in damage.ever_damaged:
            continue
        if member.id not in ledger.knowledge_of(fact.process).ids_in_corrupt_alarms():
            yield f"{member.name} is marked as corrupt, but its data is intact"
        elif others := _detectably_damaged_voters(ledger, fact.process, cluster):
            yield (
                f"{member.name} is marked because the alarm names it, but the damage is in {others}"
            )


@oracle(Invariant.CORRUPTION, CommandSent)
def alarms_outlast_the_damage(ledger: Ledger, fact: CommandSent) -> Iterator[str]:
    """Check that CORRUPT is not disarmed while a damaged member votes, unless a majority has had
    the same damage."""
    command = fact.command
    record = ledger.record_of(fact.process)
    if not isinstance(command, DisarmAlarm) or command.alarm.kind != CORRUPT or record is None:
        return
    voters = _detectably_damaged_voters(ledger, fact.process, record.cluster_id)
    if voters and record.cluster_id not in ledger.damage.majority_damaged:
        yield f"CORRUPT is disarmed while {voters} votes with a wrong value"


def _detectably_damaged_voters(ledger: Ledger, process: int, cluster: str) -> str:
    """Return the damaged voters that the scheduler could have found, separated by commas.

    Voters that were still intact when it compared them during the alarm are left out.
    """
    damage = ledger.damage
    damaged_at_comparison = damage.damaged_at_comparison.get(process, damage.ever_damaged)
    return ", ".join(sorted(damage.damaged_voters(cluster) & damaged_at_comparison))


@oracle(Invariant.CORRUPTION, Stored)
def disagreements_are_not_outvoted(ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check that no member is added while the last hash comparison shows that the voters' data
    differs.

    The new member might copy the wrong values, and give them a majority.
    """
    change = fact.record.change
    record = ledger.saved_record
    if change is None or change.kind is not ChangeKind.ADD or record is None:
        return
    hashes = ledger.damage.hashes.get(fact.process, {})
    values = {data_hash.value for name, data_hash in hashes.items() if record.member(name)}
    addition_begins = record.change is None
    hashes_differ = len(values) > 1
    if addition_begins and hashes_differ and ledger.damage.damaged_voters(record.cluster_id):
        yield f"{change.member} is being added while the voters' data differs"


@oracle(Invariant.CORRUPTION, Settled)
def damaged_members_leave(_ledger: Ledger, fact: Settled) -> Iterator[str]:
    """Check that, at the end of a run, no corrupt member votes beside an intact majority, and the
    CORRUPT alarm remains only if the status asks the operator to disarm it."""
    if fact.model is not None and (problem := corruption_problem(fact, fact.model)):
        yield f"{problem}; why() says: {why(fact.model, fact.now)}"


def corruption_problem(fact: Settled, model: Model) -> str:
    """Describe the corruption that remains at the end of a run, or return ""."""
    if model.record.has_moved_out and not any(member.corrupt for member in model.record.members):
        return ""  # the scheduler no longer manages the cluster
    if fact.damaged:
        return f"{', '.join(fact.damaged)} still votes with a wrong value"
    if blocked_by_data_mismatch(fact, model):
        return ""  # the alarm must stay while the voters differ
    if fact.corrupt_alarm and model.phase == "healthy" and not _asks_to_disarm(model, fact.now):
        return "CORRUPT is still raised"
    return ""


def _asks_to_disarm(model: Model, now: float) -> bool:
    """Return whether the scheduler's status leaves the CORRUPT alarm for the operator to clear."""
    alarms = (reason for reason in reasons(model, now) if reason.code is Code.ALARM_CORRUPT)
    remedies = (step for reason in alarms for step in reason.about["remedy"])
    return any(step.code in MANUAL_DISARM_CODES for step in remedies)


@oracle(Invariant.CORRUPTION, BackupCompleted)
def damage_is_not_backed_up(ledger: Ledger, fact: BackupCompleted) -> Iterator[str]:
    """Check that no backup with corrupt data is accepted if the scheduler could have known.

    It could if the member was marked as corrupt when the backup began, or if an intact majority was
    there to compare with.  A former member's snapshot (`leftover`) is exempt because it only
    preserves lost writes.  So is a member that the operator has asked to reseed from.
    """
    if (
        not fact.damaged_id
        or fact.manifest.leftover
        or fact.manifest.member in ledger.damage.requested_seeds
    ):
        return
    problem = f"{fact.manifest.name} is accepted with a wrong value from {fact.manifest.member}"
    if fact.damaged_id in ledger.damage.marked_before_upload:
        yield f"{problem}, which was marked as corrupt"
    # A `survivor` backup is taken after quorum is lost, when there is no majority to compare with.
    elif fact.comparable and not fact.manifest.survivor:
        yield f"{problem}, although an intact majority was available for comparison"


@oracle(Invariant.CORRUPTION, Stored)
def the_marked_are_no_seeds(ledger: Ledger, fact: Stored) -> Iterator[str]:
    """Check that a reseed uses the data of a member that was marked as corrupt only if an operator
    has named that member."""
    # With a restore point, the data comes from a backup and not from the member.
    reseed = fact.record.reseed
    damage = ledger.damage
    if reseed is None or reseed.stage is not ReseedStage.SEEDING or reseed.restore_point:
        return
    seed = fact.record.member(reseed.seed)
    if (
        seed is not None
        and seed.id in damage.marked_corrupt
        and seed.name not in damage.requested_seeds
    ):
        yield f"{seed.name} is chosen as the seed member, but was marked as corrupt"


@oracle(Invariant.CORRUPTION, DamagedDataDestroyed)
def damaged_data_is_kept(ledger: Ledger, fact: DamagedDataDestroyed) -> Iterator[str]:
    """Check that the data of a member that was removed as corrupt stays for a day, unless an
    operator releases it or uninstalls the cluster."""
    removed_at = ledger.damage.removed_at.get(fact.member)
    record = ledger.saved_record
    if removed_at is None or record is None or record.uninstalling:
        return
    if (kept_for := fact.now - removed_at) < ledger.settings.keep_for:
        name = ledger.damage.marked_corrupt[fact.member]
        yield f"the data of {name} is destroyed {kept_for:.0f} s after its removal as corrupt"
