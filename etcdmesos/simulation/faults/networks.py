"""Faults of the network between any two machines, in one direction or both."""

from collections.abc import Sequence

from attrs import frozen

from etcdmesos.simulation.accidents import disturb_messages
from etcdmesos.simulation.engine.network import Message
from etcdmesos.simulation.faults.base import Fault, NeedsAgent, chosen, cut_links
lazy from etcdmesos.simulation.world import World


class _NeedsLink:
    """The fault is possible if the network has at least two endpoints."""

    def available(self, world: World) -> bool:
        return len(world.network.endpoints) > 1


@frozen(kw_only=True)
class WayCut(_NeedsLink, Fault):
    """Traffic between any two machines is blocked, in one direction or both."""

    def inject(self, world: World) -> None:
        """Cut the link between two random machines; one time in three, in one direction only."""
        link = _choose_pair(world.network.endpoints, self.pick)
        world.undo_after(self.seconds, cut_links(world, [link], one_way=self.pick % 3 == 0))


@frozen(kw_only=True)
class PartyIsolated(_NeedsLink, Fault):
    """Any one machine is cut off from all others."""

    def inject(self, world: World) -> None:
        network = world.network
        endpoint = chosen(network.endpoints, self.pick)
        network.isolate(endpoint)
        world.undo_after(self.seconds, lambda: _reconnect(world, (endpoint,)))


@frozen(kw_only=True)
class AgentCutOff(NeedsAgent, Fault):
    """One agent's machine can reach everything except the Mesos master.  Its etcd keeps serving."""

    def inject(self, world: World) -> None:
        _cut_from_master(world, self.pick, self.seconds)


@frozen(kw_only=True)
class AgentUnreachable(NeedsAgent, Fault):
    """One agent is cut off from the Mesos master until it is marked unreachable.  It returns after
    another `seconds` plus up to 2 minutes."""

    def inject(self, world: World) -> None:
        """Cut an agent off from the master for longer than Mesos needs to mark it unreachable."""
        # Mesos waits for five missed pings.  The random `pick` adds up to two minutes.
        agent_timeout = 5 * world.options.ping_timeout
        _cut_from_master(world, self.pick, agent_timeout + self.pick % 120 + self.seconds)


@frozen(kw_only=True)
class AgentsSplit(Fault):
    """The agents' machines are split into two groups that cannot reach each other.  Each bit of
    `pick` gives the group of one agent, so 0 splits nothing."""

    def available(self, world: World) -> bool:
        return len(world.mesos.agents) > 1

    def inject(self, world: World) -> None:
        """Partition the agents into two groups by the bits of the random number `pick`."""
        agents = world.mesos.agents
        first = tuple(agent for bit, agent in enumerate(agents) if self.pick >> bit & 1)
        second = tuple(agent for agent in agents if agent not in first)
        world.network.partition(first, second)
        world.undo_after(self.seconds, lambda: _reconnect(world, first, second))


@frozen(kw_only=True)
class LinkSlow(_NeedsLink, Fault):
    """Messages between any two machines take 0.1 to 2 s longer."""

    def inject(self, world: World) -> None:
        """Add 0.1 to 2 s of latency between two random machines for `seconds`."""
        network = world.network
        a, b = _choose_pair(network.endpoints, self.pick)
        network.set_extra_latency(a, b, 0.1 + self.pick % 20 / 10)
        world.undo_after(self.seconds, lambda: network.set_extra_latency(a, b, 0.0))


@frozen(kw_only=True)
class MessagesLost(Fault):
    """The whole network loses 3 % of the messages, which breaks their connections, and delays 7 %
    by up to 3 s.  Raft messages are only delayed."""

    def available(self, world: World) -> bool:
        """Return whether no other fault is dropping or delaying messages."""
        return world.network.fate is None

    def inject(self, world: World) -> None:
        """Drop 3 % of all messages and delay 7 % for `seconds`."""
        random = world.random

        def fate(message: Message, source: str, target: str) -> float | None:
            """Return the message's extra delay, or None to drop it."""
            if source == target:
                return 0.0
            drawn = random.random()
            # A Raft stream loses messages only when its link is cut, which other faults cover.
            if drawn < 0.03 and not (
                message is Message.PEER and _all_run_etcd(world, source, target)
            ):
                return None
            return random.uniform(0.0, 3.0) if drawn < 0.1 else 0.0

        disturb_messages(world, fate, self.seconds)


@frozen(kw_only=True)
class LateAfterCuts(Fault):
    """For 4 times `seconds`, half of the messages that another fault blocks are delivered when the
    link heals, as with TCP."""

    def available(self, world: World) -> bool:
        """Return whether this fault is not already active."""
        return not world.network.retransmit_probability

    def inject(self, world: World) -> None:
        """For a while, deliver half of the messages on a cut link when it heals, as TCP may."""
        network = world.network
        network.retransmit_probability = 0.5

        def undo() -> None:
            network.retransmit_probability = 0.0

        world.undo_after(self.seconds * 4, undo)


def _all_run_etcd(world: World, *endpoints: str) -> bool:
    """Return whether all of these machines run etcd."""
    machines = {process.host.name for process in world.etcd.processes}
    return machines.issuperset(endpoints)


def _choose_pair(endpoints: Sequence[str], pick: int) -> tuple[str, str]:
    """Return two different endpoints, selected by the random number `pick`."""
    a = chosen(endpoints, pick)
    return a, chosen([other for other in endpoints if other != a], pick // len(endpoints))


def _cut_from_master(world: World, pick: int, seconds: float) -> None:
    """Cut the agent that the random `pick` selects off from the master for `seconds`."""
    agent = chosen(world.mesos.agents, pick)
    world.undo_after(seconds, cut_links(world, [(agent, "master")]))


def _reconnect(world: World, *groups: tuple[str, ...]) -> None:
    """Heal the links between each group and all machines outside it."""
    for group in groups:
        for endpoint in group:
            for other in world.network.endpoints:
                if other != endpoint and other not in group:
                    world.network.heal(endpoint, other)
