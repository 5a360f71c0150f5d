"""Explains what a rollout is waiting for, and which clients it will lock out."""

from collections.abc import Iterator

from etcdmesos.cluster.queries.former_settings import UNDONE
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.queries.tls_mode import TLS_ONLY, final_tls_mode
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.rollout.running import outdated_voters, rollout_backup_blocker
from etcdmesos.cluster.state.model import Model


def rollout_state(model: Model) -> str:
    """Return the field `rollout` of /v1/status."""
    rollout = model.record.rollout
    if rollout is not None and not rollout.stop_reason:
        return "paused" if rollout.paused else "running"
    if rollout is not None and rollout.stop_reason != UNDONE:
        return "stopped"
    return "pending" if outdated_voters(model) else "none"


def rollout_reasons(model: Model, now: float) -> Iterator[Reason]:
    """Yield what the rollout is waiting for, or why it has stopped."""
    rollout = model.record.rollout
    if rollout is None or rollout.stop_reason == UNDONE:
        return  # a rollout stays in the record after its undo, but nothing is left to do
    if rollout.stop_reason:
        yield Reason(Code.ROLLOUT_STOPPED, said=rollout.stop_reason)
    elif rollout.paused:
        yield Reason(Code.ROLLOUT_PAUSED)
    elif remaining := tuple(outdated_voters(model)):
        yield Reason(Code.ROLLING, members=remaining)
        if (backup_blocker := rollout_backup_blocker(model, now)) is not None:
            yield backup_blocker


def lockout_warnings(model: Model) -> list[Reason]:
    """Warn if the pending or running rollout ends in a TLS mode that refuses present clients."""
    members = [member for member in voters(model.record) if member.tasks and not member.is_external]
    mode = final_tls_mode(model.record, model.settings)
    if mode == TLS_ONLY and any(member.scheme == "http" for member in members):
        return [Reason(Code.ROLLOUT_REQUIRES_TLS)]
    if not mode and any(m.scheme == "https" or m.launch_config.get("tls") for m in members):
        return [Reason(Code.ROLLOUT_DISABLES_TLS)]
    return []
