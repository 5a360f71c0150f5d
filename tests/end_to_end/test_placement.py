"""Real members and their replacements are placed according to zones and constraints."""

from pathlib import Path

from tests.end_to_end.clusters import RealCluster, local_cluster
from tests.end_to_end.schedulers import FAST_PROBES, VERSION
from tests.end_to_end.stand import THREE_ZONES, etcd_mesos_local
from tests.support.real_etcd import binary


def zones(cluster: RealCluster) -> list[int]:
    """Return the sorted zone indexes of the members.  Agents rotate through three zones."""
    hosts = [member["hostname"] for member in cluster.members().values()]
    return sorted((int(host.rpartition(".")[2]) - 11) % 3 for host in hosts)


def test_members_stay_spread_over_zones_after_a_replacement(tmp_path: Path) -> None:
    """Five agents are in three zones.  `zones` returns the zone index of each member."""
    with local_cluster(tmp_path, "-agents=5", *THREE_ZONES, FAST_PROBES) as cluster:
        assert zones(cluster) == [0, 1, 2]
        cluster.destroy("etcd-3")
        cluster.wait_until_healthy(without=["etcd-3"])
        assert zones(cluster) == [0, 1, 2]


def test_status_counts_the_agents_that_a_constraint_excludes(tmp_path: Path) -> None:
    """Three members cannot have unique zones if there are only two zones."""
    with etcd_mesos_local(
        tmp_path,
        "-agents=4",
        "-agent-domain=eu/eu-1",
        "-agent-domain=eu/eu-2",
        "-constraints=@zone:UNIQUE",
        f"-etcd-bin={binary(VERSION)}",
    ) as daemon:
        daemon.wait_for_part("there is room for 2 of 3 members (2 agents excluded by @zone:UNIQUE)")
