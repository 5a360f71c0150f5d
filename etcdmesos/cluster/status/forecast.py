"""The second line of `status`: what happens next, and when.

The times come from the code that decides, so a forecast has no timeouts of its own.
"""

from typing import Any

from attrs import evolve, frozen

from etcdmesos.cluster.health.availability import (
    MESOS_DETECTION_SECONDS,
    availability,
    failed_voters,
    is_absent_as_planned,
    is_silent_without_report,
)
from etcdmesos.cluster.membership.next_change import membership_change_blocker
from etcdmesos.cluster.membership.slow_members import next_slow_replacement
from etcdmesos.cluster.queries.failures import replacement_due_at
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.members import all_members_exited, seconds_silent, statuses
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.reason import Code, Reason, join_reasons
from etcdmesos.cluster.reseed.quorum_watch import track_quorum_loss
from etcdmesos.cluster.rollout.running import next_step_at, rollout_backup_blocker
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import BeginReseed, Wait
from etcdmesos.cluster.state.availability import State
from etcdmesos.cluster.state.events import TimerFired
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.state.phases import REPAIR_PHASES
from etcdmesos.cluster.status.certificates import expiry_recovery_reason
from etcdmesos.cluster.status.findings import findings
from etcdmesos.cluster.status.progress import ROLLOUT, Progress, progress_of, restarting_members
from etcdmesos.cluster.status.reseed import harmless_remedy
from etcdmesos.cluster.status.starts import kept_options_reasons
from etcdmesos.cluster.status.why import reasons
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.units import iso

_COVERED_BY_VERDICT = (
    Code.ALL_MEMBERS_HEALTHY,
    Code.ALL_MEMBERS_GONE,
    Code.CLIENTS_LOCKED_OUT,
    Code.MEMBERS_MAY_SERVE,
    Code.MEMBERS_MISSING,
    Code.NOT_SERVING,
    Code.QUORUM_LOST,
    Code.PHASE_OVER,
    Code.WAITING_FOR_STABLE_LEADER,
)
"""The first line of `status` already states these reasons."""
_COVERED_BY_FORECAST = (
    Code.ADDING_MEMBER_SOON,
    Code.MEMBER_TO_RESTART,
    Code.MESOS_TO_REPORT,
    Code.RESEED_TIMEOUT,
    Code.ROLLING,
)
"""The forecast's own text already states these reasons."""
_MEMBERSHIP_STEP_CODES = (
    Code.ADDING_LEARNER,
    Code.PROMOTING_LEARNER,
    Code.REMOVING_MEMBER,
    Code.WAITING_FOR_LEARNER,
)
"""These reasons only repeat the step in progress, unless they quote an error."""
_MAX_RESEED_WAITS = 20
"""The most waits that can precede a reseed: a few timeouts, and one wait for each member."""


@frozen
class Forecast:
    """What the scheduler will do at the time `at`; without a time, what it is doing now."""

    text: str
    at: float | None = None


def forecast_stats(model: Model, now: float) -> dict[str, Any] | None:
    """Return the field `next` of /v1/status, or None if the scheduler has nothing to do."""
    prediction = forecast(model, now)
    if prediction is None:
        return None
    details = []
    for reason in _wait_reasons(model, now):
        if reason.code in _COVERED_BY_FORECAST:
            continue
        if reason.code in _MEMBERSHIP_STEP_CODES and not reason.about["said"]:
            continue  # it quotes no error, so it would only repeat the step in progress
        details.append(join_reasons([reason]))
    return {
        "text": prediction.text,
        "at": "" if prediction.at is None else iso(model.unix_time(prediction.at)),
        "details": [text for text in details if text not in prediction.text],
    }


def forecast(model: Model, now: float) -> Forecast | None:
    """Return what the scheduler will do next if nothing changes, or None if it is idle."""
    current = availability(model, now)
    if model.phase in REPAIR_PHASES:
        if recovery := expiry_recovery_reason(model, now):
            return Forecast(join_reasons([recovery]))
        if current.state is State.DOWN:
            # If a quorum still commits, it is an alarm that makes etcd reject writes.
            return _alarm_forecast(model, now) if current.commits else _reseed_forecast(model, now)
        if replacement := _replacement_forecast(model, now):
            return replacement
    progress = progress_of(model, now)
    if progress is not None and progress.steps_done < len(progress.steps):
        return _operation_forecast(model, progress, now)
    return _waiting_forecast(model, now)


def _waiting_forecast(model: Model, now: float) -> Forecast | None:
    """Return what the scheduler waits for while no operation is in progress, or None."""
    # `_wait_reasons` is `reasons` without those that other lines of `status` show.  That would drop
    # the progress of `close`, which belongs in the forecast too.
    waits = reasons(model, now) if model.phase == "closed" else _wait_reasons(model, now)
    if waits:
        return Forecast(join_reasons([waits[0]]))
    if missing := ", ".join(member.name for member in failed_voters(model, now)):
        return Forecast(f"waiting for {missing} to serve")
    if slow := next_slow_replacement(model, assess(model, now)):
        member, at = slow
        return Forecast(f"replace {member.name}, unless it becomes faster first", at)
    return None


def _wait_reasons(model: Model, now: float) -> list[Reason]:
    """Return what the scheduler waits for, except what other lines of `status` already say."""
    finding_reasons = [finding.reason for finding in findings(model, assess(model, now), now)]
    verdict_codes = set(_COVERED_BY_VERDICT)
    if not model.availability.commits:
        # etcd cannot accept a membership change while it commits nothing, so that is no news.
        verdict_codes.add(Code.ETCD_REFUSED)
    return [
        reason
        for reason in reasons(model, now)
        if reason.code not in verdict_codes and reason not in finding_reasons
    ]


def _alarm_forecast(model: Model, now: float) -> Forecast | None:
    """Return the remedy for the first NOSPACE or CORRUPT alarm, or None without one."""
    for reason in reasons(model, now):
        if reason.code in (Code.ALARM_NOSPACE, Code.ALARM_CORRUPT):
            return Forecast(join_reasons(reason.about["remedy"]))
    return None


def _replacement_forecast(model: Model, now: float) -> Forecast | None:
    """Return which failed member will be replaced first and when, or None."""
    deadlines = [
        (at, m.name) for m in failed_voters(model, now) if (at := replacement_due_at(model, m, now))
    ]
    if not deadlines or not assess(model, now).serving:
        return None
    at, name = min(deadlines)
    return Forecast(f"replace {name}, unless it returns first", at)


def _operation_forecast(model: Model, progress: Progress, now: float) -> Forecast:
    """Describe the operation's current step, followed by its blocker or by the next step."""
    if progress.operation == ROLLOUT and not restarting_members(model, now):
        at = next_step_at(model, now)
        if at > now:
            return Forecast(str(progress), at)  # the rollout waits between two members
    if blocker := _blocker_to_mention(model, now):
        return Forecast(f"{progress}; {join_reasons([blocker])}")
    later_steps = progress.steps[progress.steps_done + 1 :]
    if not later_steps:
        return Forecast(str(progress))
    return Forecast(f"{progress}; {_next_step_lead_in(model, progress)} {later_steps[0]}")


def _blocker_to_mention(model: Model, now: float) -> Reason | None:
    """Return what blocks a rollout or a membership change, if the forecast should mention it."""
    if model.phase not in REPAIR_PHASES:
        return None
    blocker = rollout_backup_blocker(model, now) or membership_change_blocker(model, now)
    if blocker is None or blocker.code in _COVERED_BY_FORECAST:
        return None
    return None if _planned_restart_in_progress(model, now) else blocker


def _next_step_lead_in(model: Model, progress: Progress) -> str:
    """Return the words that say when the operation's next step follows the current one."""
    rollout = model.record.rollout
    if progress.operation != ROLLOUT or rollout is None:
        return "then"
    if rollout.paused:
        return "once resumed,"
    return f"{model.settings.rollout_settle:g}s after it is back,"


def _planned_restart_in_progress(model: Model, now: float) -> bool:
    """Return whether the scheduler is only waiting for a member that it has restarted."""
    return any(
        is_absent_as_planned(model, member, now) for member in restarting_members(model, now)
    )


def _reseed_forecast(model: Model, now: float) -> Forecast:
    """Predict when a cluster without quorum will be reseeded, or what blocks the reseed.

    This simulates time: whenever the safety gate says to wait, it is asked again at the end of the
    wait.  A wait without an end time is the blocker.
    """
    if slow := assess(model, now).performance.stalling_disks:
        return Forecast(str(Reason(Code.DISKS_TOO_SLOW, members=slow)))
    if all_members_exited(model) and (blocker := gate.blocker(model, BeginReseed(), now)):
        # The scheduler waits for the members to restart with their data.
        return Forecast(join_reasons([blocker]))
    model, at = _assume_silent_members_lost(model, now)
    for _ in range(_MAX_RESEED_WAITS):
        verdict = gate.permit(model, BeginReseed(), at)
        if not isinstance(verdict, Wait):
            break
        if verdict.until is None:  # the blocker may advise a reseed, so prefer what loses nothing
            remedy = next(kept_options_reasons(model), harmless_remedy(model, at))
            return Forecast(join_reasons([remedy or verdict.reason]))
        at = verdict.until
    return Forecast("reseed from the best survivor, unless a quorum returns first", at)


def _assume_silent_members_lost(model: Model, now: float) -> tuple[Model, float]:
    """Return (future model, time) for the moment when Mesos reports the silent voters unreachable.

    A voter that is silent without any reported failure has probably lost its machine.  If there is
    no such voter, return `model` and `now`.
    """
    silent = [
        member for member in voters(model.record) if is_silent_without_report(model, member, now)
    ]
    if not silent:
        return model, now
    shortest_silence = min(seconds_silent(model, member, now) for member in silent)
    reported_at = now + max(0.0, MESOS_DETECTION_SECONDS - shortest_silence)
    unreachable = (
        evolve(status, state=TaskState.UNREACHABLE)
        for member in silent
        for status in statuses(model, member)
    )
    future_model = evolve(
        model, tasks={**model.tasks, **{status.task_id: status for status in unreachable}}
    )
    # Let the scheduler's own code notice the loss of quorum at that future time.
    future_step = Context(model=future_model, event=TimerFired(), now=reported_at)
    for member in silent:
        future_step = future_step.update_member_view(member.name, lost_at=reported_at)
    return track_quorum_loss(future_step).model, reported_at
