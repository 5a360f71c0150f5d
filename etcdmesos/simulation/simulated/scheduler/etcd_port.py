"""The scheduler's port to etcd, in the simulation.

It must post the same events as the real port in `adapters` does in the same situation.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from attrs import define, evolve, field

from etcdmesos.adapters.etcd.gateway import GatewayError
from etcdmesos.cluster.state import commands as c
from etcdmesos.cluster.state import events as e
from etcdmesos.cluster.state.defrag import Defragmented
from etcdmesos.etcd.members import (
    FollowerProgress,
    FoundCluster,
    FoundMember,
    ListedMember,
    MemberHealth,
    MemberList,
)
from etcdmesos.simulation.engine.network import address_of
from etcdmesos.simulation.simulated.etcd import EtcdClient
from etcdmesos.simulation.simulated.etcd.members import hex_id
from etcdmesos.simulation.simulated.etcd.process import EtcdProcess
from etcdmesos.simulation.simulated.etcd.server import REQUEST_SECONDS, Server
from etcdmesos.simulation.simulated.etcd.world import Alarm
from etcdmesos.simulation.simulated.scheduler.hashing import Hashing
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, CommandDone, CommandFailed, CommandUnknown, Event

MEMBERSHIP_CHANGES = (c.AddLearner, c.PromoteLearner, c.RemoveMember)
TOKEN = "token of a user"  # noqa: S105 (of a simulated one)
DEFRAGMENT_SECONDS = 2.0
RESPONSE_SECONDS = 0.001
"""A process that has the CPU answers a timed request in this time."""
CHANGE_TIMEOUT = 5.0
"""The real adapter's timeout for MemberList and for changes, in seconds."""


def _followers(process: EtcdProcess) -> dict[str, FollowerProgress]:
    """Return the progress of the peers by ID if `process` leads, as its /debug/vars would."""
    leadership = process.raft.leadership if process.serving_peers else None
    if leadership is None:
        return {}
    return {
        hex_id(peer): FollowerProgress(
            match_index=progress.match,
            commit_index=process.raft.commit,
            receives_snapshot=leadership.is_sending_snapshot(peer),
        )
        for peer, progress in leadership.progress.items()
    }


@define(eq=False)
class EtcdPort:
    """A CommandPort for all of the scheduler's requests to etcd."""

    _client: EtcdClient
    _post: Post[Event]
    _user: bool = False
    """Whether the scheduler has an etcd login."""
    _cpu_wait: Callable[[], float] = lambda: 0.0
    """Returns how long the scheduler has to wait for the CPU now."""
    _long_timeout_client: EtcdClient = field(init=False)
    carries_out: tuple[type, ...] = (
        c.ProbeMember,
        c.ProbeProgress,
        c.ListMembers,
        c.AddLearner,
        c.PromoteLearner,
        c.RemoveMember,
        c.MoveLeader,
        c.FindOutsiders,
        c.Defragment,
        c.DisarmAlarm,
        c.StopWrites,
        c.AllowWrites,
        c.HashMembers,
    )

    def __attrs_post_init__(self) -> None:
        """Apply the login, and create a second client for slow calls such as member changes."""
        self._client = evolve(self._client, user=self._user)
        self._long_timeout_client = evolve(self._client, timeout=CHANGE_TIMEOUT)

    def submit(self, command: Command, /) -> None:
        """Start the request.  Its result or failure is posted as one event."""
        if isinstance(command, c.ProbeMember):
            self._probe(command)
        elif isinstance(command, c.ProbeProgress):
            # A `patient` test write waits as long as etcd itself does, because writes are slow.
            timeout = REQUEST_SECONDS if command.patient else self._client.timeout
            evolve(self._client, timeout=timeout).prove_progress(
                command.client_url,
                self._result_callback(command, self._progress_event_factory(command)),
            )
        elif isinstance(command, c.ListMembers):
            self._list_members(command)
        elif isinstance(command, c.FindOutsiders):
            find_external_members(self._long_timeout_client, command, self._post)
        elif isinstance(command, c.Defragment):
            self._defragment(command)
        elif isinstance(command, c.StopWrites):
            self._stop_writes(command)
        elif isinstance(command, c.HashMembers):
            Hashing(evolve(self._client, timeout=command.seconds), command, self._post).start()
        else:
            self._send_change(command)

    def close(self) -> None:
        """Do nothing: events that are posted after the exit are dropped."""

    def _probe(self, command: c.ProbeMember) -> None:
        """Ask for the member's status, with its fsync totals and response time if requested.

        The simulation reads those two directly from the process.
        """
        network = self._client.network
        server = network.listener(*address_of(command.client_url))
        process = server.process if isinstance(server, Server) else None
        delay = RESPONSE_SECONDS
        if process is not None:
            delay += process.host.cpu_wait() + process.server.load_delay

        def probed(own_wait: float, health: MemberHealth) -> Event:
            fsyncs = process.writer.fsyncs if process is not None and command.with_fsyncs else None
            measured = delay + own_wait if command.timed else None
            followers = _followers(process) if process and command.with_followers else None
            return e.MemberProbed(
                member=command.member,
                health=health,
                followers=followers,
                fsyncs=fsyncs,
                delay=measured,
            )

        def answered(answer: Any) -> None:
            # A scheduler that is short of CPU sees the answer late, and measures a longer delay.
            own_wait = self._cpu_wait()
            post = self._result_callback(command, partial(probed, own_wait))
            if own_wait:
                network.clock.call_after(own_wait, post, answer)
            else:
                post(answer)

        client = self._client
        if command.patient:
            client = evolve(client, timeout=2 * client.timeout)
        client.status(command.client_url, answered)

    def _list_members(self, command: c.ListMembers) -> None:
        """List the members after a linearizable read, because etcd 3.4's list may be stale."""
        post_result = self._result_callback(command, lambda listed: e.MembersListed(members=listed))

        def on_read(answer: Any) -> None:
            if isinstance(answer, GatewayError) and not answer.lacks_access:
                post_result(answer)
                return
            # If authentication denied the read, list the members anyway, and attach that error.
            refusal = str(answer) if isinstance(answer, GatewayError) else ""

            def listed(result: Any) -> None:
                post_result(
                    evolve(result, refusal=refusal) if isinstance(result, MemberList) else result
                )

            self._long_timeout_client.list_members(command.client_url, listed)

        self._long_timeout_client.get(command.client_url, "\0", on_read)

    def _defragment(self, command: c.Defragment) -> None:
        """Simulate a defragmentation that frees nothing: wait, then get the member's status."""

        def done(health: MemberHealth) -> Event:
            size = health.db_size
            sizes = Defragmented(member=command.member, before=size, after=size, quota=0)
            return e.MemberDefragmented(sizes=sizes)

        request_status = partial(
            self._long_timeout_client.status,
            command.client_url,
            self._result_callback(command, done),
        )
        self._client.network.clock.call_after(DEFRAGMENT_SECONDS, request_status)

    def _stop_writes(self, command: c.StopWrites) -> None:
        """Make the cluster read-only by raising an etcd alarm, then get the member's revision."""
        post_result = self._result_callback(
            command,
            lambda health: e.WritesStopped(cluster_id=health.cluster_id, revision=health.revision),
        )

        def on_alarm_raised(answer: Any) -> None:
            if isinstance(answer, GatewayError):
                post_result(answer)
            else:
                self._long_timeout_client.status(command.client_url, post_result)

        alarm = Alarm(command.alarm.member_id, command.alarm.kind)
        self._long_timeout_client.arm(command.client_url, alarm, on_alarm_raised)

    def _progress_event_factory(self, command: c.ProbeProgress) -> Callable[[Any], Event]:
        """Return a function that builds the event for a successful probe of raft progress."""
        token = TOKEN if self._user else ""
        return lambda _: e.ProgressMade(member=command.member, user_token=token)

    def _send_change(self, command: Command) -> None:
        """Send a membership change, a leadership transfer or an alarm's deactivation to etcd."""
        done = self._result_callback(command, lambda _: CommandDone(command=command))
        if isinstance(command, c.AddLearner):
            self._long_timeout_client.add_member(
                command.client_url, (command.peer_url,), done, learner=True
            )
        elif isinstance(command, c.PromoteLearner):
            self._long_timeout_client.promote(command.client_url, command.id, done)
        elif isinstance(command, c.MoveLeader):
            self._long_timeout_client.move_leader(command.client_url, command.id, done)
        elif isinstance(command, c.RemoveMember):
            self._long_timeout_client.remove_member(command.client_url, command.id, done)
        elif isinstance(command, c.DisarmAlarm | c.AllowWrites):
            alarm = Alarm(command.alarm.member_id, command.alarm.kind)
            self._long_timeout_client.disarm(command.client_url, alarm, done)
        else:
            raise TypeError(f"not for this port: {command!r}")

    def _result_callback(
        self, command: Command, make_event: Callable[[Any], Event]
    ) -> Callable[[Any], None]:
        """Return a callback that posts `make_event(answer)`, or the failure of `command`.

        A change that etcd may have applied despite the error is posted as CommandUnknown.
        """
        is_change = isinstance(command, (*MEMBERSHIP_CHANGES, c.StopWrites, c.AllowWrites))

        def post_result(answer: Any) -> None:
            if not isinstance(answer, GatewayError):
                self._post(make_event(answer))
            elif is_change and not answer.certain:
                self._post(CommandUnknown(command=command, reason=str(answer)))
            else:
                self._post(
                    CommandFailed(command=command, reason=str(answer), error_type=type(answer))
                )

        return post_result


# The counterpart of `adapters.etcd.finder`.

UNREACHABLE_URL = "http://nowhere:1"
"""An unreachable URL, which stands in for a member that has no client URL."""


def find_external_members(client: EtcdClient, command: c.FindOutsiders, post: Post[Event]) -> None:
    """Get the member list from the first URL that responds, then probe each listed member."""

    def try_urls(urls: Sequence[str]) -> None:
        def listed(answer: Any) -> None:
            if isinstance(answer, MemberList):
                _probe_listed_members(client, answer, post)
            elif len(urls) > 1:
                try_urls(urls[1:])
            else:
                post(CommandFailed(command=command, reason=str(answer)))

        client.list_members(urls[0], listed)

    try_urls(command.client_urls)


def _probe_listed_members(client: EtcdClient, listing: MemberList, post: Post[Event]) -> None:
    """Get every listed member's status, and post the cluster once all results are in."""
    results: dict[str, FoundMember] = {}

    def probe(entry: ListedMember) -> None:
        url = entry.client_urls[0] if entry.client_urls else ""

        def answered(answer: Any) -> None:
            healthy = isinstance(answer, MemberHealth)
            results[entry.id] = FoundMember(
                id=entry.id,
                name=entry.name,
                peer_urls=entry.peer_urls,
                client_url=url,
                learner=entry.learner,
                health=answer if healthy else None,
                failure="" if healthy else str(answer),
            )
            if len(results) == len(listing.members):
                members = tuple(results[member.id] for member in listing.members)
                cluster = FoundCluster(cluster_id=listing.cluster_id, members=members)
                post(e.OutsidersFound(cluster=cluster))

        client.status(url or UNREACHABLE_URL, answered)

    for entry in listing.members:
        probe(entry)
