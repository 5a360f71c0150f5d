"""A simulation with a custom fault and oracle, as an earlier release documents them, still runs."""

import subprocess
import sys

PROGRAM = """
from attrs import evolve, frozen

from etcdmesos.simulation import schedule, swarm
from etcdmesos.simulation.facts import Settled
from etcdmesos.simulation.faults import Fault, registered
from etcdmesos.simulation.faults.base import chosen
from etcdmesos.simulation.oracles.registry import Judge, oracle
from etcdmesos.simulation.promises import Promise

settled = []


@oracle(Promise.STRAYS, Settled)
def it_was_at_rest(_books, fact):
    settled.append(fact)
    yield from ()


@frozen(kw_only=True)
class AnyEtcdPaused(Fault):
    def available(self, world):
        return bool(world.etcd.processes)

    def inject(self, world):
        process = chosen(world.etcd.processes, self.pick)
        process.pause()
        world.undo_after(self.seconds, process.resume)


options = swarm.draw(5, registered(), 3)
outcome = schedule.run(evolve(options, faults={"AnyEtcdPaused": 1.0}))
assert outcome.violation == ""
assert outcome.faults["AnyEtcdPaused"] > 0
assert settled
"""


def test_a_simulation_program_written_for_an_earlier_release_still_runs() -> None:
    """This needs a new process, because faults and oracles are registered globally."""
    subprocess.run([sys.executable, "-W", "ignore", "-c", PROGRAM], timeout=300, check=True)
