"""Logs the proxy's steps."""

import math
from collections.abc import Iterable

from etcdmesos.loggers import get_logger
from etcdmesos.proxy.model import FrontKind, FrontStarted, MemberChecked, Model
from etcdmesos.proxy.routing import Condition, Endpoint, Hold, Routes
from etcdmesos.statemachine.step import Event, Step

log = get_logger("etcdmesos.proxy")

_HOLD_MESSAGES = {
    Hold.REQUESTS: "holding new requests for a leader transfer",
    Hold.WRITES: "holding new writes, because the leader may have exited",
}


def _destination(model: Model) -> tuple[str, tuple[str, ...]]:
    """Return the ID and the endpoints of the cluster that the proxy forwards to."""
    return (model.cluster.cluster_id, model.cluster.endpoints) if model.cluster else ("", ())


def _merges_watches(model: Model) -> bool:
    """Return whether grpc-proxy serves a cluster with auth, where it mixes up users' watches."""
    cluster, running = model.cluster, model.running
    if cluster is None or running is None or model.phase != "serving":
        return False
    return cluster.has_users and running.kind is FrontKind.GRPC_PROXY


def log_step(event: Event, before: Model, step: Step[Model, None]) -> None:
    """Log what changed in one step: the cluster, the server for clients (front), and routes."""
    model = step.model
    _log_lookup(before, model)
    if _merges_watches(model) and not _merges_watches(before):
        log.warning(
            "authentication is enabled: watches on the same key will stop receiving events after a "
            "few minutes",
            extra={
                "front": FrontKind.GRPC_PROXY.value,
                "remedy": "use -front=tcp",
            },
        )
    if model.log_message:
        log.info("note", extra={"what": model.log_message})
    if isinstance(event, FrontStarted):
        log.info("front started", extra={"run": event.run, "pid": event.pid})
    if isinstance(event, MemberChecked):
        _log_check(event, before, model)
    _log_routes(before.routes, model.routes)
    _log_scheduler(_scheduler_failure(before), _scheduler_failure(model))


def _log_lookup(before: Model, model: Model) -> None:
    """Log that the cluster cannot be found, has been found, or has moved."""
    # A rejected certificate causes alternating errors twice a second, so log each only once.
    if model.lookup_failure not in ("", before.lookup_failure, *model.earlier_lookup_failures):
        log.info("waits", extra={"why": model.lookup_failure})
    if model.cluster is None:
        return
    if before.lookup_failure and not model.lookup_failure:
        endpoints = ",".join(model.cluster.endpoints)
        log.info("found", extra={"cluster": model.cluster.cluster_id, "endpoints": endpoints})
    elif _destination(model) != _destination(before):
        endpoints = ",".join(model.cluster.endpoints)
        log.info("moved", extra={"cluster": model.cluster.cluster_id, "endpoints": endpoints})


def _scheduler_failure(model: Model) -> str | None:
    """Until a cluster is found, its scheduler may not exist yet, and only the lookup is logged."""
    return model.scheduler_failure if model.found_at > -math.inf else None


def _log_scheduler(old_failure: str | None, new_failure: str | None) -> None:
    if new_failure and not old_failure:
        log.warning(
            "cannot reach the scheduler: clients may wait longer after a reseed or restore",
            extra={"why": new_failure, "remedy": "open its admin port, or set -admin-urls"},
        )
    elif old_failure and not new_failure:
        log.info("reached the scheduler")


def _log_check(event: MemberChecked, before: Model, model: Model) -> None:
    """Log the result of a member's health check, if it differs from the previous one."""
    old, new = before.checks.get(event.endpoint), model.checks.get(event.endpoint)
    if new is None or (old is not None and old.condition is new.condition):
        return
    if old is not None and {old.condition, new.condition} == {Condition.BUSY, Condition.DEGRADED}:
        return  # these alternate with every late read
    url = event.endpoint.url
    # REACHABLE means that the proxy lacks a certificate, and can only test the connection.
    if old is None and event.condition is Condition.REACHABLE:
        log.info("clients must use TLS, because the proxy has no -cert-file", extra={"url": url})
    if not new.passing:
        why = event.reason or "reported by the scheduler"
        log.warning("member is not serving", extra={"url": url, "why": why})
    elif new.condition is Condition.BUSY:
        log.info("member is busy", extra={"url": url, "why": event.reason})
    elif old is not None:
        log.info("member is serving again", extra={"url": url})


def _log_routes(old: Routes, new: Routes) -> None:
    if new.hold is not old.hold and new.hold in _HOLD_MESSAGES:
        log.info(_HOLD_MESSAGES[new.hold])
    if drained := new.drain - old.drain:
        log.info("moving clients", extra={"from": _urls(drained)})
    if closed := old.keep - new.keep:
        log.info("closing connections", extra={"to": _urls(closed)})
    if new.accept and new.accept != old.accept:
        log.info("forwarding new connections", extra={"to": _urls(new.accept)})
    elif old.accept and not new.accept:
        log.warning("no member is serving: new connections wait")


def _urls(endpoints: Iterable[Endpoint]) -> str:
    return ",".join(sorted(endpoint.url for endpoint in endpoints))
