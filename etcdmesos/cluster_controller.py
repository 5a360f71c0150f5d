"""The cluster's state machine for other programs: the scheduler's decisions, without its I/O."""

from etcdmesos.cluster.controller import Controller
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Record
from etcdmesos.cluster.state.settings import Artifacts, Restorer
from etcdmesos.cluster.status.why import why
from etcdmesos.config.scheduler import SchedulerConfig
from etcdmesos.config.scheduler_setup import SchedulerSetup
from etcdmesos.statemachine.step import Event, Step

_PLACEHOLDERS = Artifacts(
    executor_uri="http://scheduler.invalid/executor",
    etcd_uri="http://scheduler.invalid/etcd",
    etcd_sha256="0" * 64,
    restorer=Restorer(name="etcdutl", uri="http://scheduler.invalid/etcdutl", sha256="0" * 64),
)


class ClusterController:
    """Decides as a `Scheduler` with the same config does.  All state is in the model.

    `artifacts` are the programs that launched tasks fetch.  Raises BadUsage if a file that the
    config names cannot be used.  No method reads a clock, or does any I/O.
    """

    def __init__(self, config: SchedulerConfig, artifacts: Artifacts = _PLACEHOLDERS) -> None:
        self._settings = SchedulerSetup.read(config).settings(artifacts)
        self._controller = Controller()

    def start(self, now: float = 0.0) -> Model:
        """Return the model of a scheduler that starts at the Unix time `now`, and knows nothing."""
        return self._controller.start(self._settings, now)

    def step(self, model: Model, event: Event, now: float) -> Step[Model, Record]:
        """Return the next model, the record to save first, and the commands to send after that."""
        return self._controller.step(model, event, now)

    def why(self, model: Model, now: float) -> str:
        """Return what the scheduler is doing or waiting for, as `status` shows it."""
        return why(model, now)
