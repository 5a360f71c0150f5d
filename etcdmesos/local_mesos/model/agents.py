"""Agents come and go at the master: register, lose the connection, miss pings, come back."""

from __future__ import annotations

from typing import Any

from etcdmesos.local_mesos.model import tasks
from etcdmesos.local_mesos.model.books import AgentRecord, Books, Departed, Framework
from etcdmesos.local_mesos.model.frameworks import Frameworks
from etcdmesos.local_mesos.model.messages import (
    KillTask,
    PingSlave,
    PongSlave,
    RegisterSlave,
    Shutdown,
    ShutdownFramework,
    SlaveRegistered,
    UnregisterSlave,
)
from etcdmesos.local_mesos.model.offers import Offers
from etcdmesos.local_mesos.model.operations import Announce
from etcdmesos.local_mesos.model.process import Daemon, MasterSettings, Stream
from etcdmesos.local_mesos.model.tasks import Key, Task

REMOVED = "REASON_AGENT_REMOVED"


class Agents:
    """The agents of one master."""

    def __init__(
        self,
        daemon: Daemon,
        books: Books,
        offers: Offers,
        frameworks: Frameworks,
        announce: Announce,
        settings: MasterSettings,
    ) -> None:
        self._daemon = daemon
        self._books = books
        self._offers = offers
        self._frameworks = frameworks
        self._announce = announce
        self._settings = settings

    # Registering

    def register(self, stream: Stream, said: RegisterSlave) -> None:
        """An agent registers, for the first time or again; the answer goes down the stream."""
        agent_id = said.info.get("id", {}).get("value", "")
        if agent_id in self._books.registry.gone:
            stream.send(Shutdown())
            return
        stream.on_end = lambda: self._daemon.do(self._broken, stream)
        if agent_id:
            self._register_again(agent_id, stream, said)
        else:
            self._register_new(stream, said)
        self._offers.soon()
        if stream.closed:
            # It hung up while its message was on the way.
            self._broken(stream)

    def _register_new(self, stream: Stream, said: RegisterSlave) -> None:
        books = self._books
        there = [one for one in books.agents.values() if one.hostname == said.info["hostname"]]
        for agent in there:
            if agent.life == said.life:
                # It asked again before our answer reached it.
                if agent.stream is not stream:
                    agent.stream.close()
                    # What was sent to it over the old one is lost, launches too.
                    self._take_tasks(agent, said, was_unreachable=False)
                self._take_back(agent, stream, said)
                self._answer(agent)
                return
        for agent in there:
            text = f"Agent {agent.hostname} removed: a new agent registered at the same address"
            self._remove(agent, "TASK_LOST", text, REMOVED)
        agent = self._enter(books.new_id("S"), stream, said)
        self._answer(agent)

    def _answer(self, agent: AgentRecord) -> None:
        patience = self._settings.ping_timeout * self._settings.ping_timeouts_max
        agent.stream.send(SlaveRegistered(agent.id, patience))

    def _enter(self, agent_id: str, stream: Stream, said: RegisterSlave) -> AgentRecord:
        now = self._daemon.clock.now
        info = {**said.info, "id": {"value": agent_id}}
        agent = AgentRecord(agent_id, info, said.pid, said.life, said.total, stream, now)
        self._books.agents[agent_id] = agent
        self._books.registry.admitted[agent_id] = Departed(info, said.pid, now)
        self._announce("AGENT_ADDED", agent.for_operator())
        self._daemon.after(self._settings.ping_timeout, self._ping, agent)
        return agent

    def _take_back(self, agent: AgentRecord, stream: Stream, said: RegisterSlave) -> None:
        agent.stream, agent.life, agent.pid = stream, said.life, said.pid
        agent.connected = True
        agent.unanswered_pings = 0
        if agent.total != said.total:
            # What the agent has on its disk counts: an operation may have been lost on its way.
            self._rescind(agent)
            agent.total = said.total
        agent.free = None

    def _register_again(self, agent_id: str, stream: Stream, said: RegisterSlave) -> None:
        """It was known before: to this master or to the one before it."""
        books, registry = self._books, self._books.registry
        was_unreachable = registry.unreachable.pop(agent_id, None) is not None
        books.recovered.pop(agent_id, None)
        agent = books.agents.get(agent_id)
        if agent is None:
            agent = self._enter(agent_id, stream, said)
        else:
            agent.info, agent.reregistered_time = said.info, self._daemon.clock.now
            if agent.stream is not stream:
                agent.stream.close()
        self._take_back(agent, stream, said)
        self._recover_frameworks(agent, said)
        self._take_tasks(agent, said, was_unreachable)
        self._answer(agent)
        for framework_id, task_id in agent.kill_when_back:
            stream.send(KillTask(framework_id, task_id))
        agent.kill_when_back.clear()

    def _recover_frameworks(self, agent: AgentRecord, said: RegisterSlave) -> None:
        books = self._books
        for info in said.frameworks:
            framework_id = info["id"]["value"]
            if framework_id in books.completed_frameworks:
                agent.stream.send(ShutdownFramework(framework_id))
            elif framework_id not in books.frameworks:
                now = self._daemon.clock.now
                framework = Framework(framework_id, info, now, recovered=True)
                books.frameworks[framework_id] = framework
                self._frameworks.expect_back(framework)

    def _take_tasks(self, agent: AgentRecord, said: RegisterSlave, was_unreachable: bool) -> None:
        agent.executors = {key: (info, role) for key, info, role in said.executors}
        agent.free = None
        reported: set[Key] = set()
        for one in said.tasks:
            key = (one.framework_id, one.id)
            reported.add(key)
            framework = self._books.frameworks.get(one.framework_id)
            if framework is None:
                continue
            task = framework.unreachable.pop(one.id, None) or agent.tasks.get(key) or one
            agent.tasks[key] = task
            if was_unreachable:
                self._tell_returned(framework, agent, task, one.state)
            elif not task.terminal:
                task.state = one.state
        if was_unreachable:
            self._forget_unreachable(agent.id)
        for key in [key for key in agent.tasks if key not in reported]:
            self._lost_by_agent(agent, key)

    def _forget_unreachable(self, agent_id: str) -> None:
        """All tasks of the agent are accounted for now: those that it named, and no others."""
        for framework in self._books.frameworks.values():
            for task_id, task in list(framework.unreachable.items()):
                if task.agent_id == agent_id:
                    del framework.unreachable[task_id]

    def _tell_returned(
        self, framework: Framework, agent: AgentRecord, task: Task, state: str
    ) -> None:
        text, reason = "Unreachable agent re-reregistered", "REASON_AGENT_REREGISTERED"
        self._say(framework, task, state, text, reason, agent.id, **task.last_said())

    def _lost_by_agent(self, agent: AgentRecord, key: Key) -> None:
        """A task the master knows and the agent never got, or forgot."""
        task = agent.tasks.pop(key)
        framework = self._books.frameworks.get(key[0])
        if framework is not None and not task.terminal:
            text = "Task is unknown to the agent"
            self._say(framework, task, "TASK_GONE", text, "REASON_RECONCILIATION", agent.id)
            framework.complete(task)

    def _say(
        self,
        framework: Framework,
        task: Task,
        state: str,
        text: str,
        reason: str,
        agent_id: str,
        **more: Any,
    ) -> None:
        """The master's own word of a task."""
        state = tasks.legible(state, framework.info)
        status = tasks.status(
            task.id,
            state,
            message=text,
            reason=reason,
            agent_id=agent_id,
            timestamp=self._daemon.clock.now,
            **more,
        )
        task.state = state
        task.record(status)
        updated = {"framework_id": {"value": framework.id}, "status": status, "state": state}
        self._announce("TASK_UPDATED", updated)
        framework.send("UPDATE", {"status": status})

    # Leaving

    def _broken(self, stream: Stream) -> None:
        """The connection to an agent broke: its offers are void; the pings decide the rest."""
        for agent in self._books.agents.values():
            if agent.stream is stream and agent.connected:
                agent.connected = False
                self._rescind(agent)
                self._lose_unchecked(agent)

    def _rescind(self, agent: AgentRecord) -> None:
        for offer in self._books.offers_of(agent_id=agent.id):
            self._offers.take_back(offer, rescind=True)

    def _lose_unchecked(self, agent: AgentRecord) -> None:
        """Frameworks without checkpoint lose what ran there when the agent process is gone."""
        frameworks = self._books.frameworks
        lost = [one for one in frameworks.values() if not one.info.get("checkpoint")]
        for framework in lost:
            text, reason = f"Agent {agent.hostname} disconnected", "REASON_AGENT_DISCONNECTED"
            for key in [key for key in agent.tasks if key[0] == framework.id]:
                task = agent.tasks.pop(key)
                if not task.terminal:
                    more = {"executor_id": task.executor_id or None}
                    self._say(framework, task, "TASK_LOST", text, reason, agent.id, **more)
                    framework.complete(task)
            for key in [key for key in agent.executors if key[0] == framework.id]:
                del agent.executors[key]
            agent.free = None

    def _ping(self, agent: AgentRecord) -> None:
        if self._books.agents.get(agent.id) is not agent:
            return
        if agent.unanswered_pings >= self._settings.ping_timeouts_max:
            self._unreachable(agent)
            return
        agent.unanswered_pings += 1
        agent.stream.send(PingSlave(agent.connected))
        self._daemon.after(self._settings.ping_timeout, self._ping, agent)

    def pong(self, agent: AgentRecord, _said: PongSlave) -> None:
        """It lives."""
        agent.unanswered_pings = 0

    def _unreachable(self, agent: AgentRecord) -> None:
        departed = Departed(agent.info, agent.pid, self._daemon.clock.now)
        self._books.registry.unreachable[agent.id] = departed
        self._remove(agent, "TASK_UNREACHABLE", "health check timed out", REMOVED)

    def unregister(self, agent: AgentRecord, _said: UnregisterSlave) -> None:
        """The agent says good-bye (SIGUSR1)."""
        text = f"Agent {agent.hostname} removed: the agent unregistered"
        self._remove(agent, "TASK_LOST", text, REMOVED)

    def mark_gone(self, agent_id: str) -> None:
        """MARK_AGENT_GONE: the operator's word that the agent never comes back."""
        registry = self._books.registry
        known = registry.admitted.pop(agent_id, None) or registry.unreachable.pop(agent_id, None)
        if known is None:
            return
        registry.gone[agent_id] = known
        self._books.recovered.pop(agent_id, None)
        text, reason = "Agent has been marked gone", "REASON_AGENT_REMOVED_BY_OPERATOR"
        agent = self._books.agents.get(agent_id)
        if agent is not None:
            agent.stream.send(Shutdown())
            self._remove(agent, "TASK_GONE_BY_OPERATOR", text, reason)
            return
        for framework in self._books.frameworks.values():
            for task in [t for t in framework.unreachable.values() if t.agent_id == agent_id]:
                del framework.unreachable[task.id]
                self._say(framework, task, "TASK_GONE_BY_OPERATOR", text, reason, agent_id)

    def _remove(self, agent: AgentRecord, state: str, text: str, reason: str) -> None:
        books = self._books
        self._rescind(agent)
        del books.agents[agent.id]
        books.registry.admitted.pop(agent.id, None)
        more = {}
        if state == "TASK_UNREACHABLE":
            more = {"unreachable_time": {"nanoseconds": int(self._daemon.clock.now * 1e9)}}
        for (framework_id, task_id), task in agent.tasks.items():
            framework = books.frameworks.get(framework_id)
            if framework is None:
                continue
            if task.terminal:
                framework.complete(task)
                continue
            self._say(framework, task, state, text, reason, agent.id, **more)
            if more:
                framework.unreachable[task_id] = task
            else:
                framework.complete(task)
        lost = {"agent_id": {"value": agent.id}}
        for framework in books.frameworks.values():
            framework.send("FAILURE", lost)
        self._announce("AGENT_REMOVED", lost)
        self._offers.soon()

    def give_up_recovered(self) -> None:
        """Agents of the registry that did not come back to a new master are unreachable."""
        registry, now = self._books.registry, self._daemon.clock.now
        for agent_id, departed in self._books.recovered.items():
            registry.admitted.pop(agent_id, None)
            registry.unreachable[agent_id] = Departed(departed.info, departed.pid, now)
        self._books.recovered.clear()
