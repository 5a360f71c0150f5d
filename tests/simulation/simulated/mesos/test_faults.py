"""No sequence of faults puts the simulated Mesos into an impossible state."""

from collections.abc import Callable
from random import Random

import pytest

from etcdmesos.simulation.invariants import ImpossibleWorld
from tests.simulation.simulated.mesos.minimal_world import MinimalWorld

STEPS = 25
PAUSES = (0.05, 1.0, 5.0, 20.0)


class FaultInjector:
    """Injects random faults into a simulated Mesos."""

    def __init__(self, world: MinimalWorld, seed: int) -> None:
        self.world = world
        self.random = Random(seed)
        mesos, network, agent = world.mesos, world.network, self._agent
        self.faults: tuple[Callable[[], object], ...] = (
            lambda: mesos.fail_over(down=5.0, agents_after=self.random.choice([0.0, 30.0])),
            lambda: mesos.restart_agent(agent(), down=self.random.choice([0.0, 1.0, 10.0])),
            lambda: mesos.kill_agent(agent()),
            lambda: mesos.start_agent(agent()),
            lambda: mesos.pause_agent(agent()),
            lambda: mesos.resume_agent(agent()),
            lambda: mesos.power_off(agent()),
            lambda: mesos.power_on(agent(), new_id=self.random.random() < 0.3),
            lambda: mesos.unregister_agent(agent()),
            self._mark_gone,
            mesos.rescind_offers,
            mesos.pause_master,
            mesos.resume_master,
            lambda: mesos.fail_next_launch(agent()),
            lambda: world.executors.delete_finished_sandboxes(mesos.disks[agent()].host),
            self._kill_executor,
            lambda: mesos.repeat_update(agent(), self._task()),
            self._kill_etcd,
            lambda: network.cut(*self.random.sample(network.endpoints, 2)),
            lambda: network.cut(*self.random.sample(network.endpoints, 2), one_way=True),
            lambda: network.isolate(self.random.choice(network.endpoints)),
            network.heal_all,
            self._make_network_lossy,
            lambda: world.scheduler.pause(),
            lambda: world.scheduler.resume(),
            self._new_scheduler,
        )

    def _kill_executor(self) -> None:
        if executor := self.world.executors.find_by_task(self._task()):
            executor.kill()

    def _kill_etcd(self) -> None:
        executor = self.world.executors.find_by_task(self._task())
        if executor and executor.etcd:
            executor.etcd.kill()

    def _agent(self) -> str:
        return self.random.choice(self.world.mesos.agents)

    def _task(self) -> str:
        members = self.world.scheduler.model.record.members
        tasks = [task.id for member in members for task in member.tasks]
        return self.random.choice(tasks) if tasks else ""

    def _mark_gone(self) -> None:
        agent = self._agent()
        if not self.world.hosts[agent].up:
            self.world.mesos.mark_agent_gone(agent)

    def _make_network_lossy(self) -> None:
        draw = self.random.random
        self.world.network.fate = lambda _message, _source, _target: (
            None if draw() < 0.01 else 3.0 * draw() if draw() < 0.02 else 0.0
        )

    def _new_scheduler(self) -> None:
        self.world.scheduler.kill()
        self.world.start_scheduler()

    def inject_one(self) -> None:
        """Inject one random fault, and advance the time."""
        self.random.choice(self.faults)()
        self.world.run(self.random.choice(PAUSES))

    def heal(self) -> None:
        """Undo every fault that can be undone."""
        world = self.world
        world.network.fate = None
        world.network.heal_all()
        world.mesos.resume_master()
        world.mesos.start_master()
        world.scheduler.resume()
        for agent in world.mesos.agents:
            world.mesos.power_on(agent)
            world.mesos.resume_agent(agent)
            world.mesos.start_agent(agent)


@pytest.mark.parametrize("seed", [*range(12), 148, 249])
def test_simulated_mesos_stays_consistent_under_random_faults(seed: int) -> None:
    """Each `check` raises if the simulation is in a state that the real system cannot reach.

    After the faults, all agents and the scheduler must reconnect.
    """
    world = MinimalWorld(seed)
    world.run_until_phase("healthy", within=60.0)
    injector = FaultInjector(world, seed)
    for _ in range(STEPS):
        injector.inject_one()
        world.mesos.check()
        world.etcd.check()
    injector.heal()
    assert world.clock.run_while(lambda: not fully_connected(world), world.clock.now + 200.0)


def fully_connected(world: MinimalWorld) -> bool:
    """Return whether all agents are registered and the scheduler is subscribed."""
    mesos = world.mesos
    registered = [agent for agent in mesos.master.records.agents.values() if agent.connected]
    return len(registered) == len(mesos.agents) and world.scheduler.model.mesos.subscribed


def test_the_simulation_refuses_to_mark_an_agent_gone_while_its_host_is_on() -> None:
    """MARK_AGENT_GONE promises that the agent's tasks have stopped.

    The host 10.0.0.1 still runs.
    """
    world = MinimalWorld(1)
    world.run(5.0)
    with pytest.raises(ImpossibleWorld, match="has power"):
        world.mesos.mark_agent_gone("10.0.0.1")
