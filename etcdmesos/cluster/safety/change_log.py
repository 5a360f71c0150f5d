"""The change log as a copy of the data, during a reseed.

The log is added to the best survivor's snapshot.  If that fails, it is added to a backup instead.
A part that proves unusable is saved among the attempt's failures, under one of the names below or
the name of a segment.
"""

from __future__ import annotations

from etcdmesos.backups.changes import SEGMENT
from etcdmesos.backups.manifest import Manifest
from etcdmesos.cluster.queries import copies
from etcdmesos.cluster.queries.seed_candidates import candidate_of
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.state.reseed import ReseedStage
from etcdmesos.cluster.state.views import LogSearch

NOT_EXTENDED = "the change log"
"""It could not be added to a survivor's snapshot."""
NOT_RESTORED = "a backup with the change log"
"""That did not help either."""


def applies(model: Model, member: Member) -> bool:
    """Whether the log may be added to that member's snapshot.  A corrupt member may count its
    revisions differently."""
    reseed = model.record.reseed
    own_data = reseed is not None and reseed.point is None
    return bool(model.settings.change_log) and own_data and not member.corrupt


def followed(model: Model) -> bool:
    """Whether this scheduler has followed the cluster while it served.  The backup target then has
    nothing newer than `end`."""
    return model.followed == (model.record.epoch, model.record.cluster_id)


def last_search(model: Model) -> LogSearch | None:
    """What this scheduler has found in the present generation of the attempt."""
    search, reseed = model.log_search, model.record.reseed
    if search is None or reseed is None:
        return None
    return search if search.attempt == (model.record.epoch, reseed.generation) else None


def failed_search(model: Model) -> LogSearch | None:
    """The search of the attempt that was abandoned last, while the stored log stays unreadable."""
    search, record = model.log_search, model.record
    abandoned = record.reseed is None or record.reseed.stage is ReseedStage.RELEASING
    if search is None or not (search.failure and abandoned and record.reseed_failures):
        return None
    # Releasing the members has used one more generation.
    return search if search.attempt == (record.epoch, record.attempted_generation - 1) else None


def search_for(model: Model, member: Member) -> LogSearch | None:
    """The same, if it was for the revision of that member's own snapshot."""
    search, held = last_search(model), candidate_of(model, member)
    return search if search and held and search.found.after == held.own_revision else None


def last_revision(model: Model) -> int:
    """The newest revision that the log is known to have; 0 without a log."""
    search = last_search(model)
    return max(copies.log_end(model), search.found.end if search is not None else 0)


def is_complete(model: Model, search: LogSearch) -> bool:
    """Whether the backup target cannot add anything to what was found."""
    return search.found.stored or (followed(model) and search.found.last >= last_revision(model))


def prefers_backup(model: Model, backup: Manifest, member: Member, revision: int) -> bool:
    """Whether `backup` with the log is better than the member's snapshot of `revision`, although
    the backup alone is not newer."""
    reseed, search = model.record.reseed, search_for(model, member)
    if reseed is None or search is None or NOT_RESTORED in reseed.failures:
        return False
    if search.found.last > revision:
        return NOT_EXTENDED in reseed.failures
    return backup.revision > search.found.after and _users_may_differ(
        model, backup, search.found.after
    )


def _users_may_differ(model: Model, backup: Manifest, revision: int) -> bool:
    """Whether users may have changed between `revision` and `backup`.  The log has no such changes,
    but each one leads to a backup."""
    ours = copies.installation(model).of_cluster(backup.cluster_id)
    before = next((one for one in ours if one.revision < revision and not one.survivor), None)
    unknown = backup.users is not None and not backup.users.known
    return unknown or before is None or before.users != backup.users


def damaged_segments(model: Model) -> tuple[str, ...]:
    """The segments that the attempt has found damaged or missing beside a backup."""
    reseed = model.record.reseed
    return tuple(name for name in reseed.failures if name.endswith(SEGMENT)) if reseed else ()


def fault(model: Model, seed: Member) -> str:
    """Why a seed from that member may lack a part of the log; "" if it has all of it."""
    reseed, search = model.record.reseed, search_for(model, seed)
    assert reseed is not None
    said = [f"{name} {reseed.failures[name]}" for name in damaged_segments(model)]
    if reseed.point is not None:
        return "; ".join(filter(None, [*said, reseed.point.caveat]))
    failed = (name for name in (NOT_EXTENDED, NOT_RESTORED) if name in reseed.failures)
    said += (f"{name} {reseed.failures[name]}" for name in failed)
    if search is not None and not is_complete(model, search):
        why = search.failure or "it did not answer in time"
        said.append(f"the change log at the backup target could not be read: {why}")
    elif search is not None and search.found.damage:
        said.append(search.found.damage)
    return "; ".join(dict.fromkeys(said))
