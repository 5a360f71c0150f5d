"""Watches etcd's own member lists: each change as it is carried out, and how they stand at rest.

What etcd has applied is the truth here, not what anybody was told of it.  Nothing is judged.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from attrs import define

from etcdmesos.cluster.queries.quorum import quorum
from etcdmesos.cluster.state.record import Record
from etcdmesos.etcd.seed_index import highest_possible_start
from etcdmesos.simulation import facts as f
from etcdmesos.simulation.oracles.told import readdressed_members
from etcdmesos.simulation.simulated.etcd import EtcdProcess
from etcdmesos.simulation.simulated.etcd.log import CONFIGURATION_KINDS, Entry
from etcdmesos.simulation.simulated.etcd.members import READY_PERCENT, Member, hexadecimal

if TYPE_CHECKING:
    from etcdmesos.simulation.world import World

__all__ = ["MemberWatch"]


@define
class _Cluster:
    """One etcd cluster's list, as of the newest entry that any member has applied."""

    index: int
    members: dict[int, Member]


class MemberWatch:
    """The member lists of all clusters in one world."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._clusters: dict[int, _Cluster] = {}
        self._caught_up: set[int] = set()

    def applied(self, process: EtcdProcess, index: int, entry: Entry) -> None:
        """A member has applied an entry."""
        state = process.raft.state
        if process.member_id in state.learners:
            self._follow(process, index)
        known = self._clusters.get(process.cluster_id)
        if known is None:
            # What a cluster begins with is no change.
            self._clusters[process.cluster_id] = _Cluster(index, dict(state.members))
        elif entry.kind in CONFIGURATION_KINDS and index > known.index:
            before = known.members
            known.index, known.members = index, dict(state.members)
            self._changed(entry, before, known.members)

    def _follow(self, process: EtcdProcess, index: int) -> None:
        """A learner has applied an entry: is that enough of what the leader has committed?"""
        one = process.member_id
        if one in self._caught_up:
            return
        leaders = [
            p.raft.commit
            for p in self._world.etcd.processes
            if p.serving_peers
            and p.cluster_id == process.cluster_id
            and p.raft.leadership is not None
        ]
        start = highest_possible_start(index)
        if leaders and (index - start) * 100 >= READY_PERCENT * (max(leaders) - start):
            self._caught_up.add(one)
            self._world.see(f.LearnerCaughtUp(member=hexadecimal(one)))

    def _changed(self, entry: Entry, before: dict[int, Member], after: dict[int, Member]) -> None:
        kind = entry.kind.name.lower()
        one = entry.data.id if kind == "add" else entry.data
        member = after.get(one) or before.get(one)
        if member is None or before.get(one) == after.get(one):
            return  # void: it was carried out before, or cannot be
        by_hand = self._world.operator.changed
        url = member.peer_urls[0]
        own = [m for m in after.values() if not by_hand.intersection(m.peer_urls)]
        self._world.say("etcd's list", f"{kind} {hexadecimal(one)} at {url}: {len(after)} listed")
        self._world.see(
            f.MembersChanged(
                kind=kind,
                member=hexadecimal(one),
                learner=member.learner,
                by_hand=url in by_hand or hexadecimal(one) in by_hand,
                listed=len(own),
            )
        )

    def lists(self, cluster_id: int, member_id: int) -> bool:
        """Whether the member is on that cluster's list."""
        return cluster_id in self._clusters and member_id in self._clusters[cluster_id].members

    def voters(self, cluster_id: int) -> set[int]:
        """The ids of a cluster's voters."""
        members = self._clusters[cluster_id].members
        return {one for one, member in members.items() if not member.learner}

    # At rest

    def listed(self, record: Record | None) -> tuple[Member, ...]:
        """The members of the recorded cluster, as etcd has them; empty when it is not known."""
        if record is None or not record.cluster_id:
            return ()
        cluster = self._clusters.get(int(record.cluster_id, 16))
        return tuple(cluster.members.values()) if cluster is not None else ()

    def lost_majority(
        self, record: Record | None, alive: set[str], with_data: frozenset[str] = frozenset()
    ) -> bool:
        """Whether no quorum can come together, `alive` being the tasks that really run, and
        `with_data` the members that ended and can go on from their data.

        Each member goes by the list that it has applied itself: one that was killed before it
        learned that a change is committed still needs those of the list before.
        """
        if record is None:
            return False
        left = {
            m.peer_url
            for m in record.members
            if m.name in with_data
            or any(task.id in alive for task in m.tasks)
            or (m.outside is not None and not m.tasks and self._starts(m.name))
        }
        left -= {m.peer_url for m in record.members if m.name in readdressed_members(record)}
        lists = [tuple(p.raft.state.members.values()) for p in self._living(record)]
        lists = [self.listed(record), *lists]
        known = [voters for one in lists if (voters := [m for m in one if not m.learner])]
        if not known:
            return len(left) < quorum(len(record.members))
        newest, *own = known
        return _lacks_quorum(newest, left) or (
            bool(own) and all(_lacks_quorum(voters, left) for voters in own)
        )

    def _starts(self, outsider: str) -> bool:
        outsiders = self._world.outsiders
        return outsiders is not None and outsiders.starts(outsider)

    def _living(self, record: Record) -> list[EtcdProcess]:
        running = (p for p in self._world.etcd.processes if p.serving_peers)
        return [p for p in running if hexadecimal(p.cluster_id) == record.cluster_id]


def _lacks_quorum(voters: list[Member], left: set[str]) -> bool:
    return sum(voter.peer_urls[0] in left for voter in voters) < quorum(len(voters))
