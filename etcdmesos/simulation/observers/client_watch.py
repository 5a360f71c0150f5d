"""Watches whether a client could write, and what the first line of `status` says about that.

The truth comes from the etcd processes and the network, not from the scheduler's probes.  Nothing
is judged here: see `oracles/headline.py`.
"""

from etcdmesos.cluster.health.availability import availability
from etcdmesos.cluster.queries.members import statuses
from etcdmesos.cluster.queries.quorum import has_quorum, voters
from etcdmesos.cluster.queries.recovery_attempt import seed_of
from etcdmesos.cluster.queries.stale_record import newer_than_record
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Step
from etcdmesos.simulation.facts import HeadlineRead
from etcdmesos.simulation.simulated.etcd import EtcdProcess
from etcdmesos.simulation.simulated.etcd.members import hex_id
lazy from etcdmesos.simulation.world import World

POLL_SECONDS = 1.0


class ClientWatch:
    """A client and an operator on the machine of the active scheduler."""

    def __init__(self, world: World) -> None:
        self._world = world
        # What the last poll saw.  Any change restarts the time that `status` gets to catch up.
        self._conditions: object = None
        self._unchanged_since = 0.0
        self._commit_indexes: dict[int, int] = {}
        """The highest commit index of each cluster, by its ID."""
        world.clock.call_after(POLL_SECONDS, self._tick)

    def _tick(self) -> None:
        """Report the status headline, whether clients can write, and for how long that has held."""
        world = self._world
        scheduler = self._world.scheduler
        world.clock.call_after(POLL_SECONDS, self._tick)
        model = scheduler.model
        if model is None or scheduler.paused:
            self._conditions = None
            return
        committing = [process for process in world.etcd.processes if self.can_commit(process)]
        writable = self._writable(committing)  # None if only some clients could write
        can_probe = self._scheduler_can_probe(model)
        # A new term or process reveals an outage that began and ended between two polls.
        quorums = [(leader.raft.term, self.connected_voters(leader)) for leader in committing]
        quorums_if_writable = quorums if writable else None
        # Likewise, a new cluster ID reveals a recovery, even if that cluster has failed again.
        cluster_id = world.ledger.saved_record and world.ledger.saved_record.cluster_id
        # And a scheduler may have reconnected between two polls, and could not probe meanwhile.
        active_term = (scheduler.process, world.ledger.phases.get("recovering"))
        # A change in any of these restarts the measured time.
        conditions = (active_term, cluster_id, writable, can_probe, quorums_if_writable)
        committed_since_last_poll = self._update_commit_indexes()
        quorum_came_and_went = committed_since_last_poll and not committing
        if conditions != self._conditions or quorum_came_and_went:
            self._conditions = conditions
            self._unchanged_since = world.clock.now
        if writable is not None:
            headline = availability(model, scheduler.now)
            lasted = world.clock.now - self._unchanged_since
            world.see(
                HeadlineRead(
                    headline=headline,
                    writable=writable,
                    lasted=lasted,
                    can_probe=can_probe and not scheduler.awaits_store,
                    record_outdated=bool(newer_than_record(model)),
                )
            )

    def on_alarm_raised(self) -> None:
        """Restart the measured time, because the alarm may be disarmed before the next poll."""
        self._conditions = None

    def _scheduler_can_probe(self, model: Model) -> bool:
        """Return whether the scheduler knows the members, and has a user if etcd requires one."""
        world = self._world
        auth_enabled = any(
            process.serving_peers and process.raft.state.users for process in world.etcd.processes
        )
        return _knows_members(model) and (world.has_etcd_user or not auth_enabled)

    def _update_commit_indexes(self) -> bool:
        """Save each cluster's commit index, and return whether one has advanced."""
        advanced = False
        for process in self._world.etcd.processes:
            if not process.serving_peers:
                continue
            if process.raft.commit > self._commit_indexes.get(process.cluster_id, 0):
                self._commit_indexes[process.cluster_id] = process.raft.commit
                advanced = True
        return advanced

    def _writable(self, leaders: list[EtcdProcess]) -> bool | None:
        """Return whether clients can write, given the leaders that have a quorum.

        Return None if that depends on the client's place in the network, its timeouts, or which of
        two clusters it uses.
        """
        if not leaders:
            return False
        leader, *others = leaders
        if others or self._is_in_replaced_cluster(leader) or not self.is_fault_free(leader):
            return None
        return not leader.raft.state.alarms

    def _is_in_replaced_cluster(self, leader: EtcdProcess) -> bool:
        """Return whether `leader` is in neither the current cluster nor its pending successor."""
        record = self._world.ledger.saved_record
        if record is None or record.cluster_id in ("", hex_id(leader.cluster_id)):
            return False
        seed = seed_of(record)
        return seed is None or seed.name != leader.options.name

    def can_commit(self, process: EtcdProcess) -> bool:
        """Return whether `process` is a leader that has a quorum."""
        if not process.serving_peers or process.paused or process.raft.leadership is None:
            return False
        return has_quorum(len(self.connected_voters(process)), len(process.raft.state.voters))

    def connected_voters(self, leader: EtcdProcess) -> list[EtcdProcess]:
        """Return the running voters that the leader is connected to, including itself."""
        cluster_id, voter_ids = leader.cluster_id, leader.raft.state.voters
        return [
            peer
            for peer in leader.world.processes
            if peer.serving_peers
            and not peer.paused
            and peer.cluster_id == cluster_id
            and peer.member_id in voter_ids
            and (peer is leader or self._world.network.connected(peer.host.name, leader.host.name))
        ]

    def is_fault_free(self, leader: EtcdProcess, *endpoints: str) -> bool:
        """Return whether the leader's voters are ready and have healthy disks, and all links
        between them, the scheduler and the machines in `endpoints` work."""
        quorum = self.connected_voters(leader)
        fast = all(member.ready and not member.host.disk.impaired for member in quorum)
        return fast and self.links_work(quorum, *endpoints)

    def links_work(self, members: list[EtcdProcess], *endpoints: str) -> bool:
        """Return whether all links between the members, the scheduler and `endpoints` work."""
        network = self._world.network
        hosts = {self._world.scheduler.host.name, *endpoints, *(m.host.name for m in members)}
        if network.fate is not None:  # an injected fault delays or drops messages
            return False
        return not any(a in hosts and b in hosts for a, b in network.impaired_links())


def _knows_members(model: Model) -> bool:
    """Return whether the scheduler is active, and knows enough to probe every voter.

    A member of a new cluster is probed only once it has served, or Mesos has reported on it.
    """
    known = (m.step is Step.VOTER or statuses(model, m) for m in voters(model.record))
    return model.may_change_record and model.record.served and all(known)
