"""Stops the writes of a cluster with an alarm, and allows them again."""

from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.http import GatewayError, Outcome
from etcdmesos.etcd.members import Alarm, MemberHealth

_ROLE = "etcd-mesos-reopening"


def stop_writes(gateway: Gateway, alarm: Alarm) -> MemberHealth:
    """Raise `alarm`, and return the member's status, which has the cluster's final revision.

    The member has applied every entry before the alarm, and rejects the writes after it.  Raises
    GatewayError.
    """
    gateway.raise_alarm(alarm)
    try:
        health = gateway.status()
    except GatewayError as error:
        # The alarm is already raised, so the error must not claim that nothing has changed.
        raise GatewayError(Outcome.UNKNOWN, str(error)) from error
    if all(active.kind != alarm.kind for active in health.alarms):
        raise GatewayError(Outcome.UNKNOWN, "the member does not report the alarm")
    return health


def allow_writes(gateway: Gateway, alarm: Alarm) -> None:
    """Disarm the `alarm` that has stopped the writes.  Raises GatewayError."""
    gateway.disarm(alarm)
    if gateway.status().version.startswith("3.4."):
        # Otherwise a 3.4 member that restarts would replay the rejected writes, and accept them.
        _save_applied_index(gateway)


def _save_applied_index(gateway: Gateway) -> None:
    """Make etcd 3.4 save its applied index, which it does only together with a change.

    This is needed after disarming an alarm that made etcd reject writes.  A member that restarted
    before the next change would replay those writes, accept them, and diverge from the others.
    Adding and deleting a role is a change that creates no revision.
    """
    try:
        gateway.call("/v3/auth/role/add", {"name": _ROLE})
    except GatewayError as error:
        if "already exists" not in str(error):
            raise
    gateway.call("/v3/auth/role/delete", {"role": _ROLE})
