"""A watch on a simulated member: the counterpart of `adapters.etcd.watch`.

It sees only what that member has applied, a little later.  It breaks with the network and with the
member's process, and it cannot begin below the member's compaction.
"""

from collections.abc import Callable, Sequence

from etcdmesos.backups.changes import Revision, RevisionCompacted, Users
from etcdmesos.change_log.model import ReadChanges
from etcdmesos.errors import EtcdMesosError
from etcdmesos.simulation.engine.clock import ProcessClock
from etcdmesos.simulation.engine.network import address_of
from etcdmesos.simulation.simulated.backups.segments import put_revision
from etcdmesos.simulation.simulated.etcd import EtcdProcess
from etcdmesos.simulation.simulated.etcd.members import hex_id
lazy from etcdmesos.simulation.world import World

_DELIVERY_SECONDS = (0.001, 0.1)
"""The range of the time from a member applying a write until the scheduler has it."""


def _process_at(world: World, url: str) -> EtcdProcess | None:
    """Return the running etcd process whose client port is at `url`, or None."""
    # With -tls-optional, a member's port serves both http and https.
    running = (process for process in world.etcd.processes if process.serving_peers)
    return next((p for p in running if address_of(p.options.client_url) == address_of(url)), None)


def is_unresponsive(world: World, endpoint: str, url: str) -> bool:
    """Return whether a request from `endpoint` to `url` would time out now."""
    process = _process_at(world, url)
    hangs = process is not None and (process.paused or not process.ready)
    return hangs or not world.network.connected(
        endpoint, world.network.endpoint_at(address_of(url)[0])
    )


class Watch:
    """A MemberWatch in the scheduler process that runs on `endpoint` with `clock`."""

    def __init__(
        self,
        world: World,
        clock: ProcessClock,
        endpoint: str,
        command: ReadChanges,
        after: int,
        take: Callable[[Sequence[Revision]], None],
        _ttls: object,
    ) -> None:
        """Watch etcd from the revision after `after`, and pass new revisions to `take`.

        TTLs are ignored: no key has a lease here.
        """
        self._world = world
        self._clock = clock
        self._endpoint = endpoint
        self._url = command.client_url
        self._sent_revision = after
        self._on_revisions = take
        self._process = _process_at(world, self._url)
        self._send_scheduled = False
        self._end_error = self._open_error(command.cluster_id)
        """The error that ended the watch, or None while it is open."""
        world.observer.log.note_disturbance()
        if self._end_error is None:
            world.observer.log.watches.append(self)
            self._send_soon()

    def _open_error(self, cluster_id: str) -> EtcdMesosError | None:
        """Return the error that keeps the watch from opening, or None."""
        process = self._process
        if process is None or is_unresponsive(self._world, self._endpoint, self._url):
            return EtcdMesosError("the member does not answer")
        if hex_id(process.cluster_id) != cluster_id:
            return EtcdMesosError("the member belongs to another cluster")
        if process.member_id in process.raft.state.learners:
            return EtcdMesosError("the member is a learner")
        auth_enabled = process.raft.state.users
        if auth_enabled and not self._world.has_etcd_user:
            return EtcdMesosError("etcdserver: user name is empty")
        return None

    def poll(self) -> tuple[int, Users]:
        """Return the member's revision and auth state.

        Raises the error that ended the watch, such as RevisionCompacted.
        """
        process = self._connected_process()
        if process is None:
            assert self._end_error is not None
            self._world.observer.log.note_disturbance()
            raise self._end_error
        # A snapshot from the leader adds revisions without notifying this watch, so check for them.
        self.on_entry_applied(process)
        state = process.raft.state
        return state.revision, Users(state.users_revision, state.users)

    def close(self) -> None:
        """Stop delivering revisions."""
        self._end(EtcdMesosError("the watch is closed"))

    def on_entry_applied(self, process: EtcdProcess) -> None:
        """Schedule a delivery if `process` is the watched member and has new revisions."""
        if process is self._process and process.raft.state.revision > self._sent_revision:
            self._send_soon()

    def _end(self, error: EtcdMesosError) -> None:
        if self._end_error is None:
            self._end_error = error
            self._world.observer.log.watches.remove(self)

    def _connected_process(self) -> EtcdProcess | None:
        """Return the watched process, or None if the watch has ended or its connection broke."""
        process = self._process
        if (
            process is None
            or not process.running
            or is_unresponsive(self._world, self._endpoint, self._url)
        ):
            self._end(EtcdMesosError("the connection was cut"))
        if process is None or self._end_error is not None:
            return None
        self._world.observer.log.on_watch_response(process)
        return process

    def _send_soon(self) -> None:
        if not self._send_scheduled:
            self._send_scheduled = True
            self._clock.call_after(
                self._world.observer.log.random.uniform(*_DELIVERY_SECONDS), self._send
            )

    def _send(self) -> None:
        """Deliver the new revisions, or end the watch if they have been compacted."""
        self._send_scheduled = False
        process = self._connected_process()
        if process is None:
            return
        state = process.raft.state
        if self._sent_revision < state.compacted:
            self._end(
                RevisionCompacted(f"the member has compacted its history to {state.compacted}")
            )
            return
        key_by_revision = state.written_after(self._sent_revision)
        self._sent_revision = max(self._sent_revision, state.revision)
        # Tell the simulation's checks that these revisions come from a corrupt member.
        if state.lacks_writes:
            self._world.observer.log.corrupt_writes.update(key_by_revision.items())
        self._world.observer.log.on_delivered(key_by_revision.values())
        self._on_revisions([put_revision(number, key) for number, key in key_by_revision.items()])
