"""Sequences of operations on an agent that repeats its registration, because it hears no answer.

    python -m tests.local_mesos.contract.aborts SEQUENCE FOLDER

runs one on Apache Mesos.  That adds a firewall rule, so it needs a network namespace of its own.
"""

import contextlib
import re
import subprocess
import sys
from abc import ABC, abstractmethod
from collections.abc import Callable
from pathlib import Path

from etcdmesos.local_mesos.apache import ApacheMesos
from etcdmesos.local_mesos.embedded import EmbeddedMesos
from tests.local_mesos.contract.reserving import ROLE, Reserver, cpus, read_agent, reserved
from tests.local_mesos.embedded.scheduler import Json
from tests.support.real_mesos import mesos
from tests.support.waiting import until


class Site(ABC):
    """A master with one agent, and the link between them."""

    master: str
    agent: str

    @abstractmethod
    def deafen(self) -> None:
        """Hold back everything that the master sends to the agent."""

    @abstractmethod
    def hear(self) -> None:
        """Deliver what was held back, in order."""

    @abstractmethod
    def announce_master(self) -> None:
        """Make the agent register again, as an election does."""

    @abstractmethod
    def aborted(self) -> list[str]:
        """Return which of "master" and "agent" have aborted."""


class RealSite(Site):
    def __init__(self, real: ApacheMesos) -> None:
        self._real = real
        self.master, self.agent = real.master.address, real.agents[0].address

    def deafen(self) -> None:
        port = self.agent.rpartition(":")[2]
        chain = f"type filter hook input priority 0; tcp dport {port} drop;"
        subprocess.run(["nft", f"table inet deaf {{ chain input {{ {chain} }}; }}"], check=True)

    def hear(self) -> None:
        subprocess.run(["nft", "delete table inet deaf"], check=True)

    def announce_master(self) -> None:
        self._real.announce_leader()

    def aborted(self) -> list[str]:
        daemons = {"master": self._real.master, "agent": self._real.agents[0]}
        return [name for name, each in daemons.items() if re.search(r"(?m)^F\d{4} ", each.log())]


class EmbeddedSite(Site):
    """It stops the agent's end of the connection, which the control API cannot do."""

    def __init__(self, embedded: EmbeddedMesos, call: Callable[..., object]) -> None:
        """`call` runs a function on the thread of the embedded Mesos."""
        self._embedded, self._call = embedded, call
        self.master, self.agent = embedded.master, embedded.agents["agent1"]
        self._daemon = embedded.machines["agent1"].agent
        self._end = self._daemon.master
        self._deliver = self._end.on_message
        self._held: list[object] = []

    def deafen(self) -> None:
        self._end.on_message = self._held.append

    def hear(self) -> None:
        def deliver() -> None:
            self._end.on_message = self._deliver
            for message in self._held:
                self._deliver(message)

        self._call(deliver)

    def announce_master(self) -> None:
        self._call(self._daemon.reregister)

    def aborted(self) -> list[str]:
        daemons = {"master": self._embedded.leader, "agent": self._daemon}
        return [name for name, daemon in daemons.items() if not daemon.running]


def ports_and_cpus(offer: Json, member: str = "a") -> list[Json]:
    """Return one CPU and the offer's first port, reserved for `member`."""
    ports = next(each for each in offer["resources"] if each["name"] == "ports")
    first = ports["ranges"]["range"][0]["begin"]
    port = {
        "name": "ports",
        "type": "RANGES",
        "ranges": {"range": [{"begin": first, "end": first}]},
    }
    return [reserved(port, member), *cpus(member)]


def is_reserved(books: Json) -> bool:
    return ROLE in books["reserved_resources"]


def await_registration(scheduler: Reserver, cause: Callable[[], None] = lambda: None) -> None:
    before = scheduler.agent().get("reregistered_time")
    cause()
    until(lambda: scheduler.agent().get("reregistered_time") != before, "it registers again")


def release_while_deaf(
    site: Site, scheduler: Reserver, offer: Json, resources: list[Json]
) -> tuple[Json, Json]:
    """Reserve, and unreserve while the agent is deaf, until its registration undoes the latter.

    Returns the offer of the free resources, and the later offer of the same ones as reserved.
    """
    scheduler.operate(offer, "RESERVE", resources, "reserve")
    scheduler.acknowledge_result(scheduler.next_result())
    offer = scheduler.wait_for_unused_offer()
    site.deafen()
    free = operate_then_register(site, scheduler, offer, "UNRESERVE", resources)
    return free, scheduler.wait_for_unused_offer()


def operate_then_register(
    site: Site, scheduler: Reserver, offer: Json, kind: str, resources: list[Json]
) -> Json:
    """Return the offer that has an operation's result, once the deaf agent has undone that."""
    scheduler.operate(offer, kind, resources, "late")
    result = scheduler.wait_for_unused_offer()
    await_registration(scheduler, site.announce_master)
    assert "RESCIND" not in scheduler.types()
    return result


def assert_aborts(site: Site, daemon: str) -> None:
    assert until(site.aborted, f"the {daemon} aborts") == [daemon]


def ports_unreserved_twice_abort_the_master(site: Site, scheduler: Reserver) -> None:
    offer = scheduler.wait_for_unused_offer()
    free, phantom = release_while_deaf(site, scheduler, offer, ports_and_cpus(offer))
    scheduler.operate(phantom, "UNRESERVE", ports_and_cpus(offer))
    assert not site.aborted()
    # The master may offer the ports once more, and then aborts only when that offer is declined.
    with contextlib.suppress(OSError, AssertionError):
        scheduler.decline(free)
        while not site.aborted():
            scheduler.decline(scheduler.wait_for_unused_offer())
    assert_aborts(site, "master")


def an_outdated_offer_aborts_the_master(site: Site, scheduler: Reserver) -> None:
    offer = scheduler.wait_for_unused_offer()
    free, _ = release_while_deaf(site, scheduler, offer, ports_and_cpus(offer))
    with contextlib.suppress(OSError):
        scheduler.operate(free, "RESERVE", ports_and_cpus(offer, "b"))
    assert_aborts(site, "master")


def cpus_unreserved_twice_abort_the_agent(site: Site, scheduler: Reserver) -> None:
    free, phantom = release_while_deaf(site, scheduler, scheduler.wait_for_unused_offer(), cpus())
    scheduler.operate(phantom, "UNRESERVE", cpus())
    scheduler.decline(free)
    site.hear()
    assert_aborts(site, "agent")


def a_late_unreserve_leaves_the_books_wrong(site: Site, scheduler: Reserver) -> None:
    offer = scheduler.wait_for_unused_offer()
    for unused in release_while_deaf(site, scheduler, offer, ports_and_cpus(offer)):
        scheduler.decline(unused)
    site.hear()
    await_late_result(scheduler)
    assert is_reserved(scheduler.agent())
    listed = read_agent(site.master)
    assert (len(listed.reserved), listed.own_reserved) == (2, ())
    await_registration(scheduler, site.announce_master)
    assert not is_reserved(scheduler.agent())
    assert not site.aborted()


def a_forgotten_reserve_aborts_the_agent_later(site: Site, scheduler: Reserver) -> None:
    offer = scheduler.wait_for_unused_offer()
    site.deafen()
    outdated = operate_then_register(site, scheduler, offer, "RESERVE", ports_and_cpus(offer))
    missing_part = scheduler.wait_for_unused_offer()
    site.hear()
    await_late_result(scheduler)
    assert not is_reserved(scheduler.agent())
    scheduler.decline(outdated)
    scheduler.operate(missing_part, "RESERVE", ports_and_cpus(offer, "b"))
    assert_aborts(site, "agent")


def await_late_result(scheduler: Reserver) -> None:
    while (result := scheduler.next_result())["operation_id"]["value"] != "late":
        pass
    assert result["state"] == "OPERATION_FINISHED"


SEQUENCES = {
    sequence.__name__: sequence
    for sequence in (
        ports_unreserved_twice_abort_the_master,
        an_outdated_offer_aborts_the_master,
        cpus_unreserved_twice_abort_the_agent,
        a_late_unreserve_leaves_the_books_wrong,
        a_forgotten_reserve_aborts_the_agent_later,
    )
}


def main(name: str, folder: str) -> None:
    links = subprocess.run(["ip", "-o", "link", "show", "up"], capture_output=True, check=True)
    if links.stdout:
        sys.exit("this needs a new network namespace")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    with (
        mesos(Path(folder), agents=1, may_abort=True) as real,
        Reserver(real.master.address) as scheduler,
    ):
        SEQUENCES[name](RealSite(real), scheduler)


if __name__ == "__main__":
    main(*sys.argv[1:])
