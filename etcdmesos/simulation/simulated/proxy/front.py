"""The tcp front in the simulation, with the connection of one application.

Like `adapters/proxy/tcp_front.py`, it connects to whichever process listens at a route's address,
and keeps the connection until that process exits or the routes drop it.
"""

from collections.abc import Callable
from random import Random

from etcdmesos.proxy.model import Demand, DemandChanged, RoutesSet, SetRoutes
from etcdmesos.proxy.routing import Endpoint, Routes
from etcdmesos.simulation.simulated.etcd import EtcdProcess
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, Event


class SimulatedFront:
    """A CommandPort for SetRoutes."""

    carries_out: tuple[type, ...] = (SetRoutes,)

    def __init__(
        self, post: Post[Event], connect: Callable[[str], EtcdProcess | None], random: Random
    ) -> None:
        """Simulate the proxy's TCP listener, with the connection of one application.

        `connect` returns the process that accepts a connection to a URL, if any.
        """
        self._post = post
        self._connect = connect
        self._random = random
        self._routes = Routes()
        self._endpoint: Endpoint | None = None
        self._member: EtcdProcess | None = None
        self._demand: Demand | None = None

    def submit(self, command: Command, /) -> None:
        """Apply new routes, and drop the connection if its member is removed or being drained."""
        assert isinstance(command, SetRoutes)
        self._routes = command.routes
        if self._endpoint not in command.routes.keep - command.routes.drain:
            self._member = None
        self._post(RoutesSet(routes=command.routes))

    def close(self) -> None:
        """Close the port and the connection."""
        self._routes = Routes()
        self._member = None

    def connected_member(self) -> EtcdProcess | None:
        """Return the process that gets the application's next request.  Reconnect if necessary."""
        if self._member is None or not self._member.running:
            self._reconnect()
        used = {self._endpoint} if self._member is not None and self._endpoint else set()
        demand = Demand(used=frozenset(used), needs_member=not used)
        if demand != self._demand:
            self._demand = demand
            self._post(DemandChanged(demand=demand))
        return self._member

    def _reconnect(self) -> None:
        """Try the endpoints that take new connections, in random order."""
        self._member = None
        for endpoint in self._random.sample(self._routes.accept, len(self._routes.accept)):
            self._endpoint = endpoint
            self._member = self._connect(endpoint.url)
            if self._member is not None:
                return
