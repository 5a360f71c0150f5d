"""The runbook "The record is lost", and the loss itself."""

from tests.hosts import infrastructure
from tests.hosts.bed import Bed
from tests.hosts.installation import FOLDER
from tests.hosts.procedure import follow


def lose_record(bed: Bed) -> None:
    login = bed["node1"].path(f"{FOLDER}/zk-authentication").read_text().strip()
    commands = f"addauth digest {login}\ndeleteall /etcd-mesos-shop\n"
    infrastructure.wait_for_zookeeper(bed).run("zkCli.sh", stdin=commands)


def rebuild_record(bed: Bed) -> None:
    infrastructure.wait_for_zookeeper(bed)
    follow(bed, "guide/runbooks.md#the-record-is-lost")
