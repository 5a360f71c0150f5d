"""This module decides how long planned work is announced to the proxies.

A proxy that has lost its scheduler asks the Mesos master for the next one's address, at growing
intervals.  So after a takeover at another address, the usual notice would reach no proxy.  The
record has the address that all proxies have had time to find, and any other one gets that time.
"""

import math

from etcdmesos.cluster.queries.health import assess, probed_recently
from etcdmesos.cluster.queries.quorum import voters
from etcdmesos.cluster.state.model import Context, Model

DISCOVERY_SECONDS = 50.0
"""A proxy reads the master at least every 45 s, and then needs the usual notice."""
_KNOWN_URL = "admin_url"
"""The key in the record's `extensions`."""


def notice_ends_at(model: Model, now: float) -> float:
    """Return when planned work may begin if it is announced now."""
    found_at = _found_by_proxies_at(model)
    usual_end = now + model.settings.drain_seconds
    return found_at if found_at > usual_end and not _needs_repair(model, now) else usual_end


def save_admin_url(context: Context) -> Context:
    """Save this scheduler's URL once the proxies can have found it, and no URL until then."""
    model = context.model
    if not model.mesos.subscribed:
        return context
    url = model.mesos.webui_url if context.now >= _found_by_proxies_at(model) else ""
    extensions = model.record.extensions
    if url == extensions.get(_KNOWN_URL, ""):
        return context
    return context.update_record(extensions={**extensions, _KNOWN_URL: url})


def _found_by_proxies_at(model: Model) -> float:
    """Return by when the proxies have found this scheduler."""
    is_first_scheduler = model.record.epoch == 1
    has_moved = model.mesos.webui_url != model.record.extensions.get(_KNOWN_URL, "")
    if is_first_scheduler or not has_moved:
        return -math.inf
    return model.mesos.subscribed_at + DISCOVERY_SECONDS


def _needs_repair(model: Model, now: float) -> bool:
    """Return whether a fault is known.  Its repair may have to wait for the planned work."""
    state = assess(model, now)
    has_failed_voter = any(
        voter.corrupt
        or model.has_exited(voter)
        or (probed_recently(model, voter, now) and voter.name not in state.agreeing)
        for voter in voters(model.record)
    )
    lacks_voter = state.voters < model.record.target_size
    return has_failed_voter or lacks_voter or bool(state.alarms or state.performance.slow_or_stuck)
