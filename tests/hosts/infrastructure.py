"""Asks and steers the servers that etcd-mesos depends on: ZooKeeper, Mesos and the S3 store."""

import base64
import hmac
import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from email.utils import formatdate

from tests.hosts.bed import Bed
from tests.hosts.layout import MASTER_URL, STORE_PORT, Role
from tests.hosts.machine import Machine
from tests.hosts.manual import substitute
from tests.hosts.shell import report, wait_for
from tests.support import real_swift

CURL = "curl --silent --show-error --fail --max-time 5"
STORE_URL = f"http://store:{STORE_PORT}"
S3_CREDENTIALS = f"{real_swift.KEY}:{real_swift.SECRET}"


def zookeeper_mode(server: Machine) -> str:
    """Return "leader" or "follower", or "" if the server does not serve."""
    answer = server.run("exec 3<>/dev/tcp/127.0.0.1/2181; echo srvr >&3; timeout 5 cat <&3")
    return "".join(re.findall(r"Mode: (\w+)", answer))


def wait_for_zookeeper(bed: Bed) -> Machine:
    """Wait until all running ZooKeeper servers serve, and return their leader."""

    def leader() -> Machine | None:
        modes = {server: zookeeper_mode(server) for server in bed.running(Role.ZOOKEEPER)}
        leaders = [server for server, mode in modes.items() if mode == "leader"]
        return leaders[0] if leaders and all(modes.values()) else None

    return wait_for(leader, "ZooKeeper serves")


def wait_for_mesos(bed: Bed) -> Machine:
    """Wait until all running agents are registered with a leading master, and return that."""

    def leader() -> Machine | None:
        for master in bed.running(Role.MASTER):
            metrics = json.loads(master.run(f"{CURL} {master.host.address}:5050/metrics/snapshot"))
            has_agents = metrics.get("master/slaves_active", 0) >= len(bed.running(Role.AGENT))
            if metrics.get("master/elected") and has_agents:
                return master
        return None

    return wait_for(leader, "a master leads, and has all agents")


def elect_master(bed: Bed, zone: str) -> None:
    """Make the master in `zone` the leader.  A restart puts each of the others last in line."""
    if wait_for_mesos(bed).zone == zone:
        return
    report(f"electing the master in zone {zone}")
    for master in bed.running(Role.MASTER):
        if master.zone != zone:
            master.run("systemctl restart mesos-master")
    assert wait_for_mesos(bed).zone == zone


@contextmanager
def without_majority(zookeeper: Machine, master: Machine) -> Iterator[None]:
    """Force a ZooKeeper server and a master to serve alone, while their peers are off.

    Afterwards both discard their state, so they get the peers' state when those return.
    """
    report(f"{zookeeper} and {master} run alone")
    config = zookeeper.path("/etc/zoo.cfg")
    unit = master.path("/etc/systemd/system/mesos-master.service")
    config_text, unit_text = config.read_text(), unit.read_text()
    config.write_text(re.sub(r"(?m)^server\..*", "", config_text))  # the standalone mode
    unit.write_text(substitute(unit_text, f"{MASTER_URL} 2", f"{MASTER_URL} 1"))  # the quorum
    zookeeper.run("systemctl restart zookeeper")
    master.run("systemctl daemon-reload; systemctl restart mesos-master")
    yield
    report(f"{zookeeper} and {master} wait for their peers")
    master.run("systemctl stop mesos-master; rm -r /var/lib/mesos/*")
    zookeeper.run("systemctl stop zookeeper; rm -r /var/lib/zookeeper/version-2")
    config.write_text(config_text)
    unit.write_text(unit_text)
    zookeeper.run("systemctl start zookeeper")
    master.run("systemctl daemon-reload; systemctl start mesos-master")


def create_bucket(bed: Bed, name: str) -> None:
    """Create a bucket as soon as the store serves."""
    date = formatdate(usegmt=True)
    digest = hmac.digest(real_swift.SECRET.encode(), f"PUT\n\n\n{date}\n/{name}".encode(), "sha1")
    authorization = f"AWS {real_swift.KEY}:{base64.b64encode(digest).decode()}"
    request = f"{CURL} -i -X PUT -H 'Date: {date}' -H 'Authorization: {authorization}'"
    wait_for(lambda: bed["store"].run(f"{request} {STORE_URL}/{name}"), "the store has a bucket")
