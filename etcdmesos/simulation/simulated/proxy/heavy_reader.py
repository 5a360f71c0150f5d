"""A client of the proxy whose load follows it from member to member.  It is not a fault."""

from etcdmesos.simulation.simulated.etcd import EtcdProcess
from etcdmesos.simulation.simulated.proxy.host import ProxyHost
lazy from etcdmesos.simulation.world import World

READ_INTERVAL = 0.5
DELAY_SECONDS = (1.0, 3.0)
"""The range of the time for which the reads delay every other request to their member."""


class HeavyReader:
    """Sends expensive reads over the application's connection, and never stops."""

    def __init__(self, world: World, proxy: ProxyHost) -> None:
        self._world = world
        self._proxy = proxy
        self._random = world.apart("heavy reader")
        self._member: EtcdProcess | None = None
        world.clock.call_after(READ_INTERVAL, self._read)

    def _read(self) -> None:
        """Put the load on the member that has the connection now."""
        self._world.clock.call_after(READ_INTERVAL, self._read)
        previous, self._member = self._member, self._proxy.connected_member()
        if previous is not None:
            previous.server.load_delay = 0.0
            if not (previous.paused or previous.host.starved):
                previous.writer.count_cpu_time(READ_INTERVAL)
        if self._member is not None:
            self._member.server.load_delay = self._random.uniform(*DELAY_SECONDS)
            if self._member is not previous:
                self._world.say("heavy reader", f"reads from {self._member.options.name}")
