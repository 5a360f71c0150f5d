"""The alarm that stops the writes of a closed cluster.

It is etcd's CORRUPT alarm, which rejects puts, deletes, transactions that write, and the expiry of
leases.  Reads and watches go on.  The alarm is an entry of the raft log, so every member obeys it
from the same revision on, also after a restart and without a scheduler.

In place of a member's ID it has one that names the closed cluster.  So it is never taken for
corruption, and a cluster that was restored from a snapshot with the alarm can tell that it is not
meant.
"""

from __future__ import annotations

from etcdmesos.etcd.members import Alarm

_KIND = "CORRUPT"
_PREFIX = "c105ed00"


def closing_alarm(cluster_id: str) -> Alarm:
    """The alarm that closes that cluster."""
    return Alarm(member_id=_PREFIX + cluster_id[-8:], kind=_KIND)


def is_closing(alarm: Alarm) -> bool:
    """Whether `alarm` was raised to close this cluster or an earlier one."""
    return alarm.kind == _KIND and alarm.member_id.startswith(_PREFIX)
