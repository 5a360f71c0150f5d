"""A common test interface to a real, an embedded and a simulated Mesos.

The first two are reached through the real adapters and sockets, and run real executor processes.
The simulated one is reached through its port.  `test_stories.py` has the expected behaviour.
"""

import json
import shlex
import sys
import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from random import Random
from typing import Any

from etcdmesos.adapters.mesos.framework import FrameworkDescription
from etcdmesos.adapters.mesos.master_detection import FixedMaster
from etcdmesos.adapters.mesos.scheduler import MesosScheduler
from etcdmesos.adapters.mesos.state_reader import MasterStateReader
from etcdmesos.cluster.state.commands import Acknowledge, Launch, Subscribe
from etcdmesos.cluster.state.events import (
    CommandDone,
    CommandFailed,
    OffersReceived,
    Subscribed,
    TaskUpdated,
)
from etcdmesos.local_mesos.embedded import running
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import take_scalar
from etcdmesos.mesos.tasks import Task, TaskState, TaskStatus
from etcdmesos.simulation.engine.clock import Clock
from etcdmesos.simulation.engine.hosts import Hosts
from etcdmesos.simulation.engine.network import Network
from etcdmesos.simulation.simulated.mesos.options import (
    UNRESERVED_ROLE,
    AgentSpec,
    FrameworkInfo,
    MesosOptions,
)
from etcdmesos.simulation.simulated.mesos.world import SimulatedMesos
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.step import Command, Event
from tests.local_mesos.contract.scripted_executor import ScriptedExecutor
from tests.local_mesos.embedded.scheduler import TINY_EXECUTOR, control, post_json, request
from tests.support.real_mesos import mesos
from tests.support.waiting import TimedOut

FRAMEWORK = "contract"
FAILOVER_TIMEOUT = 60.0
# Short timeouts keep the tests that wait for them fast.
SHORT_TIMEOUTS: dict[str, Any] = {
    "allocation_interval": 0.05,
    "reregistration_timeout": 2.0,
    "shutdown_grace": 0.5,
    "registration_backoff": 0.05,
    "recovery_timeout": 30.0,
    "update_retry": 3.0,
}
MASTER_FLAGS = {"allocation_interval": "50ms", "registry": "replicated_log"}
AGENT_FLAGS = {
    "executor_reregistration_timeout": "2secs",
    "executor_shutdown_grace_period": "500ms",
    "registration_backoff_factor": "50ms",
    "recovery_timeout": "30secs",
}
# The shortest ping timeout that Mesos allows.  Only tests that wait for an agent's loss use it,
# because a busy machine can be this slow too.
SHORT_PING_OPTIONS: dict[str, Any] = {"ping_timeout": 1.0, "ping_timeouts_max": 2}
SHORT_PING_FLAGS = {"agent_ping_timeout": "1secs", "max_agent_ping_timeouts": "2"}
EMBEDDED_OPTION_NAMES = {
    "reregistration_timeout": "executor_reregistration_timeout",
    "shutdown_grace": "executor_shutdown_grace_period",
}


def timeout_options(short_pings: bool) -> dict[str, Any]:
    """Return the timeouts for an embedded or simulated Mesos."""
    return SHORT_TIMEOUTS | (SHORT_PING_OPTIONS if short_pings else {})


class Port(ABC):
    """A scheduler's connection to Mesos, which takes commands and posts events."""

    @abstractmethod
    def submit(self, command: Command, /) -> None: ...
    @abstractmethod
    def close(self) -> None: ...


class Stand(ABC):
    """A Mesos under test.  Agents are numbered from 1, and time may be real or simulated."""

    @abstractmethod
    def port(self, post: Post[Event], failover_timeout: float, role: str = "") -> Port: ...
    @abstractmethod
    def pass_time(self, until: Callable[[], bool], seconds: float) -> bool:
        """Let up to `seconds` pass, and return whether `until` became true."""

    @abstractmethod
    def command(self) -> str:
        """Return the shell command that starts the scripted executor."""

    @abstractmethod
    def pause(self, agent: int) -> None:
        """Freeze an agent's process, as SIGSTOP does."""

    @abstractmethod
    def resume(self, agent: int) -> None: ...
    @abstractmethod
    def kill(self, agent: int) -> None:
        """Kill an agent's process.  Its executors keep running."""

    @abstractmethod
    def restart(self, agent: int) -> None:
        """Kill an agent's process, and start it again."""

    @abstractmethod
    def is_running(self, agent: int) -> bool:
        """Return whether an agent's process is running."""

    @abstractmethod
    def fail_over(self) -> None:
        """Kill the master, and let a new one take over."""

    @abstractmethod
    def call_operator_api(self, kind: str, agent_id: str) -> None:
        """Send DRAIN_AGENT, REACTIVATE_AGENT or MARK_AGENT_GONE."""

    @abstractmethod
    def rescind(self) -> None:
        """Rescind all outstanding offers."""

    @abstractmethod
    def close(self) -> None: ...

    def new_session(
        self, framework_id: str = "", failover: float = FAILOVER_TIMEOUT, role: str = ""
    ) -> Session:
        """Return a new scheduler that is not subscribed yet."""
        return Session(self, framework_id, failover, role)


class Session:
    """A test scheduler that buffers every event until the test waits for it."""

    def __init__(self, stand: Stand, framework_id: str, failover: float, role: str = "") -> None:
        self.framework_id = framework_id
        self._stand = stand
        self._seen: list[Event] = []
        self._port = stand.port(self._seen.append, failover, role)

    def close(self) -> None:
        """Disconnect, as if the scheduler's process had exited."""
        self._port.close()

    def submit(self, command: Command) -> None:
        self._port.submit(command)

    def wait_for_event[E: Event](
        self,
        kind: type[E],
        predicate: Callable[[E], object] = lambda _: True,
        seconds: float = 60.0,
    ) -> E:
        """Wait for the first matching event, remove it from the buffer, and return it."""
        matches: list[E] = []

        def take_match() -> bool:
            for event in self._seen:
                if isinstance(event, kind) and predicate(event):
                    matches.append(event)
                    self._seen.remove(event)
                    return True
            return False

        if not self._stand.pass_time(take_match, seconds):
            raise TimedOut(f"no {kind.__name__} in {self._seen}")
        return matches[0]

    def has_event(self, kind: type[Event]) -> bool:
        """Return whether an event of type `kind` is in the buffer."""
        return any(isinstance(event, kind) for event in self._seen)

    def assert_no_event[E: Event](
        self, kind: type[E], predicate: Callable[[E], bool], seconds: float
    ) -> None:
        """Assert that no matching event is in the buffer or arrives within `seconds`."""

        def has_match() -> bool:
            return any(isinstance(event, kind) and predicate(event) for event in self._seen)

        assert not self._stand.pass_time(has_match, seconds), self._seen

    def submit_and_wait(self, command: Command) -> None:
        """Submit `command`, and wait until it succeeds."""
        self.submit(command)
        self.wait_for_event(CommandDone, lambda event: event.command is command)

    def submit_and_get_failure(self, command: Command) -> str:
        """Submit `command`, wait until it fails, and return the reason."""
        self.submit(command)
        return self.wait_for_event(CommandFailed, lambda event: event.command is command).reason

    def subscribe(self) -> Subscribed:
        """Subscribe, with the existing framework ID if there is one."""
        self.submit(Subscribe(framework_id=self.framework_id))
        event = self.wait_for_event(Subscribed)
        self.framework_id = event.framework_id
        return event

    def wait_for_offer(self, agent_id: str = "") -> Offer:
        """Wait for the next offer, which must be from `agent_id` if that is set."""
        event = self.wait_for_event(
            OffersReceived, lambda e: any(agent_id in ("", o.agent_id) for o in e.offers)
        )
        return next(o for o in event.offers if agent_id in ("", o.agent_id))

    def build_task(
        self, offer: Offer, task_id: str, *steps: str, mode: str = "", **overrides: Any
    ) -> Task:
        """Build a task that runs the script `steps` on the offer's agent."""
        fields: dict[str, Any] = {
            "id": task_id,
            "name": "contract",
            "agent_id": offer.agent_id,
            "executor_id": f"executor-{task_id}",
            "command": self._stand.command(),
            "uris": (),
            "environment": (("TINY_MODE", mode),),
            "resources": take_scalar(offer.resources, "cpus", 0.1),
            "executor_resources": take_scalar(offer.resources, "mem", 32.0),
            "labels": (("role", "test"),),
            "discovery_name": "contract",
            "ports": (),
            "data": json.dumps({"steps": steps}).encode(),
            "grace_seconds": 0.5,
        }
        return Task(**{**fields, **overrides})

    def launch(self, task_id: str, *steps: str, mode: str = "", agent_id: str = "") -> Offer:
        """Launch a task on the next offer, which it uses up."""
        offer = self.wait_for_offer(agent_id)
        task = self.build_task(offer, task_id, *steps, mode=mode)
        self.submit_and_wait(Launch(offer_ids=(offer.id,), tasks=(task,)))
        return offer

    def wait_for_status(self, task_id: str, state: TaskState, reason: str = "") -> TaskStatus:
        """Wait for the task's next status with this state, and with `reason` if that is set."""

        def predicate(event: TaskUpdated) -> bool:
            status = event.status
            same = (status.task_id, status.state) == (task_id, state)
            return same and reason in ("", status.reason)

        return self.wait_for_event(TaskUpdated, predicate).status

    def acknowledge_until(self, task_id: str, state: TaskState) -> TaskStatus:
        """Acknowledge the task's updates until one has `state`, and return that status.

        An update may arrive twice, because an acknowledgement can be lost on its way to the agent.
        """
        while True:
            event = self.wait_for_event(
                TaskUpdated, lambda e: e.status.task_id == task_id and e.status.uuid
            )
            self.submit_and_wait(Acknowledge(status=event.status))
            if event.status.state is state:
                return event.status

    def run_task(self, task_id: str, mode: str = "") -> Offer:
        """Launch a task, acknowledge its TASK_RUNNING, and return the offer that it used."""
        offer = self.launch(task_id, "TASK_RUNNING", mode=mode)
        self.acknowledge_until(task_id, TaskState.RUNNING)
        return offer


class SimulatedStand(Stand):
    """The simulated Mesos, which runs on a virtual clock."""

    def __init__(self, agents: int, short_pings: bool) -> None:
        random = Random(1)
        self.clock = Clock()
        self.network = Network(self.clock, random)
        hosts = Hosts(self.clock, self.network, random)
        for number in range(1, agents + 1):
            hosts.add(f"10.0.0.{number}")
        self.network.add_endpoint("scheduler")
        specs = (AgentSpec(cpus=4.0, memory=4096.0, disk=8192.0),) * agents
        options = MesosOptions(
            agents=specs, fetch_seconds=(0.01, 0.05), **timeout_options(short_pings)
        )
        self.mesos = SimulatedMesos(
            self.clock, self.network, hosts.all(), random, ScriptedExecutor, options
        )
        self.mesos.start()
        self.clock.run_until(1.0)

    def port(self, post: Post[Event], failover_timeout: float, role: str = "") -> Port:
        info = FrameworkInfo(
            name=FRAMEWORK, failover_timeout=failover_timeout, role=role or UNRESERVED_ROLE
        )
        port: Any = self.mesos.scheduler_port("scheduler", post, info)
        return port  # type: ignore[no-any-return]

    def pass_time(self, until: Callable[[], bool], seconds: float) -> bool:
        return self.clock.run_while(lambda: not until(), self.clock.now + seconds)

    def command(self) -> str:
        return "./scripted"

    @staticmethod
    def _name(agent: int) -> str:
        return f"10.0.0.{agent}"

    def pause(self, agent: int) -> None:
        self.mesos.pause_agent(self._name(agent))

    def resume(self, agent: int) -> None:
        self.mesos.resume_agent(self._name(agent))

    def kill(self, agent: int) -> None:
        self.mesos.kill_agent(self._name(agent))

    def restart(self, agent: int) -> None:
        self.mesos.restart_agent(self._name(agent))

    def is_running(self, agent: int) -> bool:
        return self.mesos.disks[self._name(agent)].daemon is not None

    def fail_over(self) -> None:
        self.mesos.fail_over(down=0.1)

    def rescind(self) -> None:
        self.mesos.rescind_offers()

    def call_operator_api(self, kind: str, agent_id: str) -> None:
        agents = self.mesos.master.agents
        handlers = {
            "DRAIN_AGENT": agents.drain,
            "REACTIVATE_AGENT": agents.reactivate,
            "MARK_AGENT_GONE": agents.mark_gone,
        }
        handlers[kind](agent_id)

    def close(self) -> None:
        """Do nothing, because the simulation has no processes or sockets."""


class _AdapterPort(Port):
    def __init__(self, master: str, post: Post[Event], failover_timeout: float, role: str) -> None:
        framework = FrameworkDescription(
            name=FRAMEWORK,
            user="root",
            failover_timeout_seconds=failover_timeout,
            roles=(role,) if role else (),
        )
        detector = FixedMaster(master)
        self._scheduler = MesosScheduler(detector=detector, framework=framework, post=post)
        self._state = MasterStateReader(detector=detector, framework_name=FRAMEWORK, post=post)

    def submit(self, command: Command, /) -> None:
        port = self._state if isinstance(command, self._state.carries_out) else self._scheduler
        port.submit(command)

    def close(self) -> None:
        self._scheduler.close()
        self._state.close()


class ProcessStand(Stand):
    """The base of the stands that use real sockets, executor processes and time."""

    master = ""

    def __init__(self) -> None:
        self._stack = ExitStack()

    def port(self, post: Post[Event], failover_timeout: float, role: str = "") -> Port:
        # No lock is needed: `post` is an atomic list append, and only the test reads the list.
        port = _AdapterPort(self.master, post, failover_timeout, role)
        self._stack.callback(port.close)
        return port

    def pass_time(self, until: Callable[[], bool], seconds: float) -> bool:
        deadline = time.monotonic() + seconds
        while not until():
            if time.monotonic() > deadline:
                return False
            time.sleep(0.003)
        return True

    def command(self) -> str:
        return f"exec {shlex.quote(sys.executable)} -S {shlex.quote(str(TINY_EXECUTOR))}"

    def call_operator_api(self, kind: str, agent_id: str) -> None:
        call = {"type": kind, kind.lower(): {"agent_id": {"value": agent_id}}}
        response = post_json(self.master, "/api/v1", call)
        assert response[0] == 200, response

    def close(self) -> None:
        self._stack.close()


class RealStand(ProcessStand):
    """Apache Mesos itself."""

    def __init__(self, agents: int, short_pings: bool, work_dir: Path) -> None:
        super().__init__()
        flags = MASTER_FLAGS | (SHORT_PING_FLAGS if short_pings else {})
        self.mesos = self._stack.enter_context(
            mesos(work_dir, agents=agents, master=flags, agent=AGENT_FLAGS)
        )
        self.master = self.mesos.master.address
        assert self.pass_time(lambda: self._registered() == agents, 60.0)

    def _registered(self) -> int:
        status, _, body = request(self.master, "GET", "/slaves")
        return len(json.loads(body)["slaves"]) if status == 200 else 0

    def pause(self, agent: int) -> None:
        self.mesos.agents[agent - 1].pause()

    def resume(self, agent: int) -> None:
        self.mesos.agents[agent - 1].resume()

    def kill(self, agent: int) -> None:
        self.mesos.agents[agent - 1].kill()

    def restart(self, agent: int) -> None:
        self.kill(agent)
        self.mesos.agents[agent - 1].launch()

    def is_running(self, agent: int) -> bool:
        return self.mesos.agents[agent - 1].running

    def fail_over(self) -> None:
        self.mesos.restart_master()

    def rescind(self) -> None:
        # Any update of the maintenance schedule rescinds all offers.
        assert post_json(self.master, "/maintenance/schedule", {})[0] == 200


class EmbeddedStand(ProcessStand):
    """The embedded Mesos, whose faults are injected through its control API."""

    def __init__(self, agents: int, short_pings: bool, work_dir: Path) -> None:
        super().__init__()
        options = timeout_options(short_pings).items()
        embedded_options = {EMBEDDED_OPTION_NAMES.get(name, name): value for name, value in options}
        self.mesos = self._stack.enter_context(
            running(work_dir, master_port=0, agent_port=0, agents=agents, **embedded_options)
        )
        self.master = self.mesos.master

    def pause(self, agent: int) -> None:
        control(self.mesos, "agent/pause", agent=f"agent{agent}")

    def resume(self, agent: int) -> None:
        control(self.mesos, "agent/resume", agent=f"agent{agent}")

    def kill(self, agent: int) -> None:
        control(self.mesos, "agent/kill", agent=f"agent{agent}")

    def restart(self, agent: int) -> None:
        control(self.mesos, "agent/restart", agent=f"agent{agent}")

    def is_running(self, agent: int) -> bool:
        return self.mesos.machines[f"agent{agent}"].agent is not None

    def fail_over(self) -> None:
        control(self.mesos, "master/failover", down=0.1, recovery=0.1, agents_after=0.1)

    def rescind(self) -> None:
        control(self.mesos, "offers/rescind")
