"""Is the cluster healthy?  Judged by the answers to probes, which are planned here, too.

Three signals are kept apart, because none of them implies another: the state of a member's task
(from Mesos), the member's own status (which needs no quorum), and a write that a quorum committed.
"""

from __future__ import annotations

from attrs import frozen

from etcdmesos.cluster.queries.members import STOPPED, last_report
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.state.availability import State
from etcdmesos.cluster.state.model import MemberView, Model
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.etcd.members import Alarm, MemberHealth

FRESH_INTERVALS = 3
"""A probe's result is valid for this many intervals."""


@frozen(kw_only=True)
class Assessment:
    """The cluster's health.  Member names are in the order of the record."""

    voters: int
    """The number of voters in the configuration in force."""
    leader: str
    """etcd's member id of the leader that a quorum agrees on; "" when there is none."""
    agreeing: tuple[str, ...]
    """The voters that serve and agree on this leader, in the same term."""
    serving: bool
    """A quorum agrees on a leader and commits writes."""
    healthy: bool
    """All wanted members serve, none is corrupt, and two probes in a row showed the same leader and
    term."""
    alarms: tuple[Alarm, ...]
    """The alarms that serving voters reported lately, sorted."""


def serves(record: Record, health: MemberHealth) -> bool:
    """Whether this is the answer of a serving voter of our cluster; another cluster may have taken
    over the address."""
    return health.serving_voter and record.cluster_id in ("", health.cluster_id)


@memoised
def assess(model: Model, now: float) -> Assessment:
    """The cluster's health at `now`, from the probes that are still valid."""
    record = model.record
    config = voters(record)
    fresh = {
        m.name: view
        for m in config
        if (view := fresh_view(model, m, now)) is not None and not _stopped(model, m)
    }
    said = {
        name: latest
        for name, view in fresh.items()
        if (latest := view.latest) is not None and serves(record, latest)
    }
    words = {name: (word.cluster_id, word.leader, word.term) for name, word in said.items()}
    votes = list(words.values())
    # Sorted, so that a tie cannot depend on the order in which probes came back.
    common = max(sorted(set(votes)), key=votes.count, default=None)
    agreeing = tuple(name for name, word in words.items() if word == common)
    serving = bool(config) and has_quorum(len(agreeing), len(config)) and progressing(model, now)
    if record.reseed is not None and record.reseed.is_rollback:
        serving = False  # its members are being stopped, whatever they said before
    sound = not any(member.corrupt for member in config)
    complete = sound and len(agreeing) == len(config) >= record.target_size
    return Assessment(
        voters=len(config),
        leader=common[1] if serving and common is not None else "",
        agreeing=agreeing,
        serving=serving,
        healthy=serving and complete and all(_stable(fresh[name]) for name in agreeing),
        alarms=tuple(sorted({alarm for word in said.values() for alarm in word.alarms})),
    )


def _stopped(model: Model, member: Member) -> bool:
    """Whether its executor says that etcd is stopped for the reseed under way, so that what it
    answered before counts no more."""
    reseed, report = model.record.reseed, last_report(model, member)
    if reseed is None or report is None or report.generation != reseed.generation:
        return False
    return report.standing in STOPPED


def health_unknown(model: Model, state: Assessment, now: float) -> bool:
    """Whether a quorum may well serve, as this scheduler has only begun to ask, stood still for a
    while, or has answers from before and after a change: that is no outage."""
    if state.serving or model.quorum_watch is not None:
        return False
    if _answers_lag(model, now):
        return True
    living = [m for m in voters(model.record) if not model.ended(m)]
    unasked = sum(not probed_recently(model, member, now) for member in living)
    if not has_quorum(len(state.agreeing) + unasked, state.voters):
        return False
    return unasked > 0 or (model.progress.failing_since is None and not progressing(model, now))


def _answers_lag(model: Model, now: float) -> bool:
    """Whether writes are committed and a quorum follows a leader, though the answers differ: some
    are from before a handover, or before a learner's promotion."""
    if model.record.reseed is not None or model.progress.failing_since is not None:
        return False
    config = voters(model.record)
    views = (fresh_view(model, member, now) for member in config)
    following = sum(bool(view and view.latest and view.latest.leader) for view in views)
    return has_quorum(following, len(config)) and progressing(model, now)


def electing(model: Model, now: float) -> bool:
    """Whether enough voters answer to agree on a leader, if they do not yet: that is no outage
    until it lasts."""
    config = voters(model.record)
    answering = sum(fresh_view(model, member, now) is not None for member in config)
    return model.quorum_watch is None and has_quorum(answering, len(config))


def probed_recently(model: Model, member: Member, now: float) -> bool:
    """Whether what is known of `member` is its last answer, or that it gives none."""
    view = model.view(member.name)
    if view.failing_since is not None or view.refusal:
        return True
    return view.latest is not None and not _outdated(model, view, now)


def _outdated(model: Model, view: MemberView, now: float) -> bool:
    return now - view.latest_at > FRESH_INTERVALS * model.settings.probe_interval


def fresh_view(model: Model, member: Member, now: float) -> MemberView | None:
    """The results of probing `member`, if they are still valid at `now`."""
    view = model.view(member.name)
    if view.latest is None or _outdated(model, view, now):
        return None
    since = view.failing_since
    failing = since is not None and now - since > model.settings.probe_patience
    return None if failing or model.ended(member) else view


def serves_others(member: Member, state: Assessment) -> bool:
    """Whether `member` is one of those that serve.  Their leader is, even if it does not answer us:
    its followers would have elected another one if it did not answer them."""
    return member.name in state.agreeing or (member.id != "" and member.id == state.leader)


def _stable(view: MemberView) -> bool:
    """Whether two probes in a row showed the same leader and term."""
    latest, previous = view.latest, view.previous
    return (
        latest is not None
        and previous is not None
        and (latest.leader, latest.term) == (previous.leader, previous.term)
    )


def progressing(model: Model, now: float) -> bool:
    """Whether a quorum committed a write lately, and has not failed to for too long since."""
    progress, settings = model.progress, model.settings
    if progress.made_at is None or progress.made_at <= progress.lost_at:
        return False
    if now - progress.made_at > FRESH_INTERVALS * settings.probe_interval:
        return False
    failing = progress.failing_since
    return failing is None or now - failing <= settings.probe_patience


def detection_seconds(model: Model) -> float:
    """Seconds from a failure until the probes of a scheduler that keeps running have shown it."""
    return FRESH_INTERVALS * model.settings.probe_interval + 2 * model.settings.probe_patience


def writes_stopped_at(model: Model, now: float) -> float:
    """When the present outage began for clients: at the last successful probe, if a scheduler was
    watching then."""
    made_at, last = model.progress.made_at, model.availability
    if model.record.quorum_lost_at:
        return min(now, model.record.quorum_lost_at - model.settings.wall_clock)
    if last.state is State.DOWN:
        return max(last.since, made_at or last.since)
    return made_at if made_at is not None and now - made_at <= detection_seconds(model) else now


# The plan for probes: when each member is asked for its status, and when it is tried whether etcd
# still commits writes.


ELECTION_SECONDS = 10.0
"""Seconds.  A member without a leader is probed more often, but only for this long (ten of etcd's
election time-outs): after that, it is not an election that it waits for."""
