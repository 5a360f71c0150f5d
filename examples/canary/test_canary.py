"""Tests the controller against a model of the load balancers, with all three testers."""

from canary import HOSTS, AbortAsked, ErrorsRead, Rollout, SetWeight, controller, start

from etcdmesos.simulation.trial import Trial, simulate
from etcdmesos.statemachine import Command, Environment, Event, explore, faulty_world, happens


class Balancers(Environment):
    def __init__(self) -> None:
        self.weights = dict.fromkeys(HOSTS, 0)
        self.error_rate = 0.0

    def carry_out(self, command: Command) -> Event | None:
        if isinstance(command, SetWeight):
            self.weights[command.host] = command.weight
            return None
        return ErrorsRead(rate=self.error_rate)

    @happens()
    def the_operator_aborts(self) -> Event:
        return AbortAsked()

    @happens()
    def the_new_version_breaks(self) -> None:
        self.error_rate = 0.5

    def settled(self, rollout: Rollout) -> bool:
        return rollout.phase in ("released", "rolled_back")

    def check(self, rollout: Rollout) -> None:
        if self.settled(rollout):
            expected = 100 if rollout.phase == "released" else 0
            assert set(self.weights.values()) == {expected}, f"{rollout.phase} with {self.weights}"


def test_every_order() -> None:
    result = explore(controller, start, environment=Balancers)
    assert result, str(result)


TestRandomOrders = faulty_world(controller, start, environment=Balancers).TestCase


class DataCentre(Trial):
    controller, start = controller, staticmethod(start)
    make_environment = Balancers
    machines = (*HOSTS, "metrics")

    def where(self, command: Command) -> str:
        return command.host if isinstance(command, SetWeight) else "metrics"


def test_simulation() -> None:
    simulate(DataCentre, seeds=range(100))
