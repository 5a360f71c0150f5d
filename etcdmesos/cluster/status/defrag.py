"""Describes a defragmentation of the members for the admin API and the history."""

from collections.abc import Iterator
from typing import Any

from etcdmesos.cluster.defrag.running import current_defrag_member, current_defrag_step
from etcdmesos.cluster.reason import Code, Reason, mebibytes
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import DefragmentMember
from etcdmesos.cluster.state.defrag import Defragmented
from etcdmesos.cluster.state.model import Model
from etcdmesos.units import iso


def nospace_remedy(model: Model, now: float) -> Reason:
    """Return the defragmentation step in progress, or else advice on the NOSPACE alarm."""
    if step := current_defrag_step(model):
        return step
    blocker = gate.blocker(model, DefragmentMember(), now)
    run = model.defrag
    last_failure: tuple[Reason, ...] = ()
    if run is not None and run.failed and run.outcome is not None:
        last_failure = (run.outcome,)
    return Reason(Code.DEFRAG_ADVISED, blocker=(blocker,) if blocker else (), because=last_failure)


def defrag_stats(model: Model) -> dict[str, Any] | None:
    """Return the field `defrag` of /stats, which describes the last run, or None."""
    run = model.defrag
    if run is None:
        return None
    return {
        "began": iso(model.unix_time(run.started_at)),
        "under_way": run.in_progress,
        "member": current_defrag_member(model),
        "left": list(run.remaining),
        "done": [_result_json(result) for result in run.done],
        "outcome": str(run.outcome or ""),
        "failed": run.failed,
    }


def _result_json(result: Defragmented) -> dict[str, Any]:
    """Describe the defragmentation of one member for the admin API."""
    sizes = {"before": result.before, "after": result.after}
    return {"member": result.member, **sizes, "text": str(_result_reason(result))}


def _result_reason(result: Defragmented) -> Reason:
    """Report how much space a member's defragmentation freed, or that its database grew."""
    before = mebibytes(result.before)
    after = mebibytes(result.after)
    # A database can grow, because the member applies the writes that it missed meanwhile.
    grew_visibly = not result.freed_bytes and before != after
    if grew_visibly:
        return Reason(Code.MEMBER_GREW, member=result.member, before=before, after=after)
    amounts = {"freed": mebibytes(result.freed_bytes), "before": before, "after": after}
    return Reason(Code.MEMBER_DEFRAGMENTED, member=result.member, **amounts)


def defrag_changes(before: Model, after: Model) -> Iterator[tuple[Reason, bool]]:
    """Yield (reason, is_warning) if a defragmentation has begun, finished a member, or ended."""
    old_run = before.defrag
    run = after.defrag
    if run is None or run is old_run:
        return
    already_reported: tuple[Defragmented, ...] = ()
    if old_run is not None and old_run.started_at == run.started_at:
        already_reported = old_run.done
    else:
        # This is a new run.  An early run is one that began before the quota was reached.
        code = Code.DEFRAG_BEGUN_EARLY if run.early else Code.DEFRAG_BEGUN
        yield Reason(code, members=run.remaining), False
    for result in run.done[len(already_reported) :]:
        yield _result_reason(result), False
    if run.outcome is not None and (old_run is None or old_run.in_progress):
        yield run.outcome, run.failed
