"""Faults during the replacement of a member, and manual changes to etcd's member list."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from attrs import frozen

from etcdmesos.cluster.state.commands import AddLearner, PromoteLearner, RemoveMember
from etcdmesos.simulation.engine.network import Exchange, Message, address_of
from etcdmesos.simulation.faults.base import Fault, chosen
from etcdmesos.statemachine.step import Command

if TYPE_CHECKING:
    from etcdmesos.simulation.simulated.etcd import EtcdProcess
    from etcdmesos.simulation.simulated.executor.host import ExecutorHost
    from etcdmesos.simulation.world import World

CHANGES = (AddLearner, PromoteLearner, RemoveMember)
CUT_FOR = 6.0
"""Seconds, longer than the timeout of a request."""
LOOKS_EVERY = 0.1
"""Seconds between two checks for a joining member."""
HANGS = 12.0
"""Seconds, longer than an executor waits for its agent's answer."""


@frozen(kw_only=True)
class DataDestroyed(Fault):
    """A member's data directory is deleted, and its etcd crashes."""

    def available(self, world: World) -> bool:
        return bool(_ready(world))

    def inject(self, world: World) -> None:
        process = chosen(_ready(world), self.pick)
        process.host.disk.delete(process.options.data_directory)
        process.kill()


@frozen(kw_only=True)
class MemberAddedByHand(Fault):
    """The operator adds a learner or a voter directly in etcd, and never starts it."""

    def available(self, world: World) -> bool:
        return bool(_ready(world))

    def inject(self, world: World) -> None:
        through = chosen(_ready(world), self.pick)
        agent = chosen(world.mesos.agents, self.pick // 7)
        # One voter that never starts would be the end of a cluster of one.
        several = len(through.raft.state.voters) > 2
        url = f"http://{agent}:{20000 + self.pick % 1000}"
        world.operator.add(through, url, learner=not several or self.pick % 2 == 0)


@frozen(kw_only=True)
class MemberRemovedByHand(Fault):
    """The operator removes a member directly in etcd.  etcd refuses if that is unsafe."""

    def available(self, world: World) -> bool:
        return any(len(p.raft.state.voters) > 2 for p in _ready(world))

    def inject(self, world: World) -> None:
        through = chosen(_ready(world), self.pick)
        members = sorted(through.raft.state.members)
        world.operator.remove(through, chosen(members, self.pick // 7))


@frozen(kw_only=True)
class JoinerKilled(Fault):
    """The container of the next new member is killed while it joins."""

    def available(self, world: World) -> bool:
        return bool(world.executors.running)

    def inject(self, world: World) -> None:
        delay = self.pick % 8 / 10

        def kill(joiner: ExecutorHost) -> None:
            world.clock.call_after(delay, joiner.kill)

        _when_somebody_joins(world, self.seconds, kill)


@frozen(kw_only=True)
class JoinerLosesItsAgent(Fault):
    """The agent of the next new member is down for 1 s plus `seconds` during the join, which delays
    the executor's updates.  With an odd `pick`, it is instead frozen for 12 s plus `seconds` and
    then restarts, so messages to it are lost."""

    def available(self, world: World) -> bool:
        return bool(world.executors.running)

    def inject(self, world: World) -> None:
        def lose(joiner: ExecutorHost) -> None:
            if joiner.etcd is None:
                return
            mesos, agent = world.mesos, joiner.etcd.host.name
            if self.pick % 2:
                mesos.pause_agent(agent)
                world.undo_after(HANGS + self.seconds, lambda: mesos.restart_agent(agent))
            else:
                mesos.kill_agent(agent)
                world.undo_after(1.0 + self.seconds, lambda: mesos.start_agent(agent))

        _when_somebody_joins(world, self.seconds, lose)


@frozen(kw_only=True)
class JoinerStalls(Fault):
    """The etcd of the next new member is frozen for 10 times `seconds` while it joins."""

    def available(self, world: World) -> bool:
        return bool(world.executors.running)

    def inject(self, world: World) -> None:
        def stall(joiner: ExecutorHost) -> None:
            process = joiner.etcd
            if process is not None:
                process.pause()
                world.undo_after(self.seconds * 10, process.resume)

        _when_somebody_joins(world, self.seconds, stall)


@frozen(kw_only=True)
class AnswersLost(Fault):
    """The network loses 10 % of the schedulers' requests to members, and 40 % of the responses.
    The outcomes of those requests are unknown."""

    def available(self, world: World) -> bool:
        return world.network.fate is None

    def inject(self, world: World) -> None:
        random, agents = world.random, world.mesos.agents
        schedulers = [one.host.name for one in world.schedulers]

        def fate(message: Message, source: str, target: str) -> float | None:
            if message is Message.REPLY and source in agents and target in schedulers:
                return None if random.random() < 0.4 else 0.0
            if message is Message.REQUEST and source in schedulers and target in agents:
                return None if random.random() < 0.1 else 0.0
            return 0.0

        def undo() -> None:
            world.network.fate = None

        world.network.fate = fate
        world.undo_after(self.seconds, undo)


@frozen(kw_only=True)
class CutAtChange(Fault):
    """At half of this scheduler process's membership changes, its link to the member that gets
    the request is cut for 6 s.  The request or the response is lost."""

    def available(self, world: World) -> bool:
        return world.scheduler.running

    def inject(self, world: World) -> None:
        def act(command: Command) -> bool:
            if world.healed:
                return True
            if isinstance(command, CHANGES) and world.random.random() < 0.5:
                # Once it is on its way: what never left is known not to be done.
                agent = world.network.party_at(address_of(command.client_url)[0])
                world.clock.call_after(0.0, self._cut, world, agent)
            return False

        world.scheduler.watch(act)

    def _cut(self, world: World, agent: str) -> None:
        network, scheduler = world.network, world.scheduler.host.name
        answer_only = world.random.random() < 0.7
        network.cut(agent, scheduler, one_way=answer_only)
        world.undo_after(CUT_FOR, lambda: network.heal(agent, scheduler, one_way=answer_only))


@frozen(kw_only=True)
class PortTaken(Fault):
    """Another program listens on the first free port that one agent offers, for 4 times
    `seconds`."""

    def available(self, world: World) -> bool:
        return bool(world.mesos.agents)

    def inject(self, world: World) -> None:
        agent, network = chosen(world.mesos.agents, self.pick), world.network
        first, last = world.mesos.disks[agent].spec.ports
        port = next(p for p in range(first, last + 1) if network.listener(agent, p) is None)
        stranger = _Stranger()
        network.listen(agent, port, stranger)
        world.undo_after(self.seconds * 4, lambda: network.unlisten(agent, port, stranger))


class _Stranger:
    """A program that does not speak etcd's protocols."""

    def receive(self, _request: object, exchange: Exchange) -> None:
        """Hang up."""
        exchange.reset()


def _ready(world: World) -> list[EtcdProcess]:
    """Return the etcd processes that serve, or none while the record has no members.

    That spares a cluster before its adoption, because the scheduler refuses an unhealthy cluster.
    """
    record = world.books.durable
    if record is None or not record.members:
        return []
    return [p for p in world.etcd.processes if p.ready and not p.paused]


def _when_somebody_joins(world: World, seconds: float, act: Callable[[ExecutorHost], None]) -> None:
    """Call `act` once with the next executor of a member that does not vote yet."""
    wanted = True

    def look() -> None:
        nonlocal wanted
        if not wanted:
            return
        joiner = next((one for one in world.executors.running if _joins(one)), None)
        if joiner is None:
            world.clock.call_after(LOOKS_EVERY, look)
        else:
            wanted = False
            act(joiner)

    def forget() -> None:
        nonlocal wanted
        wanted = False

    world.undo_after(60.0 + seconds * 10, forget)
    look()


def _joins(one: ExecutorHost) -> bool:
    etcd = one.etcd
    return etcd is not None and etcd.options.initial_cluster_state == "existing" and not votes(etcd)


def votes(etcd: EtcdProcess) -> bool:
    """Return whether `etcd` is running, and is a voter in its own member list."""
    return etcd.serving_peers and etcd.member_id in etcd.raft.state.voters


# Faults that combine simple failures at the worst moment.


@frozen(kw_only=True)
class VoterDiesAtChange(Fault):
    """When the scheduler requests one of its next membership changes, another voter's container is
    killed."""

    def available(self, world: World) -> bool:
        return world.scheduler.running and len(world.executors.running) > 2

    def inject(self, world: World) -> None:
        kinds = (AddLearner,) if self.pick % 2 else CHANGES
        left = self.pick // 2 % 3
        delay = self.pick // 6 % 5 / 20

        def act(command: Command) -> bool:
            nonlocal left
            if world.healed:
                return True
            if not isinstance(command, kinds):
                return False
            left -= 1
            if left < 0:
                world.clock.call_after(delay, self._kill, world, command.member)
            return left < 0

        world.scheduler.watch(act)

    def _kill(self, world: World, changed: str) -> None:
        voters = [
            one
            for one in world.executors.running
            if one.etcd is not None and votes(one.etcd) and one.etcd.options.name != changed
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
        voters = _voters(world)
        unseen = chosen(voters, self.pick)
        other = chosen([one for one in voters if one is not unseen], self.pick // 7)
        network, agent = world.network, unseen.host.name
        late = 5 * world.options.ping_timeout + world.settings.member_timeout
        network.cut(agent, "master")
        world.undo_after(late + 60.0, lambda: network.heal(agent, "master"))

        def stop() -> None:
            if not world.healed:
                other.pause()
                world.undo_after(50.0, other.resume)

        world.clock.call_after(late - self.pick // 49 % 40, stop)


def _voters(world: World) -> list[EtcdProcess]:
    return [one for one in world.etcd.processes if one.ready and not one.paused and votes(one)]
