"""This module decides when the members' hashes are compared, and whether the leader takes part.

Hashing stalls a member.  So routine comparisons become rarer as that takes longer, and leave out
the leader if it takes long.  Other planners can request a comparison, and wait a limited time.
"""

from attrs import evolve

from etcdmesos.cluster.queries.alarms import CORRUPT
from etcdmesos.cluster.queries.busy_members import copy_seconds, is_being_defragmented
from etcdmesos.cluster.queries.health import assess, health_unknown
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.queries.stalls import BRIEF_STALL_SECONDS, LONG_STALL_SECONDS, hash_stall
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.phases import SEEDING_PHASES
from etcdmesos.cluster.state.record import Member
from etcdmesos.etcd.hashes import DataHash

HASH_TIMEOUT_SECONDS = 20.0
"""A member has this long to return its hash, plus extra time for a large database."""
STALL_SECONDS_PER_INTERVAL = 0.5
"""Routine comparisons may stall a member for this long in each -compare-interval, on average."""
MAX_STRETCH = 12
"""The interval grows at most this many times, because one long stall may have had another cause."""
MAX_INTERVALS_WITHOUT_LEADER = 144
"""The leader is left out for at most this many times -compare-interval: a day, by default."""
LEADER_SPARED = "it is the leader, and hashing would stall it for too long"


def interval_stretch(model: Model) -> float:
    """Return the factor by which the measured cost of hashing lengthens the intervals."""
    stretch = model.comparison.cost.longest_stall / STALL_SECONDS_PER_INTERVAL
    return min(max(1.0, stretch), MAX_STRETCH)


def hash_timeout(model: Model) -> float:
    """Return the seconds that one member has to return its hash."""
    return HASH_TIMEOUT_SECONDS + copy_seconds(model)


def comparable_voters(model: Model, now: float) -> list[Member]:
    """Return the serving voters whose data can be hashed: those not corrupt or defragmenting.

    The list is empty while the cluster does not serve, and during a reseed or restore.
    """
    state = assess(model, now)
    record = model.record
    if not (state.serving and record.cluster_id) or model.phase in SEEDING_PHASES:
        return []
    serving = (member for member in voters(record) if member.name in state.agreeing)
    return [
        member for member in serving if not (member.corrupt or is_being_defragmented(model, member))
    ]


def can_compare(model: Model, now: float) -> bool:
    """Return whether a comparison can start.  Without the leader, it needs a majority."""
    members = comparable_voters(model, now) if model.settings.compare_interval else []
    if any(is_spared(model, member, now) for member in members):
        return has_quorum(len(members) - 1, len(voters(model.record)))
    return bool(members)


def stall_for_clients(model: Model, member: Member, now: float) -> float:
    """Return for how long hashing `member` is expected to keep its clients waiting.

    That does not count while etcd's CORRUPT alarm rejects their requests anyway.
    """
    rejects_clients = any(alarm.kind == CORRUPT for alarm in assess(model, now).alarms)
    return 0.0 if rejects_clients else hash_stall(model, member)


def is_spared(model: Model, member: Member, now: float) -> bool:
    """Return whether `member` is left out because it leads, and hashing it would take long."""
    if member.id != assess(model, now).leader:
        return False
    if stall_for_clients(model, member, now) < LONG_STALL_SECONDS:
        return False
    can_hand_over = model.phase != "paused" and len(voters(model.record)) > 1
    return not (can_hand_over and _is_worth_a_transfer(model, member, now))


def _is_worth_a_transfer(model: Model, leader: Member, now: float) -> bool:
    """Return whether the leader's hash is needed, although its leadership must move first."""
    view, backup = model.comparison, model.backups.run
    others_differ = view.run is not None and len(set(view.run.hashes.values())) > 1
    suspected = others_differ or bool(view.last_result.conflicts) or view.repair_state is not None
    change_waits = view.change_waits_since is not None and (
        view.last_attempt_at < view.change_waits_since
    )
    is_copied = change_waits or (backup is not None and backup.member == leader.name)
    omission = view.omitted.get(leader.name)
    max_age = MAX_INTERVALS_WITHOUT_LEADER * model.settings.compare_interval
    return suspected or is_copied or (omission is not None and now - omission.since >= max_age)


def request_comparison(context: Context, since: float) -> Context:
    """Make sure that a comparison of the members' hashes starts at time `since` or later."""
    view = context.model.comparison
    if view.started_at >= since or view.due_at <= context.now:
        # One has already started, or is about to.
        return context
    return context.update(comparison=evolve(view, due_at=context.now))


def wait_for_comparison(context: Context, since: float) -> tuple[Context, bool]:
    """Request a comparison of the members' hashes, and return whether to wait for it.

    Only a comparison that began at `since` or later counts.  The caller need not wait if it is
    impossible, has failed, or takes too long.
    """
    model, now = context.model, context.now
    deadline = since + max_duration(model)
    # The members disagree for a moment after the comparison has moved the leadership.
    settles = model.comparison.run is not None and health_unknown(model, assess(model, now), now)
    possible = settles or can_compare(model, now)
    if not possible or model.comparison.last_attempt_at >= since or now >= deadline:
        return context, False
    return request_comparison(context, since).wake_by(deadline), True


def max_duration(model: Model) -> float:
    """Return the seconds in which a comparison ends even if every voter times out."""
    return (len(voters(model.record)) + 1) * hash_timeout(model)


def compare_before_change(context: Context) -> tuple[Context, bool]:
    """Compare the members' hashes unless done recently; return whether a change must wait.

    It waits for one comparison, whatever happens meanwhile, and even if that comparison fails.
    """
    model, now = context.model, context.now
    if not model.settings.compare_interval or len(comparable_voters(model, now)) < 2:
        return context, False
    since = model.comparison.change_waits_since
    was_abandoned = since is not None and now >= since + 2 * max_duration(model)
    if since is None or was_abandoned:
        since = model.comparison.started_at if _is_recent_and_complete(model, now) else now
    context, must_wait = wait_for_comparison(_set_change_wait(context, since), since)
    return _set_change_wait(context, since if must_wait else None), must_wait


def _is_recent_and_complete(model: Model, now: float) -> bool:
    """Return whether the last comparison began lately, and spared no leader.

    If comparing is cheap, it must also have begun in this phase.
    """
    view = model.comparison
    spared = any(omission.reason == LEADER_SPARED for omission in view.omitted.values())
    is_cheap = all(hash_stall(model, m) < BRIEF_STALL_SECONDS for m in voters(model.record))
    if is_cheap and view.started_at < model.phase_since:
        return False
    is_recent = view.started_at >= now - max_duration(model)
    return is_recent and (view.run is not None or not spared)


def _set_change_wait(context: Context, since: float | None) -> Context:
    return context.update(comparison=evolve(context.model.comparison, change_waits_since=since))


def agreed_hash_since(model: Model, member: Member, since: float) -> DataHash | None:
    """Return the hash on which `member` agreed with a majority in the last comparison.

    Return None if it did not agree, or if that comparison began before `since`.  A costly one may
    be older, by as much as its cost has lengthened the interval.
    """
    view = model.comparison
    since -= (interval_stretch(model) - 1) * model.settings.compare_interval
    is_current = view.cluster_id == model.record.cluster_id and view.last_result_started_at >= since
    agrees = is_current and member.name in view.last_result.agreeing
    return view.last_result.majority_hash if agrees else None
