"""Faults of the Mesos master, its offers and status updates, and its maintenance schedule."""

import math

from attrs import frozen

from etcdmesos.cluster.state.events import InverseOfferRescinded, InverseOffersReceived
from etcdmesos.cluster.state.record import Member
from etcdmesos.mesos.offers import InverseOffer, Unavailability
from etcdmesos.simulation.faults.base import Fault, NeedsExecutor, NeedsMaster, chosen
from etcdmesos.simulation.faults.majorities import hosts_with_executors
lazy from etcdmesos.simulation.world import World


@frozen(kw_only=True)
class MasterFailsOver(NeedsMaster, Fault):
    """The leading master is killed.  Another master leads within 5 s, and the agents register with
    it at once."""

    def inject(self, world: World) -> None:
        """Kill the master, and start another after `seconds`, but within 5 s."""
        world.mesos.kill_master()
        world.undo_after(min(self.seconds, 5.0), world.mesos.start_master)


@frozen(kw_only=True)
class MasterAway(NeedsMaster, Fault):
    """No master leads.  Afterwards each agent waits up to `pick` modulo 60 seconds before it
    registers again."""

    def inject(self, world: World) -> None:
        """Stop the master for `seconds`.  Agents then take up to a minute to register again."""
        world.mesos.kill_master()
        max_register_delay = float(self.pick % 60)
        world.undo_after(self.seconds, lambda: world.mesos.start_master(max_register_delay))


@frozen(kw_only=True)
class MachineLostWithMaster(NeedsMaster, Fault):
    """The leading master is killed, and a member's machine loses power.  The next master does not
    report that member's task.  The machine returns with its data after twice -member-timeout plus
    `seconds`."""

    group = "unreported"

    def available(self, world: World) -> bool:
        return super().available(world) and bool(hosts_with_executors(world))

    def inject(self, world: World) -> None:
        host = chosen(hosts_with_executors(world), self.pick)
        world.mesos.kill_master()
        world.mesos.power_off(host)
        world.undo_after(min(self.seconds, 5.0), world.mesos.start_master)
        downtime = 2 * world.settings.member_timeout + self.seconds
        world.undo_after(downtime, lambda: world.mesos.power_on(host))


@frozen(kw_only=True)
class MasterPaused(Fault):
    """The leading master is frozen."""

    def available(self, world: World) -> bool:
        return world.mesos.master.running and not world.mesos.master.paused

    def inject(self, world: World) -> None:
        world.mesos.pause_master()
        world.undo_after(self.seconds, world.mesos.resume_master)


@frozen(kw_only=True)
class OffersRescinded(Fault):
    """The master rescinds the offers of one agent, or all offers with an odd `pick`."""

    def available(self, world: World) -> bool:
        master = world.mesos.master
        return master.running and not master.paused

    def inject(self, world: World) -> None:
        """Rescind all offers if the random `pick` is odd, and otherwise one agent's offers."""
        if self.pick % 2:
            world.mesos.rescind_offers()
        else:
            world.mesos.rescind_offers(chosen(world.mesos.agents, self.pick // 2))


@frozen(kw_only=True)
class OffersFlicker(NeedsMaster, Fault):
    """The master rescinds all offers about once a second, as allocators with quotas do.  This lasts
    at most 20 s."""

    def inject(self, world: World) -> None:
        """Rescind all offers about once a second, for at most 20 s."""
        until = world.clock.now + min(self.seconds, 20.0)

        def rescind() -> None:
            mesos = world.mesos
            if mesos.master.running and not mesos.master.paused:
                mesos.rescind_offers()
            if world.clock.now < until:
                world.clock.call_after(0.5 + world.random.random(), rescind)

        rescind()


@frozen(kw_only=True)
class LaunchesRefused(NeedsMaster, Fault):
    """The master rejects the next 1 to 3 launches with TASK_ERROR, as not authorized."""

    def inject(self, world: World) -> None:
        """Make the master reject the next one to three launches."""
        world.mesos.registry.launches_to_refuse = 1 + self.pick % 3


@frozen(kw_only=True)
class UpdateRepeated(NeedsExecutor, Fault):
    """Agents resend unacknowledged status updates, which causes duplicates."""

    def inject(self, world: World) -> None:
        for executor in world.mesos.executors():
            for agent in world.mesos.agents:
                world.mesos.repeat_update(agent, executor.first_task.id)


# The maintenance schedule, and the ways in which Mesos reports it.


FROM_NOW_ON = Unavailability(start=0.0, end=math.inf)
DURATION_FACTOR = 20.0
"""Maintenance lasts this many times `seconds`, so that a member can join elsewhere."""
REOFFER_SECONDS = 1.0
"""Seconds until Mesos repeats an inverse offer that it has rescinded."""


def schedule_maintenance(world: World, host: str) -> None:
    """Add `host` to the maintenance schedule."""
    world.mesos.registry.maintenance[host] = FROM_NOW_ON


def cancel_maintenance(world: World, host: str) -> None:
    """Remove `host` from the maintenance schedule, and rescind its inverse offer."""
    if world.mesos.registry.maintenance.pop(host, None) is not None:
        _rescind_inverse_offer(world, host)


def send_inverse_offer(world: World, member: Member) -> None:
    """Send the scheduler an inverse offer for the agent of `member`."""
    offer = InverseOffer(
        id=f"inverse-{member.hostname}", agent_id=member.agent_id, window=FROM_NOW_ON
    )
    world.scheduler.post(InverseOffersReceived(offers=(offer,)))


def _rescind_inverse_offer(world: World, host: str) -> None:
    world.scheduler.post(InverseOfferRescinded(offer_id=f"inverse-{host}"))


def _members(world: World) -> tuple[Member, ...]:
    model = world.scheduler.model
    return () if model is None else model.record.members


@frozen(kw_only=True)
class MachineScheduledSilently(Fault):
    """A member's machine is on the maintenance schedule for 20 times `seconds`.  Mesos sends no
    inverse offer, as for an agent that was deactivated or has restarted."""

    group = "maintenance"

    def available(self, world: World) -> bool:
        return bool(_members(world))

    def inject(self, world: World) -> None:
        """Schedule a member's machine for maintenance, without sending an inverse offer."""
        host = chosen(_members(world), self.pick).hostname
        schedule_maintenance(world, host)
        world.undo_after(DURATION_FACTOR * self.seconds, lambda: cancel_maintenance(world, host))


@frozen(kw_only=True)
class SchedulePostedAgain(Fault):
    """The operator posts the same maintenance schedule again, so Mesos rescinds its inverse offers.
    With an odd `pick`, it repeats them after 1 s."""

    group = "maintenance"

    def available(self, world: World) -> bool:
        return bool(world.mesos.registry.maintenance)

    def inject(self, world: World) -> None:
        """Rescind all inverse offers, and half the time send them again shortly afterwards."""
        for host in world.mesos.registry.maintenance:
            _rescind_inverse_offer(world, host)
        if self.pick % 2:
            world.clock.call_after(REOFFER_SECONDS, self._repeat_inverse_offers, world)

    def _repeat_inverse_offers(self, world: World) -> None:
        for member in _members(world):
            if member.hostname in world.mesos.registry.maintenance:
                send_inverse_offer(world, member)
