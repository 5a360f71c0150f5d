"""Faults that cause quorum loss, or affect the surviving members.

Faults during a reseed are in `recoveries`.
"""

from itertools import product

from attrs import frozen

from etcdmesos.simulation.faults.base import (
    Fault,
    NeedsAgent,
    NeedsThreeExecutors,
    chosen,
    cut_links,
    scheduler_agent_links,
)
from etcdmesos.simulation.simulated.executor.host import ExecutorHost
lazy from etcdmesos.simulation.world import World


@frozen(kw_only=True)
class MajorityKilled(NeedsThreeExecutors, Fault):
    """A majority of the containers is killed, at once or within `seconds`.  At least one survives.
    With five or more members, one survivor sometimes lacks the latest writes."""

    group = "quorum"

    def inject(self, world: World) -> None:
        """Kill a majority in a random way: leaving a lagging survivor, at once, or gradually."""
        # `pick` is random.  Only five or more members leave two survivors, one of which can lag.
        running = list(world.executors.running)
        if len(running) > 4 and self.pick % 3 == 0:
            self._kill_with_lagging_survivor(world, running)
            return
        kill_majority(world, self.pick, 0.0 if self.pick % 2 else self.seconds)

    def _kill_with_lagging_survivor(self, world: World, running: list[ExecutorHost]) -> None:
        """Cut one member off while clients write, then kill all others except one follower."""
        lagging = chosen(running, self.pick)
        host = lagging.container.host.name
        agents = world.mesos.agents
        heal = cut_links(world, [(host, other) for other in agents if other != host])

        def kill() -> None:
            heal()
            # Spare a follower, because a surviving leader would let the lagging member catch up.
            followers = [
                executor
                for executor in running
                if executor is not lagging and not _is_leader(executor)
            ]
            spared = [chosen(followers, self.pick)] if followers else []
            if world.healed:
                return  # the simulation has ended all faults in the meantime
            for executor in running:
                if executor is not lagging and executor not in spared:
                    executor.kill()

        # Long enough for a few writes.
        world.undo_after(3 * world.options.write_pause, kill)


def _is_leader(executor: ExecutorHost) -> bool:
    process = executor.etcd
    return process is not None and process.serving_peers and process.raft.leadership is not None


@frozen(kw_only=True)
class MajorityLosesPower(Fault):
    """The machines of a majority have a long outage without power.  If `pick` is a multiple of 3,
    the operator marks their agents as gone, and they return with new IDs."""

    group = "quorum"

    def available(self, world: World) -> bool:
        return len(hosts_with_executors(world)) > 2

    def inject(self, world: World) -> None:
        """Power off a majority for long.  One time in three, they return as new agents."""
        new_id = self.pick % 3 == 0
        lost = choose_majority(hosts_with_executors(world), self.pick)
        for agent in lost:
            world.mesos.power_off(agent)
            if new_id:
                world.mesos.mark_agent_gone(agent)

        def undo() -> None:
            for agent in lost:
                world.mesos.power_on(agent, new_id=new_id)

        world.undo_after(long_outage_seconds(world, self.pick, self.seconds), undo)


@frozen(kw_only=True)
class MajorityCutOff(Fault):
    """The machines of a majority have a long outage in which they reach only each other.  With an
    even `pick`, clients can still write to them."""

    group = "quorum"

    def available(self, world: World) -> bool:
        return len(hosts_with_executors(world)) > 2

    def inject(self, world: World) -> None:
        """Partition a majority from all other machines, except the client half the time."""
        network = world.network
        isolated = choose_majority(hosts_with_executors(world), self.pick)
        clients_can_write = self.pick % 2 == 0
        others = [endpoint for endpoint in network.endpoints if endpoint not in isolated]
        if clients_can_write:
            others.remove("client")
        undo = cut_links(world, product(isolated, others))
        world.undo_after(long_outage_seconds(world, self.pick, self.seconds), undo)


@frozen(kw_only=True)
class TimeOutInterrupted(Fault):
    """A majority is cut off for two periods.  Each lasts about 60 % of `-reseed-timeout` longer
    than Mesos needs to notice it.  In between, the majority returns for 10 s plus `seconds`, or the
    Mesos master fails over."""

    group = "quorum"

    def available(self, world: World) -> bool:
        return len(hosts_with_executors(world)) > 2 and world.mesos.master.running

    def inject(self, world: World) -> None:
        """Cut a majority off for two periods, each shorter than the reseed timeout.

        Between them the master fails over (odd `pick`) or the network heals.  Either must reset the
        scheduler's timer.
        """
        network = world.network
        clock = world.clock
        isolated = choose_majority(hosts_with_executors(world), self.pick)
        links = [
            (host, endpoint)
            for host in isolated
            for endpoint in network.endpoints
            if endpoint not in isolated
        ]
        # Mesos marks an agent unreachable after five missed pings.  The rest is a margin.
        detection_seconds = 6 * world.options.ping_timeout + 2.0
        period_seconds = detection_seconds + 0.6 * world.initial_settings.reseed_timeout

        def cut() -> None:
            if not world.healed:
                for link in links:
                    network.cut(*link)

        def heal() -> None:
            for link in links:
                network.heal(*link)

        def interrupt() -> None:
            if world.healed:
                return
            if self.pick % 2:
                world.mesos.kill_master()
                world.mesos.start_master()
            else:
                heal()
                clock.call_after(10.0 + self.seconds, cut)

        cut()
        clock.call_after(period_seconds, interrupt)
        world.undo_after(2 * period_seconds + detection_seconds + self.seconds, heal)


@frozen(kw_only=True)
class SchedulerSeesNobody(NeedsAgent, Fault):
    """The schedulers have a long outage in which they reach Mesos and ZooKeeper, but no member.
    The cluster keeps its quorum."""

    group = "quorum"

    def inject(self, world: World) -> None:
        """Cut all schedulers off from all agents for a long time."""
        undo = cut_links(world, scheduler_agent_links(world))
        world.undo_after(long_outage_seconds(world, self.pick, self.seconds), undo)


@frozen(kw_only=True)
class SurvivorStandsStill(NeedsThreeExecutors, Fault):
    """A majority is killed.  One survivor's etcd or executor is frozen for 10 s plus 1 to 5 times
    `seconds`."""

    group = "quorum"

    def inject(self, world: World) -> None:
        """Kill a majority, and freeze one survivor's etcd (odd `pick`) or its executor."""
        # `pick` is random.  It also selects the survivor, and 1 to 5 times `seconds`.
        survivor = chosen(kill_majority(world, self.pick, 0.0), self.pick // 3)
        etcd = survivor.etcd
        seconds = 10.0 + self.seconds * (1 + self.pick % 5)
        if self.pick % 2 and etcd is not None:
            etcd.pause()
            world.undo_after(seconds, etcd.resume)
        else:
            survivor.core.pause()
            world.undo_after(seconds, survivor.core.resume)


@frozen(kw_only=True)
class SurvivorsDiskFull(NeedsThreeExecutors, Fault):
    """A majority is killed.  One survivor's disk has no room for snapshots or copies for 5 s plus
    twice `seconds`."""

    group = "quorum"

    def inject(self, world: World) -> None:
        """Kill a majority, and fill a random survivor's disk for a while."""
        survivors = kill_majority(world, self.pick, 0.0)
        disk = chosen(survivors, self.pick // 3).container.host.disk
        disk.full = True

        def undo() -> None:
            disk.full = False

        world.undo_after(5.0 + self.seconds * 2, undo)


@frozen(kw_only=True)
class SurvivorsDataDamaged(NeedsThreeExecutors, Fault):
    """A majority is killed, and one survivor's data directory is permanently damaged.  With an odd
    `pick`, that survivor's etcd is killed too."""

    group = "quorum"

    def inject(self, world: World) -> None:
        """Kill a majority and damage one survivor's data.  Half the time, kill its etcd too."""
        survivors = kill_majority(world, self.pick, 0.0, leave=2)
        etcd = chosen(survivors, self.pick // 3).etcd
        if etcd is not None and etcd.directory is not None:
            etcd.directory.damaged = True
            if self.pick % 2:
                etcd.kill()


@frozen(kw_only=True)
class MajorityLostInPlace(NeedsThreeExecutors, Fault):
    """A majority is killed, and so is the etcd of each survivor.  The survivors restart without a
    quorum, so they answer no requests."""

    group = "quorum"

    def inject(self, world: World) -> None:
        """Kill a majority, and crash the survivors' etcd so that it restarts without a quorum."""
        for survivor in kill_majority(world, self.pick, 0.0):
            if survivor.etcd is not None:
                survivor.etcd.kill()


@frozen(kw_only=True)
class MajorityWithoutEtcd(NeedsThreeExecutors, Fault):
    """The etcd processes of a majority are killed every 2 s.  Their executors keep running."""

    group = "quorum"

    def inject(self, world: World) -> None:
        """Kill the etcd processes of a majority every 2 s for `seconds`."""
        victims = choose_majority(list(world.executors.running), self.pick)
        until = world.clock.now + self.seconds

        def kill() -> None:
            for executor in victims:
                if executor.etcd is not None:
                    executor.etcd.kill()
            if world.clock.now < until and not world.healed:
                world.clock.call_after(2.0, kill)

        kill()


def kill_majority(
    world: World, pick: int, spread_seconds: float, *, leave: int = 1
) -> list[ExecutorHost]:
    """Kill a majority of the containers over `spread_seconds` seconds, and return the survivors.

    The random number `pick` selects the victims: a bare majority, or all but `leave`.
    """
    running = list(world.executors.running)
    victims = choose_majority(running, pick, leave)
    for number, executor in enumerate(victims):
        world.clock.call_after(spread_seconds * number / len(victims), executor.kill)
    return [executor for executor in running if executor not in victims]


def choose_majority[T](items: list[T], pick: int, leave: int = 1) -> list[T]:
    """Return a bare majority of `items` or, half the time, all but `leave` if that is more."""
    quorum = len(items) // 2 + 1
    # Callers also make choices from `pick`.  Dividing by 7 keeps these two from following theirs.
    first, is_bare_majority = divmod(pick // 7, 2)
    count = quorum if is_bare_majority else max(quorum, len(items) - leave)
    return [items[(first + number) % len(items)] for number in range(count)]


def hosts_with_executors(world: World) -> list[str]:
    """Return the names of the machines that run an executor."""
    names: dict[str, None] = {}
    for executor in world.executors.running:
        names[executor.container.host.name] = None
    return list(names)


def long_outage_seconds(world: World, pick: int, seconds: float) -> float:
    """Return a duration that outlasts Mesos' agent timeout (five pings) by `seconds`.

    For three in four values of the random `pick`, it also leaves time for a reseed.
    """
    past_agent_timeout = 5 * world.options.ping_timeout + seconds
    allows_reseed = pick // 5 % 4 != 0
    reseed_seconds = world.initial_settings.reseed_timeout + 30.0 if allows_reseed else 0.0
    return past_agent_timeout + reseed_seconds
