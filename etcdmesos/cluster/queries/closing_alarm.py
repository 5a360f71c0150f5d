"""The closing alarm stops the writes of a closed cluster.

It is etcd's CORRUPT alarm, which rejects puts, deletes, transactions that write, and the expiry of
leases.  Reads and watches continue.  The alarm is an entry of the raft log, so every member applies
it at the same revision, and keeps it after a restart and without a scheduler.

The alarm's member ID is derived from the ID of the closed cluster.  The scheduler therefore never
mistakes it for corruption, and can tell when a restored cluster has only inherited it from a
snapshot.
"""

from etcdmesos.etcd.members import Alarm

_ALARM_KIND = "CORRUPT"
_MEMBER_ID_PREFIX = "c105ed00"


def closing_alarm(cluster_id: str) -> Alarm:
    """Return the etcd alarm that makes the cluster read-only while it is moved elsewhere.

    Its member ID is made up, so that the alarm is not mistaken for real corruption.
    """
    return Alarm(member_id=_MEMBER_ID_PREFIX + cluster_id[-8:], kind=_ALARM_KIND)


def is_closing_alarm(alarm: Alarm) -> bool:
    """Return whether the scheduler raised `alarm` to make a cluster read-only for a move."""
    return alarm.kind == _ALARM_KIND and alarm.member_id.startswith(_MEMBER_ID_PREFIX)
