"""Watches etcd's own member lists: each change when it is applied, and their final state.

The truth comes from the etcd processes, not from the scheduler.  Nothing is judged here.
"""

from attrs import define

from etcdmesos.cluster.queries.quorum import quorum
from etcdmesos.cluster.state.record import Record
from etcdmesos.etcd.seed_index import highest_possible_start
from etcdmesos.simulation import facts as f
from etcdmesos.simulation.oracles.knowledge import readdressed_members
from etcdmesos.simulation.simulated.etcd import EtcdProcess
from etcdmesos.simulation.simulated.etcd.log import CONFIGURATION_KINDS, Entry
from etcdmesos.simulation.simulated.etcd.members import READY_PERCENT, Member, hex_id
lazy from etcdmesos.simulation.world import World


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

    def on_entry_applied(self, process: EtcdProcess, index: int, entry: Entry) -> None:
        """Report a membership change when the first member applies it, and a learner's progress."""
        state = process.raft.state
        if process.member_id in state.learners:
            self._detect_catch_up(process, index)
        cluster = self._clusters.get(process.cluster_id)
        if cluster is None:
            # A cluster's initial members are not a change.
            self._clusters[process.cluster_id] = _Cluster(index, dict(state.members))
        elif entry.kind in CONFIGURATION_KINDS and index > cluster.index:
            before = cluster.members
            cluster.index = index
            cluster.members = dict(state.members)
            self._report_change(entry, before, cluster.members)

    def _detect_catch_up(self, process: EtcdProcess, index: int) -> None:
        """Report a learner once its applied `index` is close enough to the leader's for
        promotion."""
        member_id = process.member_id
        if member_id in self._caught_up:
            return
        leader_commits = [
            p.raft.commit
            for p in self._world.etcd.processes
            if p.serving_peers
            and p.cluster_id == process.cluster_id
            and p.raft.leadership is not None
        ]
        # A reseeded cluster starts at a high raft index, so count only the entries since then.
        start = highest_possible_start(index)
        if not leader_commits:
            return
        applied_entries = index - start
        committed_entries = max(leader_commits) - start
        if applied_entries * 100 >= READY_PERCENT * committed_entries:
            self._caught_up.add(member_id)
            self._world.see(f.LearnerCaughtUp(member=hex_id(member_id)))

    def _report_change(
        self, entry: Entry, before: dict[int, Member], after: dict[int, Member]
    ) -> None:
        """Tell the oracles of the addition, promotion or removal that `entry` has applied."""
        kind = entry.kind.name.lower()
        member_id = entry.data.id if kind == "add" else entry.data
        member = after.get(member_id) or before.get(member_id)
        if member is None or before.get(member_id) == after.get(member_id):
            return  # the entry had no effect: it is a duplicate, or invalid
        # The peer URLs that the operator added directly in etcd, and the member IDs so removed.
        manual_changes = self._world.operator.manual_changes
        url = member.peer_urls[0]
        managed = [m for m in after.values() if not manual_changes.intersection(m.peer_urls)]
        self._world.say("etcd's list", f"{kind} {hex_id(member_id)} at {url}: {len(after)} listed")
        self._world.see(
            f.MembersChanged(
                kind=kind,
                member=hex_id(member_id),
                learner=member.learner,
                by_hand=url in manual_changes or hex_id(member_id) in manual_changes,
                listed=len(managed),
            )
        )

    def is_listed(self, cluster_id: int, member_id: int) -> bool:
        """Return whether the member is on that cluster's list."""
        return cluster_id in self._clusters and member_id in self._clusters[cluster_id].members

    def voters(self, cluster_id: int) -> set[int]:
        """Return the IDs of a cluster's voters."""
        members = self._clusters[cluster_id].members
        return {member_id for member_id, member in members.items() if not member.learner}

    # At rest

    def member_list(self, record: Record | None) -> tuple[Member, ...]:
        """Return etcd's member list of the recorded cluster, or nothing if it is unknown."""
        if record is None or not record.cluster_id:
            return ()
        cluster = self._clusters.get(int(record.cluster_id, 16))
        return tuple(cluster.members.values()) if cluster is not None else ()

    def lost_majority(
        self, record: Record | None, alive: set[str], with_data: frozenset[str] = frozenset()
    ) -> bool:
        """Return whether the remaining members cannot form a quorum.

        `alive` has the tasks that really run, and `with_data` the members that can restart with
        their data.  Each member uses the list that it has applied itself.  If it was killed before
        it learned that a change was committed, it still needs a quorum of the previous list.
        """
        if record is None:
            return False
        remaining_urls = self._remaining_urls(record, alive, with_data)
        applied_lists = [
            tuple(p.raft.state.members.values()) for p in self._running_members(record)
        ]
        voter_lists = []
        for members in [self.member_list(record), *applied_lists]:
            voters = [member for member in members if not member.learner]
            if voters:
                voter_lists.append(voters)
        if not voter_lists:
            return len(remaining_urls) < quorum(len(record.members))
        newest, *local_lists = voter_lists
        if _lacks_quorum(newest, remaining_urls):
            return True
        return bool(local_lists) and all(
            _lacks_quorum(voters, remaining_urls) for voters in local_lists
        )

    def _remaining_urls(
        self, record: Record, alive_tasks: set[str], with_data: frozenset[str]
    ) -> set[str]:
        """Return the peer URLs of the members that run, or that can start again with their data."""
        urls = set()
        for member in record.members:
            runs = any(task.id in alive_tasks for task in member.tasks)
            external = member.is_external and not member.tasks
            if (
                member.name in with_data
                or runs
                or (external and self._can_external_start(member.name))
            ):
                urls.add(member.peer_url)
        # A member with a new address does not count, because its peers connect to the old one.
        readdressed = readdressed_members(record)
        return urls - {member.peer_url for member in record.members if member.name in readdressed}

    def _can_external_start(self, name: str) -> bool:
        """Return whether this member outside Mesos is able to start its etcd."""
        external = self._world.outsiders
        return external is not None and external.can_start(name)

    def _running_members(self, record: Record) -> list[EtcdProcess]:
        running = (p for p in self._world.etcd.processes if p.serving_peers)
        return [p for p in running if hex_id(p.cluster_id) == record.cluster_id]


def _lacks_quorum(voters: list[Member], remaining_urls: set[str]) -> bool:
    return sum(voter.peer_urls[0] in remaining_urls for voter in voters) < quorum(len(voters))
