"""Lists the files of a running etcd's write-ahead log, and probes the voters before a restart."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.http import Deadline
from etcdmesos.adapters.etcd.without_login import members_at_peer_url
from etcdmesos.adapters.sandbox.wal import FOLDER
from etcdmesos.errors import EtcdMesosError
from etcdmesos.etcd.members import ListedMember, MemberHealth
from etcdmesos.executor.commands import MeasureLog
from etcdmesos.executor.events import LogMeasured
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, Event
from etcdmesos.statemachine.threads import OrderedWorker, Port

TIMEOUT = 1.0
"""This is short, because the log is not measured while a request waits."""
_HEX_NUMBER = "[0-9a-f]" * 16


class LogMeter(Port):
    """A CommandPort for MeasureLog."""

    carries_out = (MeasureLog,)
    harmless = carries_out
    process = "executor"

    def __init__(
        self, post: Post[Event], sandbox: Path, tls_identity: IdentityProvider | None = None
    ) -> None:
        super().__init__(post, OrderedWorker("log-meter"))
        self._sandbox = sandbox
        self._tls_identity = tls_identity

    def _carry_out(self, command: Command) -> Event:
        assert isinstance(command, MeasureLog)
        voters = self._voters(command.peer_url) if command.peer_url else []
        with ThreadPoolExecutor() as pool:
            statuses = tuple(filter(None, pool.map(self._status, voters)))
        # A file's name has its sequence number and the index of its first entry.
        files = (self._sandbox / command.data_directory / FOLDER).glob(f"*-{_HEX_NUMBER}.wal")
        return LogMeasured(
            run=command.run,
            first_indexes=tuple(int(file.stem[-16:], 16) for file in files),
            voters=tuple(voter.id for voter in voters),
            statuses=statuses,
        )

    def _voters(self, peer_url: str) -> list[ListedMember]:
        with suppress(EtcdMesosError, ValueError):
            listing = members_at_peer_url(peer_url, Deadline.from_now(TIMEOUT), self._tls_identity)
            return [member for member in listing.members if not member.learner]
        return []

    def _status(self, voter: ListedMember) -> MemberHealth | None:
        for url in voter.client_urls:
            with suppress(EtcdMesosError):
                gateway = Gateway(url, TIMEOUT, tls_identity=self._tls_identity, needs_alarms=False)
                return gateway.probe()
        return None
