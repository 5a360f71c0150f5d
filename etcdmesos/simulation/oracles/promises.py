"""The five promises of etcd-mesos, judged from outside.

They read what clients were told, what disks and backups hold, and what an operator can see.  They
never read the scheduler's model, its phase or its wording.

After more than one disaster (`faults/disasters.py`), a loss must still be shown and others must
stay unharmed.  A run that breaks one of the other three promises is then only counted.
"""

import enum
from collections.abc import Iterator

from etcdmesos.backups.manifest import origin_in, origin_of
from etcdmesos.simulation import facts as f
from etcdmesos.simulation.advice_facts import LatestRequested
from etcdmesos.simulation.invariants import Invariant
from etcdmesos.simulation.oracles.books import Ledger, oracle
from etcdmesos.simulation.oracles.data import describe_writes
from etcdmesos.simulation.oracles.data_ledger import ClusterStart, Consent

SEVERAL_DISASTERS = "more than one disaster"


class Loss(enum.StrEnum):
    """Why clients lack an acknowledged write.  If several reasons apply, the first one counts."""

    AVOIDABLE = "a reachable copy was not used"
    DOWN = "no cluster serves, but a copy is left"
    POLICY = "a policy gave up an unreachable copy"
    COMMAND = "an operator's command gave it up"
    DESTROYED = "faults destroyed every copy"


@oracle(Invariant.NEWEST_COPY, f.ClusterAnnounced, f.WriteAcknowledged, f.DataAtRest)
def acknowledged_writes_are_kept(
    ledger: Ledger, fact: f.ClusterAnnounced | f.WriteAcknowledged | f.DataAtRest
) -> Iterator[str]:
    """Check promise 1: a write is missing only if faults destroyed every copy of it, or if the
    operator gave its copies up by a policy or a command.

    A cluster is checked when clients first use it, and at the end.
    """
    data = ledger.data
    is_checked = isinstance(fact, f.WriteAcknowledged) and fact.cluster in data.clusters_with_writes
    if is_checked or data.several_disasters:
        return
    if isinstance(fact, f.DataAtRest):
        losses = missing_writes(ledger, fact)
    elif (start := data.clusters.get(fact.cluster)) is not None:
        earlier = (w for w in ledger.acknowledged.values() if w.at <= start.fact.census.now)
        lacking = (w for w in earlier if w.key not in start.fact.keys)
        losses = {w.key: _why_started_without(ledger, start, w) for w in lacking}
    else:
        return
    if avoidable := {key: why for key, (loss, why) in losses.items() if loss is Loss.AVOIDABLE}:
        yield f"clients lack {describe_writes(ledger, list(avoidable))}: {min(avoidable.values())}"


@oracle(Invariant.LOSSES_SHOWN, f.DataAtRest)
def losses_are_shown(ledger: Ledger, fact: f.DataAtRest) -> Iterator[str]:
    """Check promise 2: the status warns of every write that the serving cluster lacks, unless the
    operator has acknowledged the warning, or has asked for the restore or the empty start."""
    data = ledger.data
    if fact.keys is None:
        return  # `a_write_succeeds` checks that the status shows an outage
    if data.status_warns or data.has_consent("uninstall"):
        return
    hidden = [
        key
        for key, write in ledger.acknowledged.items()
        if key not in fact.keys and key not in data.shown_keys
        if not data.was_lost_on_request(write, fact.cluster)
    ]
    if hidden:
        yield f"clients lack {describe_writes(ledger, hidden)}, and the status does not say so"


@oracle(Invariant.ONE_CLUSTER, f.WriteAcknowledged, f.WriteTried)
def one_cluster_serves(ledger: Ledger, fact: f.WriteAcknowledged | f.WriteTried) -> Iterator[str]:
    """Check promise 3: a replaced cluster accepts writes only if the operator took that risk by a
    policy or a command, and never at the end."""
    data = ledger.data
    if data.several_disasters:
        return
    if isinstance(fact, f.WriteTried):
        if len(fact.accepted_by) > 1:
            yield f"clusters {' and '.join(sorted(fact.accepted_by))} accept writes at the end"
        return
    successor = data.successor_of(fact.cluster)
    if successor is None or fact.key in successor.fact.keys:
        return  # the write was committed before any replacement
    if _risk_taken(ledger, successor) is Loss.AVOIDABLE:
        yield f"cluster {fact.cluster} accepts {fact.key} beside {successor.fact.cluster}"


@oracle(Invariant.LIVENESS, f.WriteTried)
def a_write_succeeds(ledger: Ledger, fact: f.WriteTried) -> Iterator[str]:
    """Check promise 4: at the end, a client can write, unless `why_not_recovered` has a reason.

    If it cannot, the status must say so.
    """
    if fact.succeeded:
        return
    if fact.reported_writable:
        yield "no write succeeds, although the status says that the cluster accepts writes"
    elif not why_not_recovered(ledger, fact):
        yield "no write succeeds, although a usable copy of the data is left"


@oracle(Invariant.OTHERS, f.MountDiskUsed, f.BackupRemoved, f.ProxyServed, f.MesosAborted)
def others_are_unharmed(
    ledger: Ledger, fact: f.MountDiskUsed | f.BackupRemoved | f.ProxyServed | f.MesosAborted
) -> Iterator[str]:
    """Check promise 5: another framework's disks, backups and cluster are left alone, and the
    Mesos that all share keeps running."""
    own_origin = origin_of(ledger.saved_record.installation_id if ledger.saved_record else "")
    match fact:
        case f.MountDiskUsed(has_neighbours_data=True, emptied=True):
            yield f"the neighbour's data on {fact.disk} is destroyed"
        case f.BackupRemoved(abandoned=False) if origin_in(fact.name) != own_origin:
            yield f"{fact.name} is deleted, but is another framework's backup"
        case f.ProxyServed() if fact.cluster not in ledger.data.clusters:
            yield f"the proxy serves cluster {fact.cluster}, which belongs to another framework"
        case f.MesosAborted():
            yield f"Mesos aborts on {fact.daemon}: {fact.reason}"


def why_not_recovered(ledger: Ledger, fact: f.WriteTried) -> str:
    """Return why a run may end without a working cluster, or "" if it must not."""
    if not fact.copy_is_usable:
        return "no usable copy exists"
    if fact.moved_out:
        return "the cluster has left Mesos"
    if not fact.has_operator:
        return "no operator follows the advice"
    return SEVERAL_DISASTERS if ledger.data.several_disasters else ""


# Why a write is missing

Explained = tuple[Loss, str]
"""A reason, and the details for a violation's message."""


def missing_writes(ledger: Ledger, end: f.DataAtRest) -> dict[str, Explained]:
    """Explain each acknowledged write that clients cannot read at the end of a run, by key."""
    missing = (w for w in ledger.acknowledged.values() if w.key not in (end.keys or ()))
    return {write.key: _why_missing(ledger, end, write) for write in missing}


def _why_missing(ledger: Ledger, end: f.DataAtRest, write: f.WriteAcknowledged) -> Explained:
    data = ledger.data
    copies = [copy for copy in end.census.copies if write.key in copy.keys]
    if data.has_consent("uninstall"):
        return Loss.COMMAND, ""
    if end.keys is None:
        if data.was_lost_in_recovery(write):
            return _why_started_without(ledger, data.announced[-1], write)
        if any(not (copy.destroyed or copy.released) for copy in copies):
            return Loss.DOWN, ""
        return _worst({copy: _after_wait(ledger, copy, 0.0) for copy in copies})
    start = data.clusters.get(end.cluster)
    if start is None or write.cluster == end.cluster or write.key in start.fact.keys:
        return Loss.AVOIDABLE, f"cluster {end.cluster} had it, and has lost it"
    if data.position(write.cluster) < start.position:
        return _why_started_without(ledger, start, write)
    # A newer cluster acknowledged the write, and clients are back at an older one.
    if any(data.went_to_abandoned_reseed(consent, write) for consent in data.consents):
        return Loss.COMMAND, ""
    return _worst({copy: _after_wait(ledger, copy, copy.max_unreachable_for) for copy in copies})


def _why_started_without(
    ledger: Ledger, latest: ClusterStart, write: f.WriteAcknowledged
) -> Explained:
    """Explain a loss by the copies that existed when the cluster that lost `write` was started."""
    start = ledger.data.first_without(write, latest)
    began = start.fact
    if write.at > began.census.now:
        return _risk_taken(ledger, start), f"cluster {write.cluster} took it after its replacement"

    def reason(copy: f.Copy) -> Loss:
        if any(_covers(ledger, consent, began, copy, write) for consent in start.consents):
            return Loss.COMMAND
        if began.from_backup and ledger.settings.restore.automatic and not copy.reachable:
            return _after_wait(ledger, copy, ledger.settings.reseed_timeout)  # it need not wait
        return _after_wait(ledger, copy, copy.unreachable_for)

    return _worst({copy: reason(copy) for copy in began.census.copies if write.key in copy.keys})


def _worst(reasons: dict[f.Copy, Loss]) -> Explained:
    """Return the first reason that applies to any copy.  Without a copy, faults destroyed all."""
    if not reasons:
        return Loss.DESTROYED, ""
    copy = min(reasons, key=lambda copy: list(Loss).index(reasons[copy]))
    state = "was reachable" if copy.reachable else f"was away for {copy.unreachable_for:.0f} s"
    return reasons[copy], f"{copy.name} had it, and {'was deleted' if copy.destroyed else state}"


def _after_wait(ledger: Ledger, copy: f.Copy, seconds: float) -> Loss:
    """Return the reason for not using a copy that was unreachable for `seconds`."""
    if copy.released:
        return Loss.COMMAND
    may_give_up = seconds >= ledger.settings.reseed_timeout and not copy.destroyed
    return Loss.POLICY if may_give_up else Loss.AVOIDABLE


def _risk_taken(ledger: Ledger, start: ClusterStart) -> Loss:
    """Return how the operator accepted that the cluster before `start` may go on serving."""
    settings = ledger.settings
    if start.consents or ledger.data.declared_dead:
        return Loss.COMMAND
    by_policy = settings.reseed_policy.value == "timeout" and start.fact.seeded
    return Loss.POLICY if by_policy else Loss.AVOIDABLE


def _covers(
    ledger: Ledger,
    consent: Consent,
    began: f.ClusterBegan,
    copy: f.Copy,
    write: f.WriteAcknowledged,
) -> bool:
    """Return whether a command, `consent`, gives up `write`, although `copy` has it."""
    command, chosen_member = consent.fact.request, consent.fact.member
    if not ledger.data.started_before(write.cluster, consent):
        return False
    if command == "restore -over-living":
        # A rollback first backs up the running cluster, unless a fault prevents that.
        return write.key in began.census.undo or write.key in began.census.uncopyable
    if isinstance(consent.fact, LatestRequested) and write.key in consent.fact.reachable_keys:
        return False
    if command != "reseed":
        # A restore excuses only a cluster made from a backup.  The others give up everything.
        return command != "restore" or began.from_backup
    if chosen_member:
        # A reseed from a named member gives up the data of all others.
        return copy.member != chosen_member
    # A plain reseed gives up only what it cannot reach or use, and an unfinished reseed's writes.
    is_unusable = copy.unreachable_for > 0 or write.key in copy.unproven
    return is_unusable or ledger.data.went_to_abandoned_reseed(consent, write)
