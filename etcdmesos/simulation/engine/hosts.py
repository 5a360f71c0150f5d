"""Hosts: a name on the network, the processes that run there, and a disk that outlives them.

A disk is a table of paths; what lies at a path is whatever the simulated program keeps there, and
can be renamed, copied and deleted as a whole.  What a program decides is not looked into here.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Any, Generic, Protocol, TypeVar

from attrs import Factory, define, field

from etcdmesos.simulation.engine.clock import Clock, ProcessClock
from etcdmesos.simulation.engine.core_host import CoreHost
from etcdmesos.simulation.engine.network import Network
from etcdmesos.simulation.judging import ImpossibleWorld, Runaway
from etcdmesos.statemachine.faults import QUICK_RESTART
from etcdmesos.statemachine.step import Command, Event, TimerFired

__all__ = ["Disk", "Host", "Hosts", "OnDisk", "Process", "Supervised"]

FSYNC = (0.0005, 0.003)
"""Seconds of one fsync on a good disk: between these, drawn evenly."""
RECOVERS_WITHIN = 0.25
"""A delayed fsync ends at most this many seconds after its disk has recovered."""
STARVED_PERIOD = 0.5
STARVED_SLICE = 0.05
"""A starved process runs for this many seconds at the start of each period."""


class OnDisk(Protocol):
    """What can lie on a disk."""

    def copy(self) -> OnDisk:
        """An independent copy, as `cp -r` makes one."""
        ...


class Process(Protocol):
    """What runs on a host."""

    @property
    def running(self) -> bool: ...

    def kill(self) -> None:
        """End it as SIGKILL does."""
        ...


@define(eq=False)
class Disk:
    """Paths and what lies there, and how long it takes to make something durable."""

    clock: Clock = field(repr=False)
    random: Random = field(repr=False)
    slowness: float = 1.0
    """Every fsync takes this many times as long."""
    stalled_until: float = 0.0
    """No fsync ends before this moment."""
    delay: float = 0.0
    """`sync` takes this many seconds more.  The delay is infinite while the disk hangs."""
    full: bool = False
    """There is room for no further snapshot or copy."""
    on_delete: Callable[[str, OnDisk], None] | None = field(default=None, repr=False)
    """Told of what was deleted, and where it was."""
    taken_over: set[str] = field(factory=set, init=False)
    """The paths from which a later task has taken the data, leaving a note in their sandbox."""
    orphaned: set[str] = field(factory=set, init=False)
    """The folders that Mesos has deleted and forgotten."""
    _content: dict[str, OnDisk] = field(factory=dict)
    _hidden: dict[str, OnDisk] = field(factory=dict)
    _links: dict[str, str] = field(factory=dict)

    def unmount(self) -> None:
        """Hide everything on the disk."""
        self._hidden.update(self._content)
        self._content.clear()

    def mount(self) -> list[OnDisk]:
        """Show what was hidden, and return it."""
        hidden, self._hidden = self._hidden, {}
        self._content = {**hidden, **self._content}
        return list(hidden.values())

    def everything(self) -> dict[str, OnDisk]:
        """Return all contents by path, including hidden ones."""
        return {**self._hidden, **self._content}

    def orphan(self, folder: str) -> None:
        """Drop what is hidden below a folder that Mesos has forgotten: no task can reach it."""
        self.orphaned.add(folder)
        below = f"{folder}/"
        self._hidden = {path: x for path, x in self._hidden.items() if not path.startswith(below)}

    def link(self, folder: str, target: str) -> None:
        """Make a symbolic link of one folder to another."""
        self._links[folder] = target

    def real(self, path: str) -> str:
        """`path` without symbolic links."""
        for folder, target in self._links.items():
            if path.startswith(f"{folder}/"):
                return target + path[len(folder) :]
        return path

    def read(self, path: str) -> OnDisk | None:
        """What lies at a path; None when nothing does."""
        return self._content.get(self.real(path))

    def write(self, path: str, content: OnDisk) -> None:
        """Put something at a path.  Raises ImpossibleWorld over something else."""
        path = self.real(path)
        if path in self._content and self._content[path] is not content:
            raise ImpossibleWorld(f"{path} exists")
        self._content[path] = content

    def rename(self, path: str, new_path: str) -> None:
        """Move what lies at a path; a process that has it open goes on with it."""
        self.write(new_path, self._content[self.real(path)])
        del self._content[self.real(path)]

    def copy(self, path: str, new_path: str) -> None:
        """An independent copy at another path."""
        self.write(new_path, self._content[self.real(path)].copy())

    def delete(self, path: str) -> None:
        """Forget what lies at a path, if anything."""
        content = self._content.pop(self.real(path), None)
        if content is not None and self.on_delete is not None:
            self.on_delete(self.real(path), content)

    @property
    def paths(self) -> tuple[str, ...]:
        """Where something lies, sorted."""
        return tuple(sorted(self._content))

    def fsync_seconds(self) -> float:
        """How long an fsync that begins now takes, drawn anew each time."""
        least, most = FSYNC
        drawn = (least + (most - least) * self.random.random()) * self.slowness
        return max(0.0, self.stalled_until - self.clock.now) + drawn

    @property
    def impaired(self) -> bool:
        """Return whether any fault slows the disk down."""
        return self.slowness > 1.0 or self.delay > 0.0 or self.stalled_until > self.clock.now

    def sync(self, seconds: float, done: Callable[..., object], *arguments: Any) -> None:
        """Call `done` after `seconds` plus the disk's delay, which may change meanwhile."""
        due = self.clock.now + seconds

        def check() -> None:
            if self.clock.now >= due + self.delay:
                done(*arguments)
            else:
                self.clock.call_at(min(due + self.delay, self.clock.now + RECOVERS_WITHIN), check)

        self.clock.call_at(due, check)


@define(eq=False)
class Host:
    """A machine."""

    name: str
    disk: Disk
    network: Network = field(repr=False)
    up: bool = True
    processes: list[Process] = field(factory=list, repr=False)
    """What was started here and has not ended; in order of start."""
    address: str = Factory(lambda self: self.name, takes_self=True)
    """An etcd on this machine can listen only at this address."""
    starved: bool = False
    """etcd and the scheduler's probes get only a tenth of the CPU time here."""

    def next_run(self, time: float) -> float:
        """Return the first moment from `time` on at which a process here gets the CPU."""
        if not self.starved or time % STARVED_PERIOD < STARVED_SLICE:
            return time
        return (time // STARVED_PERIOD + 1) * STARVED_PERIOD

    def cpu_wait(self) -> float:
        """Return how many seconds a process here has to wait for the CPU now."""
        now = self.network.clock.now
        return self.next_run(now) - now

    def power_off(self) -> None:
        """Everything that runs here ends at once; the disk keeps what was made durable."""
        # Off the network first: the dead can't tell anybody that they are.
        self.up = False
        self.network.set_down(self.name, True)
        for process in tuple(self.processes):
            process.kill()

    def power_on(self) -> None:
        """The machine is back, with nothing running."""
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
        """A new machine that is up."""
        self._network.add_party(name)
        host = Host(name, Disk(self._clock, self._random), self._network)
        self._hosts[name] = host
        return host

    def __getitem__(self, name: str) -> Host:
        return self._hosts[name]

    def all(self) -> tuple[Host, ...]:
        """Every machine, up or not."""
        return tuple(self._hosts.values())


M = TypeVar("M")
R = TypeVar("R")

GO_ON_WITHIN = 0.02
"""Seconds within which the threads of a stopped process go on, one before the other."""
STEPS_MAX = 400
"""In one virtual second; more is a loop."""


class Supervised(Generic[M, R]):
    """The processes of one program on one machine, each with a new model.

    A supervisor starts the next one when one has ended.  A process can be killed between any two of
    its commands and of its saves, stopped and continued.  A subclass says what is in each.
    """

    name = "program"

    def __init__(self, world: Any, host: Host) -> None:
        self.host = host
        self.process = 0
        """The number of the process that runs, or ran last."""
        self.supervised = True
        self.last_exit = ""
        """How the last orderly end was explained."""
        self._world = world
        self._core: CoreHost[M, R] | None = None
        self._clock: ProcessClock | None = None
        """Of all in the process but its core."""
        self._crash: Callable[[Command], bool] | None = None
        self._saves_left: int | None = None
        self._crash_in: float | None = None
        self._steps_before = 0
        self._second = (0, 0)

    def _make(self, clock: ProcessClock) -> CoreHost[M, R]:
        """What runs in the next process, with its ports."""
        raise NotImplementedError

    def _begun(self, core: CoreHost[M, R], clock: ProcessClock) -> None:
        """A process is there, and about to do its first step."""

    def _released(self, command: Command) -> None:
        """The running process lets go of a command."""

    def _saves(self) -> None:
        """The running process is about to save."""

    @property
    def running(self) -> bool:
        """Whether a process exists, stopped or not."""
        return self._core is not None and self._core.running

    @property
    def paused(self) -> bool:
        return self._core is not None and self._core.running and self._core.paused

    @property
    def model(self) -> M | None:
        """The running process' model."""
        return self._core.model if self._core is not None and self._core.running else None

    @property
    def now(self) -> float:
        """What the running process' clock says."""
        return self._core.now if self._core is not None else self._world.clock.now

    @property
    def steps(self) -> int:
        """Steps of all processes so far."""
        return self._steps_before + (self._core.steps if self._core is not None else 0)

    # Life

    def start(self) -> None:
        """Start a process, unless one runs or the machine is off."""
        if self.running or not self.host.up or not self.supervised:
            return
        self._steps_before = self.steps
        self.process = self._world.next_process()
        self._crash = self._saves_left = None
        self._clock = ProcessClock(self._world.clock)
        self._core = core = self._make(self._clock)
        core.before_command = self._before_command
        core.before_save = self._before_save
        core.on_exit = self._exited
        self.host.processes.append(self)
        self._say(f"starts on {self.host.name}")
        self._begun(core, self._clock)
        core.start(TimerFired())

    def kill(self, downtime: float = QUICK_RESTART) -> None:
        """SIGKILL.  The supervisor starts the next process after `downtime` seconds."""
        if self._core is not None and self.running:
            self._core.kill()
            self._ended("killed", downtime)

    def post(self, event: Event) -> None:
        """Have an event arrive at the running process."""
        if self._core is not None:
            self._core.post(event)

    def pause(self) -> None:
        """SIGSTOP."""
        if self._core is not None and self._clock is not None:
            self._core.pause()
            self._clock.stop()

    def resume(self) -> None:
        """SIGCONT."""
        if self._core is not None and self._clock is not None and self.paused:
            random, clock = self._world.random, self._world.clock
            clock.call_after(random.uniform(0.0, GO_ON_WITHIN), self._clock.go_on)
            self._core.resume()

    def crash_before(self, condition: Callable[[Command], bool]) -> None:
        """Kill the running process before the first command for which the condition holds."""
        self._crash = condition

    def crash_at_save(self, number: int, seconds: float | None) -> None:
        """Kill the running process right before its `number`-th save from now on, or in so many
        seconds after that was begun."""
        self._saves_left, self._crash_in = number, seconds

    # The process' inside, watched

    def _count(self, now: float) -> None:
        """Call this in each step."""
        second, steps = self._second
        self._second = (int(now), steps + 1 if second == int(now) else 1)
        if steps > STEPS_MAX:
            raise Runaway(f"{self.name} {self.process} takes {steps} steps within one second")

    def _before_command(self, command: Command) -> bool:
        if self._crash is not None and self._crash(command):
            self._crash = None
            # The core ends itself when told so; what its end means is the same as for `kill`.
            self._world.clock.call_after(0.0, self._ended, "crashed between two commands")
            return False
        self._released(command)
        return True

    def _before_save(self) -> bool:
        self._saves()
        if self._saves_left is None:
            return True
        self._saves_left -= 1
        if self._saves_left > 0:
            return True
        self._saves_left = None
        if self._crash_in is None:
            self._world.clock.call_after(0.0, self._ended, "crashed before a save")
            return False
        self._world.clock.call_after(self._crash_in, self._kill_process, self.process)
        return True

    def _kill_process(self, process: int) -> None:
        if process == self.process:
            self.kill()

    def _exited(self, status: int, reason: str) -> None:
        self.last_exit = f"exit {status}: {reason}" if reason else f"exit {status}"
        self._ended(self.last_exit)

    def _ended(self, how: str, downtime: float = QUICK_RESTART) -> None:
        if self in self.host.processes:
            self.host.processes.remove(self)
        self._say(how)
        if self.supervised:
            self._world.clock.call_after(downtime, self.start)

    def _say(self, what: str) -> None:
        self._world.say(f"{self.name} {self.process}", what)
