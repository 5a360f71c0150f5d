"""These queries read etcd's alarms, as the serving members report them.

NOSPACE and CORRUPT stop all writes to the cluster, whichever member raised them.  An alarm stays
until it is disarmed, even if its member is gone (etcd.io: maintenance, data corruption).
"""

from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.memo import memoised
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member

NOSPACE = "NOSPACE"
CORRUPT = "CORRUPT"


def alarm_kinds(model: Model, member: Member, now: float) -> list[str]:
    """Return the kinds of alarms that `member` has raised, sorted."""
    return [alarm.kind for alarm in assess(model, now).alarms if alarm.member_id == member.id]


@memoised
def corrupt_ids(model: Model, now: float) -> frozenset[str]:
    """Return the etcd IDs of the corrupt members.

    etcd's CORRUPT alarm counts only if the scheduler does not compare the members' data itself.
    """
    alarms = () if model.settings.compare_interval else assess(model, now).alarms
    alarmed_ids = (alarm.member_id for alarm in alarms if alarm.kind == CORRUPT)
    return frozenset(
        (*alarmed_ids, *(member.id for member in model.record.members if member.corrupt))
    )
