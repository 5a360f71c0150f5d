"""The operations and failures of disruption.py."""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext

from attrs import frozen
from disruption_clusters import Cluster
from disruption_links import delayed, throttled
from disruption_load import downloading

from tests.end_to_end.reseeds import suspended
from tests.support.gray_failures import hung_disk, slow_disk, starved


@frozen
class Operation:
    """Planned work."""

    title: str
    run: Callable[[Cluster], None]
    database_mebibytes: int = 0
    """An empty database first grows to this size."""
    in_turns: bool = True
    """Whether the clusters take turns, because they need different amounts of CPU and disk."""


@frozen
class Failure:
    """A fault or an additional load, which lasts for `seconds`."""

    title: str
    inject: Callable[[Cluster], AbstractContextManager[None]]
    seconds: float
    measures_repair: bool = False
    in_turns: bool = False
    heavy_reads: int = 0
    """How many expensive reads another client keeps in progress."""


@contextmanager
def _slow_link(cluster: Cluster) -> Iterator[None]:
    """Limit a follower's link, and fill it: the workload alone needs little bandwidth."""
    follower = cluster.follower()
    with throttled(follower.host, "10mbit"), downloading(follower):
        yield


EVENTS: dict[str, Operation | Failure] = {
    "rollout": Operation("rollout", lambda c: c.roll_out()),
    "replace": Operation("the leader is replaced", lambda c: c.replace(c.leader())),
    "resize": Operation("resize to five and back", lambda c: c.grow_and_shrink()),
    "defrag": Operation("defragmentation of 200 MiB", lambda c: c.defragment(), 200),
    "move-leader": Operation("a leader transfer", lambda c: c.move_leader()),
    "leader-killed": Failure("the leader is killed", lambda c: c.killed(c.leader()), 20),
    "leader-vanishes": Failure(
        "the leader's machine vanishes", lambda c: c.vanished(c.leader()), 30
    ),
    "leader-paused": Failure(
        "the leader is paused for 2 to 6 s", lambda c: c.stalled(suspended(c.pid(c.leader()))), 20
    ),
    "leader-unplugged": Failure(
        "the leader's link is cut for 2 to 6 s", lambda c: c.stalled(c.vanished(c.leader())), 20
    ),
    "follower-cut-off": Failure("a follower is cut off", lambda c: c.cut_off(c.follower()), 20),
    "leader-starved": Failure("the leader is starved", lambda c: starved(c.pid(c.leader())), 55),
    "leader-disk-slow": Failure(
        "the leader's disk is slow", lambda c: slow_disk(c.pid(c.leader())), 55
    ),
    "follower-disk-hangs": Failure(
        "a follower's disk hangs",
        lambda c: hung_disk(c.pid(c.follower())),
        120,
        measures_repair=True,
    ),
}
PRODUCTION_EVENTS: dict[str, Operation | Failure] = {
    "quiet": Failure("nothing happens", lambda _: nullcontext(), 900),
    "heavy-reader": Failure(
        "a heavy reader", lambda _: nullcontext(), 45, in_turns=True, heavy_reads=64
    ),
    "backup": Operation("a backup", lambda c: c.back_up()),
    "etcdctl-snapshot": Operation("`etcdctl snapshot save`", Cluster.save_snapshot, in_turns=False),
    "etcdctl-compact": Operation("`etcdctl compact`", Cluster.compact, in_turns=False),
    "etcdctl-defrag": Operation("`etcdctl defrag`", Cluster.defragment_by_hand, in_turns=False),
    "distant-member": Failure(
        "a follower is 50 ms away", lambda c: delayed(c.follower().host, 0.05), 75
    ),
    "slow-link": Failure("a follower's link is slow", _slow_link, 75),
    "defrag": Operation("defragmentation", lambda c: c.defragment()),
    "rollout": EVENTS["rollout"],
    "replace": EVENTS["replace"],
    "reseed": Operation("a reseed", lambda c: c.lose_majority()),
}
"""The default events under the production workload, which also supports all other `EVENTS`."""
