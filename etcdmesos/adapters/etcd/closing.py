"""Stops the writes of a cluster with an alarm, and allows them again."""

from __future__ import annotations

from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.http import GatewayError, Outcome
from etcdmesos.etcd.members import Alarm, MemberHealth

_ROLE = "etcd-mesos-reopening"


def stop_writes(gateway: Gateway, alarm: Alarm) -> MemberHealth:
    """The member's status with the cluster's last revision: it has applied every entry before the
    alarm, and rejects the writes after it.  Raises GatewayError."""
    gateway.raise_alarm(alarm)
    try:
        health = gateway.status()
    except GatewayError as error:
        raise GatewayError(Outcome.UNKNOWN, str(error)) from error
    if all(one.kind != alarm.kind for one in health.alarms):
        raise GatewayError(Outcome.UNKNOWN, "the member does not report the alarm")
    return health


def allow_writes(gateway: Gateway, alarm: Alarm) -> None:
    """Raises GatewayError."""
    gateway.disarm(alarm)
    if gateway.status().version.startswith("3.4."):
        _save_applied_index(gateway)


def _save_applied_index(gateway: Gateway) -> None:
    """etcd 3.4 saves how far it has applied its log only with a change.  A member that restarted
    before the next one would apply the rejected writes again, without the alarm, and so differ from
    the others.  Adding and deleting a role is a change that takes no revision."""
    try:
        gateway.call("/v3/auth/role/add", {"name": _ROLE})
    except GatewayError as error:
        if "already exists" not in str(error):
            raise
    gateway.call("/v3/auth/role/delete", {"role": _ROLE})
