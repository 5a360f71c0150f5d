"""The control API's actions on Apache Mesos, which signal its processes for tests and demos."""

import asyncio
import contextlib
import http.client
import json
import math
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from etcdmesos.local_mesos import process_tree
from etcdmesos.local_mesos.apache.daemons import Agent, ApacheMesos
from etcdmesos.local_mesos.calls import Refused
from etcdmesos.local_mesos.contenders import MasterElection
from etcdmesos.local_mesos.control_server import ControlServer, requested_agent, seconds_field
from etcdmesos.local_mesos.event_loop import event_loop
from etcdmesos.local_mesos.model.process import Json
from etcdmesos.local_mesos.model.resources import format_duration
from etcdmesos.local_mesos.options import PORTS_PER_AGENT, Options

_HTTP_TIMEOUT_SECONDS = 2.0


class Control(ControlServer):
    """The control listener of one master and its agents."""

    def __init__(self, mesos: ApacheMesos, contenders: MasterElection | None, port: int) -> None:
        """Set up the fault-injection API on `port`.  `contenders` are the masters in ZooKeeper."""
        self._mesos = mesos
        self._contenders = contenders
        self._agents = {agent.folder.name: agent for agent in mesos.agents}
        self._stopped_states: dict[str, str] = {}
        """The reported state of each agent that got SIGSTOP: "cut" or "paused"."""
        self._agent_ids: dict[str, str] = {}
        """The agent IDs by host name, as the master last reported them."""
        actions = {
            "/agent/lose": self._partition_agent,
            "/agent/return": self._restore_agent,
            "/agent/pause": self._pause,
            "/agent/resume": self._resume,
            "/agent/kill": self._kill,
            "/agent/restart": self._restart,
            "/agent/gone": self._kill_machine,
            "/master/failover": self._fail_over,
            "/master/pause": self._pause_master,
            "/master/resume": self._resume_master,
            "/messages/drop": _reject_unsupported,
            "/messages/delay": _reject_unsupported,
            "/messages/clear": _reject_unsupported,
            "/offers/rescind": _reject_unsupported,
        }
        super().__init__(port, self._overview, actions)

    async def _overview(self) -> Json:
        """Return the body of /control/agents.  Message faults are unsupported, so it lists none."""
        registered = await self.active_agent_hosts()
        agents = [await self._agent_status(name, registered) for name in self._agents]
        master = {"address": self._mesos.master.address, "id": await self._master_id()}
        return {"master": master, "agents": agents, "messages": []}

    async def active_agent_hosts(self) -> set[str]:
        """Return the host names of the master's active agents, and refresh the agent IDs."""
        response = await _get_json(self._mesos.master.address, "/slaves") or {}
        known = [*response.get("slaves", []), *response.get("recovered_slaves", [])]
        self._agent_ids |= {agent["hostname"]: agent["id"] for agent in known}
        return {agent["hostname"] for agent in response.get("slaves", []) if agent["active"]}

    async def _master_id(self) -> str:
        state = await _get_json(self._mesos.master.address, "/state") or {}
        return str(state.get("id", ""))

    async def _agent_status(self, name: str, registered: set[str]) -> Json:
        """Describe one agent for the control API.  `registered` has the active agents' hosts."""
        agent = self._agents[name]
        host, port = agent.address.split(":")
        return {
            "agent": name,
            "host": host,
            "port": int(port),
            "id": self._agent_ids.get(host, ""),
            "state": await self._agent_state(name),
            "registered": host in registered,
        }

    async def _agent_state(self, name: str) -> str:
        """Return the agent's state: "down", "cut" (partitioned), "paused", "recovering" or "up"."""
        agent = self._agents[name]
        if not agent.running:
            return "down"
        if name in self._stopped_states:
            return self._stopped_states[name]
        return "up" if await _get_json(agent.address, "/state") is not None else "recovering"

    async def _requested_agent(self, body: Json) -> tuple[str, Agent]:
        """Return the name and the agent that `body` selects by name, host, host:port or ID."""
        aliases = {}
        for name, agent in self._agents.items():
            host = agent.address.split(":")[0]
            aliases[name] = {name, host, agent.address, self._agent_ids.get(host, "")} - {""}
        name = requested_agent(body, aliases)
        return name, self._agents[name]

    async def _fresh_agent_status(self, name: str) -> Json:
        return await self._agent_status(name, await self.active_agent_hosts())

    async def _partition_agent(self, body: Json) -> Json:
        """Pause the agent's process, which looks like a network partition to the master."""
        name, agent = await self._requested_agent(body)
        if agent.running:
            agent.pause()
            self._stopped_states[name] = "cut"
        return await self._fresh_agent_status(name)

    async def _restore_agent(self, body: Json) -> Json:
        """Undo any fault on the agent: resume its process, or start it."""
        name, agent = await self._requested_agent(body)
        if self._stopped_states.pop(name, ""):
            agent.resume()
        if not agent.running:
            await asyncio.to_thread(agent.start)
        return await self._fresh_agent_status(name)

    async def _pause(self, body: Json) -> Json:
        name, agent = await self._running_agent(body)
        agent.pause()
        self._stopped_states[name] = "paused"
        return await self._fresh_agent_status(name)

    async def _resume(self, body: Json) -> Json:
        name, agent = await self._running_agent(body)
        agent.resume()
        self._stopped_states.pop(name, None)
        return await self._fresh_agent_status(name)

    async def _running_agent(self, body: Json) -> tuple[str, Agent]:
        name, agent = await self._requested_agent(body)
        if not agent.running:
            raise Refused(400, f"{name} is down")
        return name, agent

    async def _kill(self, body: Json) -> Json:
        name, agent = await self._requested_agent(body)
        await asyncio.to_thread(agent.kill)
        self._stopped_states.pop(name, None)
        return await self._fresh_agent_status(name)

    async def _restart(self, body: Json) -> Json:
        name, agent = await self._requested_agent(body)
        await asyncio.to_thread(agent.restart)
        self._stopped_states.pop(name, None)
        return await self._fresh_agent_status(name)

    async def _kill_machine(self, body: Json) -> Json:
        """Kill the agent and all its containers, as if the machine had died."""
        name, agent = await self._requested_agent(body)
        await asyncio.to_thread(agent.kill)
        self._stopped_states.pop(name, None)
        await asyncio.to_thread(process_tree.kill, set(), (f"{agent.folder}{os.sep}",))
        return await self._fresh_agent_status(name)

    async def _fail_over(self, body: Json) -> Json:
        """Restart the master at the same address.  It keeps only its registry of agents.

        `body` sets three delays in seconds: `session` until the old master's znode (if any) is
        deleted, `down` until the new master starts, and `agents_after` until the agents hear of it.
        The master's recovery time cannot be set.
        """
        session, down = seconds_field(body, "session", 0.0), seconds_field(body, "down", 0.0)
        agents_after = seconds_field(body, "agents_after", 0.2)
        await asyncio.to_thread(self._mesos.master.kill)
        if self._contenders is not None:
            await asyncio.sleep(session)
            await self._contenders.elect_next_master()
        await asyncio.sleep(down)
        await asyncio.to_thread(self._mesos.master.start)
        if self._contenders is not None:
            await self._contenders.rejoin()
        await asyncio.sleep(agents_after)
        self._mesos.announce_leader()
        return {"id": await self._master_id()}

    async def _pause_master(self, _body: Json) -> Json:
        self._mesos.master.pause()
        return {"state": "paused"}

    async def _resume_master(self, _body: Json) -> Json:
        self._mesos.master.resume()
        return {"state": "up"}


async def _reject_unsupported(_body: Json) -> Json:
    raise Refused(400, "only the embedded Mesos can do that: start it with -mesos=embedded")


async def _get_json(address: str, path: str) -> Json | None:
    """GET a JSON document.  Return None if the request fails."""
    return await asyncio.to_thread(_get_json_blocking, address, path)


def _get_json_blocking(address: str, path: str) -> Json | None:
    connection = http.client.HTTPConnection(address, timeout=_HTTP_TIMEOUT_SECONDS)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        text = response.read().decode(errors="replace")  # Mesos passes on any bytes in attributes
        body: Json | None = json.loads(text) if response.status == 200 else None
        return body
    except OSError, http.client.HTTPException, ValueError:
        return None
    finally:
        connection.close()


# The options of a local Mesos as flags of mesos-master and mesos-agent.


_MIN_PING_TIMEOUT_SECONDS = 1.0


def master_flags(options: Options) -> dict[str, str]:
    """Return mesos-master's flags.  The registry persists, so failover works as in production."""
    # Mesos rejects a shorter ping timeout.  Allow fewer missed pings, to keep the total time.
    ping_timeout = max(_MIN_PING_TIMEOUT_SECONDS, options.ping_timeout)
    max_missed_pings = math.ceil(options.ping_timeout * options.ping_timeouts_max / ping_timeout)
    flags = {
        "registry": "replicated_log",
        "allocation_interval": format_duration(options.allocation_interval),
        "agent_ping_timeout": format_duration(ping_timeout),
        "max_agent_ping_timeouts": str(max_missed_pings),
        "agent_reregister_timeout": format_duration(options.reregister_timeout),
    }
    return flags | _domain_flag(options, 1)


def agent_flags(options: Options, number: int) -> dict[str, str]:
    """Return mesos-agent's flags for the agent with this number, counted from 1."""
    first = options.first_port + (number - 1) * PORTS_PER_AGENT
    flags = {
        "resources": f"cpus:{options.cpus};mem:{options.mem};disk:{options.disk};"
        f"ports:[{first}-{first + PORTS_PER_AGENT - 1}]",
        "registration_backoff_factor": format_duration(options.registration_backoff),
        "executor_registration_timeout": format_duration(options.executor_registration_timeout),
        "executor_reregistration_timeout": format_duration(options.executor_reregistration_timeout),
        "executor_shutdown_grace_period": format_duration(options.executor_shutdown_grace_period),
        "recovery_timeout": format_duration(options.recovery_timeout),
    }
    if options.attributes:
        text = options.attributes[(number - 1) % len(options.attributes)]
        flags["attributes"] = text.replace("%n", str(number))
    return flags | _domain_flag(options, number)


def _domain_flag(options: Options, number: int) -> dict[str, str]:
    """Return the `--domain` flag (region and zone) of agent `number`, if it has a domain."""
    domain = options.domain(number)
    return {} if domain is None else {"domain": json.dumps(domain)}


# Apache Mesos with the options and the control API of the embedded one.


HOST = "127.0.0.1"
VERSION = "1.11.0"
_POLL_SECONDS = 0.02


@contextlib.contextmanager
def running(library: Path, work_dir: Path, **options: Any) -> Iterator[LocalMesos]:
    """Run Apache Mesos while the block lasts; `options` are the fields of `Options`.

    Raises ValueError for a bad one, and OSError when it can't start.
    """
    mesos = LocalMesos(library, work_dir, Options(**options))
    with event_loop() as wait_for:
        try:
            wait_for(mesos.start())
            yield mesos
        finally:
            wait_for(mesos.stop())


class LocalMesos:
    """A master, agents by name, and the control API."""

    def __init__(self, library: Path, work_dir: Path, options: Options) -> None:
        """Configure Mesos without starting it.  `library` is the folder of libmesos.so."""
        if options.masters > 1:
            raise ValueError("only the embedded Mesos can have several masters")
        master = f"{HOST}:{options.master_port}"
        self._apache = ApacheMesos(library, work_dir, master, master_flags(options))
        for number in range(1, options.agents + 1):
            # Each agent has its own loopback address, from 127.0.0.11 upwards.
            address = f"127.0.0.{10 + number}:{options.agent_port}"
            self._apache.add_agent(address, agent_flags(options, number))
        self._contenders = None
        if options.zk:
            self._contenders = MasterElection(options.zk, 1, lambda: self.master, VERSION)
        port = options.effective_control_port()
        self._control = Control(self._apache, self._contenders, port)
        self._starting = asyncio.Lock()

    @property
    def master(self) -> str:
        """Return the master's host:port."""
        return self._apache.master.address

    @property
    def agents(self) -> dict[str, str]:
        """Return each agent's host:port, by name."""
        return {agent.folder.name: agent.address for agent in self._apache.agents}

    @property
    def control(self) -> str:
        """Return the URL of the control API."""
        return f"http://{HOST}:{self._control.port}"

    async def start(self) -> None:
        """Start Mesos and the control API, and wait until all agents have registered."""
        async with self._starting:
            await asyncio.to_thread(self._apache.start)
            await self._control.start()
            if self._contenders is not None:
                await self._contenders.start(int(self.master.split(":")[1]))
            while len(await self._control.active_agent_hosts()) < len(self.agents):
                await asyncio.sleep(_POLL_SECONDS)

    async def stop(self) -> None:
        """Stop all processes, and release all ports."""
        async with self._starting:
            await self._control.stop()
            if self._contenders is not None:
                await self._contenders.stop()
            await asyncio.to_thread(self._apache.stop)
