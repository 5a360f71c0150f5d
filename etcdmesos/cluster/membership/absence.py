"""TODO."""

from __future__ import annotations

from etcdmesos.cluster.state.model import Context, without


def missed_anew(context: Context, name: str) -> Context:
    """Reset the absence timer of the member `name`, which may answer from now on."""
    since = context.model.apart_since
    return context.update(apart_since=without(since, name)) if name in since else context
