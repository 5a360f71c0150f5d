"""The simulated Mesos as one object: set it up, give schedulers their ports, break and heal it.

Every fault here is something that happens to real ones.  What follows from it is decided in the
daemons, not here.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from random import Random

from attrs import frozen

from etcdmesos.cluster.state.events import Event
from etcdmesos.local_mesos.model import resources
from etcdmesos.local_mesos.model.resources import Resources, volume_of
from etcdmesos.local_mesos.model.tasks import Executor, Task
from etcdmesos.mesos.master_state import ListedTask
from etcdmesos.simulation.engine.channel import Channels
from etcdmesos.simulation.engine.clock import Clock
from etcdmesos.simulation.engine.hosts import Host
from etcdmesos.simulation.engine.network import Network
from etcdmesos.simulation.invariants import ImpossibleWorld
from etcdmesos.simulation.simulated.mesos.agent import AGENT_PORT, Agent, AgentDisk, ExecutorFactory
from etcdmesos.simulation.simulated.mesos.master import MASTER, Call, Master, Registry, listed
from etcdmesos.simulation.simulated.mesos.options import FrameworkInfo, MesosOptions
from etcdmesos.simulation.simulated.mesos.scheduler_port import SchedulerPort
from etcdmesos.statemachine.ports import Post

__all__ = ["SimulatedMesos"]


@frozen
class Running:
    """An executor that lives."""

    first: Task
    """The task that brought it."""
    launched: Mapping[str, ListedTask]
    """Its tasks, as its agent has them."""


class SimulatedMesos:
    """A master at the party "master" and an agent on each of `hosts`, named as its host is."""

    def __init__(
        self,
        clock: Clock,
        network: Network,
        hosts: Sequence[Host],
        random: Random,
        factory: ExecutorFactory,
        options: MesosOptions | None = None,
    ) -> None:
        """`factory` starts what runs in a container."""
        self.options = options or MesosOptions()
        if len(hosts) > len(self.options.agents):
            raise ImpossibleWorld(f"{len(hosts)} hosts, {len(self.options.agents)} agents")
        self.on_call: Callable[[Call], None] | None = None
        """Told of every scheduler call that a master carries out."""
        self.on_gone: Callable[[Host], None] | None = None
        """Told of every machine that the operator marks as gone."""
        self.channels = Channels(network)
        self.registry = Registry()
        self.disks = {
            host.name: AgentDisk(
                info=spec.info(host.name, AGENT_PORT), total=spec.total(), host=host, spec=spec
            )
            for host, spec in zip(hosts, self.options.agents, strict=False)
        }
        self._clock = clock
        self._network = network
        self._random = random
        self._factory = factory
        network.add_party(MASTER[0])
        self.master = self._new_master()

    def start(self) -> None:
        """Start the master and all agents."""
        self.master.start()
        for name in self.disks:
            self.start_agent(name)

    def scheduler_port(
        self, party: str, post: Post[Event], info: FrameworkInfo | None = None
    ) -> SchedulerPort:
        """A CommandPort for a scheduler process on `party`; `close` it when the process ends."""
        return SchedulerPort(self.channels, party, post, info or FrameworkInfo())

    # Looking

    @property
    def agents(self) -> tuple[str, ...]:
        """Their names, in order."""
        return tuple(self.disks)

    def daemon(self, agent: str) -> Agent | None:
        """The daemon that runs there, if any."""
        return self.disks[agent].daemon

    def agent_id(self, agent: str) -> str:
        """The id last given to the agent, "" if none."""
        return self.disks[agent].agent_id

    def executors(self) -> tuple[Running, ...]:
        """Every executor whose process lives, whoever knows of it."""
        return tuple(
            Running(one.first, {task.id: listed(task) for task in one.launched.values()})
            for one in self._executors()
        )

    def _executors(self) -> Iterator[Executor]:
        return (
            executor
            for disk in self.disks.values()
            for executor in (*disk.executors.values(), *disk.ended)
            if executor.process is not None and executor.process.running
        )

    def executor(self, task_id: str) -> Executor | None:
        """The living executor that was given this task."""
        for executor in self._executors():
            if executor.first.id == task_id or task_id in executor.launched:
                return executor
        return None

    def check(self) -> None:
        """Raise ImpossibleWorld if this Mesos could not exist."""
        books = self.master.books
        for agent in books.agents.values():
            lent = agent.used() + books.offered(agent.id)
            if not agent.total.contains(lent):
                raise ImpossibleWorld(
                    f"more resources of {agent.id} are allocated than it has: {lent}"
                )
            if agent.free not in (None, agent.total - lent):
                raise ImpossibleWorld(f"{agent.id} has {agent.total - lent} free, not {agent.free}")
            if agent.id in (*self.registry.gone, *self.registry.unreachable, *books.recovered):
                raise ImpossibleWorld(f"{agent.id} is both registered and unregistered")
        for framework in books.frameworks.values():
            for task_id in framework.unreachable:
                if books.find_task(framework.id, task_id) is not None:
                    raise ImpossibleWorld(f"{task_id} is both reachable and unreachable")
        for disk in self.disks.values():
            for executor in (*disk.executors.values(), *disk.ended):
                runs = executor.process is not None and executor.process.running
                if runs and not disk.host.up:
                    raise ImpossibleWorld(f"{executor.container_id} runs without power")
                if runs and not executor.alive:
                    raise ImpossibleWorld(f"{executor.container_id} is running after it was reaped")

    # The master

    def _new_master(self) -> Master:
        return Master(self._network, self._random, self.options, self.registry, self._called)

    def _called(self, call: Call) -> None:
        if self.on_call is not None:
            self.on_call(call)

    def kill_master(self) -> None:
        """SIGKILL of the leading master; nobody leads until `start_master`."""
        self.master.kill()

    def start_master(self, agents_after: float = 0.0) -> None:
        """Another master leads; no agent tries it before `agents_after` seconds have passed."""
        if self.master.running:
            return
        self.master = self._new_master()
        self.master.start(recovery=self.options.recovery)
        for disk in self.disks.values():
            if disk.daemon is not None and agents_after:
                disk.daemon.do(disk.daemon.hold_off, agents_after * self._random.random())

    def fail_over(self, down: float = 5.0, agents_after: float = 0.0) -> None:
        """SIGKILL of the leading master; another one leads `down` seconds later."""
        self.kill_master()
        self._clock.call_after(down, self.start_master, agents_after)

    def pause_master(self) -> None:
        """SIGSTOP."""
        self.master.pause()

    def resume_master(self) -> None:
        """SIGCONT."""
        self.master.resume()

    def rescind_offers(self, agent: str = "") -> int:
        """Take back all offers, or those of one agent; how many there were."""
        books = self.master.books
        offers = books.offers_of(agent_id=self.agent_id(agent) if agent else "")
        if agent and not self.agent_id(agent):
            return 0
        for offer in offers:
            self.master.offers.take_back(offer, rescind=True)
        return len(offers)

    def destroy_volume(self, agent: str, volume: str) -> bool:
        """Somebody else of the role destroys a volume; whether it was there, and no task had it."""
        books = self.master.books
        record = books.agents.get(self.agent_id(agent))
        if not self.master.running or record is None or not record.connected:
            return False
        self.rescind_offers(agent)
        free = books.available(record)
        for kind in [kind for kind in free.scalars if volume_of(kind) == volume]:
            (there,) = resources.render(Resources({kind: free.scalars[kind]}))
            destroy = {"type": "DESTROY", "destroy": {"volumes": [there]}}
            self.master.accepting.convert(record, destroy, free, resources.role_of(kind))
            return True
        return False

    # Agents

    def start_agent(self, agent: str) -> None:
        """Start the daemon, if it does not run and its host has power."""
        disk = self.disks[agent]
        if disk.daemon is None and disk.host.up:
            Agent(self.channels, disk, self._random, self.options, self._factory).start()

    def kill_agent(self, agent: str) -> None:
        """SIGKILL of the daemon; executors live on."""
        daemon = self.daemon(agent)
        if daemon is not None:
            daemon.kill()

    def restart_agent(self, agent: str, down: float = 0.0) -> None:
        """SIGKILL of the daemon; it starts again after `down` seconds."""
        self.kill_agent(agent)
        self._clock.call_after(down, self.start_agent, agent)

    def pause_agent(self, agent: str) -> None:
        """SIGSTOP of the daemon."""
        daemon = self.daemon(agent)
        if daemon is not None:
            daemon.pause()

    def resume_agent(self, agent: str) -> None:
        """SIGCONT of the daemon."""
        daemon = self.daemon(agent)
        if daemon is not None:
            daemon.resume()

    def drain_agent(self, agent: str) -> None:
        """DRAIN_AGENT; once its tasks have ended, it is an agent as before."""
        daemon = self.daemon(agent)
        if daemon is not None:
            daemon.do(daemon.executors.drain)

    def unregister_agent(self, agent: str) -> None:
        """SIGUSR1: the agent says good-bye, ends all executors and itself; back as a new one."""
        daemon = self.daemon(agent)
        if daemon is not None:
            daemon.do(daemon.unregister)

    def mark_agent_gone(self, agent: str) -> None:
        """The operator says that the agent never comes back.

        Raises ImpossibleWorld while the host has power: operators must not lie.
        """
        disk = self.disks[agent]
        if disk.host.up:
            raise ImpossibleWorld(f"{agent} is marked as gone, but has power")
        if not self.master.running or disk.agent_id in ("", *self.registry.gone):
            return
        if self.on_gone is not None:
            self.on_gone(disk.host)
        self.master.do(self.master.agents.mark_gone, disk.agent_id)

    def power_off(self, agent: str) -> None:
        """The host loses power: everything on it ends; the disk keeps what was durable."""
        self.disks[agent].host.power_off()

    def power_on(self, agent: str, *, new_id: bool = False) -> None:
        """The host is back.  Its agent knows what it ran, and what nobody has acknowledged yet; or
        nothing, as its own data were lost, and gets a new id."""
        disk = self.disks[agent]
        if disk.host.up:
            return
        # To bring back a machine that was said to be gone, one has to wipe the agent's data.
        if new_id or disk.agent_id in self.registry.gone:
            disk.forget()
        disk.host.power_on()
        self.start_agent(agent)

    def change_address(self, agent: str) -> None:
        """Give a machine that is off a new address.  It keeps its name."""
        disk = self.disks[agent]
        if disk.host.up:
            raise ImpossibleWorld(f"{agent} changes its address while it runs")
        disk.address = disk.host.address = self._network.new_address(agent)

    def repeat_update(self, agent: str, task_id: str) -> bool:
        """The agent sends an unacknowledged update once more; whether there is one."""
        daemon = self.daemon(agent)
        return daemon is not None and daemon.updates.repeat(task_id)

    # Executors

    def fail_next_launch(self, agent: str, count: int = 1) -> None:
        """The next containers there will not start: what they fetch can't be had."""
        self.disks[agent].launches_to_fail = count

    def kill_executor(self, task_id: str) -> bool:
        """SIGKILL of the executor's process, and so of all it started; whether there was one."""
        executor = self.executor(task_id)
        if executor is None or executor.process is None:
            return False
        executor.process.kill()
        return True

    def collect_sandboxes(self, agent: str) -> int:
        """The agent deletes the sandboxes of executors that have ended; how many."""
        disk = self.disks[agent]
        over = [one for one in disk.ended if one.process is None or not one.process.running]
        for executor in over:
            for path in disk.host.disk.paths:
                if path.startswith(executor.sandbox + "/"):
                    disk.host.disk.delete(path)
            disk.ended.remove(executor)
        return len(over)
