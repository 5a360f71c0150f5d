"""Watches how the scheduler and the proxy disrupt clients, and whether anything gave them cause.

Nothing is judged here: see `oracles/harm.py`.
"""

from etcdmesos.cluster.state.commands import MoveLeader, RemoveMember
from etcdmesos.proxy.routing import Endpoint
from etcdmesos.simulation.facts import CommandSent, Disrupted, EtcdEnded, Fact
lazy from etcdmesos.simulation.world import World

POLL_SECONDS = 0.25
"""This is well below the time between two checks of a member by the simulated proxy."""


class HarmWatch:
    """Reports closed connections, stopped and removed members, and leadership transfers."""

    def __init__(self, world: World) -> None:
        self.sees_all_faults = False
        """Whether all faults go through `World.inject`.  A scenario may break things directly."""
        self._world = world
        world.listeners.append(self._on_fact)
        if world.options.proxy:
            world.clock.call_after(POLL_SECONDS, self._watch_routes, frozenset())

    def _watch_routes(self, connected: frozenset[Endpoint]) -> None:
        """Report the `connected` endpoints whose connections the proxy has closed.

        Every member that was given clients is assumed to keep one, because a drain moves no watch.
        """
        proxy = self._world.proxy
        if proxy is not None and proxy.model is not None:
            routes = proxy.model.routes
            for endpoint in sorted(connected - routes.keep):
                self._report(f"the proxy disconnects the clients of {endpoint.url}")
            connected = connected.union(routes.accept) & routes.keep
        self._world.clock.call_after(POLL_SECONDS, self._watch_routes, connected)

    def _on_fact(self, fact: Fact) -> None:
        match fact:
            case CommandSent(command=RemoveMember(member=member)):
                self._report(f"the scheduler removes {member}")
            case CommandSent(command=MoveLeader(member=member)):
                self._report(f"the scheduler moves the leadership to {member}")
            case EtcdEnded(executor=task) if self._world.ledger.acknowledged:
                self._report(f"the etcd of task {task} is stopped")

    def _report(self, action: str) -> None:
        world = self._world
        after_fault = bool(world.faults_injected) or not self.sees_all_faults
        # An adoption is requested with a flag.
        by_flags = bool(world.settings.adopt) or world.settings != world.initial_settings
        # So is a restore, which lasts until the cluster has its size.
        is_restoring = world.settings.restore.source and "healthy" not in world.ledger.phases
        requested = by_flags or bool(is_restoring) or world.operator.has_sent_requests
        world.see(Disrupted(action=action, after_fault=after_fault, after_request=requested))
