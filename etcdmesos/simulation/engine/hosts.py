"""Simulates machines, their disks, and the supervised processes on them.

A disk maps paths to objects, such as an etcd data directory.  Each object is renamed, copied or
deleted as a whole, and outlives the process that wrote it.
"""

from collections.abc import Callable
from random import Random
from typing import Any, Protocol

from attrs import Factory, define, field

from etcdmesos.simulation.engine.clock import Clock, ProcessClock
from etcdmesos.simulation.engine.core_host import CoreHost
from etcdmesos.simulation.engine.network import Network
from etcdmesos.simulation.judging import ImpossibleWorld, Runaway
from etcdmesos.statemachine.faults import QUICK_RESTART
from etcdmesos.statemachine.step import Command, Event, TimerFired

__all__ = ["Disk", "DiskContent", "Host", "Hosts", "Process", "Supervised"]

FSYNC_SECONDS = (0.0005, 0.003)
"""The range from which the duration of an fsync on a healthy disk is drawn uniformly."""
DISK_POLL_SECONDS = 0.25
"""A delayed fsync ends at most this many seconds after its disk has recovered."""
STARVED_PERIOD_SECONDS = 0.5
STARVED_SLICE_SECONDS = 0.05
"""A starved process runs for this many seconds at the start of each period."""


class DiskContent(Protocol):
    """An object that can be stored on a disk."""

    def copy(self) -> DiskContent:
        """Return an independent copy, like `cp -r`."""
        ...


class Process(Protocol):
    """A process on a host."""

    @property
    def running(self) -> bool: ...

    def kill(self) -> None:
        """Kill the process, like SIGKILL."""
        ...


@define(eq=False)
class Disk:
    """A host's files by path, and the speed at which it syncs them."""

    clock: Clock = field(repr=False)
    random: Random = field(repr=False)
    slowness: float = 1.0
    """Every fsync takes this many times as long."""
    stalled_until: float = 0.0
    """No fsync ends before this moment."""
    delay: float = 0.0
    """`sync` takes this many seconds more.  The delay is infinite while the disk hangs."""
    full: bool = False
    """Whether the disk lacks the space for another snapshot or copy."""
    on_delete: Callable[[str, DiskContent], None] | None = field(default=None, repr=False)
    """A hook that receives the path and the content of each deleted entry."""
    moved_paths: set[str] = field(factory=set, init=False)
    """The paths from which a later task has taken the data, leaving a note in their sandbox."""
    orphaned: set[str] = field(factory=set, init=False)
    """The folders that Mesos has deleted and forgotten."""
    _blocked_until: float = field(default=0.0, init=False)
    """An fsync that began during a stall waits this long, even if the stall is healed earlier."""
    _content: dict[str, DiskContent] = field(factory=dict)
    _unmounted: dict[str, DiskContent] = field(factory=dict)
    _links: dict[str, str] = field(factory=dict)

    def unmount(self) -> None:
        """Hide everything on the disk."""
        self._unmounted.update(self._content)
        self._content.clear()

    def mount(self) -> list[DiskContent]:
        """Make the hidden contents visible again, and return them."""
        hidden, self._unmounted = self._unmounted, {}
        self._content = {**hidden, **self._content}
        return list(hidden.values())

    def all_contents(self) -> dict[str, DiskContent]:
        """Return all contents by path, including hidden ones."""
        return {**self._unmounted, **self._content}

    def orphan(self, folder: str) -> None:
        """Mark `folder` as forgotten by Mesos, after the caller has deleted its visible files.

        Also drop the files that `unmount` has hidden, so that `mount` does not bring them back.
        """
        self.orphaned.add(folder)
        prefix = f"{folder}/"
        self._unmounted = {
            path: content
            for path, content in self._unmounted.items()
            if not path.startswith(prefix)
        }

    def link(self, folder: str, target: str) -> None:
        """Make `folder` a symbolic link to `target`."""
        self._links[folder] = target

    def unlink(self, folder: str) -> None:
        """Remove the symbolic link `folder`, if there is one.  Its target stays."""
        self._links.pop(folder, None)

    def resolve(self, path: str) -> str:
        """Return `path` with its symbolic link resolved."""
        for folder, target in self._links.items():
            if path.startswith(f"{folder}/"):
                return target + path[len(folder) :]
        return path

    def read(self, path: str) -> DiskContent | None:
        """Return the content at `path`, or None if there is none."""
        return self._content.get(self.resolve(path))

    def write(self, path: str, content: DiskContent) -> None:
        """Store `content` at `path`.  Raises ImpossibleWorld if other content is there."""
        path = self.resolve(path)
        if path in self._content and self._content[path] is not content:
            raise ImpossibleWorld(f"{path} exists")
        self._content[path] = content

    def rename(self, path: str, new_path: str) -> None:
        """Move the content at `path`.  A process that has it open keeps using it."""
        self.write(new_path, self._content[self.resolve(path)])
        del self._content[self.resolve(path)]

    def copy(self, path: str, new_path: str) -> None:
        """Store an independent copy of the content of `path` at `new_path`."""
        self.write(new_path, self._content[self.resolve(path)].copy())

    def delete(self, path: str) -> None:
        """Delete the content at `path`, if there is any."""
        content = self._content.pop(self.resolve(path), None)
        if content is not None and self.on_delete is not None:
            self.on_delete(self.resolve(path), content)

    @property
    def paths(self) -> tuple[str, ...]:
        """The sorted paths of all visible contents."""
        return tuple(sorted(self._content))

    def fsync_seconds(self) -> float:
        """Draw the duration of an fsync that starts now."""
        shortest, longest = FSYNC_SECONDS
        seconds = (shortest + (longest - shortest) * self.random.random()) * self.slowness
        self._blocked_until = max(self._blocked_until, self.stalled_until)
        return max(0.0, self.stalled_until - self.clock.now) + seconds

    @property
    def impaired(self) -> bool:
        """Return whether any fault slows the disk down."""
        is_stalled = max(self.stalled_until, self._blocked_until) > self.clock.now
        return self.slowness > 1.0 or self.delay > 0.0 or is_stalled

    def sync(self, seconds: float, done: Callable[..., object], *arguments: Any) -> None:
        """Call `done` after `seconds` plus the disk's delay, which may change meanwhile."""
        due = self.clock.now + seconds

        def check() -> None:
            if self.clock.now >= due + self.delay:
                done(*arguments)
            else:
                self.clock.call_at(min(due + self.delay, self.clock.now + DISK_POLL_SECONDS), check)

        self.clock.call_at(due, check)


@define(eq=False)
class Host:
    """A machine."""

    name: str
    disk: Disk
    network: Network = field(repr=False)
    up: bool = True
    processes: list[Process] = field(factory=list, repr=False)
    """The running processes, in the order in which they started."""
    address: str = Factory(lambda self: self.name, takes_self=True)
    """An etcd on this machine can listen only at this address."""
    starved: bool = False
    """etcd and the scheduler's probes get only a tenth of the CPU time here."""

    def next_cpu_time(self, time: float) -> float:
        """Return the first moment from `time` on at which a process here gets the CPU."""
        if not self.starved or time % STARVED_PERIOD_SECONDS < STARVED_SLICE_SECONDS:
            return time
        return (time // STARVED_PERIOD_SECONDS + 1) * STARVED_PERIOD_SECONDS

    def cpu_wait(self) -> float:
        """Return how many seconds a process here has to wait for the CPU now."""
        now = self.network.clock.now
        return self.next_cpu_time(now) - now

    def power_off(self) -> None:
        """Kill all processes at once.  The disk keeps the data that was synced."""
        # Leave the network first, so that the killed processes cannot notify their peers.
        self.up = False
        self.network.set_down(self.name, True)
        for process in tuple(self.processes):
            process.kill()

    def power_on(self) -> None:
        """Turn the machine on, without starting any process."""
        self.up = True
        self.network.set_down(self.name, False)


class Hosts:
    """All machines, by name, in the order in which they were added."""

    def __init__(self, clock: Clock, network: Network, random: Random) -> None:
        self._clock = clock
        self._network = network
        self._random = random
        self._hosts: dict[str, Host] = {}

    def add(self, name: str) -> Host:
        """Add a machine that is powered on, and return it."""
        self._network.add_endpoint(name)
        host = Host(name, Disk(self._clock, self._random), self._network)
        self._hosts[name] = host
        return host

    def __getitem__(self, name: str) -> Host:
        return self._hosts[name]

    def all(self) -> tuple[Host, ...]:
        """Return all machines, including those that are off."""
        return tuple(self._hosts.values())


MAX_RESUME_DELAY_SECONDS = 0.02
"""After SIGCONT, the adapters' threads resume up to this much later than the controller."""
MAX_STEPS_PER_SECOND = 400
"""More steps than this in one virtual second count as an endless loop."""


class Supervised[M, R]:
    """A program on one machine, which a supervisor restarts with a new model whenever it exits.

    Its process can be paused, resumed, or killed before any command or save.  A subclass implements
    `_create_process`.
    """

    name = "program"

    def __init__(self, world: Any, host: Host) -> None:
        self.host = host
        self.process = 0
        """The number of the process that runs, or ran last."""
        self.supervised = True
        self.last_exit = ""
        """The status and the reason of the last normal exit."""
        self._world = world
        self._core: CoreHost[M, R] | None = None
        self._clock: ProcessClock | None = None
        """The clock of the process's adapters."""
        self._crash_condition: Callable[[Command], bool] | None = None
        self._saves_until_crash: int | None = None
        self._crash_delay: float | None = None
        self._steps_before = 0
        # The current virtual second and the steps taken in it, to detect an endless loop.
        self._steps_in_second = (0, 0)

    def _create_process(self, clock: ProcessClock) -> CoreHost[M, R]:
        """Return a new process with its controller and its ports."""
        raise NotImplementedError

    def _on_started(self, core: CoreHost[M, R], clock: ProcessClock) -> None:
        """Let a subclass act before a new process takes its first step."""

    def _on_command_sent(self, command: Command) -> None:
        """Let a subclass observe a command that the process sends."""

    def _on_save(self) -> None:
        """Let a subclass act just before the process saves its record."""

    @property
    def running(self) -> bool:
        """Whether a process is alive, even if it is paused."""
        return self._core is not None and self._core.running

    @property
    def paused(self) -> bool:
        return self._core is not None and self._core.running and self._core.paused

    @property
    def awaits_store(self) -> bool:
        return self._core is not None and self._core.awaits_store

    @property
    def model(self) -> M | None:
        """The running process's model, or None if no process runs."""
        return self._core.model if self._core is not None and self._core.running else None

    @property
    def now(self) -> float:
        """The time on the latest process's clock."""
        return self._core.now if self._core is not None else self._world.clock.now

    @property
    def steps(self) -> int:
        """The total number of steps of all processes so far."""
        return self._steps_before + (self._core.steps if self._core is not None else 0)

    # Lifecycle

    def start(self) -> None:
        """Start a process, unless one runs, the machine is off or the supervisor is disabled."""
        if self.running or not self.host.up or not self.supervised:
            return
        # Carry over the step count of the earlier processes.
        self._steps_before = self.steps
        self.process = self._world.next_process()
        self._crash_condition = self._saves_until_crash = None
        self._clock = ProcessClock(self._world.clock)
        self._core = core = self._create_process(self._clock)
        core.before_command = self._before_command
        core.before_save = self._before_save
        core.on_exit = self._on_exit
        self.host.processes.append(self)
        self._trace(f"starts on {self.host.name}")
        self._on_started(core, self._clock)
        core.start(TimerFired())

    def kill(self, downtime: float = QUICK_RESTART) -> None:
        """Kill the process.  The supervisor starts the next one after `downtime` seconds."""
        if self._core is not None and self.running:
            self._core.kill()
            self._on_process_ended("killed", downtime)

    def post(self, event: Event) -> None:
        """Deliver an event to the process, if it is running."""
        if self._core is not None:
            self._core.post(event)

    def pause(self) -> None:
        """Pause the process, like SIGSTOP."""
        if self._core is not None and self._clock is not None:
            self._core.pause()
            self._clock.pause()

    def resume(self) -> None:
        """Resume the process, like SIGCONT."""
        if self._core is not None and self._clock is not None and self.paused:
            random = self._world.random
            clock = self._world.clock
            clock.call_after(random.uniform(0.0, MAX_RESUME_DELAY_SECONDS), self._clock.resume)
            self._core.resume()

    def crash_before(self, condition: Callable[[Command], bool]) -> None:
        """Kill the running process before the first command for which the condition holds."""
        self._crash_condition = condition

    def crash_at_save(self, number: int, seconds: float | None) -> None:
        """Kill the running process at its `number`-th save from now.

        It dies `seconds` after the save starts, or just before the save if `seconds` is None.
        """
        self._saves_until_crash = number
        self._crash_delay = seconds

    # Hooks that the process calls

    def _count_step(self, now: float) -> None:
        """Count one step.  Raises Runaway after too many steps within the same second."""
        second, steps = self._steps_in_second
        self._steps_in_second = (int(now), steps + 1 if second == int(now) else 1)
        if steps > MAX_STEPS_PER_SECOND:
            raise Runaway(f"{self.name} {self.process} takes {steps} steps within one second")

    def _before_command(self, command: Command) -> bool:
        """Return False if the process must crash instead of sending `command`."""
        if self._crash_condition is not None and self._crash_condition(command):
            self._crash_condition = None
            # CoreHost kills itself when this returns False.  Then clean up as `kill` does.
            self._world.clock.call_after(
                0.0, self._on_process_ended, "crashed between two commands"
            )
            return False
        self._on_command_sent(command)
        return True

    def _before_save(self) -> bool:
        """Count down to a planned crash.  Return False if it happens before this save."""
        self._on_save()
        if self._saves_until_crash is None:
            return True
        self._saves_until_crash -= 1
        if self._saves_until_crash > 0:
            return True
        self._saves_until_crash = None
        if self._crash_delay is None:
            self._world.clock.call_after(0.0, self._on_process_ended, "crashed before a save")
            return False
        self._world.clock.call_after(self._crash_delay, self._kill_if_current, self.process)
        return True

    def _kill_if_current(self, process: int) -> None:
        """Kill the process with this number, unless a restart has already replaced it."""
        if process == self.process:
            self.kill()

    def _on_exit(self, status: int, reason: str) -> None:
        self.last_exit = f"exit {status}: {reason}" if reason else f"exit {status}"
        self._on_process_ended(self.last_exit)

    def _on_process_ended(self, reason: str, downtime: float = QUICK_RESTART) -> None:
        """Trace why the process ended, and schedule its restart after `downtime` seconds."""
        if self in self.host.processes:
            self.host.processes.remove(self)
        self._trace(reason)
        if self.supervised:
            self._world.clock.call_after(downtime, self.start)

    def _trace(self, message: str) -> None:
        self._world.say(f"{self.name} {self.process}", message)
