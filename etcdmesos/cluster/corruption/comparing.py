"""When are the members' hashes compared, and when is a member corrupt?

A member is corrupt when it has differed from a majority of the voters in two comparisons in a row.
The mark is saved and never taken back: a compaction may delete the wrong value, but the disk that
changed it is still there.  If no majority agrees, no member is marked.
"""

from __future__ import annotations

from collections.abc import Iterable

from attrs import evolve

from etcdmesos.cluster.corruption.suspect_log import suspect_log_from
from etcdmesos.cluster.queries.busy_members import copy_seconds, defragmenting
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.quorum import quorum, voters
from etcdmesos.cluster.queries.revisions import revision_of
from etcdmesos.cluster.state.commands import Command, HashData, HashMembers
from etcdmesos.cluster.state.corruption import ComparisonView, Omission
from etcdmesos.cluster.state.events import MembersHashed
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.etcd.hashes import Comparison, DataHash, compare
from etcdmesos.protocol.orders import COPIED
from etcdmesos.statemachine.asking import doubling
from etcdmesos.statemachine.context import event_of

AGAIN = 5.0
"""Seconds until a difference is checked again, or a failed comparison is repeated.  The wait
doubles while nothing is decided."""
HASH_WITHIN = 20.0
"""Seconds that a member may take for its hash, plus the time for the size of its database."""
STALL, HASHED = 5.0, 512 * 1024 * 1024
"""A member may apply no writes for so many seconds, plus one for each so many bytes."""
REPEATS_REPORTED = 8
"""So many comparisons in a row without a result take about ten minutes."""
OMISSIONS_REPORTED, OMITTED_SECONDS = 3, 600.0
"""A voter is reported once it is left out of so many comparisons in a row, if they span so many
seconds or the regular intervals.  Backups cause several comparisons during one short outage."""


def plan_comparison(context: Context) -> Context:
    """Ask the voters that serve for their hashes, if a comparison is due."""
    model, view = context.model, context.model.comparison
    if not model.settings.compare_interval or model.under_way(HashMembers):
        return context
    if context.now < view.due_at:
        return context.wake_by(view.due_at)
    members = comparable(model, context.now)
    if not members:
        return context
    # The member that is furthest behind goes first, so that all others have its revision.
    members.sort(key=lambda member: revision_of(model, member))
    command = HashMembers(
        cluster_id=model.record.cluster_id,
        members=tuple(HashData(member=member.name, **member.reached) for member in members),
        seconds=HASH_WITHIN + copy_seconds(model),
        stall=STALL + copy_seconds(model) * COPIED / HASHED,
    )
    begun = evolve(view, asked_at=context.now, due_at=context.now + model.settings.compare_interval)
    return context.update(comparison=begun).ask(command)


def comparable(model: Model, now: float) -> list[Member]:
    """The voters to ask; none while the cluster does not serve or is being replaced."""
    state, record = assess(model, now), model.record
    if not (state.serving and record.cluster_id) or model.phase in ("reseeding", "restoring"):
        return []
    serving = (member for member in voters(record) if member.name in state.agreeing)
    return [member for member in serving if not (member.corrupt or defragmenting(model, member))]


def take_hashes(context: Context) -> Context:
    """Compare the hashes, and mark the members that differ for the second time."""
    event, model = event_of(context, MembersHashed), context.model
    if not model.in_charge or event.cluster_id != model.record.cluster_id:
        return _inconclusive(context, "the cluster has changed")
    names = {member.name for member in voters(model.record)}
    found = compare(
        {name: value for name, value in event.hashes.items() if name in names},
        quorum(len(names)),
        {name: value for name, value in event.positions.items() if name in names},
    )
    if not found.conclusive:
        failures = "; ".join(f"{name}: {why}" for name, why in event.failures.items())
        return _inconclusive(context, failures or "the history was compacted in the meantime")
    before = model.comparison
    if before.cluster_id != event.cluster_id:
        before = evolve(before, last=Comparison(), verified={})
    for name in sorted(before.last.disputed - before.confirmed - names):
        context = suspect_log_from(context, name)  # it has left before it got a verdict
    verified = {name: at for name, at in before.verified.items() if name in names}
    verified |= {name: (found.hashes[name].revision, before.asked_at) for name in found.agreeing}
    confirmed = found.differing & before.last.differing
    undecided = found.split or bool(found.differing - confirmed)
    view = evolve(
        before,
        last=found,
        cluster_id=event.cluster_id,
        last_asked_at=before.asked_at,
        verified=verified,
        confirmed=confirmed,
        omitted=_omitted(model, event, found),
        split=found.split and before.last.split,
        failure="",
    )
    return mark_corrupt(_ended(context, view, repeat=undecided), confirmed)


def _omitted(model: Model, event: MembersHashed, found: Comparison) -> dict[str, Omission]:
    view, omitted = model.comparison, {}
    judged = found.agreeing.union(*found.conflicts)
    for name in (m.name for m in voters(model.record) if not (m.corrupt or m.name in judged)):
        reason = event.failures.get(name, "it was not serving")
        if name in event.hashes:
            reason = "its hash covers other revisions"
        before = view.omitted.get(name, Omission(since=view.asked_at))
        omitted[name] = evolve(before, count=before.count + 1, reason=reason)
    return omitted


def take_comparison_outcome(context: Context, _command: Command) -> Context:
    """Note that the members could not be asked."""
    return _inconclusive(context, getattr(context.event, "reason", ""))


def _inconclusive(context: Context, why: str) -> Context:
    return _ended(context, evolve(context.model.comparison, failure=why), repeat=True)


def _ended(context: Context, view: ComparisonView, *, repeat: bool) -> Context:
    repeats, due_at = view.repeats + 1 if repeat else 0, view.due_at
    if repeat:
        suspects = view.last.differing and not view.failure
        pause = doubling(AGAIN, context.model.settings.compare_interval, 1 if suspects else repeats)
        due_at = min(due_at, context.now + pause)
    ended = evolve(view, tried_at=view.asked_at, repeats=repeats, due_at=due_at)
    return context.update(comparison=ended)


def mark_corrupt(context: Context, names: Iterable[str]) -> Context:
    """Save that these members are corrupt, and that the change log from them is suspect."""
    for name in sorted(names):
        if (member := context.model.record.member(name)) is not None:
            context = suspect_log_from(context.update_member(evolve(member, corrupt=True)), name)
    return context


def suspected(model: Model, member: Member) -> bool:
    """Whether `member` is corrupt, or differed from the majority in the last comparison."""
    return member.corrupt or member.name in model.comparison.last.differing


def request(context: Context, since: float) -> Context:
    """Have a comparison made at once, unless one has begun since then."""
    view = context.model.comparison
    if view.asked_at >= since or view.due_at <= context.now:
        return context
    return plan_comparison(context.update(comparison=evolve(view, due_at=context.now)))


def wait_for_comparison(context: Context, since: float) -> tuple[Context, bool]:
    """Whether to wait for a comparison that begins at `since` or later; if so, one is requested.
    One that fails, takes too long or is impossible is not waited for."""
    model = context.model
    until = since + 2 * (HASH_WITHIN + copy_seconds(model))
    possible = model.settings.compare_interval and comparable(model, context.now)
    if not possible or model.comparison.tried_at >= since or context.now >= until:
        return context, False
    return request(context, since).wake_by(until), True


def disagree(model: Model) -> bool:
    """Whether present members had different data in the last comparison.  Then none is added: it
    may get the leader's snapshot with a wrong value, and the two would outvote a sound member."""
    return any(all(map(model.record.member, pair)) for pair in model.comparison.last.conflicts)


def compare_before_adding(context: Context) -> tuple[Context, bool]:
    """Whether a new member has to wait, as no comparison is recent; if so, one is requested.  One
    that fails counts, too."""
    model, members = context.model, len(comparable(context.model, context.now))
    if not model.settings.compare_interval or members < 2:
        return context, False
    longest = (members + 1) * (HASH_WITHIN + copy_seconds(model))
    since = max(model.phase_since, context.now - longest)
    waits = model.comparison.tried_at < since
    return request(context, since) if waits else context, waits


def agreed_since(model: Model, member: Member, since: float) -> DataHash | None:
    """The hash that `member` and a majority reported in a comparison that began since then."""
    view = model.comparison
    agrees = view.last_asked_at >= since and member.name in view.last.agreeing
    return view.last.agreed if agrees else None


def not_compared(model: Model) -> str:
    """Why some or all voters have not been compared for a while; "" if all have been."""
    view = model.comparison
    if view.failure and view.repeats >= REPEATS_REPORTED:
        return view.failure
    seconds = min(OMITTED_SECONDS, (OMISSIONS_REPORTED - 1) * model.settings.compare_interval)
    return "; ".join(
        f"{name} is repeatedly left out: {omission.reason}"
        for name, omission in view.omitted.items()
        if omission.count >= OMISSIONS_REPORTED
        and view.last_asked_at >= omission.since + seconds
        and model.record.member(name)
    )
