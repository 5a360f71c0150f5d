"""The control API's actions on the embedded Mesos, which inject faults for tests and demos."""

from etcdmesos.local_mesos.calls import Refused
from etcdmesos.local_mesos.control_server import ControlServer, requested_agent, seconds_field
from etcdmesos.local_mesos.embedded.link import Direction
from etcdmesos.local_mesos.model.process import Json
lazy from etcdmesos.local_mesos.embedded.daemons import Agent
lazy from etcdmesos.local_mesos.embedded.mesos import EmbeddedMesos

_DIRECTIONS: tuple[Direction, ...] = ("to_agent", "to_master", "to_scheduler")


class Control(ControlServer):
    """The control listener of one embedded Mesos."""

    def __init__(self, mesos: EmbeddedMesos, port: int) -> None:
        """Set up the HTTP API on `port` with which tests inject faults into `mesos`."""
        self._mesos = mesos
        actions = {
            "/agent/lose": self._partition_agent,
            "/agent/return": self._restore_agent,
            "/agent/pause": self._pause,
            "/agent/resume": self._resume,
            "/agent/kill": self._kill,
            "/agent/restart": self._restart,
            "/agent/gone": self._kill_machine,
            "/master/failover": self._failover,
            "/master/pause": self._pause_master,
            "/master/resume": self._resume_master,
            "/messages/drop": self._drop,
            "/messages/delay": self._delay,
            "/messages/clear": self._clear,
            "/offers/rescind": self._rescind,
        }
        super().__init__(port, self._overview, actions)

    async def _overview(self) -> Json:
        """Describe the master, the agents, and the pending rules that drop or delay messages."""
        agents = [self._agent_status(name) for name in self._mesos.machines]
        rules = self._mesos.disturbances.pending()
        master = {"address": self._mesos.master, "id": self._mesos.leader.records.master_id}
        return {"master": master, "agents": agents, "messages": rules}

    def _agent_status(self, name: str) -> Json:
        machine = self._mesos.machines[name]
        record = self._mesos.leader.records.agents.get(machine.disk.agent_id)
        return {
            "agent": name,
            "host": machine.disk.info["hostname"],
            "port": machine.disk.info["port"],
            "id": machine.disk.agent_id,
            "state": machine.state,
            "registered": record is not None and record.connected,
        }

    def _requested_agent_name(self, body: Json) -> str:
        """Return the name of the agent that `body` selects by name, host, host:port or ID."""
        aliases = {}
        for name, machine in self._mesos.machines.items():
            host, port = machine.disk.info["hostname"], machine.disk.info["port"]
            aliases[name] = {name, host, f"{host}:{port}", machine.disk.agent_id}
        return requested_agent(body, aliases)

    async def _partition_agent(self, body: Json) -> Json:
        name = self._requested_agent_name(body)
        self._mesos.cut(name)
        return self._agent_status(name)

    async def _restore_agent(self, body: Json) -> Json:
        """Undo any fault on the agent: heal its link, and start or resume its daemon."""
        name = self._requested_agent_name(body)
        machine = self._mesos.machines[name]
        self._mesos.heal(name)
        if machine.agent is None:
            await self._mesos.start_agent(name)
        else:
            machine.agent.resume()
        return self._agent_status(name)

    async def _pause(self, body: Json) -> Json:
        name, agent = self._running_agent(body)
        agent.pause()
        return self._agent_status(name)

    async def _resume(self, body: Json) -> Json:
        name, agent = self._running_agent(body)
        agent.resume()
        return self._agent_status(name)

    def _running_agent(self, body: Json) -> tuple[str, Agent]:
        name = self._requested_agent_name(body)
        agent = self._mesos.machines[name].agent
        if agent is None:
            raise Refused(400, f"{name} is down")
        return name, agent

    async def _kill(self, body: Json) -> Json:
        name = self._requested_agent_name(body)
        await self._mesos.kill_agent(name)
        return self._agent_status(name)

    async def _restart(self, body: Json) -> Json:
        name = self._requested_agent_name(body)
        await self._mesos.kill_agent(name)
        await self._mesos.start_agent(name)
        return self._agent_status(name)

    async def _kill_machine(self, body: Json) -> Json:
        name = self._requested_agent_name(body)
        await self._mesos.kill_agent(name)
        await self._mesos.destroy_containers(name)
        return self._agent_status(name)

    async def _failover(self, body: Json) -> Json:
        """Replace the leading master, with the delays in `body`, and return the new master's ID."""
        master_id = await self._mesos.fail_over(
            session=seconds_field(body, "session", 0.0),
            down=seconds_field(body, "down", 0.0),
            recovery=seconds_field(body, "recovery", 0.2),
            agents_after=seconds_field(body, "agents_after", 0.2),
        )
        return {"id": master_id}

    async def _pause_master(self, _body: Json) -> Json:
        self._mesos.leader.pause()
        return {"state": "paused"}

    async def _resume_master(self, _body: Json) -> Json:
        self._mesos.leader.resume()
        return {"state": "up"}

    async def _drop(self, body: Json) -> Json:
        """Drop the next Mesos messages that `body` describes."""
        return self._add_message_rule(body, None)

    async def _delay(self, body: Json) -> Json:
        """Delay the next Mesos messages that `body` describes."""
        return self._add_message_rule(body, seconds_field(body, "seconds", None))

    def _add_message_rule(self, body: Json, delay: float | None) -> Json:
        """Delay the messages that `body` describes by `delay` seconds, or drop them if None."""
        kind = body.get("kind")
        count = body.get("count", 1)
        direction = body.get("direction")
        if not isinstance(kind, str):
            raise Refused(400, "the body must name a 'kind' of message, or '*'")
        if direction not in _DIRECTIONS:
            raise Refused(400, f"'direction' must be one of {', '.join(_DIRECTIONS)}")
        if not isinstance(count, int) or isinstance(count, bool) or count < 1:
            raise Refused(400, "'count' must be a whole number of at least 1")
        agent = self._requested_agent_name(body) if "agent" in body else None
        self._mesos.disturbances.add(kind, direction, agent, count, delay)
        return {"messages": self._mesos.disturbances.pending()}

    async def _clear(self, _body: Json) -> Json:
        """Remove all rules that drop or delay messages, and report how many there were."""
        return {"cleared": self._mesos.disturbances.clear()}

    async def _rescind(self, body: Json) -> Json:
        """Rescind all offers, or only those that match the body's `agent` and `offer_id`."""
        leader = self._mesos.leader
        agent_id = (
            self._mesos.machines[self._requested_agent_name(body)].disk.agent_id
            if "agent" in body
            else ""
        )
        offer_id = body.get("offer_id")
        rescinded = []
        for offer in leader.records.offers_of(agent_id=agent_id):
            if offer_id in (None, offer.id):
                leader.offers.remove_offer(offer, rescind=True)
                rescinded.append(offer.id)
        return {"rescinded": rescinded}
