"""What the control API does to a real Mesos: signals to its processes, for tests and demos."""

from __future__ import annotations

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
from etcdmesos.local_mesos.contenders import Contenders
from etcdmesos.local_mesos.control_server import ControlServer, agent_meant, seconds
from etcdmesos.local_mesos.event_loop import event_loop
from etcdmesos.local_mesos.model.resources import duration
from etcdmesos.local_mesos.options import PORTS_PER_AGENT, Options

Json = dict[str, Any]

_ANSWER_SECONDS = 2.0


class Control:
    """The control listener of one master and its agents; does one thing after the other."""

    def __init__(self, mesos: ApacheMesos, contenders: Contenders | None, port: int) -> None:
        self._mesos = mesos
        self._contenders = contenders
        self._agents = {agent.folder.name: agent for agent in mesos.agents}
        self._still: dict[str, str] = {}
        """What is said of agents whose processes were stopped: cut or paused."""
        self._ids: dict[str, str] = {}
        """Agent ids by host name, as the master had them last."""
        actions = {
            "/agent/lose": self._lose,
            "/agent/return": self._return,
            "/agent/pause": self._pause,
            "/agent/resume": self._resume,
            "/agent/kill": self._kill,
            "/agent/restart": self._restart,
            "/agent/gone": self._gone,
            "/master/failover": self._fail_over,
            "/master/pause": self._pause_master,
            "/master/resume": self._resume_master,
            "/messages/drop": _refuse,
            "/messages/delay": _refuse,
            "/messages/clear": _refuse,
            "/offers/rescind": _refuse,
        }
        self._server = ControlServer(port, self._overview, actions)
        self.start, self.stop = self._server.start, self._server.stop

    @property
    def port(self) -> int:
        """Where it listens."""
        return self._server.port

    async def _overview(self) -> Json:
        registered = await self.registered()
        shown = [await self._shown(name, registered) for name in self._agents]
        master = {"address": self._mesos.master.address, "id": await self._master_id()}
        return {"master": master, "agents": shown, "messages": []}

    async def registered(self) -> set[str]:
        """The host names of agents that the master knows and reaches."""
        answer = await _get(self._mesos.master.address, "/slaves") or {}
        known = [*answer.get("slaves", []), *answer.get("recovered_slaves", [])]
        self._ids |= {one["hostname"]: one["id"] for one in known}
        return {one["hostname"] for one in answer.get("slaves", []) if one["active"]}

    async def _master_id(self) -> str:
        state = await _get(self._mesos.master.address, "/state") or {}
        return str(state.get("id", ""))

    async def _shown(self, name: str, registered: set[str]) -> Json:
        agent = self._agents[name]
        host, port = agent.address.split(":")
        return {
            "agent": name,
            "host": host,
            "port": int(port),
            "id": self._ids.get(host, ""),
            "state": await self._state(name),
            "registered": host in registered,
        }

    async def _state(self, name: str) -> str:
        agent = self._agents[name]
        if not agent.running:
            return "down"
        if name in self._still:
            return self._still[name]
        return "up" if await _get(agent.address, "/state") is not None else "recovering"

    async def _meant(self, body: Json) -> tuple[str, Agent]:
        """The agent meant, by name (`agent1`), host, host:port or agent id."""
        known = {}
        for name, agent in self._agents.items():
            host = agent.address.split(":")[0]
            known[name] = {name, host, agent.address, self._ids.get(host, "")} - {""}
        name = agent_meant(body, known)
        return name, self._agents[name]

    async def _done(self, name: str) -> Json:
        return await self._shown(name, await self.registered())

    async def _lose(self, body: Json) -> Json:
        """Its process stands still: to the master that is what a cut network is."""
        name, agent = await self._meant(body)
        if agent.running:
            agent.pause()
            self._still[name] = "cut"
        return await self._done(name)

    async def _return(self, body: Json) -> Json:
        """Whatever was done to it, undo it."""
        name, agent = await self._meant(body)
        if self._still.pop(name, ""):
            agent.resume()
        if not agent.running:
            await asyncio.to_thread(agent.start)
        return await self._done(name)

    async def _pause(self, body: Json) -> Json:
        name, agent = await self._running(body)
        agent.pause()
        self._still[name] = "paused"
        return await self._done(name)

    async def _resume(self, body: Json) -> Json:
        name, agent = await self._running(body)
        agent.resume()
        self._still.pop(name, None)
        return await self._done(name)

    async def _running(self, body: Json) -> tuple[str, Agent]:
        name, agent = await self._meant(body)
        if not agent.running:
            raise Refused(400, f"{name} is down")
        return name, agent

    async def _kill(self, body: Json) -> Json:
        name, agent = await self._meant(body)
        await asyncio.to_thread(agent.kill)
        self._still.pop(name, None)
        return await self._done(name)

    async def _restart(self, body: Json) -> Json:
        name, agent = await self._meant(body)
        await asyncio.to_thread(agent.restart)
        self._still.pop(name, None)
        return await self._done(name)

    async def _gone(self, body: Json) -> Json:
        """The machine dies, with all that runs on it."""
        name, agent = await self._meant(body)
        await asyncio.to_thread(agent.kill)
        self._still.pop(name, None)
        await asyncio.to_thread(process_tree.kill, set(), (f"{agent.folder}{os.sep}",))
        return await self._done(name)

    async def _fail_over(self, body: Json) -> Json:
        """A new master at the same address, which remembers its agents and nothing else.

        It is away for `down` seconds, and agents are told of it `agents_after` it answers.  Its
        znode, if there is one, stays for `session` seconds.  How long it recovers is its affair.
        """
        session, down = seconds(body, "session", 0.0), seconds(body, "down", 0.0)
        agents_after = seconds(body, "agents_after", 0.2)
        await asyncio.to_thread(self._mesos.master.kill)
        if self._contenders is not None:
            await asyncio.sleep(session)
            await self._contenders.hand_over()
        await asyncio.sleep(down)
        await asyncio.to_thread(self._mesos.master.start)
        if self._contenders is not None:
            await self._contenders.rejoin()
        await asyncio.sleep(agents_after)
        self._mesos.tell_agents()
        return {"id": await self._master_id()}

    async def _pause_master(self, _body: Json) -> Json:
        self._mesos.master.pause()
        return {"state": "paused"}

    async def _resume_master(self, _body: Json) -> Json:
        self._mesos.master.resume()
        return {"state": "up"}


async def _refuse(_body: Json) -> Json:
    raise Refused(400, "only the embedded Mesos can do that: start it with -mesos=embedded")


async def _get(address: str, path: str) -> Json | None:
    """The JSON there; None while there is none."""
    return await asyncio.to_thread(_asked, address, path)


def _asked(address: str, path: str) -> Json | None:
    connection = http.client.HTTPConnection(address, timeout=_ANSWER_SECONDS)
    try:
        connection.request("GET", path)
        answer = connection.getresponse()
        text = answer.read().decode(errors="replace")  # Mesos passes on any bytes in attributes
        found: Json | None = json.loads(text) if answer.status == 200 else None
        return found
    except (OSError, http.client.HTTPException, ValueError):
        return None
    finally:
        connection.close()


# The options of a local Mesos as flags of mesos-master and mesos-agent.


_LEAST_PING = 1.0
"""Seconds."""


def of_master(options: Options) -> dict[str, str]:
    """It remembers its agents, as in production: what follows a fail-over depends on that."""
    # Mesos takes no shorter one; fewer of them come to the same time.
    ping = max(_LEAST_PING, options.ping_timeout)
    pings = math.ceil(options.ping_timeout * options.ping_timeouts_max / ping)
    flags = {
        "registry": "replicated_log",
        "allocation_interval": duration(options.allocation_interval),
        "agent_ping_timeout": duration(ping),
        "max_agent_ping_timeouts": str(pings),
        "agent_reregister_timeout": duration(options.reregister_timeout),
    }
    return flags | _domain(options, 1)


def of_agent(options: Options, number: int) -> dict[str, str]:
    """Of the agent with this number, counted from 1."""
    first = options.first_port + (number - 1) * PORTS_PER_AGENT
    flags = {
        "resources": f"cpus:{options.cpus};mem:{options.mem};disk:{options.disk};"
        f"ports:[{first}-{first + PORTS_PER_AGENT - 1}]",
        "registration_backoff_factor": duration(options.registration_backoff),
        "executor_registration_timeout": duration(options.executor_registration_timeout),
        "executor_reregistration_timeout": duration(options.executor_reregistration_timeout),
        "executor_shutdown_grace_period": duration(options.executor_shutdown_grace_period),
        "recovery_timeout": duration(options.recovery_timeout),
    }
    if options.attributes:
        text = options.attributes[(number - 1) % len(options.attributes)]
        flags["attributes"] = text.replace("%n", str(number))
    return flags | _domain(options, number)


def _domain(options: Options, number: int) -> dict[str, str]:
    domain = options.domain(number)
    return {} if domain is None else {"domain": json.dumps(domain)}


# Apache Mesos with the options and the control API of the embedded one.


HOST = "127.0.0.1"
VERSION = "1.11.0"
_POLL = 0.02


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
        if options.masters > 1:
            raise ValueError("only the embedded Mesos can have several masters")
        master = f"{HOST}:{options.master_port}"
        self._apache = ApacheMesos(library, work_dir, master, of_master(options))
        for number in range(1, options.agents + 1):
            address = f"127.0.0.{10 + number}:{options.agent_port}"
            self._apache.add_agent(address, of_agent(options, number))
        self._contenders = None
        if options.zk:
            self._contenders = Contenders(options.zk, 1, lambda: self.master, VERSION)
        port = options.effective_control_port()
        self._control = Control(self._apache, self._contenders, port)
        self._starting = asyncio.Lock()

    @property
    def master(self) -> str:
        """host:port of the master."""
        return self._apache.master.address

    @property
    def agents(self) -> dict[str, str]:
        """host:port of each agent by name."""
        return {agent.folder.name: agent.address for agent in self._apache.agents}

    @property
    def control(self) -> str:
        """The URL of the control API."""
        return f"http://{HOST}:{self._control.port}"

    async def start(self) -> None:
        """Returns when all agents are registered."""
        async with self._starting:
            await asyncio.to_thread(self._apache.start)
            await self._control.start()
            if self._contenders is not None:
                await self._contenders.start(int(self.master.split(":")[1]))
            while len(await self._control.registered()) < len(self.agents):
                await asyncio.sleep(_POLL)

    async def stop(self) -> None:
        """No process and no port is left."""
        async with self._starting:
            await self._control.stop()
            if self._contenders is not None:
                await self._contenders.stop()
            await asyncio.to_thread(self._apache.stop)
