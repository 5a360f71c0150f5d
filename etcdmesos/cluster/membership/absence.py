"""This module resets the timer after which a voter that is cut off from the quorum is replaced."""

from __future__ import annotations

from etcdmesos.cluster.state.model import Context, without


def reset_absence_timer(context: Context, name: str) -> Context:
    """Reset the timer after which the disconnected member `name` would be replaced."""
    cut_off_since = context.model.disconnected_since
    if name not in cut_off_since:
        return context
    return context.update(disconnected_since=without(cut_off_since, name))
