"""Decides when the commands that change members have ended.

Each succeeds only once the cluster is healthy, because a script's next command expects that.  The
scheduler applies these rules to its model.  The client applies them to the status if the scheduler
has lost the request, so this module must stay quick to import.
"""

from collections.abc import Mapping, Sequence
from typing import Any

from attrs import frozen

from etcdmesos.cluster.status.entry import overruling_verdict


@frozen
class Result:
    """How an operator's request ended."""

    text: str
    failed: bool = False


def is_healthy(status: Mapping[str, Any]) -> bool:
    """Return whether /v1/status shows a healthy cluster of full size, and no operation."""
    size = len(status.get("members", ()))
    complete = "members" not in status or size == status.get("cluster_size", size)
    # The verdict does not reflect all of these findings, such as a lost revision.
    sound = not overruling_verdict(status) and all(
        finding.get("name") not in ("corrupt", "closed", "nospace")
        for finding in status.get("findings", ())
    )
    return status["phase"] == "healthy" and complete and sound and status.get("under_way") is None


def end_of_resize(requested: int, target_size: int, *, healthy: bool) -> Result | None:
    """Return the result of `resize`, or None until it has one."""
    if target_size != requested:
        return Result(f"a later resize changed the size to {target_size} members", failed=True)
    return Result(f"there are {requested} members") if healthy else None


def end_of_replace(name: str, leaving: Mapping[str, object], *, healthy: bool) -> Result | None:
    """Return the result of `replace`, or None.  `leaving` says of each member whether it leaves."""
    if name not in leaving:
        return Result(f"{name} has been replaced") if healthy else None
    if not leaving[name]:
        return Result(f"{name} stays in the cluster: the replacement was cancelled", failed=True)
    return None


def end_of_restart(name: str, *, is_member: bool, restarted: bool, healthy: bool) -> Result | None:
    """Return the result of `restart`, or None until it has one."""
    if not is_member:
        return Result(f"{name} is no longer a member: it is being replaced", failed=True)
    return Result(f"{name} is serving again") if restarted and healthy else None


def end_of_move_in(
    removed: Sequence[str], *, moving: bool, moving_out: bool, healthy: bool
) -> Result | None:
    """Return the result of `move-in`, or None.  `removed` names the former external members."""
    if moving_out:
        return Result("the move-in was cancelled by etcd-mesos-ctl move-out", failed=True)
    advice = f"; you can now stop {', '.join(removed)}" if removed else ""
    return Result(f"all members run on Mesos{advice}") if healthy and not moving else None
