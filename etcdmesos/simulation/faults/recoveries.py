"""Faults during reseeds, restores and backups, and the operator's requests for them."""

from collections.abc import Callable, Sequence

from attrs import frozen

from etcdmesos.cluster.state.commands import CheckBackup, PublishSnapshot, SendMessage, VerifyBackup
from etcdmesos.protocol import orders
from etcdmesos.simulation.faults.base import (
    FAILURES,
    Fault,
    NeedsSchedulerAndThreeExecutors,
    cause_failure,
    chosen,
    cut_links,
    on_executor_command,
    scheduler_agent_links,
)
from etcdmesos.simulation.faults.majorities import (
    choose_majority,
    hosts_with_executors,
    kill_majority,
    long_outage_seconds,
)
from etcdmesos.simulation.simulated.backups.storage import BACKUP_ENDPOINT
from etcdmesos.statemachine.step import Command
lazy from etcdmesos.simulation.world import World

SEND_SECONDS = 0.05
"""Seconds that a command needs to reach the master."""
RESEED_COMMANDS = (
    orders.TakeSnapshot,
    orders.Hold,
    orders.MeasureCopy,
    orders.Seed,
    orders.Release,
)


# Reseeds


class _NeedsSchedulerWithBackups:
    """The fault is possible while a scheduler runs, in a world with backups."""

    def available(self, world: World) -> bool:
        return world.storage is not None and world.scheduler.running


@frozen(kw_only=True)
class HitAtOrder(NeedsSchedulerAndThreeExecutors, Fault):
    """A majority is killed.  Just after one command of the reseed, the scheduler, the receiving
    executor, its etcd or its agent is killed.  Alternatively the executor is frozen, or its disk is
    full."""

    group = "quorum"

    def inject(self, world: World) -> None:
        """Force a reseed, and cause a random failure just after a random one of its commands."""
        # Split the random `pick` into independent choices.  The delay is 0 to 0.7 s.
        kind = RESEED_COMMANDS[self.pick % len(RESEED_COMMANDS)]
        delay = self.pick // 5 % 8 / 10
        failure = FAILURES[self.pick // 40 % len(FAILURES)]
        kill_majority(world, self.pick, 0.0, leave=2)
        _fail_after_command(world, kind, delay, failure, self.seconds)


@frozen(kw_only=True)
class OldQuorumReturns(Fault):
    """A majority is cut off, and returns within 2 s after one command of the reseed.  Without a
    reseed, it returns after twice the time of a long outage."""

    group = "quorum"

    def available(self, world: World) -> bool:
        return world.scheduler.running and len(hosts_with_executors(world)) > 2

    def inject(self, world: World) -> None:
        """Cut a majority off, and reconnect it at a random stage of the resulting reseed."""
        network = world.network
        isolated = choose_majority(hosts_with_executors(world), self.pick)
        others = [endpoint for endpoint in network.endpoints if endpoint not in isolated]
        from_each_other = self.pick % 2 == 0
        links = [(host, other) for host in isolated for other in others]
        if from_each_other:
            links += [(a, b) for a in isolated for b in isolated if a < b]
        undo = cut_links(world, links)
        # The random `pick` selects a delay below 2 s, and any command but the last (Release).
        delay = self.pick // 8 % 20 / 10
        kind = RESEED_COMMANDS[self.pick // 2 % 4]
        on_executor_command(world, kind, lambda _: world.clock.call_after(delay, undo))
        world.undo_after(2 * long_outage_seconds(world, self.pick, self.seconds), undo)


@frozen(kw_only=True)
class OrdersLost(Fault):
    """For 8 times `seconds`, messages between the scheduler and the executors are often lost,
    delayed or duplicated."""

    group = "quorum"

    def available(self, world: World) -> bool:
        """Return whether no other fault is disturbing framework messages."""
        return world.mesos.registry.message_delays is None

    def inject(self, world: World) -> None:
        """Drop, delay or duplicate messages between the scheduler and executors for a while."""
        random = world.random
        registry = world.mesos.registry

        def fate() -> Sequence[float]:
            """Return the delay of each copy of a message that arrives: none, one or two."""
            drawn = random.random()
            if drawn < 0.25:
                return ()
            if drawn < 0.5:
                return (random.uniform(0.0, 20.0),)
            return (0.0, random.uniform(0.0, 60.0)) if drawn < 0.75 else (0.0,)

        def undo() -> None:
            registry.message_delays = None

        registry.message_delays = fate
        world.undo_after(self.seconds * 8, undo)


@frozen(kw_only=True)
class OrderOvertaken(Fault):
    """A majority is killed.  The scheduler is killed after its next command to an executor.  That
    command is delayed, so the next scheduler's commands can arrive first."""

    group = "quorum"

    def available(self, world: World) -> bool:
        return (
            world.mesos.registry.message_delays is None
            and world.scheduler.running
            and len(world.executors.running) > 2
        )

    def inject(self, world: World) -> None:
        """Force a reseed, then delay a command to an executor and kill the sending scheduler."""
        registry = world.mesos.registry
        # Long enough for the next scheduler to be elected, plus a random 0 to 29 s.
        delay = world.config.zk_session_timeout_seconds + 5.0 + self.pick % 30
        kill_majority(world, self.pick, 0.0, leave=2)

        def kill_scheduler() -> None:
            registry.message_delays = None
            world.scheduler.kill()

        def on_command(command: Command) -> bool:
            """Delay the first message to an executor.  Return True to stop watching commands."""
            if world.healed:  # the run has stopped injecting faults
                return True
            if not isinstance(command, SendMessage) or registry.message_delays is not None:
                return False
            registry.message_delays = lambda: (delay,)
            world.clock.call_after(SEND_SECONDS, kill_scheduler)
            return True

        world.scheduler.watch(on_command)


@frozen(kw_only=True)
class OperatorReseeds(Fault):
    """The operator requests a reseed, needed or not.  With an odd `pick`, the request names the
    member whose data to use."""

    group = "quorum"

    def available(self, world: World) -> bool:
        return world.scheduler.model is not None

    def inject(self, world: World) -> None:
        """Request a reseed, and half the time name the member whose data it must use."""
        model = world.scheduler.model
        names = [member.name for member in model.record.members] if model is not None else []
        seed_name = chosen(names, self.pick // 2) if names and self.pick % 2 else ""
        world.operator.reseed(seed_name)


# Restores


_READ_FAILURE_MODES = ("refusing", "stalled", "cutting")
"""The failures of a backup target that affect reads."""
_MAX_DELAY_SECONDS = 4.0
"""The longest delay, in seconds, between a command and the failure that follows it."""


@frozen(kw_only=True)
class EverybodyKilled(Fault):
    """All containers are killed, as in `EverybodyEnds`, but only in a world with backups."""

    group = "restores"

    def available(self, world: World) -> bool:
        return world.storage is not None and bool(world.executors.running)

    def inject(self, world: World) -> None:
        """Kill all containers: at once, or one time in three spread over up to 2 s."""
        kill_all_containers(world, 0.0 if self.pick % 3 else min(self.seconds, 2.0))


@frozen(kw_only=True)
class HitDuringRestore(_NeedsSchedulerWithBackups, Fault):
    """All containers are killed.  At one step of the restore, the scheduler, the restoring
    executor, its etcd or its agent is killed.  Alternatively the executor is frozen, or its disk is
    full."""

    group = "restores"

    def inject(self, world: World) -> None:
        """Force a restore, and cause a random failure just after a random one of its stages."""
        # Split the random `pick` into one of 4 stages, one of 6 failures and one of 16 delays.
        failure = FAILURES[self.pick // 4 % len(FAILURES)]
        delay = self.pick // 24 % 16 / 16 * _MAX_DELAY_SECONDS
        kill_all_containers(world, 0.0)

        def schedule_failure(task_id: str) -> None:
            # Without a task, only the scheduler can be made to fail.
            applicable_failure = failure if task_id else "scheduler"
            world.clock.call_after(
                delay, cause_failure, world, applicable_failure, task_id, self.seconds
            )

        on_restore_stage(world, self.pick % 4, schedule_failure)


@frozen(kw_only=True)
class TargetFailsRestore(_NeedsSchedulerWithBackups, Fault):
    """All containers are killed.  At one step of the restore, the backup target rejects requests,
    stalls, drops connections or is unreachable.  Alternatively the agents cannot reach the
    schedulers.  This lasts twice `seconds`."""

    group = "restores"

    def inject(self, world: World) -> None:
        """Force a restore, and at a random stage disrupt the backup storage or the network."""
        kill_all_containers(world, 0.0)
        # Split the random `pick` into one of 4 stages, one of 3 disruptions and one of 16 delays.
        disrupt = (self._break_target, self._cut_target, self._cut_agents)[self.pick // 4 % 3]
        delay = self.pick // 12 % 16 / 16 * _MAX_DELAY_SECONDS
        on_restore_stage(
            world, self.pick % 4, lambda _: world.clock.call_after(delay, disrupt, world)
        )

    def _break_target(self, world: World) -> None:
        """Make the backup storage fail reads in a random way, unless faults have stopped."""
        # `inject` has used the random `pick` for 4 * 3 * 16 = 192 combinations.  Use the rest.
        mode = _READ_FAILURE_MODES[self.pick // 192 % len(_READ_FAILURE_MODES)]
        setattr(world.storage, mode, not world.healed)
        world.undo_after(self.seconds * 2, lambda: setattr(world.storage, mode, False))

    def _cut_target(self, world: World) -> None:
        self._cut(world, [(scheduler.host.name, BACKUP_ENDPOINT) for scheduler in world.schedulers])

    def _cut_agents(self, world: World) -> None:
        self._cut(world, scheduler_agent_links(world))

    def _cut(self, world: World, links: list[tuple[str, str]]) -> None:
        """Cut `links` for twice `seconds`, unless the run has stopped injecting faults."""
        if not world.healed:
            world.undo_after(self.seconds * 2, cut_links(world, links))


@frozen(kw_only=True)
class BackupRots(Fault):
    """The snapshots of the newest one or two intact backups are damaged or deleted."""

    group = "restores"

    def available(self, world: World) -> bool:
        """Return whether there is a restorable backup that this fault could damage."""
        return bool(world.operator.restorable_backups())

    def inject(self, world: World) -> None:
        """Damage or delete the newest intact backup, or one time in four the newest two."""
        assert world.storage is not None
        count = 2 if self.pick % 4 == 0 else 1
        for manifest in world.operator.restorable_backups()[-count:]:
            world.storage.damage_snapshot(manifest.name, gone=self.pick % 3 == 0)
            world.say(BACKUP_ENDPOINT, f"{manifest.name} is damaged")


@frozen(kw_only=True)
class OperatorRestores(Fault):
    """The operator requests a restore of the newest backup, needed or not.  With an odd `pick`, the
    request names any intact backup."""

    group = "restores"

    def available(self, world: World) -> bool:
        return world.storage is not None and world.scheduler.model is not None

    def inject(self, world: World) -> None:
        """Request a restore of a random backup (odd `pick`) or of the newest one."""
        backups = world.operator.restorable_backups()
        if backups and self.pick % 2:
            world.operator.restore(chosen(backups, self.pick // 2).name)
        else:
            # Half the time, allow an older backup in case the newest is damaged.
            world.operator.restore(older=self.pick // 2 % 2 == 0)


@frozen(kw_only=True)
class OperatorSetsBack(Fault):
    """The operator restores a backup over the running cluster.  For most values of `pick`, one step
    of the restore is disturbed as in `HitDuringRestore`."""

    group = "set_backs"

    def available(self, world: World) -> bool:
        return bool(world.operator.restorable_backups())

    def inject(self, world: World) -> None:
        """Restore over the running cluster, usually with a random failure at a random stage."""
        backups = world.operator.restorable_backups()
        world.operator.restore(chosen(backups, self.pick).name, over_living=True)
        # Split the random `pick` into independent choices.  The delay is 0 to 0.7 s.
        kind = _ROLLBACK_COMMANDS[self.pick // 8 % len(_ROLLBACK_COMMANDS)]
        failure = FAILURES[self.pick // 32 % len(FAILURES)]
        delay = self.pick // 192 % 8 / 10
        if kind is not None:
            _fail_after_command(world, kind, delay, failure, self.seconds)


_ROLLBACK_COMMANDS = (None, orders.Hold, orders.FetchBackup, orders.Seed)


def _fail_after_command(
    world: World, kind: type[orders.Order], delay: float, failure: str, seconds: float
) -> None:
    """Call `cause_failure` `delay` seconds after the next executor command of this kind."""

    def schedule_failure(command: orders.Order) -> None:
        world.clock.call_after(delay, cause_failure, world, failure, command.task_id, seconds)

    on_executor_command(world, kind, schedule_failure)


def kill_all_containers(world: World, within: float) -> None:
    """Kill all running containers, one by one, within `within` seconds."""
    running = list(world.executors.running)
    for number, executor in enumerate(running):
        world.clock.call_after(within * number / len(running), executor.kill)


def on_restore_stage(world: World, stage: int, callback: Callable[[str], object]) -> None:
    """Call `callback` when a restore next reaches `stage`, unless all faults have stopped.

    The stages are: verify (0), publish (1), fetch (2) and restore (3).  The callback receives the
    ID of the task that does the work, or "" for the scheduler.
    """

    def on_command(command: Command) -> bool:
        """Call `callback` if `command` begins the stage.  Return True to stop watching."""
        if world.healed:
            return True
        task_id = ""
        kind: type = type(command)
        if isinstance(command, SendMessage):
            decoded = orders.decode(command.data)
            kind = type(decoded)
            task_id = decoded.task_id
        if kind is not _RESTORE_STAGES[stage]:
            return False
        callback(task_id)
        return True

    world.scheduler.watch(on_command)


_RESTORE_STAGES: tuple[type, ...] = (CheckBackup, PublishSnapshot, orders.FetchBackup, orders.Seed)


# Backups


_BACKUP_FAILURES = tuple(failure for failure in FAILURES if failure != "disk")
"""A full disk is omitted, because a backup needs no space on the agent."""


@frozen(kw_only=True)
class TargetMisbehaves(Fault):
    """For 4 times `seconds`, the backup target rejects requests, stalls, is full, drops
    connections, truncates uploads or loses its responses."""

    group = "backups"

    FAILURE_MODES = ("refusing", "stalled", "full", "cutting", "truncating", "mute")

    def available(self, world: World) -> bool:
        """Return whether there is a backup storage that does not already fail in this way."""
        return world.storage is not None and not getattr(world.storage, self._failure_mode)

    def inject(self, world: World) -> None:
        """Make the backup storage fail in one random way for four times `seconds`."""
        setattr(world.storage, self._failure_mode, True)
        world.undo_after(
            self.seconds * 4, lambda: setattr(world.storage, self._failure_mode, False)
        )

    @property
    def _failure_mode(self) -> str:
        """The name of the storage's failure flag that the random number `pick` selects."""
        return self.FAILURE_MODES[self.pick % len(self.FAILURE_MODES)]


@frozen(kw_only=True)
class TargetOutOfReach(Fault):
    """For 4 times `seconds`, the backup target is unreachable from the schedulers, from the agents,
    or from both."""

    group = "backups"

    def available(self, world: World) -> bool:
        return world.storage is not None

    def inject(self, world: World) -> None:
        """Cut the backup storage off from the schedulers, the agents or both for a while."""
        schedulers = tuple(scheduler.host.name for scheduler in world.schedulers)
        choices = (schedulers, world.mesos.agents, (*schedulers, *world.mesos.agents))
        isolated = choices[self.pick % len(choices)]
        links = [(endpoint, BACKUP_ENDPOINT) for endpoint in isolated]
        world.undo_after(self.seconds * 4, cut_links(world, links))


@frozen(kw_only=True)
class HitDuringBackup(_NeedsSchedulerWithBackups, Fault):
    """The operator requests a backup.  While it is uploaded or verified, the scheduler, the
    executor, its etcd or its agent is killed, or the executor is frozen."""

    group = "backups"

    def inject(self, world: World) -> None:
        """Request a backup, and cause a random failure during its upload or verification."""
        world.operator.back_up()
        # Split the random `pick` into the stage, the delay and the failure.
        rest, stage = divmod(self.pick, 3)
        rest, sixteenths = divmod(rest, 16)
        during_verification = stage == 0
        max_delay = 1.0 if during_verification else 4.0
        delay = max_delay * sixteenths / 16
        failure = _BACKUP_FAILURES[rest % len(_BACKUP_FAILURES)]

        def kill_at_verification(command: Command) -> bool:
            """Kill the scheduler soon after `VerifyBackup`.  Return True to stop watching."""
            if world.healed:  # the run's period of faults is over
                return True
            if not isinstance(command, VerifyBackup):
                return False
            world.clock.call_after(delay, world.scheduler.kill)
            return True

        if during_verification:
            world.scheduler.watch(kill_at_verification)
        else:
            _fail_after_command(world, orders.Backup, delay, failure, self.seconds)


@frozen(kw_only=True)
class OperatorBacksUp(Fault):
    """The operator requests a backup."""

    group = "backups"

    def available(self, world: World) -> bool:
        return world.storage is not None and world.scheduler.model is not None

    def inject(self, world: World) -> None:
        world.operator.back_up()
