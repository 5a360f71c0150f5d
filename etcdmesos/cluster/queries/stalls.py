"""These queries estimate for how long hashing or defragmenting will stall a member.

A stalled member still votes, but applies no writes and answers no client.  The time depends on the
number of keys and on the machine, so it is measured.  The size only stands in for a measurement.
"""

from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member

BRIEF_STALL_SECONDS = 1.0
"""For a shorter stall, clients are better off waiting than moving to another member."""
LONG_STALL_SECONDS = 3.0
"""The leader must not stall for this long, because only it renews leases.  Clients renew a lease
after a third of its TTL, so leases of 5 s survive a shorter stall."""
ASSUMED_BYTES_PER_SECOND = 100 * 1024 * 1024
"""etcd defragments at about this rate, and hashes small values not much faster."""


def bytes_in_use(model: Model) -> int:
    """Return the size of the data in the largest known database, without its free pages."""
    answers = (model.member_view(member.name).latest for member in model.record.members)
    return max((answer.db_size_in_use for answer in answers if answer), default=0)


def hash_stall(model: Model, member: Member) -> float:
    """Return the expected seconds for hashing `member`: as last time, plus the data's growth.

    A member that was not hashed last time is expected to take as long as the others.
    """
    run, last = model.comparison.run, model.comparison.cost
    if member.name not in last.stalls and run is not None and run.stalls:
        return min(run.stalls.values())
    growth = max(0, bytes_in_use(model) - last.bytes_in_use)
    return last.stalls.get(member.name, last.longest_stall) + growth / ASSUMED_BYTES_PER_SECOND


def defrag_stall(model: Model) -> float:
    """Return the expected seconds for the next defragmentation, allowing for a slower disk."""
    measured = model.defrag.longest_stall if model.defrag is not None else 0.0
    return max(2 * measured, bytes_in_use(model) / ASSUMED_BYTES_PER_SECOND)
