"""The first line of `status`: can clients write, and since when?"""

from collections.abc import Iterator
from typing import Any

from etcdmesos.cluster.health.availability import (
    availability,
    is_up,
    seed_serves,
    voters_hidden_from_scheduler,
    voters_missed_by_scheduler,
)
from etcdmesos.cluster.queries.agreement import members_disagree
from etcdmesos.cluster.queries.expiry import expiry_blocks_clients
from etcdmesos.cluster.queries.health import assess, fresh_view
from etcdmesos.cluster.queries.members import refuses_status, seconds_silent
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.queries.quorum_loss import unreachable_majority
from etcdmesos.cluster.safety.operations import Operation, in_progress
from etcdmesos.cluster.state.availability import State
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status.cause import (
    describe_endangered_data,
    describe_overload,
    incident_cause,
)
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind, verdict_label
from etcdmesos.units import counted, iso, iso_ms


def verdict(model: Model, now: float) -> dict[str, Any]:
    """Return the field `verdict` of /v1/status: whether clients can write, and since when."""
    current = availability(model, now)
    known = current.state is not State.UNKNOWN
    return {
        "state": current.state.value,
        "label": verdict_label(current.state.value),
        "writable": None if _may_serve_unseen(model, current.state) else current.writable,
        "since": iso(model.settings.wall_clock + current.since) if known else "",
        "text": _verdict_text(model, now),
    }


def _may_serve_unseen(model: Model, state: State) -> bool:
    """Return whether the scheduler cannot write, but an unreachable majority may still serve."""
    return state is State.DOWN and bool(unreachable_majority(model))


def _verdict_text(model: Model, now: float) -> str:
    """Return one sentence that says whether clients can write, and why."""
    current = availability(model, now)
    if current.state is State.UNINSTALLED:
        if not model.framework_uninstalled:
            return "The uninstall has not finished: keep a scheduler running."
        return "The scheduler no longer manages this cluster."
    if current.writable is None and current.state is State.STARTING:
        return "The cluster is not ready for clients yet."
    if _may_serve_unseen(model, current.state):
        return "Clients may be unable to write."
    answer = {True: "Clients can write", False: "Clients cannot write", None: "Cannot test writes"}
    return f"{answer[current.writable]}: {_verdict_explanation(model, now)}."


def _verdict_explanation(model: Model, now: float) -> str:
    """Return the end of a sentence such as "Clients can write: 2 of 3 members up"."""
    current = availability(model, now)
    if current.state is State.CLOSED:
        return "the cluster is read-only"
    if current.state is State.DOWN and current.commits:
        # A quorum still commits, so it is an alarm that makes etcd reject writes.
        alarms = sorted({alarm.kind for alarm in assess(model, now).alarms})
        return f"etcd has raised {' and '.join(alarms)}"
    if current.state is State.DOWN:
        return _why_down(model, now)
    if current.state is State.UNKNOWN or not current.commits:
        return _why_unknown(model, now)
    if seed_serves(model, now):
        return "only the seed member is up"
    if members_disagree(model):
        return "the members' data differs"
    return _describe_members_up(model, current.state, now)


def _describe_members_up(model: Model, state: State, now: float) -> str:
    """Say how many members of a writable cluster are up.  If it is at risk, add the cause."""
    all_voters = voters(model.record)
    up_count = sum(is_up(model, member, now) for member in all_voters)
    if state is not State.AT_RISK:
        return f"{counted(up_count, 'member')} up"
    size = max(len(all_voters), model.record.target_size)
    risk = describe_endangered_data(model) or describe_overload(model, now)
    if not has_quorum(up_count, len(all_voters)):
        # The probes contradict the test write, so a count of members would only confuse.
        return f"a recent test write succeeded, but {risk or 'too few members are up'}"
    return f"{up_count} of {size} members up" + (f", but {risk}" if risk else "")


def _why_down(model: Model, now: float) -> str:
    """Return the end of the sentence "Clients cannot write: ...", when nothing is committed."""
    all_voters = voters(model.record)
    if in_progress(model, Operation.RESTORE, now):
        return "a restore is in progress"
    if expiry_blocks_clients(model, now):
        return "the members' certificates have expired"
    if all(model.has_exited(member) for member in all_voters):
        return "all members are dead"
    if in_progress(model, Operation.RESEED, now):
        return "a reseed is in progress"
    if assess(model, now).performance.stalling_disks:
        return "the disks are too slow"
    if all(seconds_silent(model, m, now) or fresh_view(model, m, now) is None for m in all_voters):
        return "no member answers"
    return "no quorum"


def _why_unknown(model: Model, now: float) -> str:
    """Return why the scheduler cannot tell whether the cluster commits writes, or is healthy."""
    if not model.leadership.held:
        return "this scheduler is not the active one"
    if not (model.store.loaded and model.record.served):
        return "the scheduler has not found the cluster yet"
    if any(refuses_status(model, member) for member in voters(model.record)):
        return "etcd rejects this scheduler"
    if voters_missed_by_scheduler(model):
        return "the scheduler is too short of CPU time to check the members"
    if voters_hidden_from_scheduler(model, now):
        return "the scheduler cannot connect to the members"
    if assess(model, now).performance.stalling_disks:
        return "the disks are too slow"
    return "the scheduler is still checking the members"


def verdict_history(before: Model, after: Model, now: float) -> Iterator[HistoryEntry]:
    """Yield a history entry if the cluster's availability has changed, for example to DOWN."""
    current = after.availability
    if current.state is before.availability.state:
        return
    about: dict[str, str | bool] = {
        "state": current.state.value,
        "since": iso_ms(after.settings.wall_clock + current.since),
    }
    availability_known = current.writable is not None
    if availability_known:
        # A cluster serves if a quorum commits proposals, even while an alarm rejects writes.
        about["serving"] = current.commits
    warning = current.state in (State.AT_RISK, State.DOWN)
    if warning:
        about["cause"] = incident_cause(after, now) or _verdict_explanation(after, now)
    text = f"{verdict_label(current.state.value)}.  {_verdict_text(after, now)}"
    yield HistoryEntry(kind=HistoryKind.AVAILABILITY, text=text, warning=warning, about=about)
