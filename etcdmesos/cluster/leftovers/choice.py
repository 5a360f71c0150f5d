"""These functions choose the former members that stay in the record as leftovers.

A member must be kept if it may have writes that the new cluster lacks, because it may have the only
copy of them.  A member that was removed as corrupt is kept for a limited time.
"""

from collections.abc import Iterable, Iterator

from attrs import evolve

from etcdmesos.backups.manifest import origin_of, parse_backup_name
from etcdmesos.cluster.leftovers.known import mark_returned
from etcdmesos.cluster.queries import copies
from etcdmesos.cluster.queries.damage import is_given_up
from etcdmesos.cluster.queries.members import is_unreachable, last_report
from etcdmesos.cluster.queries.seed_candidates import candidate_of
from etcdmesos.cluster.queries.seed_notes import reported_cluster_ids
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Leftover, Member, Role
from etcdmesos.cluster.state.reseed import Reseed
from etcdmesos.cluster.state.restore import RestorePoint
from etcdmesos.cluster.steps.member_steps import advance_member
from etcdmesos.cluster.storage.unknown_data import unread_leftover
from etcdmesos.protocol.orders import ExecutorState


def leftovers_after_reseed(model: Model, reseed: Reseed, now: float) -> tuple[Leftover, ...]:
    """Return the former members whose data must be kept once `reseed` has succeeded.

    The new cluster starts from the data of one member, the seed.  Another member is kept if it may
    have writes that the seed lacks, or if it is corrupt.
    """
    assert reseed.seed_snapshot is not None
    others = [member for member in model.record.members if member.name != reseed.seed]
    maybe_newer: list[Member]
    if reseed.cluster_was_serving:
        maybe_newer = []  # A restore over a running cluster keeps an undo backup instead.
    else:
        maybe_newer = [member for member in others if _may_be_newer(model, reseed, member)]
    # `candidate_of` is None if the member's etcd is not stopped, or its data is another cluster's.
    corrupt = (
        member
        for member in others
        if member.corrupt and member not in maybe_newer and candidate_of(model, member)
    )
    # A member that was tried as the seed before got a new etcd ID, so the recorded one is wrong.
    kept = (
        evolve(member, id="") if member.name in reseed.failed_seeds else member
        for member in maybe_newer
    )
    # Each entry notes where the seed's data ended: its revision, and its possibly uncommitted last
    # writes (`tail`).  That later shows whether the kept data has writes that the seed lacked.
    seed_data = reseed.seed_snapshot
    leftovers = _new_leftovers(model, kept, shared_revision=seed_data.revision, now=now)
    return (
        *_corrupt_leftovers(model, corrupt, now),
        *(evolve(leftover, tail=seed_data.tail) for leftover in leftovers),
    )


def _may_be_newer(model: Model, reseed: Reseed, member: Member) -> bool:
    """Return whether `member` may have writes that are missing in the data chosen for `reseed`."""
    stopped_member = candidate_of(model, member)
    chosen = reseed.seed_snapshot
    assert chosen is not None
    if stopped_member is None:
        return True  # It is not known to be stopped with this cluster's data, so assume the worst.
    if copies.copy_of_member(model, member).revision > chosen.revision:
        return True
    if reseed.restore_point is not None:
        return False  # The reseed uses a backup that is newer than every stopped member.
    position = stopped_member.log_position
    # If the term of the seed's last raft entry is unknown (0), compare the logs by their length.
    has_longer_log = not chosen.last_term and position.last_index > chosen.last_index
    position_unknown = not position.commit_index
    return has_longer_log or position_unknown or position.ahead_of(chosen.position)


def leftovers_after_restore(model: Model, point: RestorePoint, now: float) -> tuple[Leftover, ...]:
    """Return the former members whose data must be kept once the backup `point` is restored."""
    record = model.record
    backup = parse_backup_name(point.name)
    # The revisions of another framework's backup say nothing about the former members' writes.
    generation = backup.generation if backup.origin == origin_of(record.installation_id) else 0
    return leftovers_after_going_back(model, record.lost_members, generation, point.revision, now)


def leftovers_after_going_back(
    model: Model, members: Iterable[Member], generation: int, revision: int, now: float
) -> tuple[Leftover, ...]:
    """Return all kept data once `members` give way to `revision` of the cluster `generation`.

    The cluster may then lack writes that it had when earlier members left.
    """

    def shared_revision(leftover: Leftover) -> int:
        if leftover.generation > generation or is_given_up(leftover.member):
            return 0
        shared = leftover.shared_revision
        return min(shared, revision) if leftover.generation == generation else shared

    leftovers = (*model.record.leftovers, *_new_leftovers(model, members, revision, now))
    return tuple(
        evolve(leftover, shared_revision=shared_revision(leftover)) for leftover in leftovers
    )


def leftovers_after_corruption(model: Model, member: Member, now: float) -> tuple[Leftover, ...]:
    """Return the record's entry that keeps a removed, corrupt member's data, if it has any."""
    return tuple(_corrupt_leftovers(model, [member], now))


def unread_leftovers(model: Model, member: Member, now: float) -> tuple[Leftover, ...]:
    """Return the entry that keeps a removed voter's data, unless this scheduler knows that data.

    The record may be from before a reseed, so it does not prove whose data the disk holds.
    """
    was_seen = reported_cluster_ids(model, member) == {model.record.cluster_id}
    is_voter_with_task = member.role is Role.VOTER and member.id and member.tasks
    if was_seen or member.data_gone or not (is_voter_with_task and _may_have_data(member)):
        return ()
    return (unread_leftover(member, model.record, model.unix_time(now)),)


def leftovers_after_failed_restore(model: Model, now: float) -> tuple[Leftover, ...]:
    """Return the entry that keeps the data of a restore's member, if it may have served unseen."""
    (member,) = model.record.members
    if (report := last_report(model, member)) is None:  # the record may be from before it served
        may_have_served = member.tasks[-1].launched_at < model.unix_time(model.mesos.subscribed_at)
    else:
        was_seeded = report.standing in (ExecutorState.SEEDING, ExecutorState.SEEDED)
        may_have_served = was_seeded and is_unreachable(model, member)
    return (unread_leftover(member, model.record, model.unix_time(now)),) if may_have_served else ()


def _corrupt_leftovers(model: Model, members: Iterable[Member], now: float) -> Iterator[Leftover]:
    """Return the record's entries that keep the data of corrupt `members` for a limited time.

    Normally the retention period starts only when a former member's machine returns, because it may
    have the only copy of a write.  A corrupt member has no writes that the cluster needs, so it is
    marked as returned at once, and its retention period starts now.
    """
    # The step REMOVING shows that the data is kept only because it is corrupt.
    removed = (advance_member(member, "removal_begun") for member in members)
    # The data is never compared with the cluster's, so it needs no shared revision.
    leftovers = _new_leftovers(model, removed, shared_revision=0, now=now)
    return (mark_returned(model, leftover, now) for leftover in leftovers)


def _new_leftovers(
    model: Model, members: Iterable[Member], shared_revision: int, now: float
) -> Iterator[Leftover]:
    """Return an entry that keeps the data of each former member that may have any.

    The old and the new cluster have the same history up to `shared_revision`.  It is 0 if the new
    cluster starts from unrelated data.
    """
    record = model.record
    unix_now = model.unix_time(now)
    return (
        Leftover(
            member=evolve(member, tasks=(member.tasks[-1],)),
            cluster_id=record.cluster_id,
            generation=record.generation,
            shared_revision=shared_revision,
            since=unix_now,
            keep_until=unix_now + model.settings.keep_for,
        )
        for member in members
        if member.tasks and _may_have_data(member)
    )


def _may_have_data(member: Member) -> bool:
    # A record that was rolled back may lack the sandbox of a voter that is still running.
    may_be_voting = member.role is Role.VOTER and not member.tasks[-1].final_state
    return bool(member.sandbox or member.volume_size) or may_be_voting
