"""Measures the speed of the simulated etcd on one core.

    python bench/simulated_etcd.py [-seconds 2.0]

It prints the virtual seconds per second of a healthy cluster of three, both idle and under a
controller's probes.  It also prints elections, writes, status calls and bootstraps per second.
"""

import argparse
import time
from collections.abc import Callable
from random import Random

from etcdmesos.simulation.engine.clock import Clock
from etcdmesos.simulation.engine.hosts import Hosts
from etcdmesos.simulation.engine.network import Network
from etcdmesos.simulation.simulated.etcd import EtcdClient, EtcdOptions, EtcdProcess, EtcdWorld

VERSION = "3.5.30"
SIZE = 3
type Workload = Callable[[], float]
"""A function that runs one iteration, and returns its virtual seconds or number of operations."""


def main() -> None:
    """Print one line per figure, each measured for some seconds."""
    parser = argparse.ArgumentParser(description="how quick the simulated etcd is")
    parser.add_argument("-seconds", type=float, default=2.0)
    seconds = parser.parse_args().seconds
    for name, unit, create_workload in (
        ("idle", "virtual s/s", idle_workload),
        ("probed every 5 s", "virtual s/s", probe_workload),
        ("elections", "1/s", election_workload),
        ("acknowledged writes", "1/s", write_workload),
        ("status calls", "1/s", status_workload),
        ("bootstraps of three", "1/s", bootstrap_workload),
    ):
        print(f"{name:24} {_rate(seconds, create_workload()):14,.0f} {unit}")


class World:
    """A running cluster and a client."""

    def __init__(self, seed: int = 1) -> None:
        random = Random(seed)  # noqa: S311
        self.clock = Clock()
        network = Network(self.clock, random)
        self.hosts = Hosts(self.clock, network, random)
        network.add_endpoint("client")
        self.etcd = EtcdWorld(self.clock, network, self.hosts, random)
        self.client = EtcdClient(network, "client")
        for number in range(SIZE):
            self.hosts.add(f"h{number}")
        self.processes = [self.start(number) for number in range(SIZE)]
        self.clock.run_while(lambda: not all(process.ready for process in self.processes), 60.0)

    def start(self, number: int) -> EtcdProcess:
        """Start or restart a member."""
        options = EtcdOptions(
            name=f"m{number}",
            data_directory="/data",
            peer_url=f"http://h{number}:2380",
            client_url=f"http://h{number}:2379",
            initial_cluster=",".join(f"m{n}=http://h{n}:2380" for n in range(SIZE)),
        )
        return self.etcd.start(self.hosts[f"h{number}"], options, VERSION)

    def wait(self, responses: list[object]) -> None:
        """Run the clock until `responses` has an entry, for at most 10 virtual seconds."""
        self.clock.run_while(lambda: not responses, self.clock.now + 10.0)


def _rate(seconds: float, run_once: Workload) -> float:
    """Repeat a workload for `seconds`, and return the amount of work per second."""
    began = time.perf_counter()
    done = 0.0
    while (elapsed := time.perf_counter() - began) < seconds:
        done += run_once()
    return done / elapsed


def idle_workload() -> Workload:
    """Return a workload that leaves a cluster idle for a virtual hour."""
    world = World()

    def run_once() -> float:
        world.clock.run_until(world.clock.now + 3600.0)
        return 3600.0

    return run_once


def probe_workload() -> Workload:
    """Return a workload that sends one round of status and progress probes, and waits 5 s."""
    world = World()

    def run_once() -> float:
        for number in range(SIZE):
            world.client.status(f"http://h{number}:2379", lambda _: None)
        world.client.prove_progress("http://h0:2379", lambda _: None)
        world.clock.run_until(world.clock.now + 5.0)
        return 5.0  # the simulated seconds

    return run_once


def election_workload() -> Workload:
    """Return a workload that kills the leader, waits for a new one, and restarts the member."""
    world = World()

    def leader() -> int | None:
        for number, process in enumerate(world.processes):
            if process.running and process.ready and process.raft.leadership is not None:
                return number
        return None

    def run_once() -> float:
        number = leader()
        assert number is not None
        world.processes[number].kill()
        world.clock.run_while(lambda: leader() is None, world.clock.now + 60.0)
        world.processes[number] = world.start(number)
        process = world.processes[number]
        world.clock.run_while(lambda: not process.ready, world.clock.now + 60.0)
        return 1.0  # the number of elections

    return run_once


def write_workload() -> Workload:
    """Return a workload that makes one write, through each member in turn."""
    world = World()
    count = 0

    def run_once() -> float:
        nonlocal count
        count += 1
        responses: list[object] = []
        world.client.put(f"http://h{count % SIZE}:2379", f"k{count}", responses.append)
        world.wait(responses)
        return 1.0  # the number of writes

    return run_once


def status_workload() -> Workload:
    """Return a workload that makes one status call."""
    world = World()

    def run_once() -> float:
        responses: list[object] = []
        world.client.status("http://h0:2379", responses.append)
        world.wait(responses)
        return 1.0  # the number of calls

    return run_once


def bootstrap_workload() -> Workload:
    """Return a workload that bootstraps a new cluster of three members."""
    seed = 0

    def run_once() -> float:
        nonlocal seed
        seed += 1
        World(seed)  # returns when all members are ready
        return 1.0  # the number of bootstraps

    return run_once


if __name__ == "__main__":
    main()
