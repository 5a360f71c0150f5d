"""Drives the proxy's controller one event at a time."""

from attrs import evolve

from etcdmesos.proxy import model as w
from etcdmesos.proxy.controller import Controller
from etcdmesos.proxy.model import Front, FrontKind, Model, Settings
from etcdmesos.statemachine.step import Command, Event
from tests.locator.make import ID, cluster

SYNCING_FRONT = Front(
    kind=FrontKind.GRPC_PROXY, syncs_members=True, listen="127.0.0.1:1", advertise="127.0.0.1:1"
)
STATIC_FRONT = evolve(SYNCING_FRONT, syncs_members=False)
CONTROLLER = Controller()


class ProxyDriver:
    """Drives the proxy's controller with events, in virtual time."""

    def __init__(self, front: Front) -> None:
        self.model = Model(settings=Settings(front=front))
        self.now = 0.0
        self.wake_at: float | None = 0.0

    def send_event(self, event: Event, after: float = 0.0) -> tuple[Command, ...]:
        self.now += after
        step = CONTROLLER.step(self.model, event, self.now)
        self.model, self.wake_at = step.model, step.wake_at
        return step.commands

    def find_cluster(
        self, *numbers: int, cluster_id: str = ID, after: float = 0.0
    ) -> tuple[Command, ...]:
        """Report that a lookup found the members `numbers`, and return the resulting commands."""
        return self.send_event(
            w.ClusterFound(cluster=cluster(*numbers, cluster_id=cluster_id)), after
        )
