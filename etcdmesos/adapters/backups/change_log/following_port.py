"""The change log's port, with one thread for the watch on etcd and one for the target."""

from collections.abc import Callable, Sequence

from etcdmesos.adapters.backups.change_log.following import ChangeRecorder, MemberWatch, StartWatch
from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.ttl_queue import TtlQueue
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.adapters.etcd.watch import Watch
from etcdmesos.backups.changes import Revision
from etcdmesos.change_log.model import (
    DiscardChanges,
    OpenLog,
    ReadChanges,
    StoreSegment,
)
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port


def watch_starter(
    *,
    user: EtcdUser | None,
    tls_identity: IdentityProvider | None,
    external_tls_identity: IdentityProvider | None,
) -> StartWatch:
    """Return a function that starts a watch on a member.  The arguments are as for EtcdAdapter."""

    def start(
        command: ReadChanges,
        after: int,
        on_revisions: Callable[[Sequence[Revision]], None],
        ttls: TtlQueue,
    ) -> MemberWatch:
        # A member outside Mesos may require another client certificate.
        identity = (external_tls_identity or tls_identity) if command.outside else tls_identity
        return Watch(
            command.client_url,
            command.cluster_id,
            after,
            on_revisions,
            ttls,
            user=user,
            tls_identity=identity,
        )

    return start


class ChangeLogPort(Port):
    """A CommandPort for the follower's commands."""

    carries_out = (ReadChanges, DiscardChanges, OpenLog, StoreSegment)
    harmless = carries_out
    knows_secrets = True

    def __init__(self, post: Post[Event], recorder: ChangeRecorder) -> None:
        """Run the recorder on two threads, so uploads never delay the etcd watch."""
        watch = OrderedWorker("watch")
        super().__init__(
            post, OrderedWorker("change-log"), {ReadChanges: watch, DiscardChanges: watch}
        )
        self._recorder = recorder

    def _carry_out(self, command: Command) -> Event:
        return self._recorder.carry_out(command)

    def close(self) -> None:
        """Stop the watch, and store the unsaved revisions for at most `close_seconds`."""
        self._recorder.stop_watch()
        if not self._closed:
            self._worker.do(self._recorder.store_remaining)
        super().close()
