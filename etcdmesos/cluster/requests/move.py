"""The commands `move-in` and `move-out`, which migrate a cluster to Mesos and away from it.

External members are those that run outside Mesos.  The operator starts and stops them.
"""

import re
from typing import Any

from etcdmesos.cluster.migration.decisions import (
    MOVE,
    ExternalMemberInvited,
    MoveInAccepted,
    MoveOutAccepted,
)
from etcdmesos.cluster.migration.failures import reset_failed_learners
from etcdmesos.cluster.migration.members import OWN_MEMBER_NAME
from etcdmesos.cluster.migration.stages import STEPS_BEFORE_START
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.leaving_order import in_leaving_order
from etcdmesos.cluster.queries.members import external_members
from etcdmesos.cluster.queries.quorum import learner
from etcdmesos.cluster.reason import Reason, refusal
from etcdmesos.cluster.replies import (
    phase_blocker,
    refused_dry_run,
    reply_accepted,
    reply_refused,
    request_blocker,
)
from etcdmesos.cluster.requests.order import PendingRequest, Result, has_settled
from etcdmesos.cluster.state.events import MoveOutAsked
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.cluster.status.member_requests import end_of_move_in
from etcdmesos.cluster.steps.decisions import decide
from etcdmesos.etcd.members import parse_etcd_url
from etcdmesos.statemachine.context import event_of

EXTERNAL_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,99}")
"""The valid names of external members.  They appear in a shell command and in --initial-cluster."""


def handle_move_in(context: Context) -> Context:
    """Begin to replace the external members with members on Mesos.  This cancels a move-out."""
    model = context.model
    if blocker := request_blocker(model):
        return reply_refused(context, blocker)
    external = external_members(model.record)
    if external:
        answer = f"replacing {', '.join(member.name for member in external)} with members on Mesos"
    elif model.record.move is not None:
        answer = "all members will stay on Mesos"
    else:
        return reply_accepted(context, "nothing to do: all members run on Mesos", changed=False)
    context = decide(MOVE, reset_failed_learners(context), MoveInAccepted())
    return reply_accepted(context, answer, changed=context.model != model)


def move_in_result(
    _order: PendingRequest, _before: Model, after: Model, now: float
) -> Result | None:
    """Return the result of `move-in`, or None while members outside Mesos are being replaced."""
    record = after.record
    return end_of_move_in(
        [member.name for member in record.removed_external_members],
        moving=record.move is not None,
        moving_out=record.is_moving_out,
        healthy=has_settled(after, now),
    )


def move_out_blocker(model: Model, new_member: str) -> Reason | None:
    """Return why the external member `new_member` cannot be added, or None.

    `new_member` is NAME=PEER_URL, or "" if the request adds no member.
    """
    if not new_member:
        return None
    record = model.record
    name, _, url = new_member.partition("=")
    joining = learner(record)
    if joining is not None and joining.is_external and joining.step in STEPS_BEFORE_START:
        return refusal(
            f"start {joining.name} first, or remove it with etcd-mesos-ctl replace {joining.name}"
        )
    if not EXTERNAL_NAME.fullmatch(name) or OWN_MEMBER_NAME.fullmatch(name):
        return refusal(
            f"'{new_member:.200}' must be NAME=PEER_URL, such as a=http://a.example.com:2380; NAME "
            "may contain letters, digits, '.', '_' and '-', and names like etcd-1 are reserved"
        )
    try:
        scheme, _, _ = parse_etcd_url(url)
    except ValueError as error:
        return refusal(f"the peer URL of {name}: {error}")
    if record.member(name) is not None:
        return refusal(f"a member named {name} already exists")
    if any(url in member.peer_urls for member in record.members):
        return refusal(f"a member already uses {url}")
    # During a change to TLS, members use both http and https.  `max` then picks https, because only
    # a member with a certificate can reach all the others.
    required = max(member.scheme for member in record.members)
    if scheme != required:
        return refusal(
            f"the peer URL of {name} must begin with {required}:// to match the other members"
        )
    return None


def handle_move_out(context: Context) -> Context:
    """Begin to move the cluster out of Mesos.  The request may name an external member to add."""
    model = context.model
    new_member = event_of(context, MoveOutAsked).member
    if blocker := request_blocker(model) or move_out_blocker(model, new_member):
        return reply_refused(context, blocker)
    context = decide(MOVE, context, MoveOutAccepted())
    if not new_member:
        answer = "members on Mesos will be removed once external members have caught up"
        return reply_accepted(context, answer, changed=context.model.record != model.record)
    name, _, peer_url = new_member.partition("=")
    answer = f"adding {name} to etcd's member list: start it with the command that status will show"
    return reply_accepted(
        decide(MOVE, context, ExternalMemberInvited(name=name, peer_url=peer_url)), answer
    )


def dry_run_of_move_out(model: Model, new_member: str, now: float) -> dict[str, Any]:
    """Describe the steps that move the cluster out of Mesos.

    `new_member` is the external member to add, as NAME=PEER_URL, or "" for none.
    """
    if blocker := phase_blocker(model.phase, MoveOutAsked) or move_out_blocker(model, new_member):
        return refused_dry_run(blocker)
    record = model.record
    leaving_order = in_leaving_order(record.members, assess(model, now))
    on_mesos = ", ".join(member.name for member in leaving_order if not member.is_external)
    missing = record.target_size - len(external_members(record))
    add_members = (
        f"1. add external members one by one ({missing} more): etcd-mesos-ctl move-out "
        "NAME=PEER_URL prints each start command"
    )
    lines = [
        add_members if missing > 0 else "1. there are enough external members",
        f"2. each one that catches up replaces a member on Mesos: {on_mesos} (the leader last)",
        "3. once no member is left on Mesos, the framework is removed and etcd keeps running",
        "until then, etcd-mesos-ctl move-in cancels the move",
    ]
    return {"refused": "", "lines": lines}
