"""Operators' commands, changes to etcd's authentication, and faults of external members."""

from attrs import frozen

from etcdmesos.cluster.state.cluster_config import MAX_CLUSTER_SIZE
from etcdmesos.simulation.engine.hosts import Host
from etcdmesos.simulation.faults.base import (
    Fault,
    NeedsExecutor,
    NeedsScheduler,
    NeedsServingEtcd,
    chosen,
)
from etcdmesos.simulation.faults.masters import (
    cancel_maintenance,
    schedule_maintenance,
    send_inverse_offer,
)
lazy from etcdmesos.simulation.world import World

UNDO_DELAY_FACTOR = 4.0
"""The operator undoes a change after this many times `seconds`."""
REDUCED_CPUS = 0.9
"""A rollout changes a member's CPU limit between 1 and this."""
APPLIED_OPTION = "heartbeat-interval=100"
"""This is etcd's default, so only the members' command line changes."""
MAX_ROLLOUT_PROBE_INTERVAL = 5.0
"""The longest probe interval, in seconds, with which a rollout finishes before the run ends."""


@frozen(kw_only=True)
class ChangesPaused(NeedsScheduler, Fault):
    """The operator pauses the scheduler for 4 times `seconds`.  With an odd `pick`, the operator
    resumes it after half of that time."""

    group = "operators"

    def inject(self, world: World) -> None:
        """Pause the scheduler's changes for a while, and half the time resume them early."""
        seconds = UNDO_DELAY_FACTOR * self.seconds
        world.operator.pause(max(1, round(seconds)))
        if self.pick % 2:
            world.undo_after(seconds / 2, world.operator.resume)


@frozen(kw_only=True)
class MemberReplaced(NeedsScheduler, Fault):
    """The operator requests the replacement of one member, healthy or not."""

    group = "operators"

    def inject(self, world: World) -> None:
        """Request the replacement of the member that the random number `pick` selects."""
        world.operator.replace(self.pick)


@frozen(kw_only=True)
class MemberRestarted(NeedsScheduler, Fault):
    """The operator requests the restart of one member, healthy or not."""

    group = "operators"

    def inject(self, world: World) -> None:
        """Request the restart of the member that the random number `pick` selects."""
        world.operator.restart(self.pick)


@frozen(kw_only=True)
class LeaderMoved(NeedsScheduler, Fault):
    """The operator requests that another member becomes the leader."""

    group = "operators"

    def inject(self, world: World) -> None:
        world.operator.move_leader()


@frozen(kw_only=True)
class ClusterResized(NeedsScheduler, Fault):
    """The operator resizes the cluster to between 1 and 7 members, and back after 4 times
    `seconds`."""

    group = "operators"

    def inject(self, world: World) -> None:
        """Resize the cluster to a random valid size, and later back to its initial size."""
        size = world.initial_settings.cluster_size
        world.operator.resize(1 + (size + self.pick % MAX_CLUSTER_SIZE) % MAX_CLUSTER_SIZE)
        world.undo_after(UNDO_DELAY_FACTOR * self.seconds, lambda: world.operator.resize(size))


@frozen(kw_only=True)
class MembersRolledOn(Fault):
    """The operator sets another CPU limit for members, and requests a rollout.
    This needs a probe interval of at most 5 s."""

    group = "operators"

    def available(self, world: World) -> bool:
        # With slower probes, the rollout would not finish before the run ends.
        return (
            world.scheduler.running
            and world.initial_settings.probe_interval <= MAX_ROLLOUT_PROBE_INTERVAL
        )

    def inject(self, world: World) -> None:
        """Set another CPU limit, and roll that out to the members."""
        model = world.scheduler.model
        is_reduced = model is not None and model.settings.cpus == REDUCED_CPUS
        world.operator.set_config(sandbox_cpu_limit=1.0 if is_reduced else REDUCED_CPUS)
        world.operator.keep_rolling_out()


@frozen(kw_only=True)
class SettingsApplied(NeedsScheduler, Fault):
    """The operator applies an etcd option, a longer member timeout and a CPU limit, in any phase.
    Depending on `pick`, the size changes for 4 times `seconds`, a rollout follows, or the operator
    returns to the schedulers' files after that time."""

    group = "settings"

    def inject(self, world: World) -> None:
        """Apply the settings, and schedule what the random number `pick` selects."""
        operator, initial = world.operator, world.initial_settings
        variant, later = self.pick % 4, UNDO_DELAY_FACTOR * self.seconds
        other_size = 1 + self.pick % MAX_CLUSTER_SIZE
        operator.apply_config(
            cluster_size=other_size if variant == 1 else None,
            etcd_option=(*initial.config.etcd_option, APPLIED_OPTION),
            member_timeout=initial.member_timeout + 5.0,
            sandbox_cpu_limit=initial.cpus * (REDUCED_CPUS if self.pick % 3 else 1.0),
        )
        if variant == 1:
            world.undo_after(later, lambda: operator.resize(initial.cluster_size))
        elif variant == 2 and initial.probe_interval <= MAX_ROLLOUT_PROBE_INTERVAL:
            operator.keep_rolling_out()
        elif variant == 3:
            world.undo_after(later, operator.reset_config)


@frozen(kw_only=True)
class MachineScheduled(Fault):
    """A member's machine is scheduled for maintenance, and Mesos sends an inverse offer.  The
    maintenance is cancelled after 4 times `seconds`."""

    group = "operators"

    def available(self, world: World) -> bool:
        model = world.scheduler.model
        return model is not None and bool(model.record.members)

    def inject(self, world: World) -> None:
        """Schedule a random member's machine for maintenance for a while, with an inverse offer."""
        model = world.scheduler.model
        assert model is not None
        member = chosen(model.record.members, self.pick)
        schedule_maintenance(world, member.hostname)
        send_inverse_offer(world, member)
        world.undo_after(
            UNDO_DELAY_FACTOR * self.seconds, lambda: cancel_maintenance(world, member.hostname)
        )


@frozen(kw_only=True)
class AgentDrained(NeedsExecutor, Fault):
    """A member's agent is drained: Mesos asks all its tasks to stop.  The agent stays active."""

    group = "operators"

    def inject(self, world: World) -> None:
        executor = chosen(world.executors.running, self.pick)
        world.mesos.kill_tasks(executor.container.host.name)


@frozen(kw_only=True)
class RolloutUndone(NeedsScheduler, Fault):
    """The operator asks to undo a rollout, whether or not there is one."""

    group = "operators"

    def inject(self, world: World) -> None:
        world.operator.undo_rollout()


# Enabling etcd's authentication is not a failure, but the scheduler could mistake it for one.


AUTH_DURATION_FACTOR = 10.0
"""These faults last this many times `seconds`, so that a mistaken reseed would have begun."""


@frozen(kw_only=True)
class UsersSwitched(NeedsServingEtcd, Fault):
    """The operator enables etcd's authentication, or disables it if it is enabled.  If the
    scheduler has no etcd user, the operator disables it after 10 times `seconds`."""

    group = "users"

    def inject(self, world: World) -> None:
        """Toggle etcd's authentication.  Disable it later if the scheduler has no etcd user."""
        auth_enabled = any(
            process.raft.state.users for process in world.etcd.processes if process.ready
        )
        world.operator.set_auth_enabled(not auth_enabled)
        if not world.has_etcd_user:
            seconds = AUTH_DURATION_FACTOR * self.seconds
            world.undo_after(seconds, lambda: world.operator.set_auth_enabled(False))


@frozen(kw_only=True)
class NothingTold(Fault):
    """For 10 times `seconds`, members with authentication enabled reject even status requests that
    have no credentials."""

    group = "users"

    def available(self, world: World) -> bool:
        """Return whether members still report their status without credentials."""
        return world.etcd.serves_pages_without_login

    def inject(self, world: World) -> None:
        """Make members with authentication reject anonymous status requests for a while."""
        world.etcd.serves_pages_without_login = False

        def undo() -> None:
            world.etcd.serves_pages_without_login = True

        world.undo_after(AUTH_DURATION_FACTOR * self.seconds, undo)


OUTAGE_DURATION_FACTOR = 8.0
"""The outage lasts this many times `seconds`, so that the silent member can time out."""


@frozen(kw_only=True)
class OutsiderAway(Fault):
    """An external member's machine loses power for 8 times `seconds`."""

    group = "outsiders"

    def available(self, world: World) -> bool:
        return bool(_powered_external_hosts(world))

    def inject(self, world: World) -> None:
        host = chosen(_powered_external_hosts(world), self.pick)
        host.power_off()
        world.undo_after(OUTAGE_DURATION_FACTOR * self.seconds, host.power_on)


@frozen(kw_only=True)
class MovedIn(Fault):
    """The operator requests `move-in`, whether or not external members remain.  This needs a world
    with `outsiders`."""

    group = "outsiders"

    def available(self, world: World) -> bool:
        """Return whether a scheduler runs, in a world with etcd members outside Mesos."""
        return world.outsiders is not None and world.scheduler.running

    def inject(self, world: World) -> None:
        """Request `move-in`, which moves the cluster's remaining external members into Mesos."""
        assert world.outsiders is not None
        world.outsiders.move_in()


@frozen(kw_only=True)
class MovedOut(Fault):
    """The operator requests `move-out`, and starts the new external member.  This needs a world
    with `outsiders`."""

    group = "outsiders"

    def available(self, world: World) -> bool:
        """Return whether a scheduler runs, in a world with etcd members outside Mesos."""
        return world.outsiders is not None and world.scheduler.running

    def inject(self, world: World) -> None:
        """Request `move-out`, which moves the cluster to machines outside Mesos."""
        assert world.outsiders is not None
        world.outsiders.move_out()


def _powered_external_hosts(world: World) -> list[Host]:
    if world.outsiders is None:
        return []
    return [host for host in world.hosts.all() if world.outsiders.has_host(host.name) and host.up]
