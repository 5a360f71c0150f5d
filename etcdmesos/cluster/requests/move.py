"""TODO."""

from __future__ import annotations

import re
from typing import Any

from etcdmesos.cluster.decisions import decide
from etcdmesos.cluster.migration.decisions import (
    MOVE,
    InwardOrdered,
    OutsiderInvited,
    OutwardOrdered,
)
from etcdmesos.cluster.migration.failures import forget_failures
from etcdmesos.cluster.migration.members import OURS
from etcdmesos.cluster.migration.stages import NOT_STARTED
from etcdmesos.cluster.queries.health import assess
from etcdmesos.cluster.queries.leaving_order import in_leaving_order
from etcdmesos.cluster.queries.members import external_members
from etcdmesos.cluster.queries.quorum import learner
from etcdmesos.cluster.replies import accepted, phase_blocker, refused, request_blocker
from etcdmesos.cluster.state.events import MoveOutAsked
from etcdmesos.cluster.state.model import Context, Model
from etcdmesos.etcd.members import place_of
from etcdmesos.statemachine.context import event_of

NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,99}")
"""What an outsider may be called: it stands in a command line and in etcd's --initial-cluster."""


def take_move_in(context: Context) -> Context:
    """Have all members run here, which also takes back the way out."""
    outside = external_members(context.model.record)
    if objection := request_blocker(context):
        return refused(context, objection)
    if not outside and context.model.record.move is None:
        return accepted(context, "nothing to do: all members run on Mesos")
    names = ", ".join(member.name for member in outside)
    said = (
        f"replacing {names} with members on Mesos" if outside else "all members will stay on Mesos"
    )
    return accepted(decide(MOVE, forget_failures(context), InwardOrdered()), said)


def take_move_out(context: Context) -> Context:
    """Have members here leave for those outside, and let the operator start another one there."""
    text = event_of(context, MoveOutAsked).member
    if objection := request_blocker(context) or move_out_blocker(context.model, text):
        return refused(context, objection)
    context = decide(MOVE, context, OutwardOrdered())
    if not text:
        return accepted(
            context, "members on Mesos will be removed once external members have caught up"
        )
    name, _, peer_url = text.partition("=")
    said = f"adding {name} to etcd's member list: start it with the command that status will show"
    return accepted(decide(MOVE, context, OutsiderInvited(name=name, peer_url=peer_url)), said)


def dry_run_of_move_out(model: Model, text: str, now: float) -> dict[str, Any]:
    """What moving the cluster out would do; `lines` is for people."""
    refused = phase_blocker(model.phase, MoveOutAsked) or move_out_blocker(model, text)
    if refused:
        return {"refused": refused, "lines": [f"nothing would be done: {refused}"]}
    record = model.record
    order = in_leaving_order(record.members, assess(model, now))
    here = [member.name for member in order if member.outside is None]
    lacking = record.target_size - len(external_members(record))
    add = (
        f"1. add external members one by one ({lacking} more): etcd-mesos-ctl move-out "
        "NAME=PEER_URL prints each start command"
    )
    return {
        "refused": "",
        "lines": [
            add if lacking > 0 else "1. there are enough external members",
            (
                f"2. each one that catches up replaces a member on Mesos: {', '.join(here)} (the "
                "leader last)"
            ),
            "3. once no member is left on Mesos, the framework is removed and etcd keeps running",
            "until then, etcd-mesos-ctl move-in cancels the move",
        ],
    }


def move_out_blocker(model: Model, text: str) -> str:
    """Why the cluster can't be let go, to the member in `text` (NAME=PEER_URL) if there is one; ""
    when it can be."""
    record = model.record
    if not text:
        return ""
    name, _, url = text.partition("=")
    awaited = learner(record)
    if awaited is not None and awaited.outside is not None and awaited.step in NOT_STARTED:
        return (
            f"start {awaited.name} first, or remove it with etcd-mesos-ctl replace {awaited.name}"
        )
    if not NAME.fullmatch(name) or OURS.fullmatch(name):
        return (
            f"'{text:.200}' must be NAME=PEER_URL, such as a=http://a.example.com:2380; NAME may "
            "contain letters, digits, '.', '_' and '-', and names like etcd-1 are reserved"
        )
    try:
        scheme, _, _ = place_of(url)
    except ValueError as error:
        return f"the peer URL of {name}: {error}"
    if record.member(name) is not None:
        return f"a member named {name} already exists"
    if any(url in member.peer_urls for member in record.members):
        return f"a member already uses {url}"
    # On the way to TLS there are both, and only a member with a certificate reaches them all.
    if scheme != (wanted := max(member.scheme for member in record.members)):
        return f"the peer URL of {name} must begin with {wanted}:// to match the other members"
    return ""
