"""Runs one failure in one world, and measures what clients got and what the disks hold."""

import math
from collections.abc import Callable

from attrs import evolve, frozen

from etcdmesos.change_log.controller import STORE_DELAY_SHARE
from etcdmesos.cluster.queries.quorum import quorum
from etcdmesos.cluster.reason import Code
from etcdmesos.cluster.state import events
from etcdmesos.cluster.status.why import why
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.simulation.facts import BackupCompleted, Fact, SegmentArrived, Stepped
from etcdmesos.simulation.judging import ImpossibleWorld, Runaway, Violation
from etcdmesos.simulation.options import Options
from etcdmesos.simulation.schedule import healthy
from etcdmesos.simulation.simulated.operator import CLIENT_ENDPOINT
from etcdmesos.simulation.survival.clients import WRITE_INTERVAL, Client, two_clusters_served
from etcdmesos.simulation.survival.failures import (
    CUT_OFF_CLIENT,
    FAILURES,
    Failure,
    lose_active_scheduler,
)
from etcdmesos.simulation.survival.timing import MARGIN_SECONDS, SKIP_AT, Timing
from etcdmesos.simulation.world import World
from etcdmesos.units import duration

STARTUP_TIMEOUT_SECONDS = 300.0
WARM_UP = (10.0, 25.0)
"""The range of seconds for which clients write before the failure.  It spans one ping of Mesos."""
LAG_SECONDS = 3.0
"""When a majority fails, the other members are this far behind."""
OPERATOR_DELAY = 600.0
"""The operator responds this many seconds after the failure began, but not while it lasts."""
RECOVERY_LIMIT = 900.0
"""A cluster that has not recovered this many seconds after that counts as lost for ever."""
STABLE_SECONDS = 10.0
"""A run ends when the cluster has been complete for this many seconds."""
NO_CAPACITY_SECONDS = 60.0
"""It also ends when a serving cluster has waited this long for an agent with room."""
_COMMANDS: dict[type, str] = {
    events.DeclareDeadAsked: "declare-dead",
    events.RebuildAsked: "rebuild",
    events.ReseedAsked: "reseed",
    events.RestoreAsked: "restore",
    events.ReleaseAsked: "release",
}


class DoesNotStart(BadUsage):
    """The cluster cannot start on these agents, even without a failure."""


@frozen(kw_only=True)
class Effects:
    """What a failure did.  Times are in simulated seconds, and infinite without a recovery."""

    seconds_without_writes: float
    seconds_until_members_back: float
    lost_writes: int
    """The acknowledged writes that the cluster lacks at the end, at one write a second."""
    max_seconds_of_lost_writes: float = 0.0
    """The limit that the settings put on the loss.  It is infinite if they put none."""
    all_data_lost: bool
    """Whether no disk or backup that is left has a copy of the data."""
    two_clusters: bool
    operator_actions: tuple[str, ...]
    """The commands that the operator used, and "manual recovery" if they were not enough."""


def measure(
    options: Options, failure: str, write: Callable[[str], object] | None = None
) -> Effects:
    """Run the failure with that name.  `write` gets the trace.  Raises DoesNotStart."""
    timing = FAILURES[failure].timing(options.scheduler_config())
    try:
        world = World(evolve(options, config=timing.config), write=write, oracles=False)
        return _Experiment(world, FAILURES[failure], timing).run()
    except (Violation, Runaway, ImpossibleWorld) as error:
        problem = str(error).partition("\n")[0]
        raise EtcdMesosError(
            f"the simulation has hit a bug: {problem}; report it with the trace of "
            f"-failure={failure} -seed={options.seed}"
        ) from error


class _Experiment:
    def __init__(self, world: World, failure: Failure, timing: Timing) -> None:
        """Start a healthy cluster and a client, ready for the failure."""
        self._world = world
        self._failure = failure
        self._timing = timing
        self._operator_delay = int(max(OPERATOR_DELAY, timing.seconds + MARGIN_SECONDS))
        self._warm_up = world.random.uniform(*WARM_UP)
        # What the operator had to do.  The dict serves as an ordered set.
        self._actions: dict[str, None] = {}
        world.listeners.append(self._note_action)
        _start_cluster(world)
        self._client = Client(world, CLIENT_ENDPOINT, failure.write_timeout)

    def run(self) -> Effects:
        """Inject the failure after a warm-up, wait for the recovery, and return the effects."""
        world = self._world
        client = self._client
        world.run(self._warm_up)
        victims = self._failure.victims(world)
        survivors = [m.host.name for m in client.members() if m.host.name not in victims]
        size = world.settings.cluster_size
        takes_majority = size - len(survivors) >= quorum(size)
        if takes_majority:
            self._await_worst_moment(victims, survivors)
        # The first write after the failure is sent at once, so the outage is measured in full.
        world.run(max(0.0, client.next_write_at - world.clock.now - 0.001))
        world.network.heal_all()
        client.avoided_hosts = ()
        world.say("failure", self._failure.describe(world.config))
        self._failure.inject(world)
        is_disaster = takes_majority and not self._timing.seconds
        if is_disaster or self._failure.takes_scheduler:
            lose_active_scheduler(world)
        clients = [client]
        # If the failure has created an endpoint behind a partition, write from there too.
        if CUT_OFF_CLIENT in world.network.endpoints:
            clients.append(Client(world, CUT_OFF_CLIENT))
        # Without a quorum, nothing waits for -member-timeout.
        waits = self._timing.seconds or len(survivors) >= quorum(size)
        skipped = self._timing.skipped if waits else 0.0
        world.clock.call_after(SKIP_AT, self._skip, clients, skipped)
        world.clock.call_after(self._operator_delay, self._call_operator)
        members_back = self._await_recovery()
        if members_back > SKIP_AT:
            members_back += skipped
        return self._effects(clients, members_back, takes_majority)

    def _await_worst_moment(self, victims: list[str], survivors: list[str]) -> None:
        """Run until the backup target and the survivors lack as many writes as possible."""
        world = self._world
        lag = LAG_SECONDS
        if world.settings.backups:
            period = _store_interval(world, STORE_DELAY_SHARE)
            if period > 2 * WARM_UP[1]:  # nothing was stored since the client started
                self._skip([self._client], period - self._warm_up - lag - 2 * WRITE_INTERVAL)
            else:
                missing = {"segment"}
                world.when(SegmentArrived, 1, missing.clear)
                world.clock.run_while(lambda: missing, world.clock.now + 2 * period + lag)
                remaining = max(period - WRITE_INTERVAL, WRITE_INTERVAL)
                lag = min(lag, remaining)
                world.run(remaining - lag)
        world.network.partition(tuple(victims), tuple(survivors))
        self._client.avoided_hosts = survivors
        world.run(lag)

    def _skip(self, clients: list[Client], seconds: float) -> None:
        """Count `seconds` in which nothing would change, without simulating them."""
        if seconds:
            self._world.say("report", f"skips {duration(seconds)} of waiting")
            for client in clients:
                client.skip(seconds)

    def _effects(self, clients: list[Client], members_back: float, took_majority: bool) -> Effects:
        """Return the effects at the end of the run."""
        client = self._client
        surviving = self._surviving_keys()
        if self._accepts_writes():
            outage = round(client.longest_outage, 1)
        else:
            outage = math.inf
            self._actions["manual recovery"] = None
        lost = sum(
            count
            for writer in clients
            for key, count in writer.acknowledged.items()
            if key not in (surviving or ())
        )
        two_clusters = two_clusters_served(clients)
        was_replaced = client.served_by[0][1] != client.served_by[-1][1]
        if two_clusters or surviving is None or (lost and not took_majority):
            limit = math.inf
        elif lost or (took_majority and (was_replaced or not self._timing.seconds)):
            limit = max(_store_interval(self._world), lost * WRITE_INTERVAL)
        else:
            limit = 0.0
        return Effects(
            seconds_without_writes=outage,
            seconds_until_members_back=members_back,
            lost_writes=lost,
            max_seconds_of_lost_writes=limit,
            all_data_lost=surviving is None,
            two_clusters=two_clusters,
            operator_actions=tuple(self._actions),
        )

    def _await_recovery(self) -> float:
        """Run until nothing more will change.  Return the seconds until all members were back.

        The run ends once the cluster has stayed healthy, or has long lacked an agent for a missing
        member.  The result is infinity if a member is still missing then.
        """
        world = self._world
        members_back_after = last_trouble = last_progress = 0.0
        for second in range(self._operator_delay + int(RECOVERY_LIMIT)):
            has_all_voters = self._has_all_voters()
            if not has_all_voters:
                members_back_after = second + 1.0
            is_serving = second >= self._timing.seconds and self._accepts_writes()
            has_recovered = is_serving and has_all_voters and healthy(world)
            waits_for_agent = is_serving and not has_all_voters and _lacks_capacity(world)
            if not has_recovered:
                last_trouble = second
            if not waits_for_agent:
                last_progress = second
            is_stable = second - last_trouble >= STABLE_SECONDS
            is_stuck = second - last_progress >= NO_CAPACITY_SECONDS
            if is_stable or is_stuck:
                break
            # Give up if no copy of the data is left for the operator to restore.
            if second == self._operator_delay and self._surviving_keys() is None:
                break
            world.run(1.0)
        return members_back_after if has_all_voters else math.inf

    def _accepts_writes(self) -> bool:
        """Return whether the client's last completed write succeeded."""
        return self._client.failing_since is None

    def _has_all_voters(self) -> bool:
        """Return whether the client's cluster has all its voters running, with good disks."""
        _, cluster_id = self._client.served_by[-1]
        working = [
            member
            for member in self._client.members()
            if member.cluster_id == cluster_id and not member.host.disk.impaired
        ]
        return len(working) >= self._world.initial_settings.cluster_size

    def _surviving_keys(self) -> frozenset[str] | None:
        """Return the cluster's keys or, if none serves, those of the fullest disk or backup."""
        copies = self._world.observer.copies
        _, served = copies.serving_cluster()
        return (
            served if served is not None else max(copies.readable_key_sets(), key=len, default=None)
        )

    def _call_operator(self) -> None:
        """Let the operator do what the status asks for, from now on."""
        world = self._world
        operator = world.operator
        if not any(scheduler.supervised and scheduler.host.up for scheduler in world.schedulers):
            self._actions["new scheduler"] = None
            world.schedulers[-1].supervised = True
            world.schedulers[-1].start()
        if not self._accepts_writes():
            operator.declare_dead()
        operator.intervene_when_asked()
        operator.restore_when_asked()
        operator.rebuild_when_asked()

    def _note_action(self, fact: Fact) -> None:
        """Record the operator's command, if any, that this scheduler step has handled."""
        if not isinstance(fact, Stepped):
            return
        if fact.before.settings.restore.source is not None:
            self._actions["-restore-from"] = None
        if command := _COMMANDS.get(type(fact.event)):
            self._actions[command] = None


def _start_cluster(world: World) -> None:
    """Run until the cluster is healthy, and has its first backup if it takes any."""
    # This set is a flag, which the first completed backup clears.
    missing = {"backup"} if world.settings.backups else set()
    world.when(BackupCompleted, 1, missing.clear)
    world.start()
    world.clock.run_while(lambda: missing or not healthy(world), STARTUP_TIMEOUT_SECONDS)
    if not healthy(world):
        scheduler = world.scheduler
        options = world.options
        reason = why(scheduler.model, scheduler.now) if scheduler.model else scheduler.last_exit
        raise DoesNotStart(
            f"the cluster does not start with -agents={options.agents} and "
            f"-zones={options.zones}: {reason}"
        )


def _store_interval(world: World, log_share: float = 1.0) -> float:
    """Return the seconds between two backups, or a share of the change log's interval if less."""
    backups = world.settings.backups
    if backups is None:
        return math.inf
    return min(backups.interval, log_share * backups.change_log_interval or math.inf)


def _lacks_capacity(world: World) -> bool:
    """Return whether the scheduler waits for an agent, and no operator can make room."""
    waits = world.operator.reason_codes()
    return Code.WAITING_FOR_ROOM in waits and Code.DATA_TAKES_ROOM not in waits
