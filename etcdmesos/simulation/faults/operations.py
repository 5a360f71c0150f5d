"""What operators ask of the scheduler, and do to etcd's users, while all sorts of things break; and
what happens to members that run outside."""

from __future__ import annotations

from typing import TYPE_CHECKING

from attrs import evolve, frozen

from etcdmesos.cluster.state.settings import MAX_CLUSTER_SIZE
from etcdmesos.simulation.faults.base import Fault, chosen
from etcdmesos.simulation.faults.masters import ask_to_leave, schedule, unschedule

if TYPE_CHECKING:
    from etcdmesos.simulation.hosts import Host
    from etcdmesos.simulation.world import World

SLOWLY = 4.0
"""People take longer than machines."""
LESS = 0.9
"""Cpus of a member, of which there is 1 otherwise."""
QUICK = 5.0
"""Seconds between two probes with which a rollout is over before a run ends."""


@frozen(kw_only=True)
class ChangesPaused(Fault):
    """`POST /pause`: whatever breaks now stays broken for a while."""

    group = "operators"

    def available(self, world: World) -> bool:
        return world.scheduler.running

    def inject(self, world: World) -> None:
        seconds = SLOWLY * self.seconds
        world.operator.pause(max(1, round(seconds)))
        if self.pick % 2:
            world.undo_after(seconds / 2, world.operator.resume)


@frozen(kw_only=True)
class MemberReplaced(Fault):
    """`POST /replace` of a member, healthy or not."""

    group = "operators"

    def available(self, world: World) -> bool:
        return world.scheduler.running

    def inject(self, world: World) -> None:
        world.operator.replace(self.pick)


@frozen(kw_only=True)
class MemberRestarted(Fault):
    """`POST /restart` of a member, healthy or not."""

    group = "operators"

    def available(self, world: World) -> bool:
        return world.scheduler.running

    def inject(self, world: World) -> None:
        world.operator.restart(self.pick)


@frozen(kw_only=True)
class LeaderMoved(Fault):
    """`POST /move-leader`."""

    group = "operators"

    def available(self, world: World) -> bool:
        return world.scheduler.running

    def inject(self, world: World) -> None:
        world.operator.move_leader()


@frozen(kw_only=True)
class ClusterResized(Fault):
    """`POST /resize` to some size, and back after a while."""

    group = "operators"

    def available(self, world: World) -> bool:
        return world.scheduler.running

    def inject(self, world: World) -> None:
        size = world.initial_settings.cluster_size
        world.operator.resize(1 + (size + self.pick % MAX_CLUSTER_SIZE) % MAX_CLUSTER_SIZE)
        world.undo_after(SLOWLY * self.seconds, lambda: world.operator.resize(size))


@frozen(kw_only=True)
class MembersRolledOn(Fault):
    """Schedulers start with other resources for members, and `POST /rollout` follows."""

    group = "operators"

    def available(self, world: World) -> bool:
        return world.scheduler.running and world.initial_settings.probe_interval <= QUICK

    def inject(self, world: World) -> None:
        cpus = LESS if world.settings.cpus != LESS else 1.0
        world.settings = evolve(world.settings, cpus=cpus)
        world.scheduler.stop()
        world.operator.roll_on()


@frozen(kw_only=True)
class MachineScheduled(Fault):
    """A member's machine is scheduled for maintenance, which is cancelled later."""

    group = "operators"

    def available(self, world: World) -> bool:
        model = world.scheduler.model
        return model is not None and bool(model.record.members)

    def inject(self, world: World) -> None:
        model = world.scheduler.model
        assert model is not None
        member = chosen(model.record.members, self.pick)
        schedule(world, member.hostname)
        ask_to_leave(world, member)
        world.undo_after(SLOWLY * self.seconds, lambda: unschedule(world, member.hostname))


@frozen(kw_only=True)
class AgentDrained(Fault):
    """A member's agent is drained: Mesos asks all its tasks to stop."""

    group = "operators"

    def available(self, world: World) -> bool:
        return bool(world.executors.running)

    def inject(self, world: World) -> None:
        executor = chosen(world.executors.running, self.pick)
        world.mesos.drain_agent(executor.container.host.name)


@frozen(kw_only=True)
class RolloutUndone(Fault):
    """`POST /rollout` with undo, whether or not a rollout exists."""

    group = "operators"

    def available(self, world: World) -> bool:
        return world.scheduler.running

    def inject(self, world: World) -> None:
        world.operator.undo_rollout()


# etcd's users, switched on and off while it serves: no fault, and easily taken for one.


SWITCHED_FOR = 10.0
"""People take longer than machines: long enough that a lost quorum would be acted on."""


@frozen(kw_only=True)
class UsersSwitched(Fault):
    """`etcdctl auth enable`, or disable if authentication is on.  If the scheduler has no
    credentials, the operator notices later and disables authentication."""

    group = "users"

    def available(self, world: World) -> bool:
        return any(p.ready for p in world.etcd.processes)

    def inject(self, world: World) -> None:
        on = any(p.raft.state.users for p in world.etcd.processes if p.ready)
        world.operator.switch_users(not on)
        if not world.has_etcd_user:
            seconds = SWITCHED_FOR * self.seconds
            world.undo_after(seconds, lambda: world.operator.switch_users(False))


@frozen(kw_only=True)
class NothingTold(Fault):
    """While authentication is on, members reject even status requests without credentials."""

    group = "users"

    def available(self, world: World) -> bool:
        return world.etcd.tells_everybody

    def inject(self, world: World) -> None:
        world.etcd.tells_everybody = False

        def undo() -> None:
            world.etcd.tells_everybody = True

        world.undo_after(SWITCHED_FOR * self.seconds, undo)


AWAY = 8.0
"""Times as long as other faults last: longer than the scheduler's patience with a silent member."""


@frozen(kw_only=True)
class OutsiderAway(Fault):
    """An external member's machine loses power, and returns when the member may have been
    replaced."""

    group = "outsiders"

    def available(self, world: World) -> bool:
        return bool(_machines(world))

    def inject(self, world: World) -> None:
        host = chosen(_machines(world), self.pick)
        host.power_off()
        world.undo_after(AWAY * self.seconds, host.power_on)


@frozen(kw_only=True)
class MovedIn(Fault):
    """`POST /move-in`, whether or not there are external members."""

    group = "outsiders"

    def available(self, world: World) -> bool:
        return world.outsiders is not None and world.scheduler.running

    def inject(self, world: World) -> None:
        assert world.outsiders is not None
        world.outsiders.move_in()


@frozen(kw_only=True)
class MovedOut(Fault):
    """`POST /move-out`, after which the operator starts an external member."""

    group = "outsiders"

    def available(self, world: World) -> bool:
        return world.outsiders is not None and world.scheduler.running

    def inject(self, world: World) -> None:
        assert world.outsiders is not None
        world.outsiders.move_out()


def _machines(world: World) -> list[Host]:
    if world.outsiders is None:
        return []
    return [host for host in world.hosts.all() if world.outsiders.has(host.name) and host.up]
