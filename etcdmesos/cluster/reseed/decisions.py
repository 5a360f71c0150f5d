"""Decisions about a reseed: the events of `statecharts/reseed.yaml`, and what each changes."""

from __future__ import annotations

from collections.abc import Iterable

from attrs import evolve, frozen

from etcdmesos.backups.source import Source
from etcdmesos.cluster.backups.survivor import send_survivor
from etcdmesos.cluster.decisions import Decision, Machine
from etcdmesos.cluster.queries.addresses import readdressed_names
from etcdmesos.cluster.queries.busy_members import copy_seconds, is_loading
from etcdmesos.cluster.queries.recovery_attempt import held_names, report_of
from etcdmesos.cluster.queries.revisions import bump_beyond, highest_revision
from etcdmesos.cluster.queries.seed_candidates import Candidate, candidates
from etcdmesos.cluster.reseed.cutover import flip
from etcdmesos.cluster.reseed.quorum_watch import quorum_is_back, stop_watching
from etcdmesos.cluster.safety import change_log
from etcdmesos.cluster.state.model import Context, Model, ProgressView, without
from etcdmesos.cluster.state.reseed import Chosen, Reseed, ReseedStage
from etcdmesos.cluster.state.restore import (
    NO_DETAILS,
    RestoreDetails,
    RestorePoint,
    Rollback,
)
from etcdmesos.statemachine.context import event_of


@frozen(kw_only=True)
class Begun(Decision):
    """Quorum is lost, and a new cluster may be started."""

    why: str
    unproven: bool
    """Whether a seed may start although members out of reach could still serve."""
    by_operator: bool
    member: str = ""
    """The member that the operator wants as the seed; "" for the best one."""
    point: RestorePoint | None = None
    """The backup that the cluster, which is alive, is to be set back to."""
    before: str = ""
    """The backup of it that was taken first."""
    details: RestoreDetails = NO_DETAILS


@frozen(kw_only=True)
class Ordered(Decision):
    """The operator wants the attempt to go on, although members out of reach could still serve."""

    why: str
    member: str


@frozen(kw_only=True)
class Measured(Decision):
    """Every member that answers has given a snapshot, or failed to in time."""


@frozen(kw_only=True)
class HoldUnconfirmed(Decision):
    """These executors have not confirmed in time that etcd is stopped."""

    members: tuple[str, ...]


@frozen(kw_only=True)
class CopyNeeded(Decision):
    """The best candidate gave no snapshot while it ran."""

    member: str
    proven: bool


@frozen(kw_only=True)
class Copied(Decision):
    """There is a snapshot of the copy."""


@frozen(kw_only=True)
class UndoSaved(Decision):
    """This backup undoes the rollback."""

    backup: str
    warning: str = ""
    """Which acknowledged writes it may lack; "" if it has all of them."""


@frozen(kw_only=True)
class ExtensionNeeded(Decision):
    """The change log has revisions that the best candidate's snapshot lacks."""

    member: str


@frozen(kw_only=True)
class Extended(Decision):
    """The candidate has extended its snapshot, or no longer works on that."""


@frozen(kw_only=True)
class BackupDropped(Decision):
    """The snapshot that was made from a backup and the change log does not reach the candidate."""

    why: str = ""
    """Why no other one is made; "" if one is."""


@frozen(kw_only=True)
class CandidateFailed(Decision):
    """A member, a backup, or a part of the change log cannot be used for the seed."""

    member: str
    why: str


@frozen(kw_only=True)
class BackupPreferred(Decision):
    """A sound backup is newer than every survivor."""

    point: RestorePoint


@frozen(kw_only=True)
class SeedChosen(Decision):
    """The best candidate has a snapshot, and may become the cluster."""

    candidate: Candidate
    proven: bool
    """No second cluster can serve."""


@frozen(kw_only=True)
class SeedFailed(Decision):
    """The seed did not become a cluster."""

    why: str


@frozen(kw_only=True)
class SeedVerified(Decision):
    """The seed is the only member and the leader of a new cluster, and commits writes."""


@frozen(kw_only=True)
class Ended(Decision):
    """Members start on their own data again."""

    why: str


@frozen(kw_only=True)
class QuorumReturned(Ended):
    """The old quorum is back."""


@frozen(kw_only=True)
class MajorityIntact(Ended):
    """The held members may form a quorum once they are restarted."""


@frozen(kw_only=True)
class GivenUp(Ended):
    """No member can become the seed."""


@frozen(kw_only=True)
class ReleaseUnconfirmed(Decision):
    """These executors have not confirmed in time that etcd may run again."""

    members: tuple[str, ...]


@frozen(kw_only=True)
class Released(Decision):
    """No member is held any more."""


@frozen(kw_only=True)
class NobodyLeft(Decision):
    """Every member has ended: there is no survivor, and restarting them on their data is better."""


@frozen(kw_only=True)
class ClusterRestored(Decision):
    """Every member has ended, and the cluster is made from a backup instead."""


# Makes the new cluster the cluster, in a single write of the record.
#
# From then on clients are sent to it, the tasks of all other members are killed, and missing
# members are added as usual.  Sends nothing itself.


# What each decision about a reseed changes: the actions of `statecharts/reseed.yaml`.
#
# They only change the model and its record, and send nothing.  `decisions.decide` records the
# stage.


def record_attempt(context: Context) -> Context:
    """Put a new attempt on record, before any order is sent."""
    begun, model = event_of(context, Begun), context.model
    generation = model.record.next_generation
    reseed = Reseed(
        generation=generation,
        stage=ReseedStage.MEASURING,
        began=model.unix_time(context.now),
        why=begun.why,
        by_operator=begun.by_operator,
        unproven=begun.unproven,
        member=begun.member,
        point=begun.point,
        before=begun.before,
        undo_pending=bool(begun.before),
        details=begun.details,
    )
    highest = highest_revision(model)
    # An etcd that has never answered since its start has had its restart.
    context = _restarted(context, (m.name for m in model.record.members if is_loading(model, m)))
    return context.update(unread_backup=None).update_record(
        reseed=reseed, attempted_generation=generation, highest_revision=highest
    )


def record_order(context: Context) -> Context:
    """Note that the operator asked for the attempt under way."""
    ordered = event_of(context, Ordered)
    if ordered.member and not _reseed(context).living:
        # The operator wants that member's own data.
        context = context.update_reseed(point=None, survivor_revision=0)
    return context.update_reseed(
        why=ordered.why, by_operator=True, unproven=True, member=ordered.member
    )


def end_the_unconfirmed(context: Context) -> Context:
    """Rule out members that may still vote; `stages.py` shuts their executors down."""
    reseed, names = _reseed(context), event_of(context, HoldUnconfirmed).members
    return context.update_reseed(
        failures={
            **reseed.failures,
            **dict.fromkeys(names, "did not confirm that etcd is stopped"),
        },
        disobedient=(*reseed.disobedient, *names),
    )


def rule_out(context: Context) -> Context:
    """Rule out a member as the seed."""
    failed = event_of(context, CandidateFailed)
    failures = {**_reseed(context).failures, failed.member: failed.why}
    return context.update_reseed(failures=failures, seed="")


def choose_candidate(context: Context) -> Context:
    """Note whose data is to be copied."""
    needed = event_of(context, CopyNeeded)
    return context.update_reseed(seed=needed.member, proven=needed.proven)


def record_undo(context: Context) -> Context:
    """Save the name of the backup that undoes the rollback, and what it may lack."""
    saved = event_of(context, UndoSaved)
    details = _reseed(context).details
    caveat = "; ".join(filter(None, [details.caveat, saved.warning]))
    return context.update_reseed(
        before=saved.backup, undo_pending=False, seed="", details=evolve(details, caveat=caveat)
    )


def choose_backup(context: Context) -> Context:
    """Have the seed restore the backup instead of its own data."""
    point, best = event_of(context, BackupPreferred).point, candidates(context.model)[0]
    own = best.own_revision if point.moment is not None else 0
    return context.update_reseed(point=point, survivor_revision=own)


def drop_backup(context: Context) -> Context:
    """Forget the backup, so that all copies are compared again."""
    why, failures = event_of(context, BackupDropped).why, _reseed(context).failures
    failures = {**failures, change_log.NOT_RESTORED: why} if why else failures
    return context.update_reseed(point=None, survivor_revision=0, seed="", failures=failures)


def choose_to_extend(context: Context) -> Context:
    """Note whose snapshot is to be extended."""
    return context.update_reseed(seed=event_of(context, ExtensionNeeded).member)


def choose_again(context: Context) -> Context:
    """Forget the choice, so that the best candidate is chosen again."""
    return context.update_reseed(seed="")


def choose_seed(context: Context) -> Context:
    """Record the seed and its snapshot; that is also sent as a backup."""
    event = event_of(context, SeedChosen)
    context = _note_the_log(context, event.candidate)
    model, best, taken = context.model, event.candidate, event.candidate.snapshot
    assert taken is not None
    chosen = Chosen(
        sha256=taken.sha256,
        revision=taken.revision,
        commit_index=best.position.commit_index,
        last_index=best.position.last_index,
        last_term=best.position.last_term,
        tail=taken.tail if taken.committed < taken.revision else None,
        bump=bump_beyond(model, taken.revision, _reseed(context).generation),
    )
    report = report_of(model, best.member)
    # A backup must have only committed writes, as the change log may continue it.
    if _reseed(context).point is None and chosen.tail is None:
        context = send_survivor(context, best.member, taken, report.term if report else 0)
    context = context.update_reseed(seed=best.member.name, proven=event.proven, chosen=chosen)
    return _asking_for_progress_anew(context)


def _note_the_log(context: Context, best: Candidate) -> Context:
    """Save what the change log adds to the seed, and what it cannot add."""
    model, reseed = context.model, _reseed(context)
    assert best.snapshot is not None
    if reseed.living:
        return context
    if reseed.point is None:
        context = context.update_reseed(survivor_revision=_before_extension(model, best))
    highest = max(model.record.highest_revision, change_log.last_revision(model))
    fault = change_log.fault(model, best.member)
    return context.update_record(highest_revision=highest).update_reseed(log_fault=fault)


def _before_extension(model: Model, best: Candidate) -> int:
    """The revision from which the change log has added to its snapshot; 0 if it added nothing."""
    report = report_of(model, best.member)
    own, extended = (report.snapshot, report.extended) if report else (None, None)
    if own is None or extended is None or extended.revision == own.revision:
        return 0
    return own.revision if extended.revision > own.revision else own.committed


def take_over(context: Context) -> Context:
    """Make the seed the cluster."""
    reseed = _reseed(context)
    seed = context.model.record.member(reseed.seed)
    assert seed is not None
    return flip(context, reseed, seed)


def put_seed_back(context: Context) -> Context:
    """Undo a failed seed; the next try has a new generation."""
    reseed, why = _reseed(context), event_of(context, SeedFailed).why
    failure = {reseed.seed: why}
    if reseed.member and reseed.survivor_revision:
        # No other member will be tried, and its own snapshot may work.
        failure = {
            change_log.NOT_EXTENDED: f"produced a seed member that failed: {reseed.seed} {why}"
        }
    if reseed.restarted and reseed.seed in readdressed_names(context.model):
        # This task would run the old cluster's etcd at the new address.  The next one only holds
        # the data.
        context = context.update_reseed(disobedient=(*reseed.disobedient, reseed.seed))
    context = _in_a_new_generation(context).update_reseed(
        failures={**reseed.failures, **failure},
        failed_seeds=(*reseed.failed_seeds, reseed.seed),
        seed="",
        chosen=None,
        restarted=False,
    )
    return _asking_for_progress_anew(context)


def release(context: Context) -> Context:
    """Let all members start etcd on their own data again.

    The order has a new generation, so that executors ignore older ones that arrive late.
    """
    why, point = event_of(context, Ended).why, _reseed(context).point
    if point is not None and _reseed(context).living:
        order = Rollback(source=Source(name=point.name), since=context.now, failure=why)
        context = context.update(rollback=order)
    if stopped := held_names(context.model):
        # What they said before, and committed, is no sign that they serve again.
        context = _asking_for_progress_anew(context)
        context = context.update(views=without(context.model.views, *stopped))
    context = _in_a_new_generation(stop_watching(context))
    return context.update_reseed(
        disobedient=(), seed="", chosen=None, why=why, details=NO_DETAILS, undo_pending=False
    )


def note_restart(context: Context) -> Context:
    """Note which members are restarted, so that the next attempt does not repeat that."""
    return _restarted(context, held_names(context.model))


def _restarted(context: Context, names: Iterable[str]) -> Context:
    seconds = dict.fromkeys(names, copy_seconds(context.model))
    return context.update(restarted_intact={**seconds, **context.model.restarted_intact})


def count_failure(context: Context) -> Context:
    """Count the failure, so that the next attempt waits longer."""
    why = event_of(context, GivenUp).why
    failures = context.model.record.reseed_failures + 1
    return context.update_record(
        reseed_failures=failures, reseed_setback=f"an attempt in which {why}"
    )


def leave_alone(context: Context) -> Context:
    """Stop waiting for these members' release."""
    names = event_of(context, ReleaseUnconfirmed).members
    return context.update_reseed(disobedient=(*_reseed(context).disobedient, *names))


def start_anew(context: Context) -> Context:
    """Treat members that were stopped as if they had just started, so that none is replaced at
    once."""
    views = {
        name: evolve(view, failing_since=None, probe_at=context.now)
        for name, view in context.model.views.items()
    }
    return context.update(views=views, apart_since={})


def _reseed(context: Context) -> Reseed:
    reseed = context.model.record.reseed
    assert reseed is not None
    return reseed


def _in_a_new_generation(context: Context) -> Context:
    generation = context.model.record.next_generation
    context = context.update_record(attempted_generation=generation)
    return context.update_reseed(generation=generation)


def _asking_for_progress_anew(context: Context) -> Context:
    """Forget which writes were committed: those of stopped members don't show that etcd serves."""
    return context.update(progress=ProgressView())


def is_rollback(context: Context) -> bool:
    """The cluster is alive, and is to be set back to a backup."""
    return event_of(context, Begun).point is not None


RESEED: Machine[Context] = Machine(
    "reseed",
    conditions={"is_rollback": is_rollback},
    actions={
        action.__name__: action
        for action in (
            record_attempt,
            record_order,
            end_the_unconfirmed,
            rule_out,
            choose_candidate,
            record_undo,
            choose_backup,
            drop_backup,
            choose_to_extend,
            choose_again,
            choose_seed,
            take_over,
            put_seed_back,
            release,
            quorum_is_back,
            note_restart,
            count_failure,
            leave_alone,
            start_anew,
        )
    },
)
