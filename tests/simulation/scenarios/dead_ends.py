"""Helpers for tests in which the cluster must recover before the faults heal."""

from attrs import evolve

from etcdmesos.cluster.status.why import why
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.schedule import healthy, settle, wait_for_startup
from etcdmesos.simulation.world import World

DEFAULTS = Options(
    seed=1, agents=3, elected=False, keeps_sandboxes=True, ping_timeout=2.0, reseed_timeout=20.0
)

VOLUMES = {"volume_size": 1024.0}


def cluster_with_writes(**options):
    """Return a healthy world, and writes that are old enough to be in its change log, if any."""
    world = World(evolve(DEFAULTS, **options), write=print)
    world.start()
    wait_for_startup(world)
    world.run(15.0)
    writes = set(world.ledger.acknowledged)
    assert writes
    world.run(6.0)
    return world, writes


def status_text(world):
    model = world.scheduler.model
    return f"{model.phase}: {why(model, world.scheduler.now)}" if model else "no scheduler runs"


def wait_until(world, condition, seconds=150.0):
    deadline = world.clock.now + seconds
    while not condition():
        assert world.clock.now < deadline, status_text(world)
        world.run(1.0)


def served_keys(world):
    return world.observer.copies.serving_cluster()[1]


def assert_recovers(world, writes=None):
    """Assert that clients write again, and read `writes` (by default all), before faults heal."""
    writes = writes or set(world.ledger.acknowledged)
    world.run(1.0)
    before = world.workload.acknowledged
    wait_until(world, lambda: world.workload.acknowledged > before and served_keys(world))
    assert writes <= served_keys(world)
    assert_ends_healthy(world, writes)


def assert_ends_healthy(world, writes):
    settle(world, 300.0)
    assert healthy(world), status_text(world)
    assert writes <= served_keys(world)
