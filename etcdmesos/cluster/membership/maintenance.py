"""This planner replaces members before their machines go down for maintenance.

Mesos' maintenance schedule lists those machines.  Mesos also sends an inverse offer, which is a
request to vacate an agent, for each such agent that runs one of our tasks.  Inverse offers alone
are not enough.  Deactivated agents get none, and all are rescinded whenever the schedule is posted
again, so a rescinded one means nothing.

An inverse offer is accepted once no member is left on its agent.
"""

from collections.abc import Iterator

from attrs import evolve

from etcdmesos.cluster.placement.offered import maintenance_is_near
from etcdmesos.cluster.state.commands import AcceptInverseOffers, ReadMaintenance
from etcdmesos.cluster.state.events import (
    InverseOfferRescinded,
    InverseOffersReceived,
    MaintenanceRead,
)
from etcdmesos.cluster.state.model import Context, Model, without
from etcdmesos.cluster.state.record import (
    BY_MAINTENANCE,
    FormerMemberVolume,
    Leftover,
    Member,
    Pause,
    Record,
)
from etcdmesos.mesos.offers import Unavailability
from etcdmesos.statemachine.context import event_of

READ_INTERVAL_SECONDS = 60.0
MIN_CLOCK_JUMP_SECONDS = 2.0
"""A smaller change of the machine's clock is ignored."""
INVERSE_OFFER_DELAY_SECONDS = 60.0
"""Mesos may take this long to resend inverse offers after a subscription, or after rescinding one.

ACLs may hide the schedule, so only after this time does a machine that is not in it count as
available.
"""


def handle_maintenance_read(context: Context) -> Context:
    """Store the maintenance schedule that was read, and follow a change of the machine's clock."""
    event = event_of(context, MaintenanceRead)
    view = context.model.maintenance
    view = evolve(view, schedule=event.machines, schedule_read_at=context.now)
    view = evolve(view, clock_lead=event.clock_lead)
    return _follow_clock_jump(context.update(maintenance=view), event.wall_clock)


def _follow_clock_jump(context: Context, wall_clock: float | None) -> Context:
    """Update the scheduler's offset to Unix time if the machine's clock has jumped.

    `wall_clock` is the offset as just measured: Unix time minus the monotonic clock.  It changes
    when the clock is first set after a boot, and when the machine was suspended.
    """
    model = context.model
    if wall_clock is None or abs(wall_clock - model.settings.wall_clock) < MIN_CLOCK_JUMP_SECONDS:
        return context
    flags = model.flag_settings  # this scheduler's own settings, if others are in effect
    if flags is not None:
        flags = evolve(flags, wall_clock=wall_clock)
    context = context.update(
        settings=evolve(model.settings, wall_clock=wall_clock), flag_settings=flags
    )
    record = _with_shifted_timers(model.record, wall_clock - model.settings.wall_clock)
    return context.update(record=record) if record != model.record else context


def _with_shifted_timers(record: Record, shift: float) -> Record:
    """Move the saved times that timers count from or to, so that each lasts as long as intended."""

    def shifted[T: (Record, Pause, Leftover, FormerMemberVolume)](value: T, *names: str) -> T:
        # 0 means that there is no such time.
        return evolve(value, **{name: at + shift for name in names if (at := getattr(value, name))})

    leftovers = (shifted(leftover, "since", "keep_until") for leftover in record.leftovers)
    return evolve(
        shifted(record.with_leftovers(*leftovers), "quorum_lost_at"),
        pause=record.pause and shifted(record.pause, "since", "until"),
        former_volumes=tuple(
            shifted(volume, "since", "keep_until", "destroy_requested_at")
            for volume in record.former_volumes
        ),
    )


def handle_inverse_offers(context: Context) -> Context:
    """Store the received inverse offers, which say which agents go down and when."""
    view = context.model.maintenance
    offers = {offer.id: offer for offer in event_of(context, InverseOffersReceived).offers}
    offers = {**view.inverse_offers, **offers}
    return context.update(maintenance=evolve(view, inverse_offers=offers))


def drop_inverse_offer(context: Context) -> Context:
    """Forget an inverse offer, and read the schedule, which shows why it was rescinded."""
    view = context.model.maintenance
    offers = without(view.inverse_offers, event_of(context, InverseOfferRescinded).offer_id)
    view = evolve(
        view, inverse_offers=offers, next_read_at=context.now, inverse_offers_voided_at=context.now
    )
    return context.update(maintenance=view)


def plan_maintenance(context: Context) -> Context:
    """Mark a member for replacement if its machine goes down soon, and unmark it if it may stay.

    Also accept the inverse offers of agents that no longer have a member.
    """
    context = _read_schedule(context)
    model = context.model
    view = context.model.maintenance
    unix_time = model.unix_time(context.now)
    # ACLs may hide the schedule, so some windows are known only from inverse offers.  Those become
    # void when they are rescinded or the subscription ends, and Mesos takes a while to resend them.
    all_windows_known = (
        view.schedule_read_at >= view.inverse_offers_voided_at + INVERSE_OFFER_DELAY_SECONDS
    )
    for member in model.record.members:
        windows = tuple(_maintenance_windows(model, member))
        runs_on_mesos = not member.is_external
        if runs_on_mesos and any(maintenance_is_near(model, w, unix_time) for w in windows):
            already_marked_for_replacement = member.leaves_individually
            if not already_marked_for_replacement:
                context = context.update_member(evolve(member, replace_reason=BY_MAINTENANCE))
        elif member.replace_reason == BY_MAINTENANCE and (windows or all_windows_known):
            # The machine's windows are no longer near, or it certainly has none.
            context = context.update_member(evolve(member, replace_reason=""))
    return _accept_vacated_inverse_offers(context)


def _accept_vacated_inverse_offers(context: Context) -> Context:
    """Accept the inverse offers of agents that no longer have a member."""
    view = context.model.maintenance
    occupied_agents = {member.agent_id for member in context.model.record.members}
    offer_ids = sorted(
        offer_id
        for offer_id, offer in view.inverse_offers.items()
        if offer.agent_id not in occupied_agents
    )
    if not offer_ids:
        return context
    view = evolve(view, inverse_offers=without(view.inverse_offers, *offer_ids))
    return context.update(maintenance=view).emit(AcceptInverseOffers(offer_ids=tuple(offer_ids)))


def _read_schedule(context: Context) -> Context:
    """Request the maintenance schedule if it is due, or else set a timer for that."""
    view = context.model.maintenance
    if context.now < view.next_read_at:
        return context.wake_by(view.next_read_at)
    next_view = evolve(view, next_read_at=context.now + READ_INTERVAL_SECONDS)
    return context.update(maintenance=next_view).ask(ReadMaintenance())


def _maintenance_windows(model: Model, member: Member) -> Iterator[Unavailability]:
    """Yield the downtimes of the member's machine, from the schedule and from inverse offers."""
    for machine in model.maintenance.schedule:
        if machine.matches_agent(member.hostname, member.host):
            yield machine.window
    for offer in model.maintenance.inverse_offers.values():
        if offer.agent_id == member.agent_id:
            yield offer.window
