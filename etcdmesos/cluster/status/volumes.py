"""Lists the cluster's persistent volumes for the admin API."""

from collections.abc import Iterator
from typing import Any

from etcdmesos.cluster.queries.kept_data import kept_data_hosts
from etcdmesos.cluster.queries.new_cluster import earlier_claims
from etcdmesos.cluster.safety import gate
from etcdmesos.cluster.safety.acts import DestroyVolume
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member
from etcdmesos.cluster.status.leftovers import describe_kept_until
from etcdmesos.mesos.resources import Claim, claims_in


def volumes(model: Model, now: float) -> list[dict[str, Any]]:
    """Return the field `volumes` of /stats: the volumes of current and former members.

    If the record has none, it may have been lost, so list the volumes of earlier frameworks.
    """
    # The size is 0 for a member that keeps its data in the sandbox.
    recorded = [row for row in _recorded_volumes(model, now) if row["size"]]
    return recorded or list(_volumes_of_lost_record(model))


def _recorded_volumes(model: Model, now: float) -> Iterator[dict[str, Any]]:
    """Yield a row for the persistent volume of each current or former member in the record."""
    record = model.record
    for member in record.members:
        state = "member is dead" if model.has_exited(member) else "in use"
        yield _volume_json(record.claim_of(member.name), member.hostname, member.volume_size, state)
    for member in (*record.lost_members, *_found_by_rebuild(model)):
        until = describe_kept_until(model, member.name, now)
        claim = record.claim_of(member.name)
        yield _volume_json(claim, member.hostname, member.volume_size, "kept", until)
    # `kept_hosts` maps each former member whose data is kept to its host.
    kept_hosts = kept_data_hosts(model)
    for volume in record.former_volumes:
        claim = record.claim_of(volume.member)
        may_be_kept = volume.member in kept_hosts or record.doubtful_volume(volume.member)
        if may_be_kept and not gate.allows(model, DestroyVolume(volume), now):
            until = describe_kept_until(model, volume.member, now)
            yield _volume_json(claim, volume.hostname, volume.size, "kept", until)
        else:
            yield _volume_json(claim, volume.hostname, volume.size, "to be destroyed")


def _found_by_rebuild(model: Model) -> list[Member]:
    """Return the members that a running rebuild of a lost record has found data for.

    Until the rebuild ends, they are saved as former members (`leftovers`).  Those in
    `former_volumes` are skipped, because the caller lists them anyway.
    """
    if not model.rebuilding:
        return []
    listed = {volume.member for volume in model.record.former_volumes}
    return [copy.member for copy in model.record.leftovers if copy.name not in listed]


def _volumes_of_lost_record(model: Model) -> Iterator[dict[str, Any]]:
    """Yield a row for each unused volume that the master lists for an earlier framework."""
    state = model.mesos.master_state
    for agent in state.idle_volumes if state else ():
        for volume in agent.resources:
            for claim in earlier_claims(model, claims_in([volume])):
                yield _volume_json(claim, agent.hostname, volume.amount, "kept")


def _volume_json(
    claim: Claim, hostname: str, mebibytes: float, state: str, until: str = ""
) -> dict[str, Any]:
    """Describe one member's volume for /stats.  `until` says how long it is kept."""
    identity = {"member": claim.member, "id": claim.volume_id, "hostname": hostname}
    return {**identity, "size": round(mebibytes), "state": state, "until": until}
