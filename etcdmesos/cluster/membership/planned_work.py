"""This module prepares a member for planned work during which it cannot answer clients.

Restarts, removals, defragmentations and slow hashes all begin here.
"""

import math

from etcdmesos.cluster.membership.client_drain import wait_for_drain
from etcdmesos.cluster.membership.leader_transfer import transfer_leadership_before_stop
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.stalls import LONG_STALL_SECONDS
from etcdmesos.cluster.state.model import Context
from etcdmesos.cluster.state.record import Member


def wait_for_handover(
    context: Context, member: Member, seconds: float = math.inf, *, drain: bool = True
) -> tuple[Context, bool]:
    """Move the leadership and the clients off `member`, and return whether to keep waiting.

    `seconds` is how long it will be away.  It keeps the leadership unless that is long, because a
    transfer can drop the writes in progress.  Without `drain`, the proxies get no notice at all.
    """
    context, draining = wait_for_drain(context, member) if drain else (context, False)
    if seconds >= LONG_STALL_SECONDS:
        state = assess(context.model, context.now)
        transferring = transfer_leadership_before_stop(context, member, state, announce=drain)
        if transferring is not None:
            return transferring, True
    return context, draining
