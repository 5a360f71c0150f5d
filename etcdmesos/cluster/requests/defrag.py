"""TODO."""

from __future__ import annotations

from typing import Any

from etcdmesos.cluster.defrag import running as defrag
from etcdmesos.cluster.defrag.running import doing
from etcdmesos.cluster.queries.alarms import NOSPACE
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.reason import mebibytes
from etcdmesos.cluster.replies import accepted, phase_blocker, refused, request_blocker
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import DefragmentMember
from etcdmesos.cluster.state.events import DefragAsked
from etcdmesos.cluster.state.model import Context, Model


def take_defrag(context: Context) -> Context:
    """Begin to free space in etcd."""
    model = context.model
    compacts = model.defrag is not None and not model.defrag.early
    if compacts and not request_blocker(context) and (under_way := defrag.doing(model)) is not None:
        return accepted(context, str(under_way))
    if objection := request_blocker(context) or defrag_blocker(model, context.now):
        return refused(context, objection)
    context = defrag.begin(context)
    return accepted(context, "compacting all history, then defragmenting the members one by one")


def defrag_blocker(model: Model, now: float) -> str:
    """Why the operator can't have space freed now; "" when he can."""
    if model.defrag is not None and model.defrag.under_way and model.defrag.early:
        return "not now: -auto-defrag is defragmenting members; try again when it has finished"
    if (under_way := doing(model)) is not None:
        return str(under_way)
    if refused := phase_blocker(model.phase, DefragAsked):
        return refused
    if (why_not := gate.blocker(model, DefragmentMember(), now)) is not None:
        return f"not now: {why_not}; members do not answer during defragmentation"
    return ""


def dry_run_of_defrag(model: Model, now: float) -> dict[str, Any]:
    """What freeing space would do now; nothing is changed by asking."""
    refused, state = defrag_blocker(model, now), assess(model, now)
    members = sorted(voters(model.record), key=lambda member: member.id == state.leader)
    lines = [
        "all history would be compacted: only the current value of each key is kept",
        "members would be defragmented one by one, and each would be unavailable during its turn:",
    ]
    for member in members:
        latest = model.view(member.name).latest
        if latest is not None:
            unused = mebibytes(max(0, latest.db_size - latest.db_size_in_use))
            last = " (the leader, so it comes last)" if member.id == state.leader else ""
            size = mebibytes(latest.db_size)
            lines.append(f"{member.name}{last} has {size}, of which {unused} are already unused")
    if any(alarm.kind == NOSPACE for alarm in state.alarms):
        lines.append("then the alarm NOSPACE would be disarmed, if that made enough room")
    if refused:
        lines = [f"nothing would be done: {refused}"]
    return {"refused": refused, "lines": lines}
