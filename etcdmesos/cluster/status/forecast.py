"""The second line of `status`: what happens next, and when.

The times come from the code that decides, so a forecast has no timeouts of its own.
"""

from __future__ import annotations

from typing import Any

from attrs import evolve, frozen

from etcdmesos.cluster.health.availability import (
    MESOS_NOTICES_WITHIN,
    availability,
    failed,
    planned_absence,
    unreported,
)
from etcdmesos.cluster.membership.next_change import blocked
from etcdmesos.cluster.queries.failures import replaced_at
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.members import all_ended, silent_for, statuses
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.reason import Code, Reason, sentence
from etcdmesos.cluster.reseed.quorum_watch import watch
from etcdmesos.cluster.rollout.running import missing_backup, next_step_at
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import BeginReseed, Wait
from etcdmesos.cluster.state.availability import State
from etcdmesos.cluster.state.events import TimerFired
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.status.certificates import expiry_recovery
from etcdmesos.cluster.status.findings import findings
from etcdmesos.cluster.status.progress import ROLLOUT, Progress, progress_of, updating_now
from etcdmesos.cluster.status.why import reasons
from etcdmesos.mesos.tasks import TaskState
from etcdmesos.units import iso

_REPAIRING = ("healthy", "degraded", "reconfiguring")
_IN_THE_VERDICT = (
    Code.ALL_MEMBERS_HEALTHY,
    Code.ALL_MEMBERS_GONE,
    Code.CLIENTS_LOCKED_OUT,
    Code.MEMBERS_MISSING,
    Code.NOT_SERVING,
    Code.QUORUM_LOST,
    Code.PHASE_OVER,
    Code.WAITING_FOR_STABLE_LEADER,
)
_IN_THE_FORECAST = (
    Code.ADDING_MEMBER_SOON,
    Code.MEMBER_TO_RESTART,
    Code.MESOS_TO_REPORT,
    Code.RESEED_TIMEOUT,
    Code.ROLLING,
)
_STEPS = (
    Code.ADDING_LEARNER,
    Code.PROMOTING_LEARNER,
    Code.REMOVING_MEMBER,
    Code.WAITING_FOR_LEARNER,
)
"""These repeat the step in progress, unless they quote an error."""
_MOST_WAITS = 20
"""In a row before a reseed: a few timeouts, and one for each member."""


@frozen
class Forecast:
    """What the scheduler will do at the time `at`; without a time, what it is doing now."""

    text: str
    at: float | None = None


def forecast_stats(model: Model, now: float) -> dict[str, Any] | None:
    """The `next` of /v1/status; None if the scheduler has nothing to do."""
    found = forecast(model, now)
    if found is None:
        return None
    waits = (one for one in _waits(model, now) if one.code not in _IN_THE_FORECAST)
    details = (
        sentence([reason]) for reason in waits if reason.code not in _STEPS or reason.about["said"]
    )
    return {
        "text": found.text,
        "at": "" if found.at is None else iso(model.unix_time(found.at)),
        "details": [text for text in details if text not in found.text],
    }


def forecast(model: Model, now: float) -> Forecast | None:
    """What happens next if nothing else changes."""
    found = availability(model, now)
    if model.phase in _REPAIRING and (recovery := expiry_recovery(model, now)):
        return Forecast(sentence([recovery]))
    if model.phase in _REPAIRING and found.state is State.DOWN:
        return _of_alarms(model, now) if found.commits else _of_the_reseed(model, now)
    if model.phase in _REPAIRING and (replacement := _of_failed_members(model, now)):
        return replacement
    if (progress := progress_of(model, now)) is not None and progress.at < len(progress.steps):
        return _of_the_operation(model, progress, now)
    first = reasons(model, now)[:1] if model.phase == "closed" else _waits(model, now)[:1]
    if first:
        return Forecast(sentence(first))
    if missing := ", ".join(member.name for member in failed(model, now)):
        return Forecast(f"waiting for {missing} to serve")
    return None


def _waits(model: Model, now: float) -> list[Reason]:
    """The reasons that neither the verdict nor a finding states."""
    found = [finding.reason for finding in findings(model, assess(model, now), now)]
    stated = (
        _IN_THE_VERDICT if model.availability.commits else (*_IN_THE_VERDICT, Code.ETCD_REFUSED)
    )
    return [one for one in reasons(model, now) if one.code not in stated and one not in found]


def _of_alarms(model: Model, now: float) -> Forecast | None:
    for reason in reasons(model, now):
        if reason.code in (Code.ALARM_NOSPACE, Code.ALARM_CORRUPT):
            return Forecast(sentence(reason.about["remedy"]))
    return None


def _of_failed_members(model: Model, now: float) -> Forecast | None:
    due = [(at, m.name) for m in failed(model, now) if (at := replaced_at(model, m, now))]
    if not due or not assess(model, now).serving:
        return None
    at, name = min(due)
    return Forecast(f"replace {name}, unless it returns first", at)


def _of_the_operation(model: Model, progress: Progress, now: float) -> Forecast:
    rolling, rollout = progress.what == ROLLOUT, model.record.rollout
    if rolling and not updating_now(model, now) and (at := next_step_at(model, now)) > now:
        return Forecast(str(progress), at)
    wait = (
        (missing_backup(model, now) or blocked(model, now)) if model.phase in _REPAIRING else None
    )
    if wait is not None and wait.code not in _IN_THE_FORECAST and not _restarts(model, now):
        return Forecast(f"{progress}; {sentence([wait])}")
    when = "then"
    if rolling and rollout is not None:
        settle = f"{model.settings.rollout_settle:g}s after it is back,"
        when = "once resumed," if rollout.paused else settle
    following = progress.steps[progress.at + 1 :]
    return Forecast(f"{progress}; {when} {following[0]}" if following else str(progress))


def _restarts(model: Model, now: float) -> bool:
    """Whether the step in progress is the restart that the scheduler is waiting for."""
    return any(planned_absence(model, member, now) for member in updating_now(model, now))


def _of_the_reseed(model: Model, now: float) -> Forecast:
    """Ask the gate again at the end of each wait, until it permits the reseed or needs more than
    time."""
    if all_ended(model) and (wait := gate.blocker(model, BeginReseed(), now)):
        return Forecast(sentence([wait]))  # for members to restart with their data
    model, at = _once_mesos_reports(model, now)
    for _ in range(_MOST_WAITS):
        verdict = gate.permit(model, BeginReseed(), at)
        if not isinstance(verdict, Wait):
            break
        if verdict.until is None:
            return Forecast(sentence([verdict.reason]))
        at = verdict.until
    return Forecast("reseed from the best survivor, unless a quorum returns first", at)


def _once_mesos_reports(model: Model, now: float) -> tuple[Model, float]:
    """The model and the time when Mesos will have reported the machines that are lost."""
    silent = [member for member in voters(model.record) if unreported(model, member, now)]
    if not silent:
        return model, now
    at = now + max(0.0, MESOS_NOTICES_WITHIN - min(silent_for(model, m, now) for m in silent))
    lost = (evolve(s, state=TaskState.UNREACHABLE) for m in silent for s in statuses(model, m))
    later = evolve(
        model,
        tasks={**model.tasks, **{status.task_id: status for status in lost}},
        lost_at={**model.lost_at, **{member.name: at for member in silent}},
    )
    return watch(Context(model=later, event=TimerFired(), now=at)).model, at
