"""These queries assess the cluster's health from the results of probes.

They keep three signals apart, because none implies another: the state of a member's task (from
Mesos), the member's own status (which needs no quorum), and a write that a quorum committed.
"""

from collections.abc import Iterable

from attrs import evolve, field, frozen

from etcdmesos.cluster.queries.expiry import expired_voters
from etcdmesos.cluster.queries.members import ETCD_STOPPED_STATES, last_report
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.queries.performance import Performance, compare_members
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.state.availability import State
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.observations import MemberView
from etcdmesos.cluster.state.record import Member, Record, Step
from etcdmesos.etcd.members import Alarm, MemberHealth

FRESH_INTERVALS = 3
"""A probe's result is valid for this many intervals."""
ELECTION_SECONDS = 10.0
"""An election takes at most this long, which is ten of etcd's election timeouts.

A member without a leader is probed more often during this time.
"""


@frozen(kw_only=True)
class Assessment:
    """An assessment describes the cluster's health.  It lists members in the record's order."""

    voters: int
    """The current configuration has this many voters."""
    leader: str
    """A quorum agrees on the leader with this etcd ID.  The ID is "" without such a leader."""
    agreeing: tuple[str, ...]
    """These voters apply writes, and agree on the leader and the term."""
    serving: bool
    """A quorum agrees on a leader and commits writes."""
    healthy: bool
    """All wanted members serve, none is corrupt, and two probes in a row showed the same leader and
    term."""
    alarms: tuple[Alarm, ...]
    """Serving voters recently reported these alarms.  The alarms are sorted."""
    performance: Performance = field(factory=Performance)


def serves(record: Record, health: MemberHealth) -> bool:
    """Return whether `health` comes from a serving voter of this cluster.

    Another cluster may have taken over the member's address, so the cluster IDs are compared.  Any
    ID is accepted until the record has one.
    """
    return health.is_serving_voter and record.cluster_id in ("", health.cluster_id)


@memoised
def assess(model: Model, now: float) -> Assessment:
    """Return the cluster's health at `now`, from the probes that are still valid."""
    record = model.record
    all_voters = voters(record)
    fresh = _valid_views(model, all_voters, now)
    performance = compare_members(fresh, len(all_voters), model.settings.stuck_after)
    answers = {
        name: view.latest
        for name, view in fresh.items()
        if view.latest is not None and serves(record, view.latest) and name not in performance.stuck
    }
    agreeing = _largest_agreeing_group(answers)
    quorum_agrees = bool(all_voters) and has_quorum(len(agreeing), len(all_voters))
    serving = quorum_agrees and progressing(model, now) and not _is_being_discarded(record)
    leader = answers[agreeing[0]].leader if serving and agreeing else ""
    data_is_intact = not (record.lost_revision or any(member.corrupt for member in all_voters))
    all_voters_ok = data_is_intact and len(agreeing) == len(all_voters) >= record.target_size
    return Assessment(
        voters=len(all_voters),
        leader=leader,
        agreeing=agreeing,
        serving=serving,
        healthy=serving
        and all_voters_ok
        and all(_leader_is_stable(fresh[name]) for name in agreeing),
        alarms=tuple(sorted({alarm for answer in answers.values() for alarm in answer.alarms})),
        performance=performance,
    )


def serves_every_write(model: Model, now: float) -> bool:
    """Return whether a quorum is seen with the cluster's data, so that other copies may go."""
    return assess(model, now).serving and not model.record.lost_revision


def _is_being_discarded(record: Record) -> bool:
    """Return whether a rollback or an abandoned bootstrap is stopping all members.

    They may still answer probes, but clients must not be sent to them.
    """
    if record.reseed is not None and record.reseed.is_rollback:
        return True
    return not record.served and any(member.step is Step.REMOVING for member in record.members)


def _valid_views(model: Model, members: Iterable[Member], now: float) -> dict[str, MemberView]:
    """Return the probe results of `members` that are still valid, by member name.

    A result is void once a reseed has stopped the member, or its certificate has expired.
    """
    expired = expired_voters(model, now)
    views = {}
    for member in members:
        view = fresh_view(model, member, now)
        if view is None or _stopped_for_reseed(model, member) or member in expired:
            continue
        views[member.name] = view
    return views


def _largest_agreeing_group(answers: dict[str, MemberHealth]) -> tuple[str, ...]:
    """Return the names of the most voters that agree on the cluster, the leader and the term."""
    opinions = {
        name: (answer.cluster_id, answer.leader, answer.term) for name, answer in answers.items()
    }
    votes = list(opinions.values())
    if len(set(votes)) <= 1:
        return tuple(answers)
    # Sorted, so that a tie cannot depend on the order in which probes came back.
    most_common = max(sorted(set(votes)), key=votes.count)
    return tuple(name for name, answer in opinions.items() if answer == most_common)


def _stopped_for_reseed(model: Model, member: Member) -> bool:
    """Return whether the member is stopped for the current reseed, which voids its last probe."""
    reseed = model.record.reseed
    if reseed is None:
        return False
    report = last_report(model, member)
    if report is None or report.generation != reseed.generation:
        return False
    return report.standing in ETCD_STOPPED_STATES


def health_unknown(model: Model, health: Assessment, now: float) -> bool:
    """Return whether a quorum may serve although the probes do not show it yet.

    This is not an outage.  The scheduler may have just started or been suspended.  Or it may have
    probed some members before a change of leader or membership, and others after it.
    """
    quorum_known_lost = model.quorum_watch is not None
    if health.serving or quorum_known_lost:
        return False
    if _commits_despite_disagreement(model, now):
        return True
    alive = [m for m in voters(model.record) if not model.has_exited(m)]
    unprobed = sum(not probed_recently(model, member, now) for member in alive)
    if not has_quorum(len(health.agreeing) + unprobed, health.voters):
        return False
    if unprobed > 0:
        return True
    # A quorum agrees on a leader, so only the write probe's result can still be missing.
    write_probe_failed = model.write_probe.failing_since is not None
    write_probe_succeeded = progressing(model, now)
    return not (write_probe_failed or write_probe_succeeded)


def _commits_despite_disagreement(model: Model, now: float) -> bool:
    """Return whether a quorum commits writes although the members' probe answers disagree.

    Some answers are then older than a leader handover or a learner's promotion.
    """
    if model.record.reseed is not None or model.write_probe.failing_since is not None:
        return False
    all_voters = voters(model.record)
    views = (fresh_view(model, member, now) for member in all_voters)
    count_with_leader = sum(bool(view and view.latest and view.latest.leader) for view in views)
    return has_quorum(count_with_leader, len(all_voters)) and progressing(model, now)


def can_elect_leader(model: Model, now: float) -> bool:
    """Return whether enough voters answer to elect a leader, and quorum does not count as lost yet.

    A short election is no outage.
    """
    config = voters(model.record)
    answering = sum(fresh_view(model, member, now) is not None for member in config)
    # `quorum_watch` is set once the loss of quorum is confirmed.
    return model.quorum_watch is None and has_quorum(answering, len(config))


def probed_recently(model: Model, member: Member, now: float) -> bool:
    """Return whether `member` has a current probe result: an answer, a refusal or a failure."""
    view = model.member_view(member.name)
    if view.failing_since is not None or view.refusal:
        return True
    return view.latest is not None and not _probe_is_stale(model, view, now)


def _probe_is_stale(model: Model, view: MemberView, now: float) -> bool:
    """Return whether the member's last successful probe is too old to rely on."""
    return now - view.latest_at > FRESH_INTERVALS * model.settings.probe_interval


def fresh_view(model: Model, member: Member, now: float) -> MemberView | None:
    """Return the probe results of `member`, or None if they are no longer valid at `now`."""
    view = model.member_view(member.name)
    if view.latest is None or model.has_exited(member):
        return None
    if model.comparison.hashing == member.name:
        return evolve(view, stalled_since=None)  # the request for its hash has its own timeout
    since = view.failing_since
    failing = since is not None and now - since > model.settings.probe_patience
    return None if failing or _probe_is_stale(model, view, now) else view


def may_only_be_late(model: Model, view: MemberView, now: float) -> bool:
    """Return whether a member that had a leader has only just begun to leave probes unanswered."""
    if view.failing_since is None or view.latest is None or not view.latest.leader:
        return False
    just_begun = now - view.failing_since <= model.settings.probe_patience
    return just_begun and view.failure_kind.needs_more_time


def is_serving_or_leader(member: Member, health: Assessment) -> bool:
    """Return whether `member` serves, as its own probe shows or because the others follow it.

    The leader counts even if it does not answer the scheduler.  Its followers would have elected
    another leader if it did not answer them.
    """
    return member.name in health.agreeing or (member.id != "" and member.id == health.leader)


def _leader_is_stable(view: MemberView) -> bool:
    """Return whether two probes in a row showed the same leader and term."""
    latest, previous = view.latest, view.previous
    return (
        latest is not None
        and previous is not None
        and (latest.leader, latest.term) == (previous.leader, previous.term)
    )


def progressing(model: Model, now: float) -> bool:
    """Return whether a quorum recently committed a write, and any failures since are brief."""
    probe = model.write_probe
    settings = model.settings
    # A write from before too many members exited says nothing about the present.
    if probe.committed_at is None or probe.committed_at <= probe.quorum_lost_at:
        return False
    if now - probe.committed_at > FRESH_INTERVALS * settings.probe_interval:
        return False
    return probe.failing_since is None or now - probe.failing_since <= settings.probe_patience


def detection_seconds(model: Model) -> float:
    """Return how long the probes of a running scheduler need to detect a failure."""
    return FRESH_INTERVALS * model.settings.probe_interval + 2 * model.settings.probe_patience


def writes_stopped_at(model: Model, now: float) -> float:
    """Return when the current outage began for clients.

    If a scheduler was probing then, this is the time of the last successful probe.
    """
    last_write_at = model.write_probe.committed_at
    availability = model.availability
    if model.record.quorum_lost_at:
        # Convert the saved Unix time to the controller's clock.
        return min(now, model.record.quorum_lost_at - model.settings.wall_clock)
    if availability.state is State.DOWN:
        return max(availability.since, last_write_at or availability.since)
    if last_write_at is not None and now - last_write_at <= detection_seconds(model):
        return last_write_at
    return now  # no probe shows when the outage began
