"""Members outside, as people are told of them: who is there, what is awaited, how the next one is
started, and who may go.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from typing import Any

from etcdmesos.certificates.contents import members_name
from etcdmesos.cluster.migration.adoption import objections, refusals
from etcdmesos.cluster.migration.failures import stopped
from etcdmesos.cluster.queries.launch_config import etcd_options
from etcdmesos.cluster.queries.members import external_members
from etcdmesos.cluster.queries.quorum import learner
from etcdmesos.cluster.reason import Code, Reason
from etcdmesos.cluster.state.migration import MoveStage
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.record import Member, Step
from etcdmesos.cluster.status.ignored_flags import deferred_tls
from etcdmesos.cluster.tasks.launch import initial_cluster
from etcdmesos.etcd.members import bracketed, secure_options


def of_the_adoption(model: Model) -> Iterator[Reason]:
    """Why the cluster that -adopt names is not taken in yet."""
    view = model.adoption
    yield Reason(Code.NOT_TAKEN_IN, urls=model.settings.adopt)
    if view.failure:
        yield Reason(Code.OUTSIDERS_NOT_FOUND, said=view.failure)
    elif view.found is not None:
        yield from objections(model, view.found, view.found_at)


def of_the_move(model: Model) -> Iterator[Reason]:
    """What the move waits for."""
    record = model.record
    move, outside = record.move, external_members(record)
    if move is None:
        return
    if move.stage is MoveStage.OUT:
        here = tuple(member.name for member in record.members if member.outside is None)
        if command_line(model):
            yield Reason(Code.START_OUTSIDER, member=outside[-1].name)
        elif here:
            yield Reason(Code.MOVING_OUT, members=here)
    elif move.stage is MoveStage.IN and len(outside) == 1:
        yield Reason(Code.LAST_OUTSIDER, member=outside[0].name)
    elif outside:
        yield Reason(Code.MOVING_IN, members=tuple(member.name for member in outside))
    if stopped(model) is not None and model.adoption.found is not None:
        yield from refusals(model.adoption.found)
    yield from deferred_tls(model)


def outside(model: Model) -> dict[str, Any] | None:
    """The `outside` of /stats; None if nothing runs there, and nothing left lately."""
    record = model.record
    if record.move is None and not record.left_outside:
        return None
    return {
        "stage": record.move.stage.value if record.move is not None else "",
        "members": [member.name for member in external_members(record)],
        "may_be_stopped": [
            {"name": one.name, "client_url": one.client_url} for one in record.left_outside
        ],
        "start": command_line(model),
        "certificate": certificate_command(model),
    }


# How the operator starts a member outside


def command_line(model: Model) -> str:
    """What to run at the place of the member that is to be started outside; "" while there is none,
    or it is not on etcd's list yet."""
    member, listing = learner(model.record), model.membership.listing
    if member is None or member.outside is None or member.step is not Step.LAUNCHING:
        return ""
    if listing is None or listing.entry(member.id) is None:
        return ""
    address, clients = _listening(member), member.peer_port - 1
    options = {
        "name": member.name,
        "data-dir": f"{member.name}.etcd",
        "initial-cluster-state": "existing",
        # It starts only if this is etcd's list of members.
        "initial-cluster": initial_cluster(model.record.members, listing),
        "initial-advertise-peer-urls": ",".join(member.peer_urls),
        "listen-peer-urls": f"{member.scheme}://{address}:{member.peer_port}",
        "advertise-client-urls": f"{member.scheme}://{bracketed(member.host)}:{clients}",
        "listen-client-urls": f"{member.scheme}://{address}:{clients}",
        "quota-backend-bytes": str(model.settings.quota_bytes),
        # As here; 3.4 has another default.
        "pre-vote": "true",
    }
    ours = (f"--{name}={value}" for name, value in options.items())
    more = (*etcd_options(model.record, model.settings), *_secure(model, member))
    return shlex.join(["etcd", *ours, *more])


def _secure(model: Model, member: Member) -> tuple[str, ...]:
    if member.scheme != "https":
        return ()
    return secure_options(
        certificate=f"{member.name}.crt",
        key=f"{member.name}.key",
        authorities="ca.crt",
        members_name="",
        version=model.settings.artifacts.etcd_version,
    )


def certificate_command(model: Model) -> str:
    """How the operator makes the certificate for the member that is to be started; "" if it needs
    none, or there is no such member."""
    member = learner(model.record)
    if not command_line(model) or member is None or member.scheme != "https":
        return ""
    places = f"{member.host},{members_name(model.record.framework_name)}"
    return shlex.join(["etcd-mesos-ctl", "client-cert", member.name, f"-serves={places}"])


def _listening(member: Member) -> str:
    """etcd listens on addresses alone, so that of a host name may be any."""
    numeric = ":" in member.host or member.host.replace(".", "").isdigit()
    return bracketed(member.host) if numeric else "0.0.0.0"  # noqa: S104 (for who runs it to say)
