"""This module compares the hashes of the members' data, and marks corrupt members.

A member is corrupt when it has differed from a majority of the voters in two comparisons in a row.
The mark is saved and never removed: a compaction may delete the wrong value, but the member still
has the disk that changed it.  If no majority agrees, no member is marked.
"""

from collections.abc import Iterable

from attrs import evolve

from etcdmesos.cluster.corruption.schedule import LEADER_SPARED, interval_stretch
from etcdmesos.cluster.corruption.suspect_log import distrust_log_read_from
from etcdmesos.cluster.queries.quorum import quorum, voters
from etcdmesos.cluster.queries.stalls import bytes_in_use
from etcdmesos.cluster.state.commands import Command
from etcdmesos.cluster.state.corruption import ComparisonRun, ComparisonView, HashingCost, Omission
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.etcd.hashes import Comparison, compare
from etcdmesos.statemachine.asking import exponential_backoff

RETRY_SECONDS = 5.0
"""Seconds until a difference is checked again, or a failed comparison is repeated.  The delay
doubles while comparisons decide nothing."""
REPORT_AFTER_REPEATS = 8
"""This many comparisons in a row without a result are reported.  They take about ten minutes."""
REPORT_AFTER_OMISSIONS = 3
"""A voter is reported once it is left out of this many comparisons in a row."""
LONG_OMISSION_SECONDS = 600.0
"""Those comparisons must also span this long, or their regular intervals if that is shorter.
Otherwise one short outage could be reported, because backups cause extra comparisons."""


def judge_hashes(context: Context, run: ComparisonRun) -> Context:
    """Compare the members' data hashes, and mark as corrupt those that differ twice in a row."""
    model = context.model
    if not model.may_change_record or run.cluster_id != model.record.cluster_id:
        return finish_without_result(context, "the cluster has changed")
    if run.stalls:
        cost = HashingCost(stalls=run.stalls, bytes_in_use=bytes_in_use(model))
        context = context.update(comparison=evolve(model.comparison, cost=cost))
    voter_names = {member.name for member in voters(model.record)}
    result = compare(
        {name: value for name, value in run.hashes.items() if name in voter_names},
        quorum(len(voter_names)),
        {name: value for name, value in run.positions.items() if name in voter_names},
    )
    if not result.is_conclusive:
        failures = "; ".join(f"{name}: {text}" for name, text in sorted(run.failures.items()))
        return finish_without_result(
            context, failures or "the history was compacted in the meantime"
        )
    return _apply_comparison(context, run, result, voter_names)


def _apply_comparison(
    context: Context, run: ComparisonRun, result: Comparison, voter_names: set[str]
) -> Context:
    """Store the `result` of comparing the members' hashes.  Compare again to confirm a difference.

    A member that differs from the majority twice in a row is marked corrupt.
    """
    model = context.model
    started_at = model.comparison.started_at
    previous = model.comparison
    if previous.cluster_id != run.cluster_id:  # results from before a reseed no longer count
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
        cluster_id=run.cluster_id,
        last_result_started_at=started_at,
        last_agreed=last_agreed,
        confirmed_corrupt=differed_twice,
        omitted=_count_omissions(model, run, result),  # the voters that could not be compared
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


def _count_omissions(model: Model, run: ComparisonRun, result: Comparison) -> dict[str, Omission]:
    """Return the voters whose data hash could not be compared, with how often in a row and why."""
    view = model.comparison
    omitted = {}
    judged = result.agreeing.union(*result.conflicts)
    for member in voters(model.record):
        name = member.name
        if member.corrupt or name in judged:
            continue
        reason = run.failures.get(name, "it was not serving")
        if name in run.hashes:
            reason = "its hash covers other revisions"
        previous = view.omitted.get(name, Omission(since=view.started_at))
        count = 0 if reason == LEADER_SPARED else previous.count + 1
        omitted[name] = evolve(previous, count=count, reason=reason)
    return omitted


def handle_comparison_failure(context: Context, _command: Command) -> Context:
    """Finish a comparison whose command failed, and schedule a retry."""
    return finish_without_result(context, getattr(context.event, "reason", ""))


def finish_without_result(context: Context, failure: str) -> Context:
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
    stretch = interval_stretch(context.model)
    interval = stretch * context.model.settings.compare_interval
    # `view.due_at` is set only if another comparison was requested during this one.
    due_at = min(view.due_at, context.now + interval)
    if repeat:
        awaits_confirmation = view.last_result.differing and not view.failure
        backoff = exponential_backoff(stretch * RETRY_SECONDS, interval, repeats)
        due_at = min(due_at, context.now + (RETRY_SECONDS if awaits_confirmation else backoff))
    finished = evolve(
        view, run=None, last_attempt_at=view.started_at, inconclusive_count=repeats, due_at=due_at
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
