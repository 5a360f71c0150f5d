"""These are the events and actions of `statecharts/move.yaml`.

The actions change only the model and its record.  `cluster.decisions.decide` saves the new stage.
"""

import re
from collections import Counter
from collections.abc import Sequence

from attrs import evolve, frozen

from etcdmesos.cluster.migration.members import new_external_member, with_client_url
from etcdmesos.cluster.state.migration import Invitation, Move, MoveStage
from etcdmesos.cluster.state.model import Context, MembershipView, Model
from etcdmesos.cluster.state.observations import MemberView
from etcdmesos.cluster.state.record import Member, Origin, Role, Step
from etcdmesos.cluster.steps.decisions import Decision, Machine
from etcdmesos.etcd.members import FoundCluster, FoundMember, ListedMember
from etcdmesos.statemachine.context import event_of


@frozen(kw_only=True)
class Adopted(Decision):
    """A running cluster was found, and nothing blocks its adoption."""

    cluster: FoundCluster


@frozen(kw_only=True)
class MoveInAccepted(Decision):
    """The operator has asked to move all members to Mesos."""


@frozen(kw_only=True)
class MoveOutAccepted(Decision):
    """The operator has asked to move all members out of Mesos."""


@frozen(kw_only=True)
class ExternalMemberInvited(Decision):
    """The operator has announced another external member, and will start it."""

    name: str
    peer_url: str


@frozen(kw_only=True)
class AllMembersOnMesos(Decision):
    """No external member is left."""


@frozen(kw_only=True)
class AllMembersExternal(Decision):
    """No member is left on Mesos."""


def save_adopted_cluster(context: Context) -> Context:
    """Add all members of the adopted cluster to the record, in a single write."""
    cluster = event_of(context, Adopted).cluster
    return evolve(context, model=with_adopted_cluster(context.model, cluster, context.now))


def with_adopted_cluster(model: Model, cluster: FoundCluster, now: float) -> Model:
    """Return `model` as it is once the external `cluster` has been adopted."""
    record = model.record
    generation = model.record.next_generation
    members = by_unique_name(cluster.members)
    name_matches = [re.fullmatch(r"etcd-(\d{1,9})", name) for name in members]
    used_numbers = [int(match[1]) for match in name_matches if match]
    if model.settings.cluster_size_given:
        target_size = max(record.target_size, len(members))
    else:
        target_size = len(members)  # The default of -cluster-size must not resize the cluster.
    record = evolve(
        record,
        generation=generation,
        attempted_generation=generation,
        cluster_id=cluster.cluster_id,
        served=True,
        starts_from=Origin.EMPTY,  # the default; it no longer matters once the cluster has served
        members=tuple(_adopted_voter(member, name, generation) for name, member in members.items()),
        target_size=target_size,
        # Skip the numbers of external members, so that no new member gets the name of one.
        next_member=max([record.next_member, *(number + 1 for number in used_numbers)]),
        auto_compaction=model.settings.auto_compaction or cluster.compaction_retention,
        move=Move(stage=MoveStage.IN, began=model.unix_time(now)),
    )
    views = {
        name: MemberView(latest=member.health, latest_at=now, next_probe_at=now)
        for name, member in members.items()
    }
    return evolve(
        model,
        record=record,
        member_views=views,
        membership=MembershipView(),
        start_attempt_since=now,
    )


def by_unique_name[Entry: (FoundMember, ListedMember)](
    members: Sequence[Entry],
) -> dict[str, Entry]:
    """Return `members` by name.  A duplicate name gets the last four digits of the ID appended.

    etcd does not require the names of members to be unique.
    """
    counts = Counter(member.name for member in members)
    return {
        member.name if counts[member.name] == 1 else f"{member.name}-{member.id[-4:]}": member
        for member in members
    }


def _adopted_voter(voter: FoundMember, name: str, generation: int) -> Member:
    """Return the record entry for an external voter that was found in the adopted cluster."""
    version = voter.health.version if voter.health is not None else ""
    member = evolve(
        new_external_member(name, voter.peer_urls, generation), id=voter.id, etcd_version=version
    )
    return evolve(with_client_url(member, voter.client_url), role=Role.VOTER, step=Step.VOTER)


def begin_move_out(context: Context) -> Context:
    """Save that the cluster is moving out of Mesos."""
    began = context.model.unix_time(context.now)
    return context.update_record(move=Move(stage=MoveStage.OUT, began=began))


def save_invitation(context: Context) -> Context:
    """Save the external member that the operator will start, replacing any earlier invitation."""
    event = event_of(context, ExternalMemberInvited)
    invitation = Invitation(name=event.name, peer_url=event.peer_url)
    return context.update_move(invited=invitation)


def clear_invitation(context: Context) -> Context:
    """Forget the member outside Mesos that the operator asked to add, if there is one."""
    return context.update_move(invited=None)


def begin_uninstall(context: Context) -> Context:
    """Start to uninstall the framework, now that all members run outside Mesos."""
    return context.update_record(uninstalling=True)


MOVE: Machine[Context] = Machine(
    "move",
    actions={
        action.__name__: action
        for action in (
            save_adopted_cluster,
            begin_move_out,
            save_invitation,
            clear_invitation,
            begin_uninstall,
        )
    },
)
