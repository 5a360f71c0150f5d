"""Members that run outside: a cluster that somebody else began, to be taken in; and those to which
ours is let go.

Each has a machine of its own, and a supervisor there, which starts it again whatever it ended of.
Nobody here obeys a scheduler.
"""

from __future__ import annotations

import shlex
from random import Random
from typing import TYPE_CHECKING

from attrs import define

from etcdmesos.cluster.queries.members import external_members
from etcdmesos.cluster.state.events import DeclareDeadAsked, MoveInAsked, MoveOutAsked
from etcdmesos.cluster.state.record import Role
from etcdmesos.cluster.status.migration import external_start_command
from etcdmesos.simulation.simulated.etcd import EtcdOptions, EtcdProcess
from etcdmesos.simulation.simulated.etcd.data_directory import DataDirectory

if TYPE_CHECKING:
    from etcdmesos.simulation.world import World

__all__ = ["Outsiders"]

PEERS, CLIENTS = 2380, 2379
RESTART_WITHIN = (1.0, 5.0)
"""Seconds until the next start; each of the first ones adds as much."""
PATIENT = 10
LOOKS_EVERY = 1.0
"""Seconds between two looks of the operator whether a member may be started."""
TOKEN = "somebody-elses"  # noqa: S105 (of a cluster)


@define(eq=False)
class _Member:
    options: EtcdOptions
    process: EtcdProcess | None = None
    starts: int = 0
    over: bool = False
    """Whether it was ended for good."""
    had_data: bool = False


class Outsiders:
    """All members outside of one world."""

    def __init__(self, world: World, count: int) -> None:
        self._world = world
        self._members: dict[str, _Member] = {}
        """By the name of the machine, which is also that of the member."""
        # Of its own, so that it shifts nothing else.
        self._random = Random(f"outsiders {world.options.seed}")  # noqa: S311 (nothing secret)
        self._invited = 0
        self._asked = 10_000
        names = [f"outside-{n}" for n in range(1, count + 1)]
        cluster = ",".join(f"{name}=http://{name}:{PEERS}" for name in names)
        for name in names:
            world.hosts.add(name)
            self._members[name] = _Member(
                EtcdOptions(
                    name=name,
                    data_directory=f"{name}.etcd",
                    peer_url=f"http://{name}:{PEERS}",
                    client_url=f"http://{name}:{CLIENTS}",
                    initial_cluster=cluster,
                    token=TOKEN,
                )
            )

    @property
    def client_urls(self) -> tuple[str, ...]:
        """Of those that the world began with."""
        return tuple(one.options.client_url for one in self._members.values())

    def has(self, host: str) -> bool:
        """Whether that machine runs one of them."""
        return host in self._members

    def starts(self, name: str) -> bool:
        """Whether it starts, sooner or later: etcd refuses a member that has lost its data."""
        if name not in self._members:
            return True  # the operator has yet to start it for the first time
        member = self._members[name]
        data = self._world.hosts[name].disk.read(member.options.data_directory)
        written = isinstance(data, DataDirectory) and not data.empty
        return written or (member.options.initial_cluster_state != "new" and not member.had_data)

    def joined(self, name: str) -> bool:
        """Whether that member has data on its disk, or ever had."""
        member = self._members.get(name)
        if member is None:
            return False
        running = member.process is not None and member.process.directory is not None
        return running or member.had_data

    def start(self) -> None:
        """Have everybody started who is not running."""
        for name in self._members:
            self._start(name)

    def _start(self, name: str) -> None:
        member, host = self._members[name], self._world.hosts[name]
        if member.process is not None or member.over:
            return
        if member.had_data and not self.starts(name):
            # etcd refuses, unless all others have lost theirs, too: then it would found the same
            # cluster anew, and nobody could tell the two apart.
            member.over = True
            return
        if not host.up:
            self._again(name)
            return
        if not member.had_data:  # then the others may have changed since it was first told
            member.options = self._told(name) or member.options
        version, start = self._world.options.etcd_version, self._world.etcd.start
        member.process = start(host, member.options, version, lambda one: self._ended(name, one))

    def _ended(self, name: str, process: EtcdProcess) -> None:
        member = self._members[name]
        member.process, member.had_data = None, member.had_data or process.directory is not None
        self._again(name)

    def _again(self, name: str) -> None:
        """Its supervisor does not know whether it was removed, and tries for ever."""
        member = self._members[name]
        member.starts += 1
        wait = self._random.uniform(*RESTART_WITHIN) * min(member.starts, PATIENT)
        self._world.clock.call_after(wait, self._start, name)

    # What the operator asks of the scheduler

    def move_in(self) -> None:
        """`POST /move-in`, whatever comes of it."""
        self._asked += 1
        self._world.scheduler.post(MoveInAsked(number=self._asked))

    def declare_dead(self) -> None:
        """End those that vote for good, and then `POST /declare-dead`."""
        record = self._world.books.durable
        assert record is not None
        names = [one.name for one in external_members(record) if one.role is Role.VOTER]
        for name in names:
            member = self._members[name]
            member.over = True
            if member.process is not None:
                member.process.kill()
        self._asked += 1
        self._world.scheduler.post(DeclareDeadAsked(number=self._asked, members=tuple(names)))

    def move_out(self) -> None:
        """`POST /move-out` with a new machine, and start its member with the command that the
        scheduler shows."""
        self._invited += 1
        name, self._asked = f"elsewhere-{self._invited}", self._asked + 1
        self._world.hosts.add(name)
        invited = f"{name}=http://{name}:{PEERS}"
        self._world.scheduler.post(MoveOutAsked(number=self._asked, member=invited))
        self._start_when_told(name)

    def _start_when_told(self, name: str) -> None:
        options = self._told(name)
        if options is None:
            self._world.clock.call_after(LOOKS_EVERY, self._start_when_told, name)
            return
        self._members[name] = _Member(options)
        self._start(name)

    def _told(self, name: str) -> EtcdOptions | None:
        """What the scheduler shows for that member now; None if nothing."""
        model = self._world.scheduler.model
        told = shlex.split(external_start_command(model)) if model is not None else []
        return EtcdOptions.from_arguments(told[1:]) if f"--name={name}" in told else None
