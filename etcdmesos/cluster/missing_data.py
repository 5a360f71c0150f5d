"""These functions note the result of each look for missing data, and schedule the next look."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterator

from attrs import evolve

from etcdmesos.cluster.queries.missing_data import FIRST_PAUSE_SECONDS, VALID_SECONDS, look_of
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.model import Context, Look, Model, without
from etcdmesos.cluster.state.record import Member
from etcdmesos.statemachine.context import SOON

LEFTOVER_PAUSE_SECONDS = 3600.0
"""Looks for the data of a former member are at most this far apart."""


def note_missed(context: Context, member: Member) -> Context:
    """Note that an executor found no data.  The pauses grow while the data stays missing."""
    model, now = context.model, context.now
    since = look_of(model, member).since if member.data_gone else now
    current = model.record.member(member.name) is not None
    longest = model.settings.retry_most if current else LEFTOVER_PAUSE_SECONDS
    pause = max(FIRST_PAUSE_SECONDS, min((now - since) / 4, longest))
    looks = {other.name: look_of(model, other) for other in _missing(model)}
    if current and (restart := model.restarts.get(member.name)) is not None:
        # Looks that overlap count as one.  On slow agents, the first result would otherwise always
        # expire before the last one arrives.
        for name, look in looks.items():
            if model.record.member(name) and look.missed_at + VALID_SECONDS > restart.at:
                looks[name] = evolve(look, missed_at=now)
    looks[member.name] = Look(since=since, missed_at=now, due_at=now + pause)
    return context.update(looks=looks)


def note_turned_up(context: Context) -> Context:
    """Note that a member is back whose data was written off.  The others may follow."""
    names = [member.name for member in context.model.record.members]
    return look_now(context, names).update(turned_up_at=context.now)


def note_agent_changed(context: Context, affected: Callable[[Member], bool]) -> Context:
    """Look at the next offer for the `affected` members, whose agents have left or restarted."""
    names = [member.name for member in _missing(context.model) if affected(member)]
    if not names:
        return context
    return look_now(context, names).update(restarts=without(context.model.restarts, *names))


def look_if_required(context: Context, blocker: Reason | None) -> Context:
    """Bring the next look forward if the gate waits for it."""
    if blocker is None or blocker.code is not Code.LOOKING_FOR_DATA:
        return context
    return look_now(context, blocker.about["members"])


def look_now(context: Context, names: Collection[str]) -> Context:
    """Discard the last look for the missing data of `names`, and make the next one due."""
    return _due_by(context, names, context.now)


def stop_waiting(context: Context, names: Collection[str]) -> Context:
    """Keep looking for the data of members that were declared dead, but do not wait for it."""
    return _due_by(context, names, -math.inf).update(turned_up_at=-math.inf)


def _due_by(context: Context, names: Collection[str], at: float) -> Context:
    model = context.model
    looks = dict(model.looks)
    for member in _missing(model):
        if member.name in names:
            look = look_of(model, member)
            looks[member.name] = Look(since=look.since, due_at=min(look.due_at, at))
    if looks == model.looks:
        return context
    return context.update(looks=looks).wake_by(context.now + SOON)


def _missing(model: Model) -> Iterator[Member]:
    record = model.record
    former = (*record.lost_members, *(leftover.member for leftover in record.leftovers))
    return (member for member in (*record.members, *former) if member.data_gone)
