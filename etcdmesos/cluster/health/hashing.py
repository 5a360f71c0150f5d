"""This planner collects the hashes for a comparison of the members' data, one member at a time.

Hashing stalls a member, so it is planned work.  Unless the stall is brief, it waits for all other
planned work, and the member's clients move first.  The member's probes do not count meanwhile.
`corruption/schedule.py` decides when to compare, and `corruption/comparing.py` judges the hashes.
"""

import math

from attrs import evolve

from etcdmesos.cluster.corruption.comparing import finish_without_result, judge_hashes
from etcdmesos.cluster.corruption.schedule import (
    LEADER_SPARED,
    can_compare,
    comparable_voters,
    hash_timeout,
    is_spared,
    stall_for_clients,
)
from etcdmesos.cluster.health.availability import is_absent_as_planned, leader_transfer_settling
from etcdmesos.cluster.membership.client_drain import another_is_drained
from etcdmesos.cluster.membership.planned_work import wait_for_handover
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.queries.revisions import revision_of
from etcdmesos.cluster.queries.stalls import BRIEF_STALL_SECONDS, bytes_in_use
from etcdmesos.cluster.state.commands import HashData, HashMembers
from etcdmesos.cluster.state.corruption import ComparisonRun
from etcdmesos.cluster.state.events import MembersHashed
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.etcd.errors import is_compacted
from etcdmesos.statemachine.context import NEXT_STEP_DELAY, event_of

MAX_RESTARTS = 2
"""A compaction between two members' hashes makes them incomparable, so hashing starts again."""
MAX_READ_SECONDS = 5.0
"""A member is skipped unless it reads its database in this time, plus its size at the next rate."""
READ_BYTES_PER_SECOND = 512 * 1024 * 1024


def plan_comparison(context: Context) -> Context:
    """Start a comparison of the members' hashes if one is due, or hash its next member.

    This action comes last, so that it sees what the other planners have requested or begun.
    """
    model, view = context.model, context.model.comparison
    if model.under_way(HashMembers):
        return context
    if view.run is not None:
        return _continue_run(context, view.run)
    if not model.settings.compare_interval:
        return context
    if context.now < view.due_at:
        return context.wake_by(view.due_at)
    if not can_compare(model, context.now):
        return context
    # The follower that is furthest behind goes first, so that the others have its revision.
    leader = assess(model, context.now).leader
    members = comparable_voters(model, context.now)
    members.sort(key=lambda member: (member.id == leader, revision_of(model, member)))
    names = tuple(member.name for member in members)
    run = ComparisonRun(cluster_id=model.record.cluster_id, remaining=names)
    started = evolve(view, started_at=context.now, due_at=math.inf)
    return _continue_run(context.update(comparison=started), run)


def _continue_run(context: Context, run: ComparisonRun) -> Context:
    """Hash the next member or leave it out.  After the last one, judge the hashes."""
    context = _with_run(context, run)
    model, now = context.model, context.now
    if not run.remaining or run.cluster_id != model.record.cluster_id:
        return judge_hashes(context, run).wake_by(now + NEXT_STEP_DELAY)
    name = run.remaining[0]
    member = next((m for m in comparable_voters(model, now) if m.name == name), None)
    if member is None and leader_transfer_settling(model, now):
        return context
    if member is not None and not is_spared(model, member, now):
        return _prepare_and_hash(context, run, member)
    failures = {**run.failures, name: "it was not serving" if member is None else LEADER_SPARED}
    return _continue_run(context, evolve(run, remaining=run.remaining[1:], failures=failures))


def _prepare_and_hash(context: Context, run: ComparisonRun, member: Member) -> Context:
    """Ask `member` for its hash, after a handover unless the stall will be brief."""
    model, now = context.model, context.now
    seconds = stall_for_clients(model, member, now)
    needs_handover = seconds >= BRIEF_STALL_SECONDS
    if needs_handover:
        if _other_work_goes_first(model, member, now):
            return context
        context, must_wait = wait_for_handover(context, member, seconds)
        if must_wait:
            return context
    members = comparable_voters(model, now)
    command = HashMembers(
        cluster_id=run.cluster_id,
        members=tuple(HashData(member=m.name, **m.connection_args) for m in members),
        only=member.name,
        earlier=tuple(run.hashes.items()),
        seconds=hash_timeout(model),
        stall=MAX_READ_SECONDS + bytes_in_use(model) / READ_BYTES_PER_SECOND,
    )
    return _with_run(context, evolve(run, hashing=member.name, drained=needs_handover)).ask(command)


def _other_work_goes_first(model: Model, member: Member, now: float) -> bool:
    """Return whether a voter is out of service as planned, or is being prepared for that."""
    return another_is_drained(model, member, now) or any(
        is_absent_as_planned(model, voter, now) for voter in voters(model.record)
    )


def handle_members_hashed(context: Context) -> Context:
    """Keep one more member's hash, and judge the hashes if it was the last."""
    event, run = event_of(context, MembersHashed), context.model.comparison.run
    if run is None or not run.hashing:
        return context
    if not context.model.may_change_record or event.cluster_id != run.cluster_id:
        return finish_without_result(context, "the cluster has changed")
    if event.stalls.get(run.hashing, 0.0) >= BRIEF_STALL_SECONDS:
        context = _forgive_missed_probes(context, run.hashing)
    if run.drained:
        context = context.update(client_drain=None)
    run = _with_result(run, event)
    return _with_run(context, run) if run.remaining else judge_hashes(context, run)


def _with_result(run: ComparisonRun, event: MembersHashed) -> ComparisonRun:
    """Add the result of one member to `run`.  After a compaction, begin again with that member."""
    name = run.hashing
    run = evolve(run, hashing="", drained=False, stalls={**run.stalls, **event.stalls})
    ranges = {data_hash.revision_range for data_hash in event.hashes.values()}
    compacted = len(ranges) > 1 or is_compacted(event.failures.get(name, ""))
    if compacted and run.restarts < MAX_RESTARTS:
        remaining = (name, *run.hashes, *run.remaining[1:])
        return evolve(run, remaining=remaining, hashes={}, restarts=run.restarts + 1)
    return evolve(
        run,
        remaining=run.remaining[1:],
        hashes=event.hashes,
        positions=event.positions,
        failures={**run.failures, **event.failures},
    )


def _forgive_missed_probes(context: Context, name: str) -> Context:
    """Count the member's hash as an answer, in place of the probes that its stall has spoilt."""
    now = context.now
    return context.update_member_view(
        name, latest_at=now, next_probe_at=now, failing_since=None, stalled_since=None
    )


def _with_run(context: Context, run: ComparisonRun) -> Context:
    return context.update(comparison=evolve(context.model.comparison, run=run))
