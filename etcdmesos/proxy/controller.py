"""The proxy's decisions: what the names in `statecharts/proxy.yaml` mean.

An event only updates what is known; what to do is then worked out from the whole model.
"""

from __future__ import annotations

import signal

from attrs import evolve

from etcdmesos.locator.choice import Cluster
from etcdmesos.proxy import model as w
from etcdmesos.proxy import routing
from etcdmesos.proxy.model import Context, Model, Running, Settings
from etcdmesos.proxy.routing import Condition
from etcdmesos.statemachine import controller
from etcdmesos.statemachine.asking import doubling
from etcdmesos.statemachine.definition import read
from etcdmesos.statemachine.step import CommandFailed, Event, Exit


def take_cluster(context: Context, event: w.ClusterFound) -> Context:
    """Store the cluster's location.  A front that tracks members already knows it."""
    cluster, running = event.cluster, context.model.running
    if running is not None and _follows(context.model.settings, running, cluster):
        running = evolve(running, cluster=cluster)
    secure = any(url.startswith("https:") for url in cluster.client_urls)
    return _with_cluster(context, cluster).update(
        advice=event.advice,
        found_at=context.now,
        why="",
        before=frozenset(),
        running=running,
        by_scheme=context.model.by_scheme and not secure,
    )


def _with_cluster(context: Context, cluster: Cluster | None) -> Context:
    """Store the cluster, and forget the checks of former members."""
    checks = context.model.checks
    current = {e: checks[e] for e in routing.endpoints_of(cluster) if e in checks}
    return context.update(cluster=cluster, checks=current)


def _follows(settings: Settings, running: Running, now: Cluster) -> bool:
    """Whether the front tracks members itself, and still knows at least one of them."""
    before = running.cluster
    # With authentication on, etcd does not send the member list to a front.
    told = _asks(settings, running) and now.as_listed and not now.has_users
    known = not set(before.endpoints).isdisjoint(now.endpoints)
    return told and known and before.cluster_id == now.cluster_id


def _asks(settings: Settings, running: Running) -> bool:
    """Whether the front uses the addresses that the members advertise."""
    follows = settings.front.follows and running.kind is settings.front.kind
    return follows and running.cluster.as_listed and not running.omitted


def note_not_found(
    context: Context, event: w.ClusterNotFound | CommandFailed[w.FindCluster]
) -> Context:
    """Store why the lookup failed.  The last cluster found may still be current."""
    model = context.model
    context = context.update(before=model.before | {model.why})
    if isinstance(event, CommandFailed):
        return context.update(why=event.reason)
    return _with_cluster(context, None if event.outdated else model.cluster).update(why=event.why)


def note_failure(context: Context, event: w.FrontExited | CommandFailed[w.StartFront]) -> Context:
    """Delay the next start.  The delay grows with each early failure."""
    model, settings = context.model, context.model.settings
    assert model.running is not None
    ran_well = context.now - model.running.since >= settings.settled
    failures = 0 if ran_well else model.failures + 1
    wait = doubling(settings.restart_first, settings.restart_most, failures)
    if isinstance(event, w.FrontExited):
        how = f"exited with status {event.wait_status}: {event.said}"
    else:
        how = f"cannot be started: {event.reason}"
    context = context.update(failures=failures, start_at=context.now + wait)
    return note_end(context.update(remark=f"the front {how}"))


def note_end(context: Context) -> Context:
    """Note that no front is running."""
    return context.update(running=None)


def note_check(context: Context, event: w.FrontChecked | CommandFailed[w.CheckFront]) -> Context:
    """Count the checks that the front fails in a row while the cluster responds."""
    model, running = context.model, context.model.running
    checked = event.command if isinstance(event, CommandFailed) else event
    if running is None or running.run != checked.run:
        return context
    unwell = running.unwell + (model.found_at > running.checked_at)
    if getattr(event, "well", False) or model.why:
        unwell = 0  # a missing cluster is not the front's fault
    return context.update(running=evolve(running, checked_at=context.now, unwell=unwell))


def note_member(context: Context, event: w.MemberChecked | CommandFailed[w.CheckMember]) -> Context:
    """Store the result of a member's check."""
    model = context.model
    if isinstance(event, CommandFailed):
        endpoint, condition = event.command.endpoint, Condition.DOWN
    else:
        endpoint, condition = event.endpoint, event.condition
    if endpoint not in routing.endpoints_of(model.cluster):
        return context
    if condition is Condition.REACHABLE and endpoint.member_id in model.advice.not_serving:
        condition = Condition.DEGRADED
    health = routing.after_check(model.checks.get(endpoint), condition, context.now)
    return context.update(checks={**model.checks, endpoint: health})


def note_routes(context: Context, event: w.RoutesSet) -> Context:
    """Store the routes that are in effect."""
    return context.update(routes=event.routes)


def note_signal(context: Context, event: w.StopAsked) -> Context:
    """Store the first signal, which is forwarded to the front."""
    return context.update(ending=context.model.ending or event.signal)


def ending(context: Context) -> bool:
    """The proxy was asked to exit."""
    return context.model.ending != 0


def is_tcp_front(context: Context) -> bool:
    """The proxy forwards connections itself."""
    return context.model.settings.front.kind is w.FrontKind.TCP


def may_start(context: Context) -> bool:
    """The current cluster is known, and the restart delay has passed."""
    return context.model.cluster is not None and context.now >= context.model.start_at


def out_of_place(context: Context) -> bool:
    """The front must be stopped or restarted."""
    return ending(context) or bool(_restart_reason(context.model))


def _restart_reason(model: Model) -> str:
    """Why the front must be restarted, or "" if it can keep running."""
    cluster, running, settings = model.cluster, model.running, model.settings
    assert running is not None
    if cluster is None:
        return f"stopping the front: {model.why}"
    if cluster.cluster_id != running.cluster.cluster_id:
        return f"the cluster was replaced by {cluster.cluster_id}"
    if set(cluster.endpoints) != set(running.cluster.endpoints):
        # Restart even if members only left: another cluster may now use their ports.
        return "the members have moved"
    if _asks(settings, running) and not cluster.as_listed:
        return "a member advertises a client address that works only on its own machine"
    used = cluster.without(running.omitted)
    if cluster.has_users and running.kind is not settings.front.kind_before(used):
        return f"authentication is now on, and {running.kind.value} would merge users' watches"
    if running.by_scheme and not model.by_scheme:
        return "the members now use TLS"
    if failing := _to_omit(model, cluster) - running.omitted:
        names = ", ".join(voter.name for voter in cluster.voters if voter.id in failing)
        return f"{names} cannot serve clients"
    if _is_bad(model):
        return f"the front failed {running.unwell} checks although the cluster is responding"
    return ""


def _is_bad(model: Model) -> bool:
    """Whether the front has failed too many checks."""
    return model.running is not None and model.running.unwell >= model.settings.unwell_most


def _to_omit(model: Model, cluster: Cluster) -> frozenset[str]:
    """The IDs of the bad members that etcd's front would keep using.

    All fronts skip a member that is down, and only grpc-proxy skips an unresponsive one.
    """
    overlooked = {Condition.NO_LEADER}
    if model.settings.front.kind_before(cluster) is not w.FrontKind.GRPC_PROXY:
        overlooked.add(Condition.UNRESPONSIVE)
    return frozenset(
        endpoint.member_id
        for endpoint, health in model.checks.items()
        if health.condition in overlooked
        and routing.failed_alone(health, model.checks, routing.LONG_TOLERANCE)
    )


def start_front(context: Context) -> Context:
    """Start a front for the current cluster."""
    model, now = context.model, context.now
    cluster, front, run = model.cluster, model.settings.front, model.runs + 1
    assert cluster is not None
    omitted = _to_omit(model, cluster)
    used = cluster.without(omitted)
    running = Running(
        run=run,
        cluster=cluster,
        omitted=omitted,
        kind=front.kind_before(used),
        by_scheme=model.by_scheme,
        since=now,
        checked_at=now,
    )
    arguments = front.arguments(used, by_scheme=model.by_scheme)
    context = context.update(running=running, runs=run)
    return context.update(remark=f"starting the front for {', '.join(used.endpoints)}").ask(
        w.StartFront(run=run, arguments=arguments)
    )


def stop_front(context: Context) -> Context:
    """Stop the front gracefully, because it has open connections.  If it failed its checks,
    the next one connects to the members the other way (`by_scheme`)."""
    model = context.model
    if _is_bad(model):
        context = context.update(by_scheme=not model.by_scheme)
    kill_at, remark = (
        context.now + model.settings.grace,
        "" if model.ending else _restart_reason(model),
    )
    number = model.ending or signal.SIGTERM
    return context.update(kill_at=kill_at, remark=remark).ask(
        w.SignalFront(run=model.runs, signal=number)
    )


def look(context: Context) -> Context:
    """Look for the cluster, more often while it cannot be found."""
    settings = context.model.settings
    every = settings.look_again if context.model.why else settings.look_every
    return context if ending(context) else context.ask(w.FindCluster(), every=every)


def await_start(context: Context) -> Context:
    """Wait for the restart delay to pass."""
    return context if context.model.cluster is None else context.wake_by(context.model.start_at)


def check_front(context: Context) -> Context:
    """Periodically send a request through the front."""
    model, running = context.model, context.model.running
    assert running is not None
    at = running.checked_at + model.settings.check_every
    if context.now < at:
        return context.wake_by(at)
    has_users = model.cluster is not None and model.cluster.has_users
    return context.ask(w.CheckFront(run=running.run, kind=running.kind, has_users=has_users))


def check_members(context: Context) -> Context:
    """Check each member, more often while one of them is in doubt."""
    model, settings = context.model, context.model.settings
    urgent = routing.in_doubt(model.checks)
    every = settings.member_check_again if urgent else settings.member_check_every
    checks = (w.CheckMember(endpoint=endpoint) for endpoint in routing.endpoints_of(model.cluster))
    return context.ask(*checks, every=every)


def set_routes(context: Context) -> Context:
    """Send the routes to the tcp front if they have changed."""
    model = context.model
    routes = routing.routes(model.checks, model.advice.not_serving | model.advice.leaving)
    if routes == model.routes or model.under_way(w.SetRoutes):
        return context
    return context.ask(w.SetRoutes(routes=routes))


def kill_front(context: Context) -> Context:
    """After the grace period, send SIGKILL until the front exits."""
    model = context.model
    if context.now < model.kill_at:
        return context.wake_by(model.kill_at)
    kill = w.SignalFront(run=model.runs, signal=signal.SIGKILL)
    return context.ask(kill, every=model.settings.grace)


def leave(context: Context) -> Context:
    """Exit, now that the front has stopped."""
    return context.emit(Exit(status=0))


class Controller(controller.Controller[Context, Model, None]):
    """The chart and the step function on it."""

    def __init__(self) -> None:
        super().__init__(read("proxy"), functions={**vars(w), **globals()})

    def _begin(self, model: Model, event: Event, now: float) -> Context:
        return super()._begin(model, event, now).update(remark="")
