"""Describes an adoption or a move out of Mesos, and how to start an external member.

An external member is an etcd that belongs to the cluster but does not run as a Mesos task.
"""

import shlex
from collections.abc import Iterator
from typing import Any

from etcdmesos.certificates.contents import members_name
from etcdmesos.cluster.migration.adoption import adoption_blockers, peer_handshake_blockers
from etcdmesos.cluster.migration.failures import adoption_retry_blocker
from etcdmesos.cluster.queries.launch_config import etcd_options
from etcdmesos.cluster.queries.members import external_members
from etcdmesos.cluster.queries.quorum import learner
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.migration import MoveStage
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member, Step
from etcdmesos.cluster.status.ignored_flags import deferred_tls_warnings
from etcdmesos.cluster.tasks.launch import initial_cluster
from etcdmesos.etcd.members import bracket_ipv6, etcd_tls_options


def adoption_reasons(model: Model) -> Iterator[Reason]:
    """Yield the reasons why the cluster that -adopt names has not been adopted yet."""
    view = model.adoption
    yield Reason(Code.NOT_TAKEN_IN, urls=model.settings.adopt)
    if view.failure:
        yield Reason(Code.OUTSIDERS_NOT_FOUND, said=view.failure)
    elif view.found_cluster is not None:
        yield from adoption_blockers(model, view.found_cluster, view.found_at)


def move_reasons(model: Model) -> Iterator[Reason]:
    """Yield what the move into or out of Mesos is waiting for."""
    record = model.record
    move = record.move
    external = external_members(record)
    if move is None:
        return
    if move.stage is MoveStage.OUT:
        in_mesos = tuple(member.name for member in record.members if not member.is_external)
        if external_start_command(model):
            yield Reason(Code.START_OUTSIDER, member=external[-1].name)
        elif in_mesos:
            yield Reason(Code.MOVING_OUT, members=in_mesos)
    elif move.stage is MoveStage.IN and len(external) == 1:
        # Only one member of the adopted cluster still runs outside Mesos.
        yield Reason(Code.LAST_OUTSIDER, member=external[0].name)
    elif external:
        yield Reason(Code.MOVING_IN, members=tuple(member.name for member in external))
    # After too many new members have failed to join, show a possible cause.
    if adoption_retry_blocker(model) is not None and model.adoption.found_cluster is not None:
        yield from peer_handshake_blockers(model.adoption.found_cluster)
    yield from deferred_tls_warnings(model)


def external_member_stats(model: Model) -> dict[str, Any] | None:
    """Return the field `outside` of /stats.

    Return None if no move is in progress and no external member has left recently.
    """
    record = model.record
    if record.move is None and not record.removed_external_members:
        return None
    return {
        "stage": record.move.stage.value if record.move is not None else "",
        "members": [member.name for member in external_members(record)],
        "may_be_stopped": [
            {"name": former.name, "client_url": former.client_url}
            for former in record.removed_external_members
        ],
        "start": external_start_command(model),
        "certificate": certificate_command(model),
    }


def external_start_command(model: Model) -> str:
    """Return the etcd command with which the operator starts the next external member.

    Return "" if no external member waits to be started, or if etcd does not list it yet.
    """
    member = learner(model.record)
    listing = model.membership.member_list
    if member is None or not member.is_external:
        return ""  # no external member is joining
    if member.step is not Step.LAUNCHING:
        return ""
    if listing is None or listing.by_id(member.id) is None:
        return ""
    address = _listen_address(member)
    client_port = member.peer_port - 1  # as with etcd's default ports, 2379 and 2380
    options = {
        "name": member.name,
        "data-dir": f"{member.name}.etcd",
        "initial-cluster-state": "existing",
        # etcd starts only if this matches the cluster's member list.
        "initial-cluster": initial_cluster(model.record.members, listing),
        "initial-advertise-peer-urls": ",".join(member.peer_urls),
        "listen-peer-urls": f"{member.scheme}://{address}:{member.peer_port}",
        "advertise-client-urls": f"{member.scheme}://{bracket_ipv6(member.host)}:{client_port}",
        "listen-client-urls": f"{member.scheme}://{address}:{client_port}",
        "quota-backend-bytes": str(model.settings.quota_bytes),
        # The members in Mesos use pre-vote, but it is off by default in etcd 3.4.
        "pre-vote": "true",
    }
    flags = (f"--{name}={value}" for name, value in options.items())
    extra_flags = (*etcd_options(model.record, model.settings), *_tls_flags(model, member))
    return shlex.join(["etcd", *flags, *extra_flags])


def _tls_flags(model: Model, member: Member) -> tuple[str, ...]:
    """Return etcd's TLS flags for an external member, or none if it does not use TLS."""
    if member.scheme != "https":
        return ()
    return etcd_tls_options(
        certificate=f"{member.name}.crt",
        key=f"{member.name}.key",
        authorities="ca.crt",
        # Accept any peer that has a certificate from the CA.
        members_name="",
        version=model.settings.artifacts.etcd_version,
    )


def certificate_command(model: Model) -> str:
    """Return the command that creates the certificate for the next external member.

    Return "" if there is no such member, or if it needs no certificate.
    """
    member = learner(model.record)
    if not external_start_command(model) or member is None or member.scheme != "https":
        return ""
    host_names = f"{member.host},{members_name(model.record.framework_name)}"
    return shlex.join(["etcd-mesos-ctl", "client-cert", member.name, f"-serves={host_names}"])


def _listen_address(member: Member) -> str:
    """Return the member's IP address, or 0.0.0.0 if it has a host name, which etcd cannot bind."""
    is_ip_address = ":" in member.host or member.host.replace(".", "").isdigit()
    return bracket_ipv6(member.host) if is_ip_address else "0.0.0.0"  # noqa: S104 (only a suggestion)
