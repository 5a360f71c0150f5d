"""Explains what a rollout is waiting for."""

from __future__ import annotations

from collections.abc import Iterator

from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.rollout.running import missing_backup, outdated
from etcdmesos.cluster.rollout.undo import UNDONE
from etcdmesos.cluster.state.model import Model


def of_the_rollout(model: Model, now: float) -> Iterator[Reason]:
    """Yield what the rollout is waiting for, or why it has stopped."""
    rollout = model.record.rollout
    if rollout is None or rollout.stopped == UNDONE:
        return
    if rollout.stopped:
        yield Reason(Code.ROLLOUT_STOPPED, said=rollout.stopped)
    elif rollout.paused:
        yield Reason(Code.ROLLOUT_PAUSED)
    elif remaining := tuple(outdated(model)):
        yield Reason(Code.ROLLING, members=remaining)
        if (backup_blocker := missing_backup(model, now)) is not None:
            yield backup_blocker
