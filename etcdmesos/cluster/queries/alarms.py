"""These queries read etcd's alarms."""

from __future__ import annotations

from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member

# etcd's alarms, as reported by the members that serve.
#
# NOSPACE and CORRUPT stop all writes to the cluster, whichever member raised them.  An alarm stays
# until it is disarmed, even if its member is gone (etcd.io: maintenance, data corruption).


NOSPACE = "NOSPACE"
CORRUPT = "CORRUPT"


def alarm_kinds(model: Model, member: Member, now: float) -> list[str]:
    """The kinds of alarms that `member` has raised, sorted."""
    return [alarm.kind for alarm in assess(model, now).alarms if alarm.member_id == member.id]


def corrupt_ids(model: Model, now: float) -> frozenset[str]:
    """The ids of members whose data differs from the others'.  Where the scheduler does not compare
    the members, etcd's alarm is believed."""
    alarms = () if model.settings.compare_interval else assess(model, now).alarms
    named = (alarm.member_id for alarm in alarms if alarm.kind == CORRUPT)
    return frozenset((*named, *(member.id for member in model.record.members if member.corrupt)))
