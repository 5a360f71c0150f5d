"""The simulated Mesos as one object, which creates schedulers' ports and injects faults.

Every fault here also happens to a real Mesos.  The master and the agents decide its consequences.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from random import Random

from attrs import frozen

from etcdmesos.cluster.state.events import Event
from etcdmesos.local_mesos.model import resources
from etcdmesos.local_mesos.model.resources import Resources, volume_id_of
from etcdmesos.local_mesos.model.tasks import Executor, Task
from etcdmesos.mesos.master_state import ListedTask
from etcdmesos.simulation.engine.channel import Channels
from etcdmesos.simulation.engine.clock import Clock
from etcdmesos.simulation.engine.hosts import Host
from etcdmesos.simulation.engine.network import Network
from etcdmesos.simulation.invariants import ImpossibleWorld
from etcdmesos.simulation.simulated.mesos.agent import AGENT_PORT, Agent, AgentDisk, ExecutorFactory
from etcdmesos.simulation.simulated.mesos.master import (
    MASTER,
    Call,
    Master,
    Registry,
    to_listed_task,
)
from etcdmesos.simulation.simulated.mesos.options import FrameworkInfo, MesosOptions
from etcdmesos.simulation.simulated.mesos.scheduler_port import SchedulerPort
from etcdmesos.statemachine.ports import Post


@frozen
class RunningExecutor:
    """An executor whose process is running."""

    first_task: Task
    """The task that caused the executor's launch."""
    launched: Mapping[str, ListedTask]
    """The executor's tasks, as its agent sees them."""


class SimulatedMesos:
    """A master at the network endpoint "master", and one agent per host, named after the host."""

    def __init__(
        self,
        clock: Clock,
        network: Network,
        hosts: Sequence[Host],
        random: Random,
        factory: ExecutorFactory,
        options: MesosOptions | None = None,
    ) -> None:
        """Create the cluster without starting it.  `factory` starts each container's process."""
        self.options = options or MesosOptions()
        if len(hosts) > len(self.options.agents):
            raise ImpossibleWorld(f"{len(hosts)} hosts, {len(self.options.agents)} agents")
        self.on_call: Callable[[Call], None] | None = None
        """The callback for every scheduler call that a master accepts, except SUBSCRIBE."""
        self.on_gone: Callable[[Host], None] | None = None
        """The callback for every machine that the operator marks as gone."""
        self.on_abort: Callable[[str, str], object] = lambda _endpoint, _reason: None
        """The callback for a master or an agent whose fatal check has failed."""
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
        network.add_endpoint(MASTER[0])
        self.master = self._new_master()

    def start(self) -> None:
        """Start the master and all agents."""
        self.master.start()
        for name in self.disks:
            self.start_agent(name)

    def scheduler_port(
        self, endpoint: str, post: Post[Event], info: FrameworkInfo | None = None
    ) -> SchedulerPort:
        """Return the Mesos port of a scheduler at the network endpoint `endpoint`.

        Close it when the process exits.
        """
        return SchedulerPort(self.channels, endpoint, post, info or FrameworkInfo())

    # Inspection

    @property
    def agents(self) -> tuple[str, ...]:
        """Return the agents' names, in order."""
        return tuple(self.disks)

    def daemon(self, agent: str) -> Agent | None:
        """Return the agent's process, or None if it is not running."""
        return self.disks[agent].daemon

    def agent_id(self, agent: str) -> str:
        """Return the agent's current ID, or "" if it has none."""
        return self.disks[agent].agent_id

    def executors(self) -> tuple[RunningExecutor, ...]:
        """Return every running executor, even if its agent or the master has forgotten it."""
        return tuple(
            RunningExecutor(
                executor.first_task,
                {task.id: to_listed_task(task) for task in executor.launched.values()},
            )
            for executor in self._running_executors()
        )

    def _running_executors(self) -> Iterator[Executor]:
        return (
            executor
            for disk in self.disks.values()
            for executor in (*disk.executors.values(), *disk.completed_executors)
            if executor.process is not None and executor.process.running
        )

    def check(self) -> None:
        """Raise ImpossibleWorld if a real Mesos could not be in this state."""
        self._check_agents()
        self._check_unreachable_tasks()
        self._check_executors()

    def _check_agents(self) -> None:
        """Raise ImpossibleWorld if an agent's resources or its registration are inconsistent."""
        records = self.master.records
        for agent in records.agents.values():
            allocated = agent.used() + records.offered(agent.id)
            # A reregistration may undo an operation whose result is on offer or in use.
            if agent.reregistered_time is None and not agent.total.contains(allocated):
                raise ImpossibleWorld(
                    f"more resources of {agent.id} are allocated than it has: {allocated}"
                )
            if agent.cached_available not in (None, agent.total - allocated):
                raise ImpossibleWorld(
                    f"{agent.id} has {agent.total - allocated} free, not {agent.cached_available}"
                )
            if agent.id in (*self.registry.gone, *self.registry.unreachable, *records.recovered):
                raise ImpossibleWorld(f"{agent.id} is both registered and unregistered")

    def _check_unreachable_tasks(self) -> None:
        """Raise ImpossibleWorld if the master also lists an unreachable task as reachable."""
        records = self.master.records
        for framework in records.frameworks.values():
            for task_id in framework.unreachable:
                if records.find_task(framework.id, task_id) is not None:
                    raise ImpossibleWorld(f"{task_id} is both reachable and unreachable")

    def _check_executors(self) -> None:
        """Raise ImpossibleWorld if an executor runs without power, or after it was reaped."""
        for disk in self.disks.values():
            for executor in (*disk.executors.values(), *disk.completed_executors):
                runs = executor.process is not None and executor.process.running
                if runs and not disk.host.up:
                    raise ImpossibleWorld(f"{executor.container_id} runs without power")
                if runs and not executor.alive:
                    raise ImpossibleWorld(f"{executor.container_id} is running after it was reaped")

    # The master

    def _new_master(self) -> Master:
        master = Master(self._network, self._random, self.options, self.registry, self._notify_call)
        master.on_abort = partial(self._abort, master, MASTER[0])
        return master

    def _abort(self, daemon: Master | Agent, endpoint: str, reason: str) -> None:
        daemon.kill()
        self.on_abort(endpoint, reason)

    def _notify_call(self, call: Call) -> None:
        if self.on_call is not None:
            self.on_call(call)

    def kill_master(self) -> None:
        """Kill the leading master.  There is no leader until `start_master`."""
        self.master.kill()

    def start_master(self, agents_after: float = 0.0) -> None:
        """Start a new master.  Each agent waits up to `agents_after` extra seconds to register."""
        if self.master.running:
            return
        self.master = self._new_master()
        self.master.start(recovery=self.options.recovery)
        for disk in self.disks.values():
            if disk.daemon is not None and agents_after:
                disk.daemon.dispatch(
                    disk.daemon.reschedule_registration, agents_after * self._random.random()
                )

    def fail_over(self, down: float = 5.0, agents_after: float = 0.0) -> None:
        """Kill the leading master, and start another one `down` seconds later."""
        self.kill_master()
        self._clock.call_after(down, self.start_master, agents_after)

    def pause_master(self) -> None:
        """Send SIGSTOP to the master."""
        self.master.pause()

    def resume_master(self) -> None:
        """Send SIGCONT to the master."""
        self.master.resume()

    def remove_framework(self, framework_id: str) -> None:
        """Remove a framework, as its failover timeout does.  Its volumes stay."""
        if (framework := self.master.records.frameworks.get(framework_id)) is not None:
            self.master.dispatch(self.master.frameworks.remove, framework)

    def rescind_offers(self, agent: str = "") -> int:
        """Rescind all offers, or those of one agent.  Return how many there were."""
        records = self.master.records
        offers = records.offers_of(agent_id=self.agent_id(agent) if agent else "")
        if agent and not self.agent_id(agent):
            return 0
        for offer in offers:
            self.master.offers.remove_offer(offer, rescind=True)
        return len(offers)

    def destroy_volume(self, agent: str, volume: str) -> bool:
        """Destroy a volume, as another framework in the same role could.

        Returns False if the volume does not exist, is in use, or is unreachable.  That framework
        takes care not to abort Mesos, so it also spares an agent that may still be registering.
        """
        records = self.master.records
        agent_record = records.agents.get(self.agent_id(agent))
        if not self.master.running or agent_record is None or not agent_record.connected:
            return False
        daemon = self.daemon(agent)
        if daemon is None or daemon.master is None or self._network.is_cut(agent, MASTER[0]):
            return False
        self.rescind_offers(agent)
        free = records.available(agent_record)
        resource_key = next((key for key in free.scalars if volume_id_of(key) == volume), None)
        if resource_key is None:
            return False
        (volume_json,) = resources.render(Resources({resource_key: free.scalars[resource_key]}))
        destroy = {"type": "DESTROY", "destroy": {"volumes": [volume_json]}}
        self.master.accept_handler.apply(
            agent_record, destroy, free, resources.role_of(resource_key), key=None
        )
        return True

    # Agents

    def start_agent(self, agent: str) -> None:
        """Start the agent process, if it is not running and its host has power."""
        disk = self.disks[agent]
        if disk.daemon is None and disk.host.up:
            daemon = Agent(self.channels, disk, self._random, self.options, self._factory)
            daemon.on_abort = partial(self._abort, daemon, agent)
            daemon.start()

    def kill_agent(self, agent: str) -> None:
        """Kill the agent process.  Its executors keep running."""
        daemon = self.daemon(agent)
        if daemon is not None:
            daemon.kill()

    def restart_agent(self, agent: str, down: float = 0.0) -> None:
        """Kill the agent process, and start it again after `down` seconds."""
        self.kill_agent(agent)
        self._clock.call_after(down, self.start_agent, agent)

    def pause_agent(self, agent: str) -> None:
        """Send SIGSTOP to the agent process."""
        daemon = self.daemon(agent)
        if daemon is not None:
            daemon.pause()

    def resume_agent(self, agent: str) -> None:
        """Send SIGCONT to the agent process."""
        daemon = self.daemon(agent)
        if daemon is not None:
            daemon.resume()

    def forget_agent_id(self, agent: str) -> list[str]:
        """Kill the agent process, and delete `meta/slaves/latest`.  Return the old ID's sandboxes.

        As with `--launcher=posix`, the executors keep running, but no agent accepts them again.
        """
        self.kill_agent(agent)
        disk = self.disks[agent]
        disk.wipe_agent_state()
        return [executor.sandbox for executor in disk.completed_executors]

    def delete_meta(self, agent: str) -> None:
        """Kill the agent process, and make it forget its ID, reservations and volumes.

        The volumes' folders stay, so a new volume with the same role and ID has the old data.
        """
        self.forget_agent_id(agent)
        self.disks[agent].total = self.disks[agent].spec.total()

    def take_ports(self, agent: str, ports: Resources) -> None:
        """Give these ports to an unrelated framework."""
        used = self.registry.used_elsewhere
        used[agent] = used.get(agent, resources.NONE) + ports

    def free_taken_ports(self) -> None:
        """Stop the unrelated framework's tasks, so that their ports are closed and offered."""
        for agent, used in self.registry.used_elsewhere.items():
            host = self.disks[agent].host
            for first, last in used.ranges.get("ports", ()):
                for port in range(first, last + 1):
                    if listener := host.network.listener(host.address, port):
                        host.network.unlisten(host.address, port, listener)
            self.registry.used_elsewhere[agent] = Resources(used.scalars)

    def is_port_taken(self, agent: str, port: int) -> bool:
        """Return whether an unrelated framework has this port."""
        used = self.registry.used_elsewhere.get(agent, resources.NONE)
        return used.contains(Resources(ranges={"ports": ((port, port),)}))

    def drain_agent(self, agent: str) -> None:
        """Send DRAIN_AGENT.  The agent stays deactivated until `reactivate_agent`."""
        if agent_id := self.agent_id(agent):
            self.master.dispatch(self.master.agents.drain, agent_id)

    def reactivate_agent(self, agent: str) -> None:
        """Send REACTIVATE_AGENT, which the master refuses until the drain has finished."""
        if not self.is_draining(agent):
            self.master.dispatch(self.master.agents.reactivate, self.agent_id(agent))

    def is_draining(self, agent: str) -> bool:
        """Return whether a drain waits for a task's end, or for the acknowledgement of one."""
        listed = self.master.records.agents.get(self.agent_id(agent))
        return self.is_deactivated(agent) and listed is not None and bool(listed.tasks)

    def is_deactivated(self, agent: str) -> bool:
        """Return whether the agent was drained, and has not been reactivated."""
        return self.agent_id(agent) in self.registry.drained

    def kill_tasks(self, agent: str) -> None:
        """Kill the agent's tasks, as DRAIN_AGENT does, but leave the agent active."""
        daemon = self.daemon(agent)
        if daemon is not None:
            daemon.dispatch(daemon.executors.drain)

    def unregister_agent(self, agent: str) -> None:
        """Send SIGUSR1: the agent unregisters, destroys its executors, loses its ID and exits."""
        daemon = self.daemon(agent)
        if daemon is not None:
            daemon.dispatch(daemon.unregister)

    def mark_agent_gone(self, agent: str) -> None:
        """Mark the agent gone, as an operator does for a machine that will never return.

        Raises ImpossibleWorld while the host has power: operators must not lie.
        """
        disk = self.disks[agent]
        if disk.host.up:
            raise ImpossibleWorld(f"{agent} is marked as gone, but has power")
        if not self.master.running or disk.agent_id in ("", *self.registry.gone):
            return
        if self.on_gone is not None:
            self.on_gone(disk.host)
        self.master.dispatch(self.master.agents.mark_gone, disk.agent_id)

    def power_off(self, agent: str) -> None:
        """Cut the host's power.  All its processes die, and its disk keeps only durable data."""
        self.disks[agent].host.power_off()

    def power_on(self, agent: str, *, new_id: bool = False) -> None:
        """Power the host on, and start its agent.

        The agent recovers its executors and unacknowledged updates.  With `new_id` it has lost that
        state, and registers as a new agent.
        """
        disk = self.disks[agent]
        if disk.host.up:
            return
        # A machine that was marked gone can only rejoin after the agent's state is wiped.
        if new_id or disk.agent_id in self.registry.gone:
            disk.wipe_agent_state()
        disk.host.power_on()
        self.start_agent(agent)

    def change_address(self, agent: str) -> None:
        """Give a machine that is off a new address.  It keeps its name."""
        disk = self.disks[agent]
        if disk.host.up:
            raise ImpossibleWorld(f"{agent} changes its address while it runs")
        disk.address = disk.host.address = self._network.new_address(agent)

    def repeat_update(self, agent: str, task_id: str) -> bool:
        """Make the agent resend an unacknowledged update.  Return whether it sent one."""
        daemon = self.daemon(agent)
        return daemon is not None and daemon.updates.resend_now(task_id)

    # Executors

    def fail_next_launch(self, agent: str, count: int = 1) -> None:
        """Make the fetch fail for the agent's next `count` containers."""
        self.disks[agent].launches_to_fail = count
