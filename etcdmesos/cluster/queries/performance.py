"""These queries find the members that answer probes, but are slow or apply no writes.

Each member is compared with its peers.  If all are slow, the cause is not in one member, and
replacing it would only add load.  `health/measurements.py` collects the measurements, and `assess`
gives the result to the verdict, the gate, the planners and the proxies.
"""

from collections.abc import Iterable, Mapping
from statistics import median_low

from attrs import frozen

from etcdmesos.cluster.queries.quorum import has_quorum
from etcdmesos.cluster.state.disk import Disk
from etcdmesos.cluster.state.observations import MemberView
from etcdmesos.cluster.state.slowness import SLOWDOWN_FACTOR

LAGGING_AFTER_SECONDS = 1.0
"""A healthy member applies a committed entry within this time."""
BUSY_CPUS = 0.25
"""A member that uses fewer CPUs has too little work to explain late responses."""


@frozen(kw_only=True)
class Performance:
    """The names of the voters that answer, but do not keep up."""

    stuck: tuple[str, ...] = ()
    """These voters have stopped applying writes, so they do not serve."""
    slow: tuple[str, ...] = ()
    """These voters have been much slower than their peers for a while."""
    lagging: tuple[str, ...] = ()
    """These voters did not keep up at their last probe.  That may pass, so it is not reported."""
    stalling_disks: tuple[str, ...] = ()
    """These voters' disks stall, and the other voters are no quorum, so every write is delayed."""
    stall_is_prolonged: bool = False
    """Whether those disks have stalled for more than a moment."""

    @property
    def slow_or_stuck(self) -> tuple[str, ...]:
        """Return the voters that are slow or apply no writes, and so should not lead."""
        return self.slow + self.stuck

    def keeps_up(self, name: str) -> bool:
        """Return whether the voter `name` shows no sign of slowness."""
        return name not in self.slow and name not in self.lagging


_ALL_KEEP_UP = Performance()


def compare_members(
    views: Mapping[str, MemberView], voters: int, stuck_after: float
) -> Performance:
    """Return which voters are stuck or slow, compared with their peers.

    `views` has the probe results of the voters that answer, by name.  `voters` counts all voters.

    A voter that applies no writes (for `stalled_for` seconds) is first lagging, and is stuck after
    `stuck_after` seconds.  A slow voter works, but answers or syncs much later than its peers.  A
    stalling voter is waiting for its disk right now, which also counts as lagging.
    """
    if not any(map(_shows_slowness, views.values())):
        return _ALL_KEEP_UP  # a shortcut, because this runs many times in each step
    stalling = tuple(name for name, view in views.items() if _disk_stalls(view))
    stuck = tuple(name for name, view in views.items() if view.stalled_for >= stuck_after)
    slow = tuple(
        name
        for name, view in views.items()
        if view.responses.slow or _disk_is_much_slower(view.disk, views.values())
    )
    lagging = tuple(
        name
        for name, view in views.items()
        if name in stalling or view.stalled_for >= LAGGING_AFTER_SECONDS
    )
    not_stalling = len(views) - len(stalling)
    writes_wait_for_disks = has_quorum(len(views), voters) and not has_quorum(not_stalling, voters)
    if not writes_wait_for_disks:
        return Performance(stuck=stuck, slow=slow, lagging=lagging)
    return Performance(
        # While the whole cluster waits for its disks, the members take turns to be behind.
        stuck=(),
        slow=slow,
        lagging=lagging,
        stalling_disks=stalling,
        stall_is_prolonged=any(views[name].disk.slow or name in stuck for name in stalling),
    )


def is_busy(view: MemberView, members: Iterable[MemberView]) -> bool:
    """Return whether a member uses much CPU.  A starved one uses little, or less than its peers."""
    return view.disk.cpus >= max(BUSY_CPUS, median_low(member.disk.cpus for member in members))


def _shows_slowness(view: MemberView) -> bool:
    """Return whether the member shows any sign of being stuck or slow."""
    disk = view.disk
    return view.stalled_since is not None or view.responses.slow or disk.slow or disk.is_stalling


def _disk_stalls(view: MemberView) -> bool:
    """Return whether the member's last fsyncs were very slow, or its database waits for one."""
    blocked = view.latest is not None and view.latest.database_blocked
    # A defragmentation blocks the database too, but does not set `stalled_since`.
    return view.disk.is_stalling or (blocked and view.stalled_since is not None)


def _disk_is_much_slower(disk: Disk, peers: Iterable[MemberView]) -> bool:
    """Return whether `disk` is slow, while the disk of a peer is much faster."""
    return disk.is_still_slow and any(
        peer.disk.is_fast and SLOWDOWN_FACTOR * (peer.disk.latency or 0) <= (disk.latency or 0)
        for peer in peers
    )
