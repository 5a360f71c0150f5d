"""The operator's commands `close` and `reopen`: when they are refused, and what they would do."""

from __future__ import annotations

from typing import Any

from etcdmesos.change_log.controller import expire_reads, why_backup
from etcdmesos.cluster.backups.drills import last_drill
from etcdmesos.cluster.closing.decisions import CLOSURE, CloseOrdered, ReopenForced, ReopenOrdered
from etcdmesos.cluster.corruption.comparing import disagree, suspected
from etcdmesos.cluster.decisions import decide
from etcdmesos.cluster.queries.closing_alarm import is_closing
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.quota import quota_of
from etcdmesos.cluster.queries.revisions import revision_of
from etcdmesos.cluster.reason import mebibytes
from etcdmesos.cluster.replies import accepted, phase_blocker, refused, request_blocker
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import BeginClosing
from etcdmesos.cluster.safety.operations import closed
from etcdmesos.cluster.state.events import CloseAsked, ReopenAsked
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.status.closing import NO_LOG, TWO_CLUSTERS
from etcdmesos.statemachine.context import event_of

MARK_STAYS = (
    "until the next change log segment is stored, a restore wrongly reports no missing writes"
)
ROOM = 10 * 1024 * 1024
"""Free bytes of quota, for the largest request.  One that exceeds the quota raises NOSPACE, and
that alarm replaces the closing one and allows deletes again."""


def take_close(context: Context) -> Context:
    """Save that the cluster is to be closed.  If it is already, its users may just have changed."""
    if objection := request_blocker(context) or close_blocker(context.model, context.now):
        return refused(context, objection)
    said = "stopping all writes, then storing the rest of the change log and marking it as closed"
    said = "; ".join([said, *_warnings(context.model)])
    context = context.update(follower=expire_reads(context.model.follower))
    return accepted(decide(CLOSURE, context, CloseOrdered()), said)


def take_reopen(context: Context) -> Context:
    """Save that the cluster is to take writes again."""
    force, model = event_of(context, ReopenAsked).force, context.model
    if objection := request_blocker(context) or reopen_blocker(model, force=force):
        return refused(context, objection)
    if model.record.closure is None:
        return accepted(context, "nothing to do: the cluster is not closed")
    if force:
        said = f"allowing writes immediately; warning: {MARK_STAYS}; {TWO_CLUSTERS}"
        return accepted(decide(CLOSURE, context, ReopenForced()), said)
    said = (
        "removing the closed mark at the backup target, then allowing writes; warning: "
        f"{TWO_CLUSTERS}"
    )
    return accepted(decide(CLOSURE, context, ReopenOrdered()), said)


def close_blocker(model: Model, now: float) -> str:
    """Why the cluster cannot be closed; "" if it can be, or is closed already."""
    if closed(model):
        return ""
    if not model.settings.change_log:
        return NO_LOG
    objection = gate.blocker(model, BeginClosing(), now)
    problem = str(objection or "") or _of_the_data(model, now) or _of_the_target(model)
    return f"the cluster cannot be closed now: {problem}" if problem else ""


def reopen_blocker(model: Model, *, force: bool) -> str:
    """Why the cluster cannot be reopened; "" if it can be."""
    if force or model.settings.change_log or not closed(model):
        return ""
    return f"the closed mark cannot be removed, because {NO_LOG}, or skip this with reopen -force"


def _of_the_data(model: Model, now: float) -> str:
    members = model.record.members
    for alarm in assess(model, now).alarms:
        if not is_closing(alarm):
            return f"etcd has raised {alarm.kind}; resolve the alarm first"
    if disagree(model) or any(suspected(model, member) for member in members):
        return "the members' data differs; wait until the corrupt member is replaced"
    for member in members:
        latest = model.view(member.name).latest
        if latest is not None and latest.db_size + ROOM > quota_of(member, model.settings):
            room = mebibytes(ROOM)
            return f"{member.name} is within {room} of its quota; run etcd-mesos-ctl defrag"
    return ""


def _of_the_target(model: Model) -> str:
    follower, drill = model.follower, last_drill(model)
    if follower.store_failure or model.backups.failures:
        return f"the backup target is failing: {follower.store_failure or model.backups.failure}"
    if follower.read_failure:
        return f"the changes cannot be read: {follower.read_failure}"
    if follower.base is None or follower.cluster_id != model.record.cluster_id:
        return "the change log has not started yet; try again after the first backup"
    if drill is not None and drill.backup == follower.base.name and not drill.flawless:
        return f"{drill.backup} failed its drill; run etcd-mesos-ctl backup now"
    return ""


def dry_run_of_close(model: Model, now: float) -> dict[str, Any]:
    """What `close` would do now."""
    why_not = phase_blocker(model.phase, CloseAsked) or close_blocker(model, now)
    closure, follower = model.record.closure, model.follower
    if why_not:
        return _nothing(why_not)
    if closure is not None and closure.closed_at:
        return {"refused": "", "lines": [f"writes have stopped at revision {closure.revision}"]}
    revision = max(revision_of(model, member) for member in model.record.members)
    need = why_backup(follower, closing=True)
    backup = f", and a new backup is taken, because {need}" if need else ""
    lines = [
        f"the cluster has revision {revision}, and the backup target has revision {follower.end}",
        "1. an alarm makes every member reject writes; reads continue, and leases still run out",
        f"2. the rest of the change log is stored{backup}",
        "3. the log is marked as closed, so that -restore-from can tell that it has every write",
        "replacements, reseeds and restores are suspended until you run etcd-mesos-ctl reopen",
    ]
    return {"refused": "", "lines": [*lines, *_warnings(model)]}


def _warnings(model: Model) -> list[str]:
    users = model.follower.tail.users if model.follower.tail is not None else None
    unchecked = (
        "warning: etcd before 3.6 lets every client change the users and roles of a closed cluster"
    )
    return [unchecked] if users is not None and users.enabled else []


def dry_run_of_reopen(model: Model, *, force: bool) -> dict[str, Any]:
    """What `reopen` would do now."""
    why_not = phase_blocker(model.phase, ReopenAsked) or reopen_blocker(model, force=force)
    if why_not or model.record.closure is None:
        return _nothing(why_not or "the cluster is not closed")
    mark = f"may stay: {MARK_STAYS}" if force else "is removed"
    lines = [
        f"1. the closed mark at the backup target {mark}",
        "2. the alarm is disarmed: clients can write, and the keys of expired leases are deleted",
        f"warning: {TWO_CLUSTERS}",
    ]
    return {"refused": "", "lines": lines}


def _nothing(why: str) -> dict[str, Any]:
    return {"refused": why, "lines": [f"nothing would be done: {why}"]}
