"""The plan for volumes of former members: when an agent offers such a volume, it is destroyed, and
the resources reserved with it are released.

Mesos would keep both for ever, and any framework with that role could read the data.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence

from attrs import evolve

from etcdmesos.cluster.queries.stale_record import is_newer
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.state.commands import Reconcile
from etcdmesos.cluster.state.model import Context, Model, without
from etcdmesos.cluster.state.record import NOWHERE, LeftVolume, Member, Record
from etcdmesos.cluster.unknown_data import member_on, unread
from etcdmesos.mesos.offers import Offer
from etcdmesos.mesos.resources import Claim, claim_of, volume_id

SETTLED = 5.0
"""Seconds within which Mesos offers a volume that exists, again if it was not destroyed."""
ASK_AGAIN = 15.0
"""Seconds between two questions whether the agent of such a volume is gone for good."""
IN_VAIN = 60.0
"""Seconds that an uninstall waits for a volume which its agent does not offer with the rest.  Other
frameworks of the role hold it for less, so by then somebody has removed it."""
MOST_LEFT = 200
"""Volumes that are remembered.  Machines that never return leave more in a year than a record in
ZooKeeper may hold; a volume that was forgotten is found when its agent offers it."""
ASKED_FOR = 600.0
"""Seconds for which offers are requested after a member has left a volume; after that, only in the
first minute of every hour, as its agent may be away for days, or for ever."""


def leave_volumes(
    context: Context, members: Iterable[Member], *, keep: float = 0.0, disposable: bool = False
) -> Context:
    """Note that `members` no longer need their volumes, whose data is kept for `keep` seconds."""
    record, unix = context.model.record, context.model.unix_time(context.now)
    known = {left.member for left in record.volumes_left}
    gone = [
        evolve(
            _volume_of(record, member, unix),
            until=unix + keep if keep else 0.0,
            disposable=disposable or not member.sandbox,
        )
        for member in members
        if member.volume
        and member.tasks
        and member.name not in known
        # A volume that no rebuild has seen is read when its agent offers it.
        and not member.agent_id.startswith(NOWHERE)
    ]
    return context.update(record=_with_more(record, gone)) if gone else context


def _volume_of(record: Record, member: Member, since: float) -> LeftVolume:
    return LeftVolume(
        member=member.name,
        framework_id=record.framework_id,
        size=member.volume,
        agent_id=member.agent_id,
        hostname=member.hostname,
        since=since,
        started=bool(member.sandbox),
    )


def give_up_volumes(context: Context, names: Collection[str]) -> Context:
    """Note that no cluster needs the data on the volumes of these former members."""
    unix = context.model.unix_time(context.now)
    left = tuple(
        evolve(one, until=unix, disposable=True) if one.member in names else one
        for one in context.model.record.volumes_left
    )
    return context.update_record(volumes_left=left)


def note_volumes(context: Context, offers: Sequence[Offer]) -> Context:
    """Note the volumes in `offers` that the record does not know."""
    model = context.model
    unix, record = model.unix_time(context.now), model.record
    found = with_found(record, offers, unix, model.settings.keep_for)
    if found is record:
        return context
    newer = {left.member for left in found.volumes_left if is_newer(record, left.member)}
    if newer and not record.uninstalling:
        return context.update(unexpected=model.unexpected | newer)
    return context.update(record=found)


def with_found(record: Record, offers: Iterable[Offer], unix: float, keep: float) -> Record:
    """`record` with volumes and reservations in `offers` that belong to forgotten members.

    An agent that loses power while they are released has them again when it returns.  It is not
    known what such a volume contains, so it becomes a leftover, which is read first.  Before any
    cluster has served, it is only kept for `keep` seconds.
    """
    known = _accounted_for(record)
    may_have_data = (record.served or record.leftovers) and not record.uninstalling
    found: dict[str, LeftVolume] = {}
    for offer in offers:
        for resource in offer.resources:
            claim, is_volume = claim_of(resource), bool(volume_id(resource))
            if claim is None or claim.member in known or claim != record.claim_of(claim.member):
                continue
            if is_volume and may_have_data and record.leftover(claim.member) is None:
                member = member_on(offer, claim.member, resource.amount)
                record = record.with_leftovers(unread(member, record, unix))
            if is_volume or claim.member not in found:
                found[claim.member] = LeftVolume(
                    member=claim.member,
                    framework_id=claim.framework_id,
                    size=resource.amount if is_volume else 0.0,
                    agent_id=offer.agent_id,
                    hostname=offer.hostname,
                    since=unix,
                    until=unix + keep if is_volume else 0.0,
                    started=is_volume,
                )
    return _with_more(record, found.values())


def _with_more(record: Record, gone: Iterable[LeftVolume]) -> Record:
    left = (*record.volumes_left, *gone)[-MOST_LEFT:]
    return record if left == record.volumes_left else evolve(record, volumes_left=left)


def _accounted_for(record: Record) -> set[str]:
    """The names of the members whose volumes are on record.  At an uninstall members have left
    theirs, and what was forgotten with a lost agent may come back."""
    kept = {m.name for m in record.members if m.volume or not record.uninstalling}
    lost = {member.name for member in record.lost_members if member.volume}
    return kept | lost | {left.member for left in record.volumes_left}


def offers_wanted(model: Model, now: float) -> bool:
    """Whether offers are needed to destroy volumes."""
    unix = model.unix_time(now)
    left = model.record.volumes_left
    if not left or model.record.uninstalling or unix % 3600 < 60:
        return bool(left)
    moments = (moment for one in left for moment in (one.since, one.until, one.asked))
    return any(moment <= unix < moment + ASKED_FOR for moment in moments)


def plan_volumes(context: Context) -> Context:
    """Destroy volumes of former members that are offered; forget those that no longer are.

    This comes before any offer is used for a launch, as Mesos does not offer the rest of that again
    for a while.
    """
    if not context.model.record.volumes_left:
        return context
    reserved = context.model.reserved_offers()
    for held in list(context.model.offers.values()):
        if held.offer.id not in reserved:
            context = _destroy(context, held.offer)
    return _forget(_ask_for_gone(context))


def _ask_for_gone(context: Context) -> Context:
    """Ask for the state of former tasks on the agents of these volumes: the answer shows whether an
    agent is gone for good."""
    model = context.model
    if not (model.mesos.subscribed and offers_wanted(model, context.now)):
        return context
    if context.now < model.ask_for_gone_at:
        return context.wake_by(model.ask_for_gone_at)
    tasks = tuple(
        (f"{left.member}-1", left.agent_id) for left in model.record.volumes_left if not left.asked
    )
    if not tasks:
        return context
    again = context.now + ASK_AGAIN
    return context.update(ask_for_gone_at=again).wake_by(again).emit(Reconcile(tasks=tasks))


def _destroy(context: Context, offer: Offer) -> Context:
    released = gate.release_resources(context, offer)
    if released is None:
        return context
    return released.update(offers=without(context.model.offers, offer.id))


def _forget(context: Context) -> Context:
    """Forget volumes that are destroyed, and set a timer for the others."""
    model, record, unix = context.model, context.model.record, context.model.unix_time(context.now)
    left = tuple(one for one in record.volumes_left if not _over(model, one, unix))
    if left != record.volumes_left:
        context = context.update_record(volumes_left=left)
    settled = [at for one in left if (at := _settled_at(model, one)) is not None]
    return context.wake_by(context.now + min(settled) - unix) if settled else context


def _over(model: Model, left: LeftVolume, unix: float) -> bool:
    """Whether the volume no longer exists, as far as can be known."""
    settled_at = _settled_at(model, left)
    if settled_at is not None:
        return unix >= settled_at
    offering = {held.offer.agent_id for held in model.offers.values()}
    offering -= {kill.agent_id for kill in model.kills.values()}
    in_vain = model.record.uninstalling and left.agent_id in offering
    if left.started:
        since = model.unix_time(max(model.mesos.since, model.phase_since))
        return in_vain and unix >= since + IN_VAIN
    # Its launch may have failed, so that it was never created: its agent does not offer it, though
    # nobody uses it.
    return in_vain or unix >= left.since + ASKED_FOR


def _settled_at(model: Model, left: LeftVolume) -> float | None:
    """The Unix time by which Mesos would have offered the volume if it still existed; None if that
    is not known."""
    if not model.mesos.subscribed:
        return None
    if left.agent_id in model.gone_agents and not model.record.uninstalling:
        return 0.0  # if its host is back under another id, with the volume, that is found later
    if left.asked:
        # Nothing was offered before the subscription, and no offer used in another phase.
        since = max(model.mesos.since, model.phase_since)
        return max(left.asked, model.unix_time(since)) + SETTLED
    return None


# Volumes that cannot be destroyed, as their agents are absent.


def abandoned(record: Record) -> Iterator[Reason]:
    """The volumes that are left after the framework has ended."""
    if volumes := tuple(_named(record, left) for left in record.volumes_left):
        yield Reason(Code.VOLUMES_ABANDONED, volumes=volumes)


def with_abandoned(text: str, record: Record) -> str:
    """`text`, which reports the end of an uninstall, followed by those volumes."""
    return "; ".join([text, *map(str, abandoned(record))])


def gone_with_agents(before: Record, after: Model) -> Iterator[Reason]:
    """The volumes that a step has dropped from the record because their agents were marked gone."""
    if before is after.record or not after.gone_agents:
        return
    kept = _stored(after.record)
    for name, one in _stored(before).items():
        if name not in kept and one.agent_id in after.gone_agents and not one.asked:
            yield Reason(Code.VOLUME_ON_GONE_AGENT, volume=_named(before, one))


def _stored(record: Record) -> dict[str, LeftVolume]:
    """Every volume in the record, by member.  A member's may be left and dropped in one step."""
    members = (*record.members, *record.lost_members, *(one.member for one in record.leftovers))
    in_use = (_volume_of(record, one, 0.0) for one in members if one.volume and one.tasks)
    return {one.member: one for one in (*in_use, *record.volumes_left)}


def _named(record: Record, left: LeftVolume) -> str:
    """Its id in Mesos, and its machine."""
    claim = Claim(framework_id=left.framework_id, cluster=record.cluster_name, member=left.member)
    return f"{claim.volume_id} on {left.hostname}"
