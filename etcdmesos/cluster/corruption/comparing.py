"""This planner compares the hashes of the members' data, and marks corrupt members.

A member is corrupt when it has differed from a majority of the voters in two comparisons in a row.
The mark is saved and never removed: a compaction may delete the wrong value, but the member still
has the disk that changed it.  If no majority agrees, no member is marked.
"""

from __future__ import annotations

from collections.abc import Iterable

from attrs import evolve

from etcdmesos.cluster.corruption.suspect_log import distrust_log_read_from
from etcdmesos.cluster.queries.busy_members import copy_seconds, is_being_defragmented
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.quorum import quorum, voters
from etcdmesos.cluster.queries.revisions import revision_of
from etcdmesos.cluster.state.commands import Command, HashData, HashMembers
from etcdmesos.cluster.state.corruption import ComparisonView, Omission
from etcdmesos.cluster.state.events import MembersHashed
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.etcd.hashes import Comparison, DataHash, compare
from etcdmesos.protocol.orders import COPY_BYTES_PER_SECOND
from etcdmesos.statemachine.asking import exponential_backoff
from etcdmesos.statemachine.context import event_of

RETRY_SECONDS = 5.0
"""Seconds until a difference is checked again, or a failed comparison is repeated.  The delay
doubles while comparisons decide nothing."""
HASH_TIMEOUT_SECONDS = 20.0
"""A member has this long to return its hash, plus extra time for a large database."""
STALL_SECONDS = 5.0
"""A member may apply no writes for this long during a comparison, plus the time for hashing."""
HASHED_BYTES_PER_SECOND = 512 * 1024 * 1024
REPORT_AFTER_REPEATS = 8
"""This many comparisons in a row without a result are reported.  They take about ten minutes."""
REPORT_AFTER_OMISSIONS = 3
"""A voter is reported once it is left out of this many comparisons in a row."""
LONG_OMISSION_SECONDS = 600.0
"""Those comparisons must also span this long, or their regular intervals if that is shorter.
Otherwise one short outage could be reported, because backups cause extra comparisons."""


def plan_comparison(context: Context) -> Context:
    """Ask the serving voters for hashes of their data, if a check for corruption is due."""
    model, view = context.model, context.model.comparison
    if not model.settings.compare_interval or model.under_way(HashMembers):
        return context
    if context.now < view.due_at:
        return context.wake_by(view.due_at)
    members = comparable_voters(model, context.now)
    if not members:
        return context
    # The member that is furthest behind goes first, so that all others have its revision.
    members.sort(key=lambda member: revision_of(model, member))
    # `copy_seconds` grows with the database, so convert it from the copy rate to the hash rate.
    hashing_seconds = copy_seconds(model) * COPY_BYTES_PER_SECOND / HASHED_BYTES_PER_SECOND
    command = HashMembers(
        cluster_id=model.record.cluster_id,
        members=tuple(HashData(member=member.name, **member.connection_args) for member in members),
        seconds=HASH_TIMEOUT_SECONDS + copy_seconds(model),
        stall=STALL_SECONDS + hashing_seconds,
    )
    started = evolve(
        view, started_at=context.now, due_at=context.now + model.settings.compare_interval
    )
    return context.update(comparison=started).ask(command)


def comparable_voters(model: Model, now: float) -> list[Member]:
    """Return the serving voters whose data can be hashed: those not corrupt or defragmenting.

    The list is empty while the cluster does not serve, and during a reseed or restore.
    """
    state = assess(model, now)
    record = model.record
    if not (state.serving and record.cluster_id) or model.phase in ("reseeding", "restoring"):
        return []
    serving = (member for member in voters(record) if member.name in state.agreeing)
    return [
        member for member in serving if not (member.corrupt or is_being_defragmented(model, member))
    ]


def handle_members_hashed(context: Context) -> Context:
    """Compare the members' data hashes, and mark as corrupt those that differ twice in a row."""
    event, model = event_of(context, MembersHashed), context.model
    if not model.may_change_record or event.cluster_id != model.record.cluster_id:
        return _finish_without_result(context, "the cluster has changed")
    voter_names = {member.name for member in voters(model.record)}
    result = compare(
        {name: value for name, value in event.hashes.items() if name in voter_names},
        quorum(len(voter_names)),
        {name: value for name, value in event.positions.items() if name in voter_names},
    )
    if not result.is_conclusive:
        failures = "; ".join(f"{name}: {failure}" for name, failure in event.failures.items())
        return _finish_without_result(
            context, failures or "the history was compacted in the meantime"
        )
    return _apply_comparison(context, event, result, voter_names)


def _apply_comparison(
    context: Context, event: MembersHashed, result: Comparison, voter_names: set[str]
) -> Context:
    """Store the `result` of comparing the members' hashes.  Compare again to confirm a difference.

    A member that differs from the majority twice in a row is marked corrupt.
    """
    model = context.model
    started_at = model.comparison.started_at
    previous = model.comparison
    if previous.cluster_id != event.cluster_id:  # results from before a reseed no longer count
        previous = evolve(previous, last_result=Comparison(), last_agreed={})
    context = _distrust_departed_suspects(context, previous, voter_names)
    last_agreed = {name: at for name, at in previous.last_agreed.items() if name in voter_names}
    last_agreed |= {name: (result.hashes[name].revision, started_at) for name in result.agreeing}
    differed_twice = result.differing & previous.last_result.differing
    differed_once = result.differing - differed_twice
    no_majority_twice = (
        result.differs_without_majority and previous.last_result.differs_without_majority
    )
    must_repeat = result.differs_without_majority or bool(differed_once)
    view = evolve(
        previous,
        last_result=result,
        cluster_id=event.cluster_id,
        last_result_started_at=started_at,
        last_agreed=last_agreed,
        confirmed_corrupt=differed_twice,
        omitted=_count_omissions(model, event, result),  # the voters that could not be compared
        no_majority=no_majority_twice,
        failure="",
    )
    return mark_corrupt(_finish_comparison(context, view, repeat=must_repeat), differed_twice)


def _distrust_departed_suspects(
    context: Context, view: ComparisonView, voter_names: set[str]
) -> Context:
    """Distrust the change log that was read from members whose hash differed, and that then left.

    They may have been corrupt, and no second comparison can confirm it or rule it out.
    """
    unconfirmed_suspects = view.last_result.suspect_members - view.confirmed_corrupt
    for name in sorted(unconfirmed_suspects - voter_names):
        context = distrust_log_read_from(context, name)
    return context


def _count_omissions(model: Model, event: MembersHashed, result: Comparison) -> dict[str, Omission]:
    """Return the voters whose data hash could not be compared, with how often in a row and why."""
    view = model.comparison
    omitted = {}
    judged = result.agreeing.union(*result.conflicts)
    for member in voters(model.record):
        name = member.name
        if member.corrupt or name in judged:
            continue
        reason = event.failures.get(name, "it was not serving")
        if name in event.hashes:
            reason = "its hash covers other revisions"
        previous = view.omitted.get(name, Omission(since=view.started_at))
        omitted[name] = evolve(previous, count=previous.count + 1, reason=reason)
    return omitted


def handle_comparison_failure(context: Context, _command: Command) -> Context:
    """Finish a comparison whose command failed, and schedule a retry."""
    return _finish_without_result(context, getattr(context.event, "reason", ""))


def _finish_without_result(context: Context, failure: str) -> Context:
    """End a comparison of the members' hashes that has failed, and schedule a retry."""
    return _finish_comparison(
        context, evolve(context.model.comparison, failure=failure), repeat=True
    )


def _finish_comparison(context: Context, view: ComparisonView, *, repeat: bool) -> Context:
    """Store the outcome of comparing the members' hashes.  With `repeat`, compare again early.

    A difference that awaits confirmation is checked after the shortest delay.  Other retries back
    off.
    """
    repeats = view.inconclusive_count + 1 if repeat else 0
    due_at = view.due_at
    if repeat:
        awaits_confirmation = view.last_result.differing and not view.failure
        attempt = 1 if awaits_confirmation else repeats
        max_delay = context.model.settings.compare_interval
        delay = exponential_backoff(RETRY_SECONDS, max_delay, attempt)
        due_at = min(due_at, context.now + delay)
    finished = evolve(
        view, last_attempt_at=view.started_at, inconclusive_count=repeats, due_at=due_at
    )
    return context.update(comparison=finished)


def mark_corrupt(context: Context, names: Iterable[str]) -> Context:
    """Mark these members as corrupt, and the change log that was read from them as suspect."""
    for name in sorted(names):
        if (member := context.model.record.member(name)) is not None:
            context = distrust_log_read_from(
                context.update_member(evolve(member, corrupt=True)), name
            )
    return context


def may_be_corrupt(model: Model, member: Member) -> bool:
    """Return whether `member` is corrupt, or differed from the majority in the last comparison."""
    return member.corrupt or member.name in model.comparison.last_result.differing


def request_comparison(context: Context, since: float) -> Context:
    """Make sure that a comparison of the members' hashes starts at time `since` or later."""
    view = context.model.comparison
    if view.started_at >= since or view.due_at <= context.now:
        # One has already started, or is about to.
        return context
    return plan_comparison(context.update(comparison=evolve(view, due_at=context.now)))


def wait_for_comparison(context: Context, since: float) -> tuple[Context, bool]:
    """Request a comparison of the members' hashes, and return whether to wait for it.

    Only a comparison that began at `since` or later counts.  The caller need not wait if it is
    impossible, has failed, or takes too long.
    """
    model = context.model
    deadline = since + 2 * (HASH_TIMEOUT_SECONDS + copy_seconds(model))
    possible = model.settings.compare_interval and comparable_voters(model, context.now)
    if not possible or model.comparison.last_attempt_at >= since or context.now >= deadline:
        return context, False
    return request_comparison(context, since).wake_by(deadline), True


def members_disagree(model: Model) -> bool:
    """Return whether two current members had different data in the last comparison.

    No member may be added then.  It could receive a wrong value with the leader's snapshot, and the
    two would outvote an intact member.
    """
    return any(
        all(model.record.member(name) is not None for name in pair)
        for pair in model.comparison.last_result.conflicts
    )


def compare_before_adding(context: Context) -> tuple[Context, bool]:
    """Compare the members' hashes unless done recently; return whether a new member must wait.

    A new member copies the leader's data, so corruption must be found first.  A recent comparison
    counts even if it failed.
    """
    model = context.model
    member_count = len(comparable_voters(model, context.now))
    if not model.settings.compare_interval or member_count < 2:
        return context, False
    max_duration = (member_count + 1) * (HASH_TIMEOUT_SECONDS + copy_seconds(model))
    # A comparison is recent if it began in this phase, and no longer ago than one can take.
    recent_since = max(model.phase_since, context.now - max_duration)
    must_wait = model.comparison.last_attempt_at < recent_since
    if must_wait:
        context = request_comparison(context, recent_since)
    return context, must_wait


def agreed_hash_since(model: Model, member: Member, since: float) -> DataHash | None:
    """Return the hash on which `member` agreed with a majority in the last comparison.

    Return None if it did not agree, or if that comparison began before `since`.
    """
    view = model.comparison
    agrees = view.last_result_started_at >= since and member.name in view.last_result.agreeing
    return view.last_result.majority_hash if agrees else None


def why_not_compared(model: Model) -> str:
    """Return why some voters' hashes have not been compared for a while, or "" if all have."""
    view = model.comparison
    if view.failure and view.inconclusive_count >= REPORT_AFTER_REPEATS:
        return view.failure
    # Backups cause extra comparisons, so one short outage could reach the count.  The omissions
    # must therefore also span as long as that many scheduled comparisons would, up to a limit.
    scheduled_span = (REPORT_AFTER_OMISSIONS - 1) * model.settings.compare_interval
    min_seconds = min(LONG_OMISSION_SECONDS, scheduled_span)
    return "; ".join(
        f"{name} is repeatedly left out: {omission.reason}"
        for name, omission in view.omitted.items()
        if omission.count >= REPORT_AFTER_OMISSIONS
        and view.last_result_started_at >= omission.since + min_seconds
        and model.record.member(name)
    )
