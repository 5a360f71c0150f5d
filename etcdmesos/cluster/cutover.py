"""What reseeds and restores have in common: the seed becomes the cluster, in a single write.

From then on clients are sent to it, and missing members are added as usual.  The callers add what
is remembered about it, and handle the tasks of the former cluster.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from attrs import evolve

from etcdmesos.cluster.decisions import advance
from etcdmesos.cluster.queries.members import last_report
from etcdmesos.cluster.state.model import Context, MembershipView, Model
from etcdmesos.cluster.state.placement import Attempts
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.views import ComparisonView, Terms


def left_behind(members: Iterable[Member]) -> tuple[str, ...]:
    """Where the data of `members` is until Mesos deletes it, one text for each that has any."""
    return tuple(
        f"{m.name} on {m.hostname} in {m.sandbox or 'an unknown sandbox'}"
        for m in members
        if m.tasks and not m.data_gone
    )


def succeed(context: Context, seed: Member, generation: int, **recorded: Any) -> Context:
    """Make `seed`, the only member of a new cluster of that generation, the cluster.

    `recorded` are other fields of the record to change in the same save.
    """
    model = context.model
    view, report = model.view(seed.name), last_report(model, seed)
    assert view.latest is not None
    member = evolve(
        advance(seed, "seeded"),
        generation=generation,
        id=view.latest.member_id,
        etcd_version=view.latest.version,
        corrupt=False,
        # The new cluster lists the seed at its current address.
        host=seed.address,
        tasks=tuple(evolve(task, new_address="") for task in seed.tasks),
    )
    return context.update_record(
        generation=generation,
        cluster_id=view.latest.cluster_id,
        members=(member,),
        change=None,
        quorum_lost_at=0.0,
        reseed=None,
        reseed_failures=0,
        reseed_setback="",
        **recorded,
    ).update(
        views={seed.name: view},
        terms=Terms(),
        membership=MembershipView(listing=model.membership.listing, look_at=context.now),
        places={},
        out_of_reach={},
        abandoned=frozenset(),
        apart_since={},
        joining_since={},
        attempts=Attempts(),
        quorum_watch=None,
        unread_backup=None,
        restarted_intact={},
        reports={} if report is None else {report.task_id: report},
        setback=(),
        comparison=ComparisonView(),
        backups=evolve(model.backups, due_at=context.now),
    )


# etcd's revisions, across reseeds and restores.
#
# What must hold: clients see no revision twice, with different data.  So the highest revision ever
# seen is on record and never goes back, and when a snapshot is restored, its revisions are raised
# above that. Some tools can't raise them (etcdctl before 3.4.27).  Then the revisions of the
# present cluster may be lower than the highest ever seen, which is why the two are kept apart.
# Pure; asks for nothing.


BUMP = 1_000_000_000
"""How much higher than any known revision a restored cluster begins.  More than a week of writes,
as clients may have seen newer revisions than this scheduler (etcd.io, disaster recovery: "Restoring
with revision bump")."""


def highest_revision(model: Model) -> int:
    """The highest revision ever seen, in this cluster or an earlier one."""
    seen = (view.latest for view in model.views.values())
    ours = (s.revision for s in seen if s and s.cluster_id == model.record.cluster_id)
    return max([model.record.highest_revision, *ours])


def published(model: Model) -> int:
    """The newest revision that clients of the present cluster may have seen, as far as is known.

    If the cluster began below the highest revision ever seen, only its first revision is on record;
    newer ones are known from its members' answers to this scheduler.
    """
    record = model.record
    begun = next((one for one in record.recoveries if one.generation == record.generation), None)
    if begun is None or begun.bump:
        return record.highest_revision
    return max([begun.revision, *(revision_of(model, member) for member in record.members)])


def revision_of(model: Model, member: Member) -> int:
    """The revision that `member` reported last; -1 if it reported none."""
    latest = model.view(member.name).latest
    return -1 if latest is None else latest.revision


def raises_revisions(model: Model) -> bool:
    """Whether this scheduler's tool can raise revisions when it restores a snapshot."""
    restorer = model.settings.artifacts.restorer
    return restorer is not None and restorer.bumps


def bump_beyond(model: Model, revision: int, generation: int) -> int:
    """By how much to raise revisions when a snapshot of `revision` is restored as that
    generation; 0 if the tool can't raise them.  Each attempt gets higher ones, as clients may have
    written to the seed of an earlier one."""
    if not raises_revisions(model):
        return 0
    highest = max(highest_revision(model), _highest_before_record(model))
    return max(0, highest - revision) + BUMP * (generation - model.record.generation)


def _highest_before_record(model: Model) -> int:
    """Return the highest revision in earlier clusters' manifests, or 0 if this record has served.

    A damaged snapshot counts too, because clients have seen its revisions.
    """
    catalogue, owners = model.backups.catalogue, ("", model.settings.framework_name)
    if model.record.served or catalogue is None:
        return 0
    return max((each.revision for each in catalogue.backups if each.framework in owners), default=0)
