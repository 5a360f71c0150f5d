"""Decisions about a move: the events of `statecharts/move.yaml`, and what each changes.

They only change the model and its record; `decisions.decide` records the stage.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from typing import TypeVar

from attrs import evolve, frozen

from etcdmesos.cluster.decisions import Decision, Machine
from etcdmesos.cluster.migration.members import outsider, with_client_url
from etcdmesos.cluster.state.migration import Invitation, Move, MoveStage
from etcdmesos.cluster.state.model import Context, MembershipView, MemberView, Model
from etcdmesos.cluster.state.record import Member, Origin, Role, Step
from etcdmesos.etcd.members import FoundCluster, FoundMember, ListedMember
from etcdmesos.statemachine.context import event_of

Entry = TypeVar("Entry", FoundMember, ListedMember)


@frozen(kw_only=True)
class Adopted(Decision):
    """A living cluster was found, and nothing stands in the way."""

    cluster: FoundCluster


@frozen(kw_only=True)
class InwardOrdered(Decision):
    """The operator wants all members here."""


@frozen(kw_only=True)
class OutwardOrdered(Decision):
    """The operator wants all members outside."""


@frozen(kw_only=True)
class OutsiderInvited(Decision):
    """The operator will start another member outside."""

    name: str
    peer_url: str


@frozen(kw_only=True)
class AllInside(Decision):
    """No member is left outside."""


@frozen(kw_only=True)
class AllOutside(Decision):
    """No member is left here."""


def record_outsiders(context: Context) -> Context:
    """Make the members of the cluster that was found ours, in a single write of the record."""
    found = event_of(context, Adopted).cluster
    return evolve(context, model=taken_in(context.model, found, context.now))


def taken_in(model: Model, found: FoundCluster, now: float) -> Model:
    """`model` with the cluster that was found as ours."""
    record, generation, names = model.record, model.record.next_generation, named(found.members)
    used = [re.fullmatch(r"etcd-(\d{1,9})", name) for name in names]
    record = evolve(
        record,
        generation=generation,
        attempted_generation=generation,
        cluster_id=found.cluster_id,
        served=True,
        starts_from=Origin.EMPTY,
        members=tuple(_found(one, name, generation) for name, one in names.items()),
        target_size=max(record.target_size, len(names))
        if model.settings.cluster_size_given
        else len(names),
        # So that no member here gets the name of one outside.
        next_member=max([record.next_member, *(int(one[1]) + 1 for one in used if one)]),
        auto_compaction=model.settings.auto_compaction or found.compaction,
        move=Move(stage=MoveStage.IN, began=model.unix_time(now)),
    )
    views = {
        name: MemberView(latest=one.health, latest_at=now, moved_at=now, probe_at=now)
        for name, one in names.items()
    }
    return evolve(model, record=record, views=views, membership=MembershipView(), attempt_since=now)


def named(members: Sequence[Entry]) -> dict[str, Entry]:
    """The members by names that are unique, as etcd's are not always."""
    counts = Counter(one.name for one in members)
    return {
        one.name if counts[one.name] == 1 else f"{one.name}-{one.id[-4:]}": one for one in members
    }


def _found(one: FoundMember, name: str, generation: int) -> Member:
    version = one.health.version if one.health is not None else ""
    joined = evolve(outsider(name, one.peer_urls, generation), id=one.id, etcd_version=version)
    return evolve(with_client_url(joined, one.client_url), role=Role.VOTER, step=Step.VOTER)


def record_way_out(context: Context) -> Context:
    """Put the way out on record."""
    began = context.model.unix_time(context.now)
    return context.update_record(move=Move(stage=MoveStage.OUT, began=began))


def record_invitation(context: Context) -> Context:
    """Note whom the operator will start; the last one counts."""
    event = event_of(context, OutsiderInvited)
    invited = Invitation(name=event.name, peer_url=event.peer_url)
    return context.update_move(invited=invited)


def forget_invitation(context: Context) -> Context:
    """Nobody is to be started outside any more."""
    return context.update_move(invited=None)


def end_here(context: Context) -> Context:
    """End the framework, as an uninstalling does."""
    return context.update_record(uninstalling=True)


MOVE: Machine[Context] = Machine(
    "move",
    actions={
        action.__name__: action
        for action in (
            record_outsiders,
            record_way_out,
            record_invitation,
            forget_invitation,
            end_here,
        )
    },
)
