"""Reads a Mesos master's `/state`, its agents and its maintenance schedule for the scheduler.

These reads change nothing at the master, so every failure is a CommandFailed.  `etcdmesos.mesos`
interprets the answers.
"""

import contextlib
import time
from datetime import UTC, datetime

from attrs import asdict

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.mesos.http import Credentials
from etcdmesos.adapters.mesos.master_detection import MasterDetector
from etcdmesos.adapters.mesos.master_reading import (
    AGENTS_PATHS,
    SCHEDULE_PATHS,
    STATE_PATHS,
    MasterReader,
    NotThere,
    StateLimits,
    master_paths,
)
from etcdmesos.cluster.state.commands import Command, ReadAgents, ReadMaintenance, ReadMasterState
from etcdmesos.cluster.state.events import AgentsRead, Event, MaintenanceRead, MasterStateRead
from etcdmesos.mesos.machines import ListedAgent, SummaryParser
from etcdmesos.mesos.master_state import AgentsParser, MasterState
from etcdmesos.mesos.offers import ScheduleParser
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.threads import OrderedWorker, Port


def wall_clock_offset() -> float:
    """Return the offset that converts the controller's monotonic time to Unix time."""
    return datetime.now(UTC).timestamp() - time.monotonic()


class MasterStateReader(Port):
    """A CommandPort that reads the master's state and maintenance schedule.

    Each command results in its event or in CommandFailed within three times `limits.seconds`, or
    once that for each agent, plus name resolution.
    """

    carries_out = (ReadMasterState, ReadAgents, ReadMaintenance)
    harmless = carries_out

    def __init__(
        self,
        *,
        detector: MasterDetector,
        framework_name: str,
        post: Post[Event],
        role: str = "*",
        credentials: Credentials | None = None,
        limits: StateLimits | None = None,
        tls_identity: IdentityProvider | None = None,
    ) -> None:
        """Prepare to read the frameworks named `framework_name`, and the resources of `role`."""
        super().__init__(post, OrderedWorker("mesos-state"))
        self._framework_name = framework_name
        self._role = role
        self._limits = limits or StateLimits()
        self._reader = MasterReader(
            detector, credentials=credentials, limits=self._limits, tls_identity=tls_identity
        )

    def _interrupt_commands(self) -> None:
        self._reader.close()

    def _queue_timeout(self, _command: Command, /) -> float:
        """Return the seconds for which a command may wait in the queue before it fails."""
        return self._limits.seconds

    def _carry_out(self, command: Command) -> Event:
        """Read what the command asks for, and return it as an event."""
        if isinstance(command, ReadMaintenance):
            machines = self._reader.read(SCHEDULE_PATHS, ScheduleParser())
            return MaintenanceRead(machines=machines, wall_clock=wall_clock_offset())
        if isinstance(command, ReadAgents):
            agents: list[ListedAgent] = []
            times = []
            for agent_id in command.agent_ids:
                paths = (*master_paths("/slaves", slave_id=agent_id), *STATE_PATHS)
                listed = self._reader.read(paths, SummaryParser()).agents
                agents += (agent for agent in listed if agent.id == agent_id and agent.connected)
                times.append(self._reader.master_time())
            return AgentsRead(**asdict(command), agents=tuple(agents), master_time=min(times))
        assert isinstance(command, ReadMasterState)
        state = self._read_agents() if command.agents_only else self._read_state()
        return MasterStateRead(
            state=state, subscription=command.subscription, agents_only=command.agents_only
        )

    def _read_agents(self) -> MasterState:
        """Read `/slaves`, or the whole state if a proxy in front of the master lacks that path."""
        with contextlib.suppress(NotThere):
            return self._reader.read(AGENTS_PATHS, AgentsParser(self._framework_name, self._role))
        return self._read_state()

    def _read_state(self) -> MasterState:
        return self._reader.state(self._framework_name, self._role)
