"""Another framework, whose cluster has the same name as ours and always serves."""

from typing import Any

from etcdmesos.simulation.engine.hosts import Hosts
from etcdmesos.simulation.simulated.etcd import EtcdOptions, EtcdWorld
from etcdmesos.simulation.simulated.etcd.members import hex_id
lazy from etcdmesos.simulation.world import World

NAME = "staging"
MEMBER = EtcdOptions(
    name="etcd-1",
    data_directory="data",
    peer_url=f"http://{NAME}:2380",
    client_url=f"http://{NAME}:2379",
    initial_cluster=f"etcd-1=http://{NAME}:2380",
    token=NAME,
)


class Staging:
    """The other framework.  It shares only the network, so no oracle counts its data as ours."""

    def __init__(self, world: World) -> None:
        """Start the one-member cluster of an unrelated framework, with its own random draws."""
        self.admin_urls: set[str] = set()
        """The addresses at which its scheduler responds."""
        self._cluster_name = world.settings.cluster_name
        random = world.apart(NAME)
        hosts = Hosts(world.clock, world.network, random)
        etcd = EtcdWorld(world.clock, world.network, hosts, random)
        self.member = etcd.start(hosts.add(NAME), MEMBER, world.options.etcd_version)

    def stats(self) -> dict[str, Any]:
        """Return the /stats of an unrelated framework whose cluster has the same name as ours."""
        member = {
            "id": hex_id(self.member.member_id),
            "name": MEMBER.name,
            "role": "voter",
            "serving": True,
            "peerURL": MEMBER.peer_url,
            "clientURL": MEMBER.client_url,
        }
        return {
            "role": "leader",
            "phase": "healthy",
            "why": "",
            "cluster_name": self._cluster_name,
            "cluster_id": hex_id(self.member.cluster_id),
            "generation": 1,
            "framework_id": f"{NAME}-0000",
            "framework_name": NAME,
            "knows_cluster": True,
            "healthy": 1,
            "members": [member],
        }
