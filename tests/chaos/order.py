"""Checks that the proxy keeps the order of a client's writes as well as a direct connection does.

Linearizability lets a write that failed happen at any later time, so `checker.py` cannot see this.
"""

from collections.abc import Iterable, Iterator, Sequence
from math import inf

from tests.chaos.checker import Answer, History

ETCD_TIMEOUT = 7.0
"""After this many seconds, etcd itself fails writes that it may still apply."""


def late_writes(histories: Iterable[History], writes: Sequence[Answer]) -> Iterator[Answer]:
    """Yield each failed write that replaced a later, acknowledged one.

    `writes` are those of one client to one key, in the order in which it sent them.
    """
    for history in histories:
        revisions = {change.value: change.revision for change in history.log}
        next_acknowledged = inf
        for write in reversed(writes):
            if write.revision and write.cluster == history.cluster:
                next_acknowledged = write.revision
            elif not write.revision and revisions.get(write.value, 0) > next_acknowledged:
                yield write


def order_violations(proxied: Sequence[Answer], direct: Sequence[Answer]) -> Iterator[str]:
    """Compare the `late_writes` of as many clients of the proxy and of the members.

    Only those count that failed before etcd's timeout.  The others happen by chance on both routes.
    """
    through_proxy, directly = (
        [write for write in writes if write.ended - write.begun < ETCD_TIMEOUT]
        for writes in (proxied, direct)
    )
    if len(through_proxy) > len(directly):
        yield (
            f"a write that failed early replaced a later one {len(through_proxy)} times through "
            f"the proxy, and {len(directly)} times directly: {through_proxy[0]}"
        )
