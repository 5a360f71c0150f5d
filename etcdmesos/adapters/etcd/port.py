"""Executes the scheduler's commands to etcd: probes, membership changes and maintenance.

python-etcd3 makes the membership changes, the maintenance calls and the write probe.  It also reads
the status and member list of an external member, whose JSON gateway may be off, may listen on
another port, or may reject the client certificate.  For our own members, those frequent reads use
JSON, which needs less CPU time.  Calls over a spare connection use JSON too, because gRPC cannot
take over a socket.  Hashes use `grpc_call`, because etcd-mesos-ctl shares their code.

These ports make no decisions: they report a failed call, and never retry it.
"""

import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import suppress
from functools import partial
from importlib import import_module
from typing import Any

from attrs import evolve

from etcdmesos.adapters.certificates.identity import IdentityProvider, TrialIdentityIssuer
from etcdmesos.adapters.etcd.closing import allow_writes, stop_writes
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.hashing import Hasher, hash_members
from etcdmesos.adapters.etcd.http import Deadline, GatewayError, Outcome
from etcdmesos.adapters.etcd.progress import prove_progress
from etcdmesos.adapters.etcd.response_time import response_delay
from etcdmesos.adapters.etcd.spare_connection import SpareConnection
from etcdmesos.adapters.etcd.starvation import reporting_starvation
from etcdmesos.adapters.etcd.user import EtcdUser, LoginInProgress
from etcdmesos.adapters.etcd.without_login import (
    parse_fsyncs,
    parse_open_files,
    read_followers,
)
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.defrag import Defragmented
from etcdmesos.etcd.defrag_memory import memory_to_defragment
from etcdmesos.loggers import get_logger
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, Event
from etcdmesos.statemachine.threads import Job, OrderedWorker, Port, Worker, WorkerClosed
lazy from etcdmesos.adapters.etcd.finder import Finder
lazy from etcdmesos.adapters.etcd.grpc_gateway import GrpcGateway

log = get_logger(__name__)

_IMPORT_DELAY_SECONDS = 5.0
"""Seconds after which gRPC is imported in any case, so that a standby is ready to take over."""
_ETCD_REQUEST_SECONDS = 7.0
"""With default options, etcd fails a write after this long."""


class _MemberPort(Port):
    """The base of the ports that call members, as `user` and with `tls_identity`."""

    def __init__(
        self,
        post: Post[Event],
        worker: Worker,
        user: EtcdUser | None,
        tls_identity: IdentityProvider | None,
        external_tls_identity: IdentityProvider | None,
    ) -> None:
        """Use `external_tls_identity` for external members.  It defaults to `tls_identity`."""
        super().__init__(post, worker)
        self._user = user
        self._tls_identity = tls_identity
        self._external_tls_identity = external_tls_identity or tls_identity

    def _tls_identity_for(self, command: c.ToMember) -> IdentityProvider | None:
        """Return the TLS identity for the command's member, which may run `outside` Mesos."""
        return self._external_tls_identity if command.outside else self._tls_identity

    def _grpc_gateway(self, command: c.ToMember, timeout: float) -> Gateway:
        """Return a client that calls the command's member through python-etcd3, as our user."""
        return GrpcGateway(command.client_url, timeout, self._user, self._tls_identity_for(command))

    def _gateway(self, command: c.ToMember, timeout: float) -> Gateway:
        """Return a client for frequent reads, which uses JSON unless the member is external."""
        if command.outside:
            return self._grpc_gateway(command, timeout)
        return Gateway(command.client_url, timeout, self._user, self._tls_identity)


class EtcdAdapter(_MemberPort):
    """A CommandPort for probes, the member list and membership changes.

    Up to `parallel` calls run at once.  Each posts an event within twice its timeout (in seconds):
    once for the queue, at worst, and once for the call.  DNS lookups add to that, and so do the
    extra requests that probe a slow member.
    """

    carries_out = (
        c.ProbeMember,
        c.ProbeProgress,
        c.ListMembers,
        c.AddLearner,
        c.PromoteLearner,
        c.RemoveMember,
        c.MoveLeader,
        c.FindOutsiders,
    )
    harmless = (c.ProbeMember, c.ProbeProgress, c.ListMembers, c.FindOutsiders)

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
        trial: TrialIdentityIssuer | None = None,
    ) -> None:
        """The timeouts are for status calls, write probes and membership calls, in that order.

        `parallel` limits concurrent calls.  `external_tls_identity` is for members outside Mesos,
        and `trial` issues a certificate to test whether those would accept a new peer.
        """
        super().__init__(post, _Pool(parallel), user, tls_identity, external_tls_identity)
        self._issue_trial_identity = trial
        self._spares: dict[str, SpareConnection] = {}
        """The spare connections, by client URL."""
        self._change_timeout = change_timeout
        self.set_timeouts(probe_timeout, progress_timeout)
        # gRPC is slow to import, so a worker imports it later, off the startup path.
        self._import_due = threading.Event()
        self._worker.do(self._import_grpc)

    def set_timeouts(self, probe_timeout: float, progress_timeout: float) -> None:
        """Set the timeouts of later status calls and write probes."""
        self._probe_timeout = probe_timeout
        self._progress_timeout = progress_timeout
        # On close, wait for probes to time out, but not for membership changes.
        self.close_seconds = max(probe_timeout, progress_timeout) + 0.5

    def submit(self, command: Command, /) -> None:
        """Start `command` without blocking.  The first one also triggers the import of gRPC."""
        self._import_due.set()
        super().submit(command)

    def close(self) -> None:
        """Wait for the probes in progress, and close the spare connections."""
        super().close()
        for spare in list(self._spares.values()):
            spare.close()

    def _routed_gateway(self, command: c.ToMember, timeout: float) -> Gateway:
        """Return a client that reaches the command's member even if it is out of connections."""
        return self._spare(command).route(self._gateway(command, timeout))

    def _spare(self, command: c.ToMember) -> SpareConnection:
        return self._spares.get(command.client_url) or SpareConnection()

    def _keep_spare(self, client_url: str, spare: SpareConnection) -> None:
        """Store a member's spare connection.  If it is new, release those of former members."""
        if client_url not in self._spares:
            for url, other in list(self._spares.items()):
                if other.close_if_broken():
                    self._spares.pop(url, None)
        if self._spares.setdefault(client_url, spare) is not spare or self._closed:
            spare.close()

    def _interrupt_commands(self) -> None:
        # The port is closing.  Wake the delayed import of gRPC, so that it ends at once.
        self._import_due.set()

    def _import_grpc(self) -> None:
        """Import gRPC and python-etcd3 at the first command, or after a delay at the latest.

        They are a third of the scheduler's imports, and are needed last.  At startup, they would
        hold the GIL while agents download programs from here.
        """
        self._import_due.wait(_IMPORT_DELAY_SECONDS)
        if self._closed:
            return
        try:
            import_module("etcdmesos.adapters.etcd.grpc_gateway")
        except Exception:
            log.exception("python-etcd3 or gRPC cannot be imported: etcd cannot be managed")

    def _queue_timeout(self, command: Command, /) -> float:
        """Return the seconds for which `command` may wait for a free thread."""
        match command:
            case c.ProbeMember():
                return self._probe_timeout
            case c.ProbeProgress():
                return self._progress_timeout
            case _:
                return self._change_timeout

    def _carry_out(self, command: Command, /) -> Event:
        """Execute `command` against etcd, and return the event that reports its result."""
        match command:
            case c.ProbeMember():
                with reporting_starvation(self._probe_timeout):
                    return self._probe(command)
            case c.ProbeProgress(member=member):
                with reporting_starvation(self._progress_timeout):
                    self._check_progress(command)
                token = self._user.token if self._user else ""
                return e.ProgressMade(member=member, user_token=token)
            case c.ListMembers():
                gateway = self._routed_gateway(command, self._change_timeout)
                members = gateway.list_members()
                return e.MembersListed(
                    members=evolve(members, cluster_version=gateway.cluster_version_or_empty())
                )
            case c.FindOutsiders(client_urls=urls):
                # Inspect a cluster that runs outside Mesos, before it is adopted.
                finder = Finder(
                    self._change_timeout,
                    self._user,
                    self._external_tls_identity,
                    self._issue_trial_identity,
                )
                return e.OutsidersFound(cluster=finder.find(urls))
            case _:
                self._change_membership(command)
                return CommandDone(command=command)

    def _probe(self, command: c.ProbeMember) -> e.MemberProbed:
        """Read the member's status and the requested measurements.  Raises GatewayError."""
        timeout = self._probe_timeout * (2 if command.patient else 1)
        gateway = self._gateway(command, timeout)
        delay = None
        spare = self._spare(command)
        if command.timed and not spare.exhausted_files:
            # This comes first, because a starved process is fast just after it has responded.
            delay = response_delay(
                command.client_url, self._probe_timeout / 2, gateway.tls_identity
            )
        if command.outside:
            health = gateway.probe()  # it may lack the JSON gateway, which a spare connection needs
        else:
            health = spare.probe(gateway)
            self._keep_spare(command.client_url, spare)
        gateway = self._routed_gateway(command, timeout)
        metrics = b""
        if command.with_fsyncs:
            with suppress(GatewayError):  # a missing measurement must not fail the probe
                metrics = gateway.metrics()
        followers = None
        if command.with_followers and health.leader == health.member_id:
            deadline = Deadline.from_now(timeout / 2)
            followers = read_followers(
                command.client_url, deadline, gateway.tls_identity, gateway.send
            )
        return e.MemberProbed(
            member=command.member,
            health=health,
            followers=followers,
            fsyncs=parse_fsyncs(metrics),
            open_files=spare.exhausted_files or parse_open_files(metrics),
            delay=delay,
        )

    def _check_progress(self, command: c.ProbeProgress) -> None:
        """Check that a quorum commits a harmless proposal.  Raises GatewayError and BadUsage.

        If etcd denies the proposal, settle for a read, which proves a quorum even without a user.
        """
        timeout = self._progress_timeout
        if command.patient:
            # Wait as long as etcd itself would wait for a write.
            timeout = max(timeout, _ETCD_REQUEST_SECONDS)
        over_grpc = evolve(self._grpc_gateway(command, timeout), user=None)
        spare = self._spare(command)
        anonymous = evolve(self._routed_gateway(command, timeout), user=None)
        try:
            if spare.exhausted_files:
                prove_progress(self._routed_gateway(command, timeout))
                return
            if self._user is None:
                prove_progress(over_grpc)
                return

            def prove_as_user(token: str) -> None:
                """Commit the proposal with `token`, which is "" until the user has logged in."""
                prove_progress(over_grpc, token)
                if over_grpc.tls_identity is not None and not token:
                    # The certificate was enough for the proposal, but executors need a token for
                    # snapshots.  So provoke a denial, in case authentication is on.
                    anonymous.check_read_access()

            # After a denial, this logs in and calls `prove_as_user` again with the new token.
            self._user.call_with_token(prove_as_user, anonymous.authenticate, timeout)
        except GatewayError as error:
            if not (error.lacks_access or isinstance(error, LoginInProgress)):
                raise
            anonymous.confirm_quorum()

    def _change_membership(self, command: Command) -> None:
        """Add, promote or remove a member, or transfer the leadership.  Raises GatewayError."""
        assert isinstance(command, c.AddLearner | c.PromoteLearner | c.RemoveMember | c.MoveLeader)
        if self._spare(command).exhausted_files:
            gateway = self._routed_gateway(command, self._change_timeout)
        else:
            gateway = self._grpc_gateway(command, self._change_timeout)
        if isinstance(command, c.AddLearner):
            gateway.add_learner([command.peer_url])
        elif isinstance(command, c.PromoteLearner):
            gateway.promote(command.id)
        elif isinstance(command, c.RemoveMember):
            gateway.remove_member(command.id)
        else:
            gateway.move_leader(command.id)


class _Pool:
    """A Worker that runs up to `threads` jobs at once."""

    def __init__(self, threads: int) -> None:
        self._pool = ThreadPoolExecutor(threads, thread_name_prefix="etcd-probe")
        self._unfinished: set[Future[None]] = set()

    def do(self, job: Job) -> None:
        try:
            future = self._pool.submit(job)
        except RuntimeError:
            raise WorkerClosed("closed") from None
        self._unfinished.add(future)
        future.add_done_callback(self._unfinished.discard)

    def close(self) -> None:
        self._pool.shutdown(wait=False)

    def join(self, seconds: float) -> None:
        wait(list(self._unfinished), timeout=seconds)


class EtcdMaintenance(_MemberPort):
    """A CommandPort for defragmentation and alarms.

    Commands run one at a time.  The scheduler may exit during one, and etcd still completes it.
    `defragment_timeout` limits a compaction or a defragmentation, and `timeout` every other call.
    Both are in seconds.
    """

    carries_out = (c.Defragment, c.DisarmAlarm, c.StopWrites, c.AllowWrites)
    close_seconds = 0.0

    def __init__(
        self,
        post: Post[Event],
        *,
        user: EtcdUser | None = None,
        defragment_timeout: float = 1800.0,
        timeout: float = 10.0,
        tls_identity: IdentityProvider | None = None,
        external_tls_identity: IdentityProvider | None = None,
    ) -> None:
        """Call etcd as `user`.  `external_tls_identity` is for members outside Mesos."""
        super().__init__(
            post, OrderedWorker("etcd-maintenance"), user, tls_identity, external_tls_identity
        )
        self._defragment_timeout = defragment_timeout
        self._timeout = timeout

    def _carry_out(self, command: Command) -> Event:
        """Defragment a member, disarm an alarm, or use an alarm to stop or allow writes."""
        if isinstance(command, c.Defragment):
            return e.MemberDefragmented(sizes=self._defragment(command))
        assert isinstance(command, c.DisarmAlarm | c.StopWrites | c.AllowWrites)
        gateway = self._grpc_gateway(command, self._timeout)
        if isinstance(command, c.StopWrites):
            health = stop_writes(gateway, command.alarm)
            return e.WritesStopped(cluster_id=health.cluster_id, revision=health.revision)
        if isinstance(command, c.AllowWrites):
            allow_writes(gateway, command.alarm)
        else:
            gateway.disarm(command.alarm)
        return CommandDone(command=command)

    def _defragment(self, command: c.Defragment) -> Defragmented:
        """Compact if requested, defragment, and return the sizes.

        Raises GatewayError and BadUsage.
        """
        long_timeout_gateway = self._grpc_gateway(command, self._defragment_timeout)
        gateway = self._grpc_gateway(command, self._timeout)
        if command.revision:
            long_timeout_gateway.compact(command.revision)
        # A compaction never shrinks the file, and clients may enlarge it in the meantime.
        before, metrics = gateway.status(), b""
        with suppress(GatewayError):
            metrics = gateway.metrics()
        needed = memory_to_defragment(before.db_size_in_use, metrics) / 2**20
        if 0 < command.memory < needed:
            raise GatewayError(
                Outcome.REFUSED,
                f"it was not started, because etcd would copy its large values in about "
                f"{needed:.0f} MiB of memory, and the member has {command.memory:.0f} MiB: raise "
                "sandbox-mem-limit and run a rollout, or delete keys",
            )
        long_timeout_gateway.defragment()
        return Defragmented(
            member=command.member,
            before=before.db_size,
            after=gateway.status().db_size,
            quota=gateway.quota(),
        )


class EtcdHashing(_MemberPort):
    """A CommandPort for HashMembers, on a thread of its own."""

    carries_out = (c.HashMembers,)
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
        """Call etcd as `user`.  `external_tls_identity` is for members outside Mesos."""
        super().__init__(
            post, OrderedWorker("etcd-hashing"), user, tls_identity, external_tls_identity
        )

    def _carry_out(self, command: Command) -> Event:
        """Hash each member's data at one revision, so that the controller can compare them."""
        assert isinstance(command, c.HashMembers)
        hashers = {target.member: self._hasher(target, command) for target in command.members}
        return hash_members(hashers, command)

    def _hasher(self, member: c.ToMember, command: c.HashMembers) -> Hasher:
        login = partial(self._with_token, member, command.seconds)
        tls_identity = self._tls_identity_for(member)
        return Hasher(member.client_url, command.seconds, login, command.cluster_id, tls_identity)

    def _with_token(self, member: c.ToMember, seconds: float, call: Callable[[str], Any]) -> Any:
        """Return `call(token)` with the etcd user's token, or with "" if there is no user."""
        if self._user is None:
            return call("")
        return self._user.call_with_token(
            call, self._gateway(member, seconds).authenticate, seconds
        )
