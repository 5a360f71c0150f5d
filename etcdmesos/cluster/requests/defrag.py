"""The command `defrag`, which compacts etcd's history and then defragments each member."""

from typing import Any

from etcdmesos.cluster.defrag import running as defrag
from etcdmesos.cluster.queries.alarms import NOSPACE
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.reason import Reason, mebibytes, refusal
from etcdmesos.cluster.replies import (
    phase_blocker,
    refused_dry_run,
    reply_accepted,
    reply_refused,
    request_blocker,
)
from etcdmesos.cluster.requests.order import LOST_IN_FAILOVER, PendingRequest, Result
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import DefragmentMember
from etcdmesos.cluster.state.events import DefragAsked
from etcdmesos.cluster.state.model import Context, Model


def defrag_blocker(model: Model, now: float) -> Reason | None:
    """Return why a new defragmentation cannot begin now, or None."""
    if model.defrag is not None and model.defrag.in_progress and model.defrag.early:
        # An `early` run is an automatic one that began before the quota was reached.
        return refusal(
            "not now: -auto-defrag is defragmenting members; try again when it has finished"
        )
    if blocker := defrag.current_defrag_step(model) or phase_blocker(model.phase, DefragAsked):
        return blocker
    if blocker := gate.blocker(model, DefragmentMember(), now):
        return refusal(f"not now: {blocker}; members do not answer during defragmentation")
    return None


def handle_defrag(context: Context) -> Context:
    """Begin to compact and defragment, or join a run in progress that also compacts."""
    model = context.model
    if blocker := request_blocker(model):
        return reply_refused(context, blocker)
    run_compacts = model.defrag is not None and not model.defrag.early  # early runs do not compact
    if run_compacts and (progress := defrag.current_defrag_step(model)):
        return reply_accepted(context, str(progress), changed=False)
    if blocker := defrag_blocker(model, context.now):
        return reply_refused(context, blocker)
    context = defrag.start_full_defrag(context)
    return reply_accepted(
        context, "compacting all history, then defragmenting the members one by one"
    )


def dry_run_of_defrag(model: Model, now: float) -> dict[str, Any]:
    """Describe what `defrag` would do now, and how much space each member uses."""
    if blocker := defrag_blocker(model, now):
        return refused_dry_run(blocker)
    state = assess(model, now)
    lines = [
        "all history would be compacted: only the current value of each key is kept",
        "members would be defragmented one by one, and each would be unavailable during its turn:",
    ]
    for member in sorted(voters(model.record), key=lambda member: member.id == state.leader):
        latest = model.member_view(member.name).latest
        if latest is not None:
            unused = mebibytes(max(0, latest.db_size - latest.db_size_in_use))
            note = " (the leader, so it comes last)" if member.id == state.leader else ""
            size = mebibytes(latest.db_size)
            lines.append(f"{member.name}{note} has {size}, of which {unused} are already unused")
    if any(alarm.kind == NOSPACE for alarm in state.alarms):
        lines.append("then the alarm NOSPACE would be disarmed, if that made enough room")
    return {"refused": "", "lines": lines}


def defrag_result(
    order: PendingRequest, _before: Model, after: Model, _now: float
) -> Result | None:
    """Return the result of `defrag`, or None while the defragmentation is in progress."""
    run = after.defrag
    if run is None or order.predates_failover(after):
        return LOST_IN_FAILOVER
    return None if run.in_progress else Result(str(run.outcome or "done"), failed=run.failed)
