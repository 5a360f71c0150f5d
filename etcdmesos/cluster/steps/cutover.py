"""The last step of a reseed or restore: the seed becomes the cluster, in one write of the record.

From then on clients are sent to the seed, and missing members are added as usual.  The callers add
the history entry, and handle the tasks of the former cluster.
"""

from collections.abc import Iterable
from typing import Any

from attrs import evolve

from etcdmesos.cluster.queries.kept_data import data_location
from etcdmesos.cluster.state.corruption import ComparisonView
from etcdmesos.cluster.state.disk import Disk
from etcdmesos.cluster.state.elections import TermHistory
from etcdmesos.cluster.state.model import Context, MembershipView
from etcdmesos.cluster.state.placement import AddAttempts
from etcdmesos.cluster.state.record import Member, Record
from etcdmesos.cluster.steps.member_steps import advance_member


def describe_data_locations(record: Record, members: Iterable[Member]) -> tuple[str, ...]:
    """Return a phrase such as "etcd-1 on HOST in SANDBOX" for each member that has data."""
    return tuple(
        f"{m.name} on {m.hostname} in {data_location(record, m) or 'an unknown sandbox'}"
        for m in members
        if m.tasks and not m.data_gone
    )


def replace_cluster(
    context: Context, seed: Member, generation: int, **record_changes: Any
) -> Context:
    """Finish a reseed or restore: record the new cluster, whose only member is `seed`.

    Observations of the old cluster are reset.  `record_changes` are other fields of the record to
    change in the same write.
    """
    model = context.model
    view = model.member_view(seed.name)
    assert view.latest is not None
    member = evolve(
        advance_member(seed.at_task_address(), "seeded"),  # where the new cluster lists it
        generation=generation,
        id=view.latest.member_id,
        etcd_version=view.latest.version,
        corrupt=False,
    )
    context = context.update_member_view(
        seed.name,
        disconnected_since=None,
        joining_since=None,
        intact_restart_seconds=None,
        disk=Disk(),  # its last fsyncs are from before the outage
    )
    return context.update_record(
        generation=generation,
        cluster_id=view.latest.cluster_id,
        members=(member,),
        change=None,
        lost_revision=0,
        quorum_lost_at=0.0,
        reseed=None,
        reseed_failures=0,
        last_reseed_failure="",
        restore=None,  # A failed one belongs to the old cluster.
        **record_changes,
    ).update(
        terms=TermHistory(),
        membership=MembershipView(
            member_list=model.membership.member_list, next_list_at=context.now
        ),
        placements={},
        add_attempts=AddAttempts(),
        quorum_watch=None,
        unread_backup=None,
        comparison=ComparisonView(),
        backups=evolve(model.backups, due_at=context.now),
    )
