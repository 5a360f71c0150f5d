"""What the control API does to the embedded Mesos: break it and heal it, for tests and demos."""

from __future__ import annotations

from typing import TYPE_CHECKING

from etcdmesos.local_mesos.calls import Refused
from etcdmesos.local_mesos.control_server import ControlServer, Json, agent_meant, seconds
from etcdmesos.local_mesos.embedded.link import Direction

if TYPE_CHECKING:
    from etcdmesos.local_mesos.embedded.daemons import Agent
    from etcdmesos.local_mesos.embedded.mesos import EmbeddedMesos


_DIRECTIONS: tuple[Direction, ...] = ("to_agent", "to_master", "to_scheduler")


class Control:
    """The control listener of one embedded Mesos."""

    def __init__(self, mesos: EmbeddedMesos, port: int) -> None:
        self._mesos = mesos
        actions = {
            "/agent/lose": self._lose,
            "/agent/return": self._return,
            "/agent/pause": self._pause,
            "/agent/resume": self._resume,
            "/agent/kill": self._kill,
            "/agent/restart": self._restart,
            "/agent/gone": self._gone,
            "/master/failover": self._failover,
            "/master/pause": self._pause_master,
            "/master/resume": self._resume_master,
            "/messages/drop": self._drop,
            "/messages/delay": self._delay,
            "/messages/clear": self._clear,
            "/offers/rescind": self._rescind,
        }
        self._server = ControlServer(port, self._overview, actions)

    async def start(self) -> None:
        """Listen."""
        await self._server.start()

    async def stop(self) -> None:
        """Listen no more."""
        await self._server.stop()

    @property
    def port(self) -> int:
        """Where it listens."""
        return self._server.port

    async def _overview(self) -> Json:
        shown = [self._shown(name) for name in self._mesos.places]
        rules = self._mesos.disturbances.pending()
        master = {"address": self._mesos.master, "id": self._mesos.leader.books.master_id}
        return {"master": master, "agents": shown, "messages": rules}

    def _shown(self, name: str) -> Json:
        place = self._mesos.places[name]
        record = self._mesos.leader.books.agents.get(place.disk.agent_id)
        return {
            "agent": name,
            "host": place.disk.info["hostname"],
            "port": place.disk.info["port"],
            "id": place.disk.agent_id,
            "state": place.state,
            "registered": record is not None and record.connected,
        }

    def _name(self, body: Json) -> str:
        """The agent meant, by name (`agent1`), host, host:port or agent id."""
        known = {}
        for name, place in self._mesos.places.items():
            host, port = place.disk.info["hostname"], place.disk.info["port"]
            known[name] = {name, host, f"{host}:{port}", place.disk.agent_id}
        return agent_meant(body, known)

    async def _lose(self, body: Json) -> Json:
        name = self._name(body)
        self._mesos.cut(name)
        return self._shown(name)

    async def _return(self, body: Json) -> Json:
        """Whatever was done to it, undo it: join, thaw, start."""
        name = self._name(body)
        place = self._mesos.places[name]
        self._mesos.heal(name)
        if place.agent is None:
            await self._mesos.start_agent(name)
        else:
            place.agent.resume()
        return self._shown(name)

    async def _pause(self, body: Json) -> Json:
        name, agent = self._running(body)
        agent.pause()
        return self._shown(name)

    async def _resume(self, body: Json) -> Json:
        name, agent = self._running(body)
        agent.resume()
        return self._shown(name)

    def _running(self, body: Json) -> tuple[str, Agent]:
        name = self._name(body)
        agent = self._mesos.places[name].agent
        if agent is None:
            raise Refused(400, f"{name} is down")
        return name, agent

    async def _kill(self, body: Json) -> Json:
        name = self._name(body)
        await self._mesos.kill_agent(name)
        return self._shown(name)

    async def _restart(self, body: Json) -> Json:
        name = self._name(body)
        await self._mesos.kill_agent(name)
        await self._mesos.start_agent(name)
        return self._shown(name)

    async def _gone(self, body: Json) -> Json:
        name = self._name(body)
        await self._mesos.kill_agent(name)
        await self._mesos.destroy_containers(name)
        return self._shown(name)

    async def _failover(self, body: Json) -> Json:
        master_id = await self._mesos.fail_over(
            session=seconds(body, "session", 0.0),
            down=seconds(body, "down", 0.0),
            recovery=seconds(body, "recovery", 0.2),
            agents_after=seconds(body, "agents_after", 0.2),
        )
        return {"id": master_id}

    async def _pause_master(self, _body: Json) -> Json:
        self._mesos.leader.pause()
        return {"state": "paused"}

    async def _resume_master(self, _body: Json) -> Json:
        self._mesos.leader.resume()
        return {"state": "up"}

    async def _drop(self, body: Json) -> Json:
        return self._disturb(body, None)

    async def _delay(self, body: Json) -> Json:
        return self._disturb(body, seconds(body, "seconds", None))

    def _disturb(self, body: Json, delay: float | None) -> Json:
        kind, count = body.get("kind"), body.get("count", 1)
        direction = body.get("direction")
        if not isinstance(kind, str):
            raise Refused(400, "the body must name a 'kind' of message, or '*'")
        if direction not in _DIRECTIONS:
            raise Refused(400, f"'direction' must be one of {', '.join(_DIRECTIONS)}")
        if not isinstance(count, int) or isinstance(count, bool) or count < 1:
            raise Refused(400, "'count' must be a whole number of at least 1")
        agent = self._name(body) if "agent" in body else None
        self._mesos.disturbances.add(kind, direction, agent, count, delay)
        return {"messages": self._mesos.disturbances.pending()}

    async def _clear(self, _body: Json) -> Json:
        return {"cleared": self._mesos.disturbances.clear()}

    async def _rescind(self, body: Json) -> Json:
        """Take back all offers, or those of one agent, or the one named."""
        leader = self._mesos.leader
        agent_id = self._mesos.places[self._name(body)].disk.agent_id if "agent" in body else ""
        wanted = body.get("offer_id")
        taken = []
        for offer in leader.books.offers_of(agent_id=agent_id):
            if wanted in (None, offer.id):
                leader.offers.take_back(offer, rescind=True)
                taken.append(offer.id)
        return {"rescinded": taken}
