"""The executor's reseed commands have the same effect in the simulation as with a real etcd."""

import pytest

from etcdmesos.executor.events import MessageReceived
from etcdmesos.protocol.orders import (
    ExecutorState,
    Hold,
    MeasureCopy,
    Order,
    Release,
    Report,
    Seed,
    TakeSnapshot,
    Tool,
    encode,
)
from etcdmesos.simulation.simulated.etcd.data_directory import DataDirectory
from etcdmesos.simulation.simulated.etcd.process import EtcdProcess
from etcdmesos.simulation.simulated.executor.host import ExecutorHost
from tests.simulation.simulated.mesos.minimal_world import MinimalWorld, healthy_world

TOOL = Tool(name="etcdutl", url="http://s/etcdutl", sha256="0")


class Survivor:
    """The only surviving member of a cluster of three."""

    def __init__(self, seed: int) -> None:
        self.world: MinimalWorld = healthy_world(seed)
        first, *others = self.world.scheduler.model.record.members
        self.name, self.task = first.name, first.tasks[0].id
        for other in others:
            self.world.executors.find_by_task(other.tasks[0].id).kill()
        self.world.run(10.0)

    @property
    def host(self) -> ExecutorHost:
        executor = self.world.executors.find_by_task(self.task)
        assert executor is not None
        return executor

    @property
    def etcd(self) -> EtcdProcess | None:
        return self.host.etcd

    def send(self, order: Order, state: ExecutorState, seconds: float = 30.0) -> Report:
        """Send `order` to the executor, and return its report once it is in `state`."""
        self.host.core.post(MessageReceived(data=encode(order)))

        def last_report() -> Report | None:
            return self.host.core.model.reseed.last_report

        clock = self.world.clock
        clock.run_while(
            lambda: (report := last_report()) is None or report.standing is not state,
            clock.now + seconds,
        )
        self.world.run(5.0)
        report = last_report()
        assert report is not None
        assert (report.standing, report.failed) == (state, "")
        return report

    def data_directory(self, path: str) -> DataDirectory:
        container = self.host.container
        directory = container.host.disk.read(f"{container.sandbox}/{path}")
        assert isinstance(directory, DataDirectory)
        return directory


def etcd_runs(survivor: Survivor) -> bool:
    return survivor.etcd is not None


def hold_order(survivor: Survivor, generation: int = 2) -> Hold:
    return Hold(task_id=survivor.task, epoch=9, generation=generation, in_force=1)


@pytest.mark.parametrize("live", [True, False])
@pytest.mark.parametrize("seed", range(3))
def test_undoing_a_reseed_gives_the_surviving_member_its_original_data_back(
    seed: int, live: bool
) -> None:
    """The test sends a reseed's commands to the executor of the last of three members.

    The snapshot comes from the running etcd if `live` is true, and otherwise from a copy of its
    data.
    """
    # In all commands, epoch 9 outranks the world's own scheduler.  Generation 1 is the original
    # cluster, and generation 2 is the reseed.
    survivor = Survivor(seed)
    if live:
        order = TakeSnapshot(task_id=survivor.task, epoch=9, generation=2)
        assert survivor.send(order, ExecutorState.UNHELD).snapshot is not None
    report = survivor.send(hold_order(survivor), ExecutorState.HELD)  # stops etcd
    assert not etcd_runs(survivor)
    before = survivor.data_directory(f"data/{survivor.name}")
    assert report.commit_index == before.hard_state.commit
    if not live:
        report = survivor.send(
            MeasureCopy(task_id=survivor.task, epoch=9, generation=2), ExecutorState.HELD
        )
    assert report.snapshot is not None
    seed_order = Seed(
        task_id=survivor.task,
        epoch=9,
        generation=2,
        token="reseeded",
        tool=TOOL,
        snapshot_sha256=report.snapshot.sha256,
    )
    # The executor sets the data aside, and starts a new cluster from the snapshot.
    survivor.send(seed_order, ExecutorState.SEEDED)
    assert survivor.data_directory(f"aside/{survivor.name}-2") is before
    etcd = survivor.etcd
    assert etcd is not None
    assert etcd.raft.leader == etcd.raft.id
    assert f"{etcd.cluster_id:016x}" != report.cluster_id
    # A later attempt says that generation 1 is still in force, which undoes the reseed.
    survivor.send(hold_order(survivor, 3), ExecutorState.HELD)
    assert survivor.data_directory(f"data/{survivor.name}") is before
    survivor.send(
        Release(task_id=survivor.task, epoch=9, generation=3, in_force=1), ExecutorState.UNHELD
    )
    assert etcd_runs(survivor)
