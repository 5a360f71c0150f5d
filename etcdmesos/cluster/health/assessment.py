"""Is the cluster healthy?  Judged by the answers to probes, which are planned here, too.

Three signals are kept apart, because none of them implies another: the state of a member's task
(from Mesos), the member's own status (which needs no quorum), and a write that a quorum committed.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import update_wrapper
from typing import TypeVar, TypeVarTuple

from attrs import frozen

from etcdmesos.cluster.reseed.record import ReseedStage
from etcdmesos.cluster.state.availability import State
from etcdmesos.cluster.state.commands import Defragment, ProbeMember, ProbeProgress
from etcdmesos.cluster.state.model import Context, MemberView, Model, without
from etcdmesos.cluster.state.record import Member, Record, Role, Step
from etcdmesos.etcd.members import Alarm, MemberHealth
from etcdmesos.mesos.tasks import TaskState, TaskStatus
from etcdmesos.protocol.member_spec import LOADING, Down, said_with
from etcdmesos.protocol.orders import COPIED, ExecutorState, Report

# The conditions and plans of one step ask the same of the same model, many times over.

V = TypeVar("V")
Ts = TypeVarTuple("Ts")
T = TypeVar("T")


def memoised(work_out: Callable[[V, *Ts], T]) -> Callable[[V, *Ts], T]:
    """`work_out`, which is not asked twice in a row for one and the same value."""
    last: tuple[V, tuple[*Ts], T] | None = None

    def remembered(value: V, *more: *Ts) -> T:
        nonlocal last
        known = last
        if known is None or known[0] is not value or known[1] != more:
            last = known = (value, more, work_out(value, *more))
        return known[2]

    return update_wrapper(remembered, work_out)


# Quorum arithmetic, as in raft's paper (section 5) and etcd's own package `quorum`.


def quorum(voters: int) -> int:
    """How many of `voters` make a majority; 1 for no voters, so that nobody is never a quorum."""
    return voters // 2 + 1


def has_quorum(present: int, voters: int) -> bool:
    """Whether `present` of `voters` are a majority."""
    return present >= quorum(voters)


def tolerated(voters: int) -> int:
    """How many of `voters` may fail at once without losing the quorum."""
    return max(0, voters - quorum(voters))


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


def voters(record: Record) -> tuple[Member, ...]:
    """The voters of the configuration in force, as recorded."""
    return tuple([m for m in record.members if m.role is Role.VOTER and m.step is not Step.ADDING])


def learner(record: Record) -> Member | None:
    """The member on its way to becoming a voter; there is at most one."""
    for member in record.members:  # a loop, as this runs many times in each step
        if member.role is Role.LEARNER:
            return member
    return None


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
    if record.reseed is not None and record.reseed.sets_back:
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


STOPPED = (ExecutorState.HELD, ExecutorState.MEASURING)
"""Executor states in which no etcd runs, neither on the member's own data nor as a seed."""


def last_report(model: Model, member: Member) -> Report | None:
    """The last report of the member's executor, about any reseed or restore."""
    return model.reports.get(member.tasks[-1].id) if member.tasks else None


def _stopped(model: Model, member: Member) -> bool:
    """Whether its executor says that etcd is stopped for the reseed under way, so that what it
    answered before counts no more."""
    reseed, report = model.record.reseed, last_report(model, member)
    if reseed is None or report is None or report.generation != reseed.generation:
        return False
    return report.standing in STOPPED


def defragmenting(model: Model, member: Member) -> bool:
    """Whether `member` is being defragmented, and so answers no client."""
    latest = model.view(member.name).latest
    return _defragmented_by_us(model, member) or (latest is not None and latest.defragmenting)


def _defragmented_by_us(model: Model, member: Member) -> bool:
    asked = model.under_way(Defragment)
    return asked is not None and asked.member == member.name


def busy_with_data(model: Model, member: Member) -> bool:
    """Whether etcd of `member` reads or rewrites all its data, so that its silence says nothing.

    Who says itself that it is being defragmented is not silent.
    """
    seen = not any(task.id in model.out_of_reach for task in member.tasks)
    rewrites = seen and _defragmented_by_us(model, member)
    loads = any(map(may_load_data, statuses(model, member))) and down(model, member) is None
    return rewrites or loads


def down(model: Model, member: Member) -> Down | None:
    """Why the executor of `member` runs without its etcd; None if it has not said so."""
    said = model.down.get(member.tasks[-1].id) if model.down and member.tasks else None
    return None if said is None else said[0]


def loading(model: Model, member: Member) -> bool:
    """Whether etcd of `member` may be reading its data, by its executor's word."""
    return any(map(loads_data, statuses(model, member))) and down(model, member) is None


def loads_data(status: TaskStatus) -> bool:
    """Whether an executor says that etcd was started, and has yet to answer."""
    if status.state is TaskState.RUNNING:
        return LOADING in said_with(status.data)
    return status.state is TaskState.STARTING


def may_load_data(status: TaskStatus) -> bool:
    """The same, or it may have said so to the scheduler before us: the master leaves that out."""
    unheard = status.state is TaskState.RUNNING and not (status.uuid or status.data)
    return loads_data(status) or (unheard and status.healthy is False)


def refuses(model: Model, member: Member) -> bool:
    """Whether `member` lives and refuses to report its status, so that it may well serve."""
    return bool(model.view(member.name).refusal) and not model.ended(member)


def undecided(model: Model, state: Assessment, now: float) -> bool:
    """Whether a quorum may well serve, as this scheduler has only begun to ask, stood still for a
    while, or has answers from before and after a change: that is no outage."""
    if state.serving or model.quorum_watch is not None:
        return False
    if _answers_lag(model, now):
        return True
    living = [m for m in voters(model.record) if not model.ended(m)]
    unasked = sum(not asked_lately(model, member, now) for member in living)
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


def asked_lately(model: Model, member: Member, now: float) -> bool:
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


def silent_for(model: Model, member: Member, now: float) -> float:
    """For how many seconds every probe of `member` has failed; 0 if the last one was answered."""
    since = model.view(member.name).failing_since
    return 0.0 if since is None else now - since


def missed_anew(context: Context, name: str) -> Context:
    """That member may answer from now on: for how long it did not is forgotten."""
    since = context.model.apart_since
    return context.update(apart_since=without(since, name)) if name in since else context


def serves_others(member: Member, state: Assessment) -> bool:
    """Whether `member` is one of those that serve.  Their leader is, even if it does not answer us:
    its followers would have elected another one if it did not answer them."""
    return member.name in state.agreeing or (member.id != "" and member.id == state.leader)


def statuses(model: Model, member: Member) -> list[TaskStatus]:
    """The last known status of each task of `member`."""
    return [model.tasks[task.id] for task in member.tasks if task.id in model.tasks]


def leader_ended(model: Model, leader: str) -> bool:
    """Whether the member with etcd's id `leader` is proven to have ended.

    The others still name it as their leader until an election time-out has passed.  That it does
    not answer us is no proof.
    """
    for member in model.record.members:
        if member.id == leader:
            heard = statuses(model, member)
            return model.ended(member) and not any(status.hearsay for status in heard)
    return False


def copying(model: Model) -> float:
    """How much longer than a small one the largest database in sight may take to be copied."""
    seen = [latest.db_size for m in model.record.members if (latest := model.view(m.name).latest)]
    return float(max(seen, default=0) // COPIED)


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


def noticed_within(model: Model) -> float:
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
    return made_at if made_at is not None and now - made_at <= noticed_within(model) else now


# etcd's alarms, as reported by the members that serve.
#
# NOSPACE and CORRUPT stop all writes to the cluster, whichever member raised them.  An alarm stays
# until it is disarmed, even if its member is gone (etcd.io: maintenance, data corruption).


NOSPACE = "NOSPACE"
CORRUPT = "CORRUPT"


def kinds_of(model: Model, member: Member, now: float) -> list[str]:
    """The kinds of alarms that `member` has raised, sorted."""
    return [alarm.kind for alarm in assess(model, now).alarms if alarm.member_id == member.id]


def corrupt(model: Model, now: float) -> frozenset[str]:
    """The ids of members whose data differs from the others'.  Where the scheduler does not compare
    the members, etcd's alarm is believed."""
    alarms = () if model.settings.compare_interval else assess(model, now).alarms
    named = (alarm.member_id for alarm in alarms if alarm.kind == CORRUPT)
    return frozenset((*named, *(member.id for member in model.record.members if member.corrupt)))


# The plan for probes: when each member is asked for its status, and when it is tried whether etcd
# still commits writes.


ELECTION_WITHIN = 10.0
"""Seconds.  A member without a leader is probed more often, but only for this long (ten of etcd's
election time-outs): after that, it is not an election that it waits for."""
LEARNS_WITHIN = 10.0
"""Seconds; a learner that takes longer has much to copy, and can wait for half a second more."""


def plan_probes(context: Context) -> Context:
    """Probe every member that is due and may run, and try a write through one that serves."""
    for member in context.model.record.members:
        if _worth_probing(context.model, member):
            context = _plan_member_probe(context, member)
    return _plan_progress_probe(context)


def _worth_probing(model: Model, member: Member) -> bool:
    """Whether `member` may answer: it was launched, and is not known to have ended.

    A voter is probed even before Mesos has reported on its task, which can take minutes after a
    restart of the master.  A standby probes nobody, as Mesos reports nothing to it.
    """
    if member.outside is not None:
        return bool(member.client_url) and not member.tasks and model.in_charge
    heard = statuses(model, member)
    if not all(status.dead for status in heard):
        return True
    unheard = not heard or any(task.id in model.mesos.unaccounted for task in member.tasks)
    return unheard and member.step is Step.VOTER and model.in_charge


def _plan_member_probe(context: Context, member: Member) -> Context:
    view = context.model.view(member.name)
    due = view.probe_at
    if (hurry := _between_leaders(context.model, view, context.now)) is not None:
        due = min(due, view.latest_at + hurry)
    if context.now < due:
        return context.wake_by(due)
    with_fsyncs = context.now >= view.disk.read_at
    return context.ask(ProbeMember(member=member.name, with_fsyncs=with_fsyncs, **member.reached))


def _between_leaders(model: Model, view: MemberView, now: float) -> float | None:
    """Seconds between two probes of a member that will soon have another leader, or none: it knows
    none, names one that has ended, or names one that has lost its quorum.  None for all others."""
    latest, settings = view.latest, model.settings
    if latest is None or view.failing_since is not None or view.refusal:
        return None  # it gives no newer answer, however often it is asked
    if view.leaderless_since is not None:
        waits = now - view.leaderless_since < ELECTION_WITHIN
        return settings.probe_interval_joining if waits else None
    if leader_ended(model, latest.leader):
        return settings.probe_interval_joining
    if not _too_many_ended(model):
        return None
    # The leader steps down within two election time-outs (raft's CheckQuorum).  A reseed waits for
    # that.
    committed_at = model.progress.made_at
    steps_down = committed_at is not None and now - committed_at < ELECTION_WITHIN
    return settings.probe_interval_settling if steps_down else settings.probe_interval_joining


def _too_many_ended(model: Model) -> bool:
    config = voters(model.record)
    return sum(model.ended(member) for member in config) > tolerated(len(config))


def _plan_progress_probe(context: Context) -> Context:
    model, progress = context.model, context.model.progress
    if model.under_way(ProbeProgress):
        return context
    asked = [m for m in voters(model.record) if _may_show_progress(model, m)]
    if not asked:
        return context
    if context.now < progress.probe_at:
        return context.wake_by(progress.probe_at)
    member = asked[progress.tries % len(asked)]
    return context.ask(ProbeProgress(member=member.name, **member.reached))


def _may_show_progress(model: Model, member: Member) -> bool:
    """Whether a write through `member` may succeed; it would only time out at one that is dead or
    silent, or that follows a dead leader."""
    view = model.view(member.name)
    latest = view.latest
    return (
        latest is not None
        and view.failing_since is None
        and not latest.defragmenting
        and serves(model.record, latest)
        and not model.ended(member)
        and not leader_ended(model, latest.leader)
    )


def next_probe_at(
    model: Model, member: str, now: float, failing_since: float | None = None
) -> float:
    """When to probe `member` (or, for "", to try a write) again, after a probe that ended `now`.

    Probes with the same interval happen at the same moments: their results can be compared, and the
    scheduler wakes up once for all of them.
    """
    interval = _probe_interval(model, member, now)
    if failing_since is not None and now - failing_since > model.settings.probe_patience:
        interval = max(interval, model.settings.probe_interval_joining)
    return next_moment(now, interval)


def next_moment(now: float, interval: float) -> float:
    """The next multiple of `interval` (seconds) after `now`."""
    at = (now // interval + 1) * interval
    return at if at > now else at + interval


def _probe_interval(model: Model, member: str, now: float) -> float:
    settings = model.settings
    probed, reseed = model.record.member(member), model.record.reseed
    if probed is not None and probed.role is Role.LEARNER:
        soon = now - model.joining_since.get(member, now) < LEARNS_WITHIN
        return settings.probe_interval_settling if soon else settings.probe_interval_joining
    if reseed is not None and reseed.stage is ReseedStage.SEEDING and member in ("", reseed.seed):
        return settings.probe_interval_settling
    if model.phase not in ("bootstrapping", "restoring"):
        return settings.probe_interval
    states = [status.state for status in statuses(model, probed)] if probed is not None else []
    if member and TaskState.RUNNING not in states:
        return settings.probe_interval_joining
    return settings.probe_interval_settling
