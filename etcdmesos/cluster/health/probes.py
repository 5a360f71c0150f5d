"""This planner decides when to probe each member, and when to test that etcd commits writes."""

from etcdmesos.cluster.health.replication import members_in_doubt, plan_snapshot_check
from etcdmesos.cluster.queries.busy_members import is_stalled_as_planned
from etcdmesos.cluster.queries.health import ELECTION_SECONDS, assess, may_only_be_late, serves
from etcdmesos.cluster.queries.members import leader_ended, statuses
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.queries.quorum import tolerated_failures, voters
from etcdmesos.cluster.state.commands import ProbeMember, ProbeProgress
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.observations import MemberView
from etcdmesos.cluster.state.phases import STARTING_PHASES
from etcdmesos.cluster.state.record import Member, Role, Step
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.etcd.failures import FailureKind
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.statemachine.asking import with_jitter

FAST_LEARNER_PROBE_SECONDS = 10.0
"""A learner is probed most often for this many seconds.  A slower learner has much to copy."""
GOLDEN_RATIO = (1 + 5**0.5) / 2
"""The fractional parts of its multiples are spread evenly, without random numbers."""


def plan_probes(context: Context) -> Context:
    """Send the health probes that are due, and a test write through a serving member."""
    for member in context.model.record.members:
        if _worth_probing(context.model, member):
            context = plan_snapshot_check(_plan_member_probe(context, member), member)
    return _plan_test_write(context)


def _worth_probing(model: Model, member: Member) -> bool:
    """Return whether `member` may answer: it was launched, and is not known to have exited.

    A voter is probed even before Mesos has reported on its task, which can take minutes after a
    restart of the master.  A standby sends no probes, because Mesos reports nothing to it.
    """
    is_active_scheduler = model.may_change_record
    if member.is_external:
        # An external member has a task only as a placeholder, once it was declared dead.
        declared_dead = bool(member.tasks)
        return bool(member.client_url) and not declared_dead and is_active_scheduler
    task_statuses = statuses(model, member)
    # Probe if any task that Mesos has reported on may be alive.
    if not all(status.dead for status in task_statuses):
        return True
    unreconciled = any(task.id in model.mesos.unreconciled_tasks for task in member.tasks)
    awaits_mesos_report = not task_statuses or unreconciled
    # The master may never answer, and `declare-dead` accepts only a member whose probes fail.
    is_overdue = unreconciled and model.mesos.reconcile_wait >= model.settings.reconcile_most
    return awaits_mesos_report and (member.step is Step.VOTER or is_overdue) and is_active_scheduler


def _plan_member_probe(context: Context, member: Member) -> Context:
    """Probe `member` if that is due, or schedule a wake-up for when it is."""
    view = context.model.member_view(member.name)
    due = view.next_probe_at
    if (interval := _election_probe_interval(context.model, view, context.now)) is not None:
        due = min(due, view.latest_at + interval)
    may_be_late = may_only_be_late(context.model, view, context.now)
    is_unanswered = view.failure_kind is FailureKind.UNANSWERED
    if may_be_late and is_unanswered and view.failing_since == context.now:
        due = context.now  # repeat the first missed probe at once, with more time
    if context.now < due:
        return context.wake_by(due)
    responds = view.latest is not None and view.failing_since is None and not view.refusal
    time_the_response = (
        responds and member.step is Step.VOTER and context.now >= view.responses.next_sample_at
    )
    # If writes fail, find out at once whether slow disks are the cause.
    writes_fail = context.model.write_probe.failing_since is not None
    read_fsync_metrics = context.now >= view.disk.next_read_at or (
        time_the_response and writes_fail
    )
    # A member that was already busy when this scheduler took over would miss every short probe.
    always_late = (
        view.latest is None and member.step is Step.VOTER and view.failure_kind.needs_more_time
    )
    return context.ask(
        ProbeMember(
            member=member.name,
            with_fsyncs=read_fsync_metrics,
            timed=time_the_response,
            patient=may_be_late or always_late or view.answers_late,
            with_followers=bool(members_in_doubt(context.model)),
            **member.connection_args,
        )
    )


def _election_probe_interval(model: Model, view: MemberView, now: float) -> float | None:
    """Return a shorter probe interval if the member expects a new leader, or None for the usual.

    Such a member has no leader, or names a leader that has exited or lost its quorum.
    """
    latest = view.latest
    fast_interval = model.settings.probe_interval_joining
    fastest_interval = model.settings.probe_interval_settling
    if latest is None or view.failing_since is not None or view.refusal:
        return None  # it gives no newer answer, however often it is asked
    if view.leaderless_since is not None:
        election_may_end_soon = now - view.leaderless_since < ELECTION_SECONDS
        return fast_interval if election_may_end_soon else None
    if leader_ended(model, latest.leader):
        return fast_interval
    if not _quorum_has_exited(model):
        return None
    # A leader without a quorum steps down within two election timeouts (raft's CheckQuorum).  A
    # reseed waits for that, so probe most often while it is about to happen.
    committed_at = model.write_probe.committed_at
    steps_down_soon = committed_at is not None and now - committed_at < ELECTION_SECONDS
    return fastest_interval if steps_down_soon else fast_interval


@memoised
def _quorum_has_exited(model: Model) -> bool:
    """Return whether so many voters have exited that the others are not a quorum."""
    members = voters(model.record)
    return sum(model.has_exited(member) for member in members) > tolerated_failures(len(members))


def _plan_test_write(context: Context) -> Context:
    """Send a test write if one is due, and a voter may accept it."""
    model = context.model
    write_probe = model.write_probe
    if model.under_way(ProbeProgress):
        return context
    eligible = [m for m in voters(model.record) if _may_accept_write(model, m)]
    if not eligible:
        return context
    if context.now < write_probe.next_probe_at:
        return context.wake_by(write_probe.next_probe_at)
    return context.ask(_next_test_write(model, eligible, context.now))


def _next_test_write(model: Model, eligible: list[Member], now: float) -> ProbeProgress:
    """Choose a test write's member and timeout.  Each retry goes through the next member."""
    performance = assess(model, now).performance
    eligible = [m for m in eligible if not is_stalled_as_planned(model, m)] or eligible
    fast_members = [
        m
        for m in eligible
        if performance.keeps_up(m.name) and not model.member_view(m.name).answers_late
    ]
    # If all are slow, begin with the leader, where a write waits for the fewest fsyncs.
    candidates = fast_members or sorted(eligible, key=lambda m: not _is_leader(model, m))
    member = candidates[model.write_probe.tries % len(candidates)]
    # With the usual timeout, a cluster that commits every write slowly would seem to be down.
    leader_is_slow = any(_is_leader(model, m) for m in eligible if m not in fast_members)
    use_long_timeout = leader_is_slow or bool(performance.stalling_disks)
    return ProbeProgress(member=member.name, patient=use_long_timeout, **member.connection_args)


def _is_leader(model: Model, member: Member) -> bool:
    """Return whether `member` named itself as the leader in its last answer."""
    latest = model.member_view(member.name).latest
    return latest is not None and latest.leader == member.id


def _may_accept_write(model: Model, member: Member) -> bool:
    """Return whether a write through `member` may succeed.

    The write would time out if the member is dead or silent, or follows a dead leader.  It would
    overlook an alarm if the member gets no probes.
    """
    view = model.member_view(member.name)
    latest = view.latest
    return (
        latest is not None
        and view.failing_since is None
        and not latest.defragmenting
        and serves(model.record, latest)
        and not model.has_exited(member)
        and not leader_ended(model, latest.leader)
        and _worth_probing(model, member)
    )


def next_probe_at(
    model: Model, member: str, now: float, failing_since: float | None = None
) -> float:
    """Return when to probe `member` again, or when to try the next write if `member` is "".

    Probes with the same interval run at the same moments.  Their results can then be compared, and
    the scheduler wakes up once for all of them.
    """
    interval = _probe_interval(model, member, now)
    if failing_since is not None and now - failing_since > model.settings.probe_patience:
        # Probes have been failing for a while, so stop repeating them at the fastest rate.
        interval = max(interval, model.settings.probe_interval_joining)
    jitter = model.settings.probe_jitter if interval == model.settings.probe_interval else 0.0
    return _next_round_at(now, interval, jitter)


def _next_round_at(now: float, interval: float, jitter: float) -> float:
    """Return the first time after `now` at which a round of probes starts.

    A throttled process runs at regular intervals.  Equally regular probes could always arrive while
    it runs, so each round is delayed by a different share of `interval`, up to `jitter`.
    """

    def round_at(multiple: float) -> float:
        """Return the start of the round at `multiple`: that time plus a pseudo-random delay."""
        # The fractional parts of the golden ratio's multiples are spread evenly from 0 to 1.
        random = round(multiple / interval) * GOLDEN_RATIO % 1
        return multiple + with_jitter(interval, random, shares=(0.0, jitter))

    current_round_at = round_at(now // interval * interval)
    if current_round_at > now:
        return current_round_at
    return round_at(next_multiple_of_interval(now, interval))


def next_multiple_of_interval(now: float, interval: float) -> float:
    """Return the next multiple of `interval` seconds after `now`."""
    at = (now // interval + 1) * interval
    # Floating-point rounding can leave `at` at `now`.
    return at if at > now else at + interval


def _probe_interval(model: Model, member: str, now: float) -> float:
    """Return the seconds between probes of `member`, or between test writes if `member` is "".

    The interval is shorter while a member joins, and while a new cluster starts.
    """
    settings = model.settings
    probed = model.record.member(member)
    reseed = model.record.reseed
    fast_interval = settings.probe_interval_joining
    fastest_interval = settings.probe_interval_settling
    is_test_write = member == ""
    if probed is not None and probed.role is Role.LEARNER:
        just_joined = model.member_view(member).joining_for(now) < FAST_LEARNER_PROBE_SECONDS
        return fastest_interval if just_joined else fast_interval
    # A reseed is starting its new cluster: watch its first member and the test write closely.
    if reseed is not None and reseed.stage is ReseedStage.SEEDING and member in ("", reseed.seed):
        return fastest_interval
    if model.phase not in STARTING_PHASES:
        return settings.probe_interval
    states = [status.state for status in statuses(model, probed)] if probed is not None else []
    if is_test_write or TaskState.RUNNING in states:
        return fastest_interval
    return fast_interval
