"""Faults during the replacement of a member, and manual changes to etcd's member list."""

from collections.abc import Callable

from attrs import frozen

from etcdmesos.cluster.state.commands import AddLearner, PromoteLearner, RemoveMember
from etcdmesos.simulation.accidents import disturb_messages
from etcdmesos.simulation.engine.network import Exchange, Message, address_of
from etcdmesos.simulation.faults.base import (
    Fault,
    NeedsAgent,
    NeedsExecutor,
    NeedsScheduler,
    NeedsSchedulerAndThreeExecutors,
    chosen,
    cut_links,
)
from etcdmesos.simulation.simulated.etcd import EtcdProcess
from etcdmesos.simulation.simulated.executor.host import ExecutorHost
from etcdmesos.statemachine.step import Command
lazy from etcdmesos.simulation.world import World

MEMBERSHIP_CHANGES = (AddLearner, PromoteLearner, RemoveMember)
CUT_SECONDS = 6.0
"""This is longer than the timeout of a request."""
POLL_SECONDS = 0.1
"""Seconds between two checks for a joining member."""
AGENT_HANG_SECONDS = 12.0
"""This is longer than an executor waits for its agent's response."""


@frozen(kw_only=True)
class DataDestroyed(Fault):
    """A member's data directory is deleted, and its etcd crashes."""

    def available(self, world: World) -> bool:
        return bool(_serving_etcds(world))

    def inject(self, world: World) -> None:
        process = chosen(_serving_etcds(world), self.pick)
        process.host.disk.delete(process.options.data_directory)
        process.kill()


@frozen(kw_only=True)
class MemberAddedByHand(Fault):
    """The operator adds a learner or a voter directly in etcd, and never starts it."""

    def available(self, world: World) -> bool:
        return bool(_serving_etcds(world))

    def inject(self, world: World) -> None:
        """Add a learner or voter with a random URL directly in etcd, and never start it."""
        etcd = chosen(_serving_etcds(world), self.pick)
        # `pick` is random.  The arbitrary divisor makes this choice differ from the one above.
        agent = chosen(world.mesos.agents, self.pick // 7)
        # A voter that never starts would cost a one-member cluster its quorum.
        tolerates_dead_voter = len(etcd.raft.state.voters) > 2
        url = f"http://{agent}:{20000 + self.pick % 1000}"
        world.operator.add(etcd, url, learner=not tolerates_dead_voter or self.pick % 2 == 0)


@frozen(kw_only=True)
class MemberRemovedByHand(Fault):
    """The operator removes a member directly in etcd.  etcd refuses if that is unsafe."""

    def available(self, world: World) -> bool:
        return any(len(etcd.raft.state.voters) > 2 for etcd in _serving_etcds(world))

    def inject(self, world: World) -> None:
        """Remove a random member directly in etcd, bypassing the scheduler."""
        etcd = chosen(_serving_etcds(world), self.pick)
        members = sorted(etcd.raft.state.members)
        # `pick` is random.  The arbitrary divisor makes this choice differ from that of `etcd`.
        world.operator.remove(etcd, chosen(members, self.pick // 7))


@frozen(kw_only=True)
class JoinerKilled(NeedsExecutor, Fault):
    """The container of the next new member is killed while it joins."""

    def inject(self, world: World) -> None:
        """Kill the next joining member's container, after a random delay of up to 0.7 s."""
        delay = self.pick % 8 / 10

        def kill(joiner: ExecutorHost) -> None:
            world.clock.call_after(delay, joiner.kill)

        _on_next_joiner(world, self.seconds, kill)


@frozen(kw_only=True)
class JoinerLosesItsAgent(NeedsExecutor, Fault):
    """The agent of the next new member is down for 1 s plus `seconds` during the join, which delays
    the executor's updates.  With an odd `pick`, it is instead frozen for 12 s plus `seconds` and
    then restarts, so messages to it are lost."""

    def inject(self, world: World) -> None:
        """Freeze (odd `pick`) or kill the next joining member's agent, and restart it later."""

        def disrupt_agent(joiner: ExecutorHost) -> None:
            if joiner.etcd is None:
                return
            mesos = world.mesos
            agent = joiner.etcd.host.name
            if self.pick % 2:
                mesos.pause_agent(agent)
                world.undo_after(
                    AGENT_HANG_SECONDS + self.seconds, lambda: mesos.restart_agent(agent)
                )
            else:
                mesos.kill_agent(agent)
                world.undo_after(1.0 + self.seconds, lambda: mesos.start_agent(agent))

        _on_next_joiner(world, self.seconds, disrupt_agent)


@frozen(kw_only=True)
class JoinerStalls(NeedsExecutor, Fault):
    """The etcd of the next new member is frozen for 10 times `seconds` while it joins."""

    def inject(self, world: World) -> None:
        """Freeze the next joining member's etcd for ten times `seconds`."""

        def stall(joiner: ExecutorHost) -> None:
            process = joiner.etcd
            if process is not None:
                process.pause()
                world.undo_after(self.seconds * 10, process.resume)

        _on_next_joiner(world, self.seconds, stall)


@frozen(kw_only=True)
class AnswersLost(Fault):
    """The network loses 10 % of the schedulers' requests to members, and 40 % of the responses.
    The outcomes of those requests are unknown."""

    def available(self, world: World) -> bool:
        """Return whether no other fault is dropping or delaying messages."""
        return world.network.fate is None

    def inject(self, world: World) -> None:
        """Drop 10 % of the schedulers' requests to members, and 40 % of the responses."""
        random = world.random
        agents = world.mesos.agents
        schedulers = [scheduler.host.name for scheduler in world.schedulers]

        def fate(message: Message, source: str, target: str) -> float | None:
            """Return the message's extra delay, or None to drop it."""
            if message is Message.REPLY and source in agents and target in schedulers:
                return None if random.random() < 0.4 else 0.0
            if message is Message.REQUEST and source in schedulers and target in agents:
                return None if random.random() < 0.1 else 0.0
            return 0.0

        disturb_messages(world, fate, self.seconds)


@frozen(kw_only=True)
class CutAtChange(NeedsScheduler, Fault):
    """At half of this scheduler process's membership changes, its link to the member that gets
    the request is cut for 6 s.  The request or the response is lost."""

    def inject(self, world: World) -> None:
        """At half of the membership changes, cut the scheduler's link to the etcd it calls."""

        def on_command(command: Command) -> bool:
            if world.healed:
                return True  # all faults have ended, so stop watching
            if isinstance(command, MEMBERSHIP_CHANGES) and world.random.random() < 0.5:
                # Cut after the request is sent.  Otherwise the scheduler would know that it failed.
                agent = world.network.endpoint_at(address_of(command.client_url)[0])
                world.clock.call_after(0.0, self._cut, world, agent)
            return False

        world.scheduler.watch(on_command)

    def _cut(self, world: World, agent: str) -> None:
        """Briefly cut the link between `agent` and the scheduler, usually only for responses."""
        scheduler = world.scheduler.host.name
        response_only = world.random.random() < 0.7
        world.undo_after(CUT_SECONDS, cut_links(world, [(agent, scheduler)], one_way=response_only))


@frozen(kw_only=True)
class PortTaken(NeedsAgent, Fault):
    """Another program listens on the first free port that one agent offers, for 4 times
    `seconds`."""

    def inject(self, world: World) -> None:
        """Occupy the first free port of a random agent for a while."""
        agent = chosen(world.mesos.agents, self.pick)
        network = world.network
        first, last = world.mesos.disks[agent].spec.ports
        port = next(
            port for port in range(first, last + 1) if network.listener(agent, port) is None
        )
        listener = ForeignListener()
        network.listen(agent, port, listener)
        world.undo_after(self.seconds * 4, lambda: network.unlisten(agent, port, listener))


class ForeignListener:
    """A program that does not speak etcd's protocols."""

    def receive(self, _request: object, exchange: Exchange) -> None:
        """Reset the connection."""
        exchange.reset()


def _serving_etcds(world: World) -> list[EtcdProcess]:
    """Return the etcd processes that serve, or none while the record has no members.

    That spares a cluster before its adoption, because the scheduler refuses an unhealthy cluster.
    """
    record = world.ledger.saved_record
    if record is None or not record.members:
        return []
    return [etcd for etcd in world.etcd.processes if etcd.ready and not etcd.paused]


def _on_next_joiner(world: World, seconds: float, callback: Callable[[ExecutorHost], None]) -> None:
    """Call `callback` once with the executor of the next member that joins.

    Stop waiting after 60 s plus 10 times `seconds`.
    """
    waiting = True

    def poll() -> None:
        nonlocal waiting
        if not waiting:
            return
        joiner = next(
            (executor for executor in world.executors.running if _is_joining(executor)), None
        )
        if joiner is None:
            world.clock.call_after(POLL_SECONDS, poll)
        else:
            waiting = False
            callback(joiner)

    def stop_waiting() -> None:
        nonlocal waiting
        waiting = False

    world.undo_after(60.0 + seconds * 10, stop_waiting)
    poll()


def _is_joining(executor: ExecutorHost) -> bool:
    etcd = executor.etcd
    return (
        etcd is not None and etcd.options.initial_cluster_state == "existing" and not is_voter(etcd)
    )


def is_voter(etcd: EtcdProcess) -> bool:
    """Return whether `etcd` is running, and is a voter in its own member list."""
    return etcd.serving_peers and etcd.member_id in etcd.raft.state.voters


# Faults that combine simple failures at the worst moment.


@frozen(kw_only=True)
class VoterDiesAtChange(NeedsSchedulerAndThreeExecutors, Fault):
    """When the scheduler requests one of its next membership changes, another voter's container is
    killed."""

    def inject(self, world: World) -> None:
        """Kill another voter just after a random one of the next three membership changes."""
        # The random `pick` decides whether only additions count, how many changes to let pass (0 to
        # 2), and the delay (0 to 0.2 s).
        kinds = (AddLearner,) if self.pick % 2 else MEMBERSHIP_CHANGES
        changes_left = self.pick // 2 % 3
        delay = self.pick // 6 % 5 / 20

        def on_command(command: Command) -> bool:
            """Count the changes, and return True to stop watching."""
            nonlocal changes_left
            if world.healed:
                return True
            if not isinstance(command, kinds):
                return False
            changes_left -= 1
            if changes_left < 0:
                world.clock.call_after(delay, self._kill_other_voter, world, command.member)
            return changes_left < 0

        world.scheduler.watch(on_command)

    def _kill_other_voter(self, world: World, changed_member: str) -> None:
        voters = [
            executor
            for executor in world.executors.running
            if executor.etcd is not None
            and is_voter(executor.etcd)
            and executor.etcd.options.name != changed_member
        ]
        if voters:
            chosen(voters, self.pick).kill()


@frozen(kw_only=True)
class TwoFailDifferently(Fault):
    """One agent is cut off from the master until a minute after its member times out.  Its etcd
    keeps serving.  Shortly before that timeout, another voter's etcd is frozen for 50 s."""

    def available(self, world: World) -> bool:
        return len(_voters(world)) > 2

    def inject(self, world: World) -> None:
        """Cut one voter's agent off from Mesos, and freeze another just before it times out."""
        voters = _voters(world)
        unreachable = chosen(voters, self.pick)
        other = chosen([etcd for etcd in voters if etcd is not unreachable], self.pick // 7)
        agent = unreachable.host.name
        # Mesos needs five missed pings, and then the scheduler waits for -member-timeout.
        timeout_seconds = 5 * world.options.ping_timeout + world.settings.member_timeout
        world.undo_after(timeout_seconds + 60.0, cut_links(world, [(agent, "master")]))

        def freeze_other() -> None:
            if not world.healed:
                other.pause()
                world.undo_after(50.0, other.resume)

        # Freeze it a random 0 to 39 s before the timeout, so that the 50 s span the timeout.
        world.clock.call_after(timeout_seconds - self.pick // 49 % 40, freeze_other)


def _voters(world: World) -> list[EtcdProcess]:
    return [
        etcd for etcd in world.etcd.processes if etcd.ready and not etcd.paused and is_voter(etcd)
    ]
