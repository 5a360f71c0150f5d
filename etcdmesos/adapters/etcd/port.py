"""Carries out what the core asks of etcd: probes, its member list, changes, defragmentation.

What python-etcd3 can do goes through it, in `client`, the rest through `gateway`, or through
`grpc_gateway` for external members.  No decision belongs here: a call that fails is reported as it
failed, and nothing is tried twice.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from functools import partial
from typing import Any

from attrs import evolve

from etcdmesos.adapters.certificates.identity import IdentityProvider, TrialMember
from etcdmesos.adapters.etcd.closing import allow_writes, stop_writes
from etcdmesos.adapters.etcd.finder import Finder, version_at
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.grpc_gateway import GrpcGateway
from etcdmesos.adapters.etcd.hashing import Hasher, hash_members
from etcdmesos.adapters.etcd.http import Deadline, GatewayError
from etcdmesos.adapters.etcd.response_time import response_delay
from etcdmesos.adapters.etcd.user import EtcdUser
from etcdmesos.adapters.etcd.without_login import fsyncs_told_to_all
from etcdmesos.cluster.state.commands import (
    AddLearner,
    AllowWrites,
    Defragment,
    DisarmAlarm,
    FindOutsiders,
    HashMembers,
    ListMembers,
    MoveLeader,
    ProbeMember,
    ProbeProgress,
    PromoteLearner,
    RemoveMember,
    StopWrites,
    ToMember,
)
from etcdmesos.cluster.state.defrag import Defragmented
from etcdmesos.cluster.state.events import (
    MemberDefragmented,
    MemberProbed,
    MembersHashed,
    MembersListed,
    OutsidersFound,
    ProgressMade,
    WritesStopped,
)
from etcdmesos.etcd.members import Fsyncs
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, Event
from etcdmesos.statemachine.threads import Job, OrderedWorker, Port, Worker, WorkerClosed

log = get_logger(__name__)

_IMPORT_DELAY = 5.0
"""Seconds after which gRPC is imported in any case, so that a standby is ready to take over."""
_ETCD_REQUEST_SECONDS = 7.0
"""With default options, etcd fails a write after this long."""


class _ToMembers(Port):
    """Asks members as `user`, and those with TLS as `tls_identity`."""

    def __init__(
        self,
        post: Post[Event],
        worker: Worker,
        user: EtcdUser | None,
        tls_identity: IdentityProvider | None,
        external_tls_identity: IdentityProvider | None,
    ) -> None:
        """`external_tls_identity` is for members that run outside; None for the same as here."""
        super().__init__(post, worker)
        self._user = user
        self._tls_identity = tls_identity
        self._external_tls_identity = external_tls_identity or tls_identity

    def _tls_identity_for(self, command: ToMember) -> IdentityProvider | None:
        return self._external_tls_identity if command.outside else self._tls_identity

    def _gateway(self, command: ToMember, timeout: float) -> Gateway:
        return evolve(self._anonymous(command, timeout), user=self._user)

    def _anonymous(self, command: ToMember, timeout: float) -> Gateway:
        kind = GrpcGateway if command.outside else Gateway
        return kind(command.client_url, timeout, None, self._tls_identity_for(command))


class EtcdAdapter(_ToMembers):
    """A CommandPort for everything that is asked of etcd.

    Calls run side by side, at most `parallel` of them.  Each ends in an event within twice its
    time-out (in seconds): once for waiting, in the worst case, and once for itself.  The resolution
    of a host name comes on top, and so do the further requests of a probe of a slow member.
    """

    carries_out = (
        ProbeMember,
        ProbeProgress,
        ListMembers,
        AddLearner,
        PromoteLearner,
        RemoveMember,
        MoveLeader,
        FindOutsiders,
    )
    harmless = (ProbeMember, ProbeProgress, ListMembers, FindOutsiders)

    def __init__(
        self,
        post: Post[Event],
        *,
        probe_timeout: float = 2.0,
        progress_timeout: float = 2.0,
        change_timeout: float = 5.0,
        parallel: int = 24,
        user: EtcdUser | None = None,
        tls_identity: IdentityProvider | None = None,
        external_tls_identity: IdentityProvider | None = None,
        trial: TrialMember | None = None,
    ) -> None:
        super().__init__(post, _Pool(parallel), user, tls_identity, external_tls_identity)
        self._trial = trial
        self._probe_timeout = probe_timeout
        self._progress_timeout = progress_timeout
        self._change_timeout = change_timeout
        # Probes end by their time-outs; changes of the membership are not waited for.
        self.close_seconds = max(probe_timeout, progress_timeout) + 0.5
        self._import_due = threading.Event()
        self._worker.do(self._import_progress_probe)

    def submit(self, command: Command, /) -> None:
        """Begin `command`.  Returns at once."""
        self._import_due.set()
        super().submit(command)

    def _interrupt_commands(self) -> None:
        self._import_due.set()

    def _import_progress_probe(self) -> None:
        """Import gRPC once there is a member to probe, while a new cluster elects its leader.

        Any earlier, the import would hold Python's global lock while agents download programs.
        """
        self._import_due.wait(_IMPORT_DELAY)
        if self._closed:
            return
        try:
            _progress_probe()
        except Exception:
            log.exception("python-etcd3 or gRPC cannot be imported: writes cannot be checked")

    def _queue_timeout(self, command: Command, /) -> float:
        match command:
            case ProbeMember():
                return self._probe_timeout
            case ProbeProgress():
                return self._progress_timeout
            case _:
                return self._change_timeout

    def _carry_out(self, command: Command, /) -> Event:
        match command:
            case ProbeMember():
                return self._probe(command)
            case ProbeProgress(member=member):
                self._show_progress(command)
                token = self._user.token if self._user else ""
                return ProgressMade(member=member, user_token=token)
            case ListMembers():
                gateway = self._gateway(command, self._change_timeout)
                members = gateway.list_members()
                return MembersListed(members=evolve(members, cluster_version=version_at(gateway)))
            case FindOutsiders(client_urls=urls):
                finder = Finder(
                    self._change_timeout, self._user, self._external_tls_identity, self._trial
                )
                return OutsidersFound(cluster=finder.find(urls))
            case _:
                self._change(command)
                return CommandDone(command=command)

    def _probe(self, command: ProbeMember) -> MemberProbed:
        """Read the member's status and the requested measurements.  Raises GatewayError."""
        gateway = self._gateway(command, self._probe_timeout)
        timeout = self._probe_timeout / 2
        delay = None
        if command.timed:
            # This comes first, because a starved process is fast just after it has responded.
            delay = response_delay(command.client_url, timeout, gateway.tls_identity)
        health = gateway.probe()
        fsyncs = self._fsyncs(command, Deadline.of(timeout)) if command.with_fsyncs else None
        return MemberProbed(member=command.member, health=health, fsyncs=fsyncs, delay=delay)

    def _fsyncs(self, command: ToMember, deadline: Deadline) -> Fsyncs | None:
        """None if they cannot be read in time: they must not fail the probe, or hold it up long."""
        try:
            return fsyncs_told_to_all(command.client_url, deadline, self._tls_identity_for(command))
        except GatewayError:
            return None

    def _show_progress(self, command: ProbeProgress) -> None:
        """Return once a quorum has shown that it serves.  Raises GatewayError and BadUsage."""
        timeout, prove = self._progress_timeout, _progress_probe()
        if command.patient:
            timeout = max(timeout, _ETCD_REQUEST_SECONDS)
        client_url, tls_identity = command.client_url, self._tls_identity_for(command)
        nobody = self._anonymous(command, timeout)
        try:
            if self._user is None:
                prove(client_url, timeout, "", tls_identity)
                return

            def prove_as_user(token: str) -> None:
                prove(client_url, timeout, token, tls_identity)
                if tls_identity is not None and not token:
                    # A certificate is enough to propose, and not for the snapshots that executors
                    # take with this token.
                    nobody.read_nothing()

            self._user.speaking(prove_as_user, nobody.authenticate, timeout)
        except GatewayError as error:
            if not error.lacks_access:
                raise
            # Nothing can be proposed without a user; that a quorum answers is seen by everybody.
            nobody.confirm_quorum()

    def _change(self, command: Command) -> None:
        """Change who is a member, or who leads.  Raises GatewayError."""
        assert isinstance(command, AddLearner | PromoteLearner | RemoveMember | MoveLeader)
        gateway = self._gateway(command, self._change_timeout)
        if isinstance(command, AddLearner):
            gateway.add_learner([command.peer_url])
        elif isinstance(command, PromoteLearner):
            gateway.promote(command.id)
        elif isinstance(command, RemoveMember):
            gateway.remove_member(command.id)
        else:
            gateway.move_leader(command.id)


class _Pool:
    """A Worker that does at most so many jobs at a time."""

    def __init__(self, threads: int) -> None:
        self._pool = ThreadPoolExecutor(threads, thread_name_prefix="etcd-probe")
        self._under_way: set[Future[None]] = set()

    def do(self, job: Job) -> None:
        try:
            future = self._pool.submit(job)
        except RuntimeError:
            raise WorkerClosed("closed") from None
        self._under_way.add(future)
        future.add_done_callback(self._under_way.discard)

    def close(self) -> None:
        self._pool.shutdown(wait=False)

    def join(self, seconds: float) -> None:
        wait(list(self._under_way), timeout=seconds)


def _progress_probe() -> Callable[[str, float, str, IdentityProvider | None], None]:
    # Not at the top: with gRPC this is a third of the scheduler's imports, and needed last.
    from etcdmesos.adapters.etcd.progress import prove_progress

    return prove_progress


class EtcdMaintenance(_ToMembers):
    """A CommandPort for what takes etcd long, and for alarms.

    One thing after the other, on a thread that nobody waits for: a scheduler may end meanwhile, and
    etcd goes through with it.  Times in seconds: `patience` is for what etcd has to work for.
    """

    carries_out = (Defragment, DisarmAlarm, StopWrites, AllowWrites)
    close_seconds = 0.0

    def __init__(
        self,
        post: Post[Event],
        *,
        user: EtcdUser | None = None,
        patience: float = 1800.0,
        timeout: float = 10.0,
        tls_identity: IdentityProvider | None = None,
        external_tls_identity: IdentityProvider | None = None,
    ) -> None:
        super().__init__(
            post, OrderedWorker("etcd-maintenance"), user, tls_identity, external_tls_identity
        )
        self._seconds = patience
        self._timeout = timeout

    def _carry_out(self, command: Command) -> Event:
        if isinstance(command, Defragment):
            return MemberDefragmented(sizes=self._defragment(command))
        assert isinstance(command, DisarmAlarm | StopWrites | AllowWrites)
        gateway = self._gateway(command, self._timeout)
        if isinstance(command, StopWrites):
            health = stop_writes(gateway, command.alarm)
            return WritesStopped(cluster_id=health.cluster_id, revision=health.revision)
        if isinstance(command, AllowWrites):
            allow_writes(gateway, command.alarm)
        else:
            gateway.disarm(command.alarm)
        return CommandDone(command=command)

    def _defragment(self, command: Defragment) -> Defragmented:
        """Raises GatewayError and BadUsage."""
        patient = self._gateway(command, self._seconds)
        quick = self._gateway(command, self._timeout)
        if command.revision:
            patient.compact(command.revision)
        # A compaction never shrinks the file, and clients may enlarge it in the meantime.
        before = quick.status().db_size
        patient.defragment()
        return Defragmented(
            member=command.member,
            before=before,
            after=quick.status().db_size,
            quota=quick.quota(),
        )


class EtcdHashing(_ToMembers):
    """A CommandPort for HashMembers, on a thread of its own."""

    carries_out = (HashMembers,)
    harmless = carries_out
    close_seconds = 0.0

    def __init__(
        self,
        post: Post[Event],
        *,
        user: EtcdUser | None = None,
        tls_identity: IdentityProvider | None = None,
        external_tls_identity: IdentityProvider | None = None,
    ) -> None:
        super().__init__(
            post, OrderedWorker("etcd-hashing"), user, tls_identity, external_tls_identity
        )

    def _carry_out(self, command: Command) -> Event:
        assert isinstance(command, HashMembers)
        members = {one.member: self._hasher(one, command) for one in command.members}
        hashes, positions, failures = hash_members(members, command.stall)
        return MembersHashed(
            cluster_id=command.cluster_id, hashes=hashes, positions=positions, failures=failures
        )

    def _hasher(self, member: ToMember, command: HashMembers) -> Hasher:
        login, tls_identity = (
            partial(self._with_token, member, command.seconds),
            self._tls_identity_for(member),
        )
        return Hasher(member.client_url, command.seconds, login, command.cluster_id, tls_identity)

    def _with_token(self, member: ToMember, seconds: float, call: Callable[[str], Any]) -> Any:
        if self._user is None:
            return call("")
        return self._user.speaking(call, self._anonymous(member, seconds).authenticate, seconds)
