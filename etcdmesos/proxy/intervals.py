"""How often the proxy checks each member, and looks up the cluster.

Thousands of proxies may share a cluster, and they all see a failure at the same moment.  So a proxy
checks often only what its clients use, and hurries only while one of them waits.
"""

from etcdmesos.proxy import leader_changes, routing
from etcdmesos.proxy.model import Demand, FrontKind, Model
from etcdmesos.proxy.routing import Endpoint, Hold
from etcdmesos.statemachine.asking import exponential_backoff, with_jitter

_LOOKUPS_PER_DOUBLING = 4
_BACKOFF_SHARE = 0.2
"""During an outage, an idle proxy's check waits for this share of its length."""
_LOOKUP_JITTER_SHARE = 0.2
"""The usual lookups vary only a little, because two must fit into the notice of planned work."""


def check_interval(model: Model, endpoint: Endpoint, now: float) -> float:
    """Return the delay between two checks of `endpoint`."""
    settings = model.settings
    demand = _demand(model)
    if endpoint in model.disconnected:
        return 0.0
    if endpoint in demand.waiting and model.routes.hold is not Hold.NOTHING and model.term.number:
        return settings.hold_check_interval
    catching_up = leader_changes.is_catching_up(model.term, model.checks, now)
    in_doubt = catching_up or routing.has_unconfirmed_failure(model.checks)
    if in_doubt and (demand.waiting or demand.needs_member):
        return settings.member_recheck_interval
    if endpoint in demand.waiting or _clients_may_need_another_member(model, demand):
        return settings.member_check_interval
    # After a leader change, only a check of every member shows which one leads.
    if endpoint in demand.used or (demand.used and catching_up):
        return settings.used_check_interval
    interval = settings.idle_interval
    if (outage := _outage_seconds(model)) is not None:
        interval = min(max(_BACKOFF_SHARE * outage, settings.used_check_interval), interval)
    return with_jitter(interval, settings.jitter)


def lookup_interval(model: Model) -> float:
    """Return the delay between two lookups of the cluster."""
    settings = model.settings
    demand = _demand(model)
    usual = settings.lookup_interval * (1 + _LOOKUP_JITTER_SHARE * (settings.jitter - 0.5))
    if not model.lookup_failure:
        return usual
    rounds = 1 + model.failed_lookups // _LOOKUPS_PER_DOUBLING
    backoff = exponential_backoff(settings.lookup_retry_interval, settings.idle_interval, rounds)
    interval = with_jitter(backoff, settings.jitter)
    may_have_clients = model.demand is None or demand.used or demand.needs_member
    return min(interval, usual) if may_have_clients else interval


def members_serve(model: Model) -> bool | None:
    """Return what a lookup may assume about the members.  An election is no reason to list them.

    Return None for an etcd front, which needs the list to learn whether authentication is on.
    """
    if model.settings.front.kind is not FrontKind.TCP or not model.checks:
        return None
    outage = _outage_seconds(model)
    return outage is None or outage < routing.LONG_TOLERANCE_SECONDS


def _demand(model: Model) -> Demand:
    """Return what the clients need.  Those of an etcd front may be using any member."""
    return Demand(used=frozenset(model.checks)) if model.demand is None else model.demand


def _clients_may_need_another_member(model: Model, demand: Demand) -> bool:
    """Return whether a client has no member, or one that fails or is about to be drained."""
    return demand.needs_member or any(
        endpoint.member_id in model.advice.draining or not health.passing
        for endpoint, health in model.checks.items()
        if endpoint in demand.used
    )


def _outage_seconds(model: Model) -> float | None:
    """Return for how long all members have failed their checks, or None if one passes."""
    checks = model.checks.values()
    if not checks or any(health.passing for health in checks):
        return None
    return max(health.last_at for health in checks) - max(health.first_at for health in checks)
