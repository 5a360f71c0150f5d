"""External members, which run outside Mesos: a cluster to adopt, or the targets of a move-out.

Each has its own machine, with a supervisor that restarts it after every exit.  No scheduler
controls them.
"""

import shlex
from random import Random

from attrs import define

from etcdmesos.cluster.queries.members import external_members
from etcdmesos.cluster.state.events import DeclareDeadAsked, MoveInAsked, MoveOutAsked
from etcdmesos.cluster.state.record import Role
from etcdmesos.cluster.status.migration import external_start_command
from etcdmesos.simulation.simulated.etcd import EtcdOptions, EtcdProcess
from etcdmesos.simulation.simulated.etcd.data_directory import DataDirectory
lazy from etcdmesos.simulation.world import World

PEER_PORT = 2380
CLIENT_PORT = 2379
RESTART_DELAY_SECONDS = (1.0, 5.0)
"""The range of the first restart delay.  It is multiplied by the number of restarts."""
MAX_BACKOFF_FACTOR = 10
POLL_SECONDS = 1.0
"""The interval at which the operator checks whether a new member may be started."""
TOKEN = "somebody-elses"  # noqa: S105 (of a cluster)


@define(eq=False)
class _Member:
    options: EtcdOptions
    process: EtcdProcess | None = None
    restarts: int = 0
    stopped_permanently: bool = False
    had_data: bool = False


class ExternalMembers:
    """All external members of one simulation."""

    def __init__(self, world: World, count: int) -> None:
        """Define a cluster of `count` members outside Mesos, each on a new machine."""
        self._world = world
        self._members: dict[str, _Member] = {}
        """The members by name, which is also the name of their machine."""
        # A separate generator, so that restarts do not shift other random draws.
        self._random = Random(f"outsiders {world.options.seed}")  # noqa: S311 (nothing secret)
        self._move_outs = 0
        """The number of `move_out` calls so far, which gives each new machine a unique name."""
        self._request_number = 10_000
        """The ID of the last admin request.  It starts far above those that the Operator uses."""
        names = [f"outside-{n}" for n in range(1, count + 1)]
        cluster = ",".join(f"{name}=http://{name}:{PEER_PORT}" for name in names)
        for name in names:
            world.hosts.add(name)
            self._members[name] = _Member(
                EtcdOptions(
                    name=name,
                    data_directory=f"{name}.etcd",
                    peer_url=f"http://{name}:{PEER_PORT}",
                    client_url=f"http://{name}:{CLIENT_PORT}",
                    initial_cluster=cluster,
                    token=TOKEN,
                )
            )

    def has_host(self, host: str) -> bool:
        """Return whether `host` is the machine of an external member."""
        return host in self._members

    def can_start(self, name: str) -> bool:
        """Return whether the member can start.  etcd rejects one that has lost its data."""
        if name not in self._members:
            return True  # the operator has yet to start it for the first time
        member = self._members[name]
        data = self._world.hosts[name].disk.read(member.options.data_directory)
        written = isinstance(data, DataDirectory) and not data.empty
        # Without data, only a member that joins for the first time can start.
        return written or (member.options.initial_cluster_state != "new" and not member.had_data)

    def has_joined(self, name: str) -> bool:
        """Return whether the member has ever had data on its disk."""
        member = self._members.get(name)
        if member is None:
            return False
        running = member.process is not None and member.process.directory is not None
        return running or member.had_data

    def start(self) -> None:
        """Start every member that is not running."""
        for name in self._members:
            self._start(name)

    def _start(self, name: str) -> None:
        """Start the member's etcd unless it is running or stopped for good."""
        member = self._members[name]
        host = self._world.hosts[name]
        if member.process is not None or member.stopped_permanently:
            return
        if member.had_data and not self.can_start(name):
            # etcd rejects a member that has lost its data, unless all others have too.  Then it
            # would bootstrap a second cluster with the same ID, which looks like the first.
            member.stopped_permanently = True
            return
        if not host.up:
            self._schedule_restart(name)
            return
        if not member.had_data:  # the member list may have changed meanwhile
            member.options = self._options_from_status(name) or member.options
        version = self._world.options.etcd_version
        member.process = self._world.etcd.start(
            host, member.options, version, lambda process: self._on_exit(name, process)
        )

    def _on_exit(self, name: str, process: EtcdProcess) -> None:
        member = self._members[name]
        member.process = None
        member.had_data = member.had_data or process.directory is not None
        self._schedule_restart(name)

    def _schedule_restart(self, name: str) -> None:
        """Restart the member after a backoff, even if removed: its supervisor cannot tell."""
        member = self._members[name]
        member.restarts += 1
        backoff_factor = min(member.restarts, MAX_BACKOFF_FACTOR)
        wait = self._random.uniform(*RESTART_DELAY_SECONDS) * backoff_factor
        self._world.clock.call_after(wait, self._start, name)

    # The operator's requests to the scheduler

    def move_in(self) -> None:
        """Ask the scheduler to move the cluster onto Mesos (`POST /move-in`); ignore the result."""
        self._request_number += 1
        self._world.scheduler.post(MoveInAsked(number=self._request_number))

    def declare_dead(self) -> None:
        """Stop the external voters permanently, then send `POST /declare-dead`."""
        record = self._world.ledger.saved_record
        assert record is not None
        names = [
            external.name for external in external_members(record) if external.role is Role.VOTER
        ]
        for name in names:
            member = self._members[name]
            member.stopped_permanently = True
            if member.process is not None:
                member.process.kill()
        self._request_number += 1
        self._world.scheduler.post(
            DeclareDeadAsked(number=self._request_number, members=tuple(names))
        )

    def move_out(self) -> None:
        """Ask the scheduler to move a member off Mesos to a new machine (`POST /move-out`).

        Then start etcd there, with the command that the scheduler's status shows.
        """
        self._move_outs += 1
        self._request_number += 1
        name = f"elsewhere-{self._move_outs}"
        self._world.hosts.add(name)
        new_member = f"{name}=http://{name}:{PEER_PORT}"
        self._world.scheduler.post(MoveOutAsked(number=self._request_number, member=new_member))
        self._start_when_command_is_shown(name)

    def _start_when_command_is_shown(self, name: str) -> None:
        """Poll until the scheduler's status shows the new member's start command, then run it."""
        options = self._options_from_status(name)
        if options is None:
            self._world.clock.call_after(POLL_SECONDS, self._start_when_command_is_shown, name)
            return
        self._members[name] = _Member(options)
        self._start(name)

    def _options_from_status(self, name: str) -> EtcdOptions | None:
        """Parse the start command that the scheduler shows for this member, if it shows one."""
        model = self._world.scheduler.model
        argv = shlex.split(external_start_command(model)) if model is not None else []
        return EtcdOptions.from_arguments(argv[1:]) if f"--name={name}" in argv else None
