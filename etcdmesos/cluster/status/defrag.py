"""TODO."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from etcdmesos.cluster.defrag.running import doing, member_asked
from etcdmesos.cluster.reason import Code, Reason, mebibytes
from etcdmesos.cluster.state.defrag import Defragmented
from etcdmesos.cluster.state.model import Model
from etcdmesos.units import iso


def remedy(model: Model) -> Reason:
    """What is done, or to be done, about NOSPACE."""
    run = model.defrag
    failed = (run.outcome,) if run is not None and run.outcome is not None and run.failed else ()
    return doing(model) or Reason(Code.DEFRAG_ADVISED, because=failed)


def defrag_stats(model: Model) -> dict[str, Any] | None:
    """The `defrag` of /stats: the last run; None when there was none."""
    run = model.defrag
    if run is None:
        return None
    return {
        "began": iso(model.unix_time(run.began)),
        "under_way": run.under_way,
        "member": member_asked(model),
        "left": list(run.left),
        "done": [_told(one) for one in run.done],
        "outcome": str(run.outcome or ""),
        "failed": run.failed,
    }


def _told(one: Defragmented) -> dict[str, Any]:
    sizes = {"before": one.before, "after": one.after}
    return {"member": one.member, **sizes, "text": str(_freed(one))}


def _freed(sizes: Defragmented) -> Reason:
    before, after = mebibytes(sizes.before), mebibytes(sizes.after)
    if not sizes.freed and before != after:
        return Reason(Code.MEMBER_GREW, member=sizes.member, before=before, after=after)
    amounts = {"freed": mebibytes(sizes.freed), "before": before, "after": after}
    return Reason(Code.MEMBER_DEFRAGMENTED, member=sizes.member, **amounts)


def defrag_news(before: Model, after: Model) -> Iterator[tuple[Reason, bool]]:
    """What a step changed, and whether somebody should look."""
    was, run = before.defrag, after.defrag
    if run is None or run is was:
        return
    if was is None or was.began != run.began:
        code = Code.DEFRAG_BEGUN_EARLY if run.early else Code.DEFRAG_BEGUN
        yield Reason(code, members=run.left), False
    known = was.done if was is not None and was.began == run.began else ()
    for one in run.done[len(known) :]:
        yield _freed(one), False
    if run.outcome is not None and (was is None or was.under_way):
        yield run.outcome, run.failed
