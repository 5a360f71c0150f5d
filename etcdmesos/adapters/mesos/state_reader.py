"""Reads a Mesos master's `/state`, its agents and its maintenance schedule for the scheduler.

These reads change nothing at the master, so every failure is a CommandFailed.  `etcdmesos.mesos`
interprets the answers.
"""

import contextlib
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from functools import partial

from attrs import asdict

from etcdmesos.adapters.certificates.identity import IdentityProvider
from etcdmesos.adapters.mesos.http import Credentials, MasterAddress
from etcdmesos.adapters.mesos.master_detection import FixedMaster, MasterDetector
from etcdmesos.adapters.mesos.master_reading import (
    AGENTS_PATHS,
    SCHEDULE_PATHS,
    STATE_PATHS,
    MasterReader,
    NotThere,
    StateLimits,
    Unreadable,
    master_paths,
)
from etcdmesos.cluster.state.commands import Command, ReadAgents, ReadMaintenance, ReadMasterState
from etcdmesos.cluster.state.events import AgentsRead, Event, MaintenanceRead, MasterStateRead
from etcdmesos.errors import BadUsage
from etcdmesos.mesos.machines import AgentStateParser, ListedAgent, SummaryParser
from etcdmesos.mesos.master_state import AgentsParser, MasterState
from etcdmesos.mesos.offers import ScheduleParser
from etcdmesos.statemachine.ports import Post
from etcdmesos.statemachine.threads import OrderedWorker, Port

_AGENT_LIMITS = StateLimits(seconds=2.0)
"""Offers are held during the read, and a firewall may drop the request."""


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
        self._detector = detector
        self._new_reader = partial(MasterReader, credentials=credentials, tls_identity=tls_identity)
        self._reader = self._new_reader(detector, limits=self._limits)

    def _interrupt_commands(self) -> None:
        self._reader.close()

    def _queue_timeout(self, _command: Command, /) -> float:
        """Return the seconds for which a command may wait in the queue before it fails."""
        return self._limits.seconds

    def _carry_out(self, command: Command) -> Event:
        """Read what the command asks for, and return it as an event."""
        if isinstance(command, ReadMaintenance):
            return self._read_maintenance()
        if isinstance(command, ReadAgents):
            return self._read_listed_agents(command)
        assert isinstance(command, ReadMasterState)
        state = self._read_agents() if command.agents_only else self._read_state()
        return MasterStateRead(
            state=state, subscription=command.subscription, agents_only=command.agents_only
        )

    def _read_maintenance(self) -> MaintenanceRead:
        """Read the maintenance schedule, and compare the response's date with the clock."""
        began = time.monotonic()
        machines = self._reader.read(SCHEDULE_PATHS, ScheduleParser())
        offset, date, lead = wall_clock_offset(), self._reader.master_time(), 0.0
        if date:  # it has whole seconds, and was set at some time during the request
            lead = max(0.0, offset + began - date - 1) + min(0.0, offset + time.monotonic() - date)
        return MaintenanceRead(machines=machines, wall_clock=offset, clock_lead=lead)

    def _read_listed_agents(self, command: ReadAgents) -> AgentsRead:
        listed: list[ListedAgent] = []
        times = []
        for agent_id in command.agent_ids:
            paths = (*master_paths("/slaves", slave_id=agent_id), *STATE_PATHS)
            agents = self._reader.read(paths, SummaryParser()).agents
            listed += (agent for agent in agents if agent.id == agent_id and agent.connected)
            times.append(self._reader.master_time())
        with ThreadPoolExecutor(len(command.agent_ids)) as pool:
            agents = tuple(pool.map(self._ask_agent, listed))
        return AgentsRead(**asdict(command), agents=agents, master_time=min(times))

    def _ask_agent(self, agent: ListedAgent) -> ListedAgent:
        """Add the agent's own list of reservations, if it may differ and the agent answers."""
        if not agent.reregistered_at:
            return agent
        # With HTTPS, use the agent's hostname, because certificates are issued for names.
        secure = (self._detector.leader_address() or "").startswith("https://")
        address = MasterAddress(agent.hostname if secure else agent.ip, agent.port, secure)
        with contextlib.suppress(Unreadable, BadUsage):
            reader = self._new_reader(FixedMaster(str(address)), limits=_AGENT_LIMITS)
            return agent.with_own_account(reader.read(("/state",), AgentStateParser()))
        return agent

    def _read_agents(self) -> MasterState:
        """Read `/slaves`, or the whole state if a proxy in front of the master lacks that path."""
        with contextlib.suppress(NotThere):
            return self._reader.read(AGENTS_PATHS, AgentsParser(self._framework_name, self._role))
        return self._read_state()

    def _read_state(self) -> MasterState:
        return self._reader.state(self._framework_name, self._role)
