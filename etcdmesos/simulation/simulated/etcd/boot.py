"""The startup of an etcd process: it bootstraps a cluster, joins one, restarts or exits.

The order follows NewServer in etcd 3.4.9's source.  If the data directory has a write-ahead log,
the `--initial-cluster` flags are ignored.
"""

from collections.abc import Callable

from etcdmesos.simulation.engine.network import address_of
from etcdmesos.simulation.simulated.etcd.data_directory import DataDirectory, bootstrap_directory
from etcdmesos.simulation.simulated.etcd.members import Member, initial_members
from etcdmesos.simulation.simulated.etcd.process import NO_SPACE, EtcdProcess
from etcdmesos.simulation.simulated.etcd.raft import Raft

_LOAD_SECONDS = (0.03, 0.12)
"""The range of the time that a process needs to read its data."""
_DIAL_SECONDS = 2.0
"""The time by which each unreachable peer delays the startup."""


class Boot:
    """Brings one process from its start to RUNNING or to its exit."""

    def __init__(self, process: EtcdProcess) -> None:
        self._process = process
        self._world = process.world

    def begin(self) -> None:
        """Bind the ports, then load the data directory."""
        process = self._process
        for url in (process.options.peer_url, process.options.client_url):
            address = address_of(url)
            if not self._world.network.listen(*address, process.server.listener_at(url)):
                reason = f"listen tcp {address[0]}:{address[1]}: bind: address already in use"
                process.call_after(0.01, process.exit, 1, reason)
                return
        process.call_after(process.random.uniform(*_LOAD_SECONDS), self._load)

    def _load(self) -> None:
        """Open or create the data directory, and start from it.  Exit if it is unusable."""
        process = self._process
        disk, path = process.host.disk, process.options.data_directory
        if self._world.out_of_space(process.host):
            process.exit(1, f"failed to preallocate space when creating a new WAL: {NO_SPACE}")
            return
        directory = disk.read(path)
        if directory is None:
            directory = DataDirectory()
            disk.write(path, directory)
        if not isinstance(directory, DataDirectory):
            process.exit(1, f"{path} is no data directory")
        elif directory.holder is not None:
            # It waits for the lock, for ever.
            process.log.append("db file is flocked by another process, or taking too long")
        elif directory.log_damaged:
            process.exit(1, "failed to read WAL, cannot be repaired")
        elif directory.damaged:
            process.panic("freepages: failed to get all reachable pages")
        elif not directory.empty and process.host.name in self._world.slow_replays:
            # Simulate a slow replay of the log: wait once, then load again.
            process.replaying = directory
            process.call_after(self._world.slow_replays.pop(process.host.name), self._load)
        elif not directory.empty:
            self._restart_with_data(directory)
        else:
            self._start_without_data(directory)

    # Starting with data

    def _restart_with_data(self, directory: DataDirectory) -> None:
        """Start raft from existing data, after applying `--force-new-cluster` if it is set."""
        process = self._process
        if process.options.force_new_cluster:
            if directory.member_id not in directory.state().voters:
                process.panic("removed all voters")
                return
            directory.force_new_cluster()
        self._start_raft(directory)

    def _start_raft(self, directory: DataDirectory, known_members: tuple[Member, ...] = ()) -> None:
        """Lock the data directory and run raft on it.  `known_members` are peers to dial."""
        process, options = self._process, self._process.options
        pre_vote = options.pre_vote
        if pre_vote is None:
            pre_vote = self._world.version_of(process).pre_vote_by_default
        state = directory.state()
        directory.holder = process
        raft = Raft(
            directory.member_id,
            process,
            directory.log.copy(),
            state,
            directory.hard_state,
            options.timing,
            pre_vote=pre_vote,
        )
        process.directory = directory
        for member in known_members:
            if member.id != directory.member_id:
                process.links.addresses[member.id] = member.peer_urls
        process.run(directory, raft, self._first_election_timeout(len(state.voters)))

    def _first_election_timeout(self, voters: int) -> float | None:
        """Return the first election timeout, or None for the usual one.

        etcd skips most of the first timeout, except in a cluster of two.
        """
        election = self._process.options.timing.election
        if voters == 1:
            return election * self._process.random.uniform(0.1, 1.0)
        if voters >= 3:
            return election * self._process.random.uniform(0.2, 1.2)
        return None

    # Starting without data

    def _start_without_data(self, directory: DataDirectory) -> None:
        """Validate `--initial-cluster`, then join an existing cluster or bootstrap a new one."""
        process, options = self._process, self._process.options
        configured = initial_members(options.initial_cluster, options.token)
        own_entries = [member for member in configured.values() if member.name == options.name]
        if not own_entries:
            process.exit(
                1,
                f'couldn\'t find local name "{options.name}" in the initial cluster configuration',
            )
        elif own_entries[0].peer_urls != (options.peer_url,):
            process.exit(
                1,
                f"--initial-cluster has {','.join(own_entries[0].peer_urls)} but missing from "
                f"--initial-advertise-peer-urls={options.peer_url}",
            )
        elif options.initial_cluster_state == "existing":
            self._find_responding_peer(
                configured, lambda peer: self._join(directory, configured, peer)
            )
        else:
            self._find_responding_peer(
                configured,
                lambda peer: self._bootstrap(directory, configured, own_entries[0], peer),
            )

    def _find_responding_peer(
        self, configured: dict[int, Member], callback: Callable[[EtcdProcess | None], None]
    ) -> None:
        """Call `callback` with the first peer that responds, in URL order, or with None."""
        process, network = self._process, self._world.network
        urls = [
            u for m in configured.values() if m.name != process.options.name for u in m.peer_urls
        ]
        seconds = network.latency(process.host.name, process.host.name)
        for url in sorted(urls):
            host = network.endpoint_at(address_of(url)[0])
            host_exists = host in network.endpoints
            peer = self._world.process_at_peer_url(url)
            if host_exists and network.connected(process.host.name, host):
                if peer is None:
                    continue  # refused at once
                if not peer.paused:
                    process.call_after(seconds, callback, peer)
                    return
            seconds += _DIAL_SECONDS
        process.call_after(seconds, callback, None)

    def _bootstrap(
        self,
        directory: DataDirectory,
        configured: dict[int, Member],
        own_member: Member,
        peer: EtcdProcess | None,
    ) -> None:
        """Bootstrap a new cluster, unless `peer` reports that this member has started before."""
        if peer is not None and peer.serving_peers:
            listed = peer.raft.state.members.get(own_member.id)
            # A member publishes its client URLs when it first starts.
            if listed is not None and listed.client_urls:
                self._process.exit(1, f"member {own_member.id:x} has already been bootstrapped")
                return
        self._start_raft(
            self._replace_directory(directory, bootstrap_directory(configured, own_member.id))
        )

    def _join(
        self, directory: DataDirectory, configured: dict[int, Member], peer: EtcdProcess | None
    ) -> None:
        """Join with the IDs from `peer`'s member list, which must match `--initial-cluster`."""
        process = self._process
        if peer is None or not peer.running:
            process.exit(
                1,
                "cannot fetch cluster info from peer urls: could not retrieve cluster "
                "information from the given URLs",
            )
            return
        existing = peer.local_members()
        if len(existing) != len(configured):
            process.exit(1, "error validating peerURLs: member count is unequal")
            return
        urls = sorted(member.peer_urls for member in existing)
        if urls != sorted(member.peer_urls for member in configured.values()):
            process.exit(1, "error validating peerURLs: unmatched member while checking PeerURLs")
            return
        own_member = next(m for m in existing if process.options.peer_url in m.peer_urls)
        # While a peer replays its log, `replaying` is its data directory, which has the cluster ID.
        new = DataDirectory(member_id=own_member.id, cluster_id=(peer.replaying or peer).cluster_id)
        self._start_raft(self._replace_directory(directory, new), existing)

    def _replace_directory(self, old: DataDirectory, new: DataDirectory) -> DataDirectory:
        """Write `new` to the data directory's path in place of the empty `old`, and return it."""
        disk, path = self._process.host.disk, self._process.options.data_directory
        if disk.read(path) is old:
            disk.delete(path)
        disk.write(path, new)
        return new
