"""Measures the simulation's speed on one core, in schedules per second and multiples of real time.

    python bench/simulation.py [-seeds 200] [-cluster-size 3] [-profile]

A schedule counts only if it was healthy once, injected at least 5 faults and took at least 100
steps.  CPU time is what is measured, so that other work on the machine matters less.
"""

import argparse
import cProfile
import pstats
import time
from contextlib import nullcontext

from etcdmesos.simulation import schedule
from etcdmesos.simulation.faults import registered
from etcdmesos.simulation.options import Options, real_cores
from etcdmesos.simulation.schedule import Report
from etcdmesos.simulation.swarm import draw
from etcdmesos.simulation.world import World

QUIET_SECONDS = 3600.0
"""The virtual duration of a run without faults, which shows the best case."""
PROFILE_LINES = 30


def main() -> None:
    """Print the simulation's speed with random faults, and without faults."""
    parser = argparse.ArgumentParser(description="speed of the simulation on one core")
    parser.add_argument("-seeds", type=int, default=200)
    parser.add_argument("-cluster-size", type=int, default=3)
    parser.add_argument("-profile", action="store_true")
    arguments = parser.parse_args()
    real_cores()  # reads the charts
    profile = cProfile.Profile() if arguments.profile else None
    with profile or nullcontext():
        report, seconds = _time_schedules(arguments.seeds, arguments.cluster_size)
    if profile is not None:
        pstats.Stats(profile).sort_stats("tottime").print_stats(PROFILE_LINES)
    print(f"cluster-size {arguments.cluster_size}, {arguments.seeds} schedules, one core")
    print(f"  {report.full_schedules / seconds:8.1f} full schedules/s (of {report.full_schedules})")
    print(f"  {report.simulated_seconds / seconds:8.0f} times real time")
    print(f"  {report.steps / seconds:8.0f} steps/s, {report.steps / report.schedules:.0f} each")
    print(f"  {len(report.violations):8d} violations")
    quiet_cpu = _time_quiet_cluster(arguments.cluster_size)
    speedup = QUIET_SECONDS / quiet_cpu
    print(f"one healthy cluster for {QUIET_SECONDS:g} s: {speedup:.0f} times real time")


def _time_schedules(seeds: int, cluster_size: int) -> tuple[Report, float]:
    """Run a simulation with random faults for each seed.  Return the report and CPU seconds."""
    report = Report()
    began = time.process_time()
    for seed in range(seeds):
        report.add(schedule.run(draw(seed, registered(), cluster_size)))
    return report, time.process_time() - began


def _time_quiet_cluster(cluster_size: int) -> float:
    """Return the CPU seconds needed to simulate a cluster without faults for QUIET_SECONDS."""
    world = World(Options(cluster_size=cluster_size, agents=cluster_size + 1))
    world.start()
    began = time.process_time()
    world.run(QUIET_SECONDS)
    return time.process_time() - began


if __name__ == "__main__":
    main()
