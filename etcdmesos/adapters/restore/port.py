"""Carries out the commands that check a backup for a restore and serve it at a temporary URL.

They run one after the other on their own thread, and each has a timeout.
"""

import contextlib

from etcdmesos.adapters.backups.drill import Tools as Tools
from etcdmesos.adapters.http.artifacts import Relay
from etcdmesos.adapters.http.pinned import pin_certificate
from etcdmesos.adapters.restore.snapshots import Snapshots
from etcdmesos.cluster.state.commands import CheckBackup, PublishSnapshot, UnpublishSnapshot
from etcdmesos.cluster.state.events import SnapshotPublished
from etcdmesos.errors import EtcdMesosError
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port, WorkerClosed

CLOSE_SECONDS = 3.0


class RestorePort(Port):
    """A CommandPort for CheckBackup, PublishSnapshot and UnpublishSnapshot."""

    carries_out = (CheckBackup, PublishSnapshot, UnpublishSnapshot)
    harmless = carries_out
    expected = (EtcdMesosError, OSError)
    knows_secrets = True
    close_seconds = CLOSE_SECONDS

    def __init__(
        self,
        post: Post[Event],
        *,
        relay: Relay,
        address: str,
        snapshots: Snapshots,
        certificate: bytes = b"",
    ) -> None:
        """Create the handler of a restore's commands.  `snapshots` finds and builds snapshots.

        `relay` serves them to executors at `address` (http://host:port), and over TLS too if there
        is a `certificate`.
        """
        super().__init__(post, OrderedWorker("restore"))
        self._relay = relay
        self._address = address
        self._snapshots = snapshots
        self._certificate = certificate

    def close(self) -> None:
        """Cancel the command in progress, and release the cached snapshot."""
        super().close()
        self._snapshots.close()

    def _interrupt_commands(self) -> None:
        self._snapshots.cancel()
        self._relay.revoke()

    def submit(self, command: Command, /) -> None:
        """Queue a command, but revoke a download URL (UnpublishSnapshot) at once.

        If the revocation were queued, it could hit a newer URL that ChangesPort has published.
        """
        if isinstance(command, UnpublishSnapshot):
            self._relay.revoke()
            with contextlib.suppress(WorkerClosed):
                self._worker.do(self._snapshots.close)  # frees the scratch space
            self._post(CommandDone(command=command))
        else:
            super().submit(command)

    def _carry_out(self, command: Command) -> Event:
        """Verify a backup, or publish its snapshot at a temporary URL for an executor."""
        if isinstance(command, CheckBackup):
            return self._snapshots.check(command)
        assert isinstance(command, PublishSnapshot)
        point, read = self._snapshots.reader_for(command.point, command.seconds, command.room)
        url = self._address + self._relay.publish(read, seconds=command.seconds)
        return SnapshotPublished(point=point, url=pin_certificate(url, self._certificate))
