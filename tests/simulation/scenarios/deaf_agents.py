"""Scenarios in which an operation reaches its agent late, after the master has undone it."""

from etcdmesos.simulation.faults.machines import AgentDeafAtOperation
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.schedule import wait_for_startup
from etcdmesos.simulation.world import World

DEAF_SECONDS = 60


def a_release_arrives_late(cores=None, *, ping_timeout=15.0, lost=False):
    """A member is replaced, and its agent stops hearing the master as its volume is destroyed."""
    options = Options(seed=1, agents=4, volume_size=1024.0, ping_timeout=ping_timeout)
    world = World(options, cores, write=print)
    world.start()
    wait_for_startup(world)
    world.operator.replace(0)
    # Let the new member get its volume first.
    world.clock.run_while(lambda: len(world.executors.running) < 4, world.clock.now + 60.0)
    assert len(world.executors.running) == 4
    assert world.inject(AgentDeafAtOperation(pick=4 * (DEAF_SECONDS - 1) + lost))
    world.run(300.0)
    return world


def a_release_arrives_after_the_agent_was_unreachable(cores=None):
    """The master forgets the pending operations when it marks their agent as unreachable."""
    return a_release_arrives_late(cores, ping_timeout=1.0)
