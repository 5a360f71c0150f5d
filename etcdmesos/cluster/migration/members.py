"""Members outside: how one is put on record, and what etcd's list tells of it.  Pure."""

from __future__ import annotations

import re

from attrs import evolve

from etcdmesos.cluster.member_steps import advance
from etcdmesos.cluster.queries.members import external_members
from etcdmesos.cluster.reason import Reason, refusal
from etcdmesos.cluster.state.migration import Outside
from etcdmesos.cluster.state.record import Member, Record, Role, Step
from etcdmesos.etcd.members import ListedMember, addresses, from_elsewhere, is_local, place_of

OURS = re.compile(r"etcd-\d+")
"""What members here are called."""


def uninstall_blocker(record: Record) -> Reason | None:
    """Return why external members prevent an uninstall, or None."""
    # Those declared dead have a task that stands for their end, and who has not started no address.
    living = [m.name for m in external_members(record) if m.client_url and not m.tasks]
    outside = ", ".join(living)
    if not outside or len(external_members(record)) == len(record.members):
        return None
    return refusal(
        f"{outside} would be left without a quorum: first finish the migration with etcd-mesos-ctl "
        "move-out or move-in"
    )


def outsider(name: str, peer_urls: tuple[str, ...], generation: int) -> Member:
    """The learner of that name that is to join from outside."""
    scheme, host, peer_port = place_of(addresses(peer_urls)[0])
    return Member(
        name=name,
        generation=generation,
        role=Role.LEARNER,
        step=Step.ADDING,
        initial_state="existing",
        scheme=scheme,
        host=host,
        peer_port=peer_port,
        client_port=0,
        agent_id="",
        hostname=host,
        outside=Outside(peer_urls=peer_urls),
    )


def with_client_url(member: Member, client_url: str) -> Member:
    """`member`, an outsider, with the address where it is asked from now on."""
    assert member.outside is not None
    outside = evolve(member.outside, client_url=client_url)
    return evolve(member, client_port=place_of(client_url)[2], outside=outside)


def as_listed(member: Member, entry: ListedMember) -> Member:
    """`member`, an outsider, as etcd lists it: its operator may give it other addresses, and it
    tells where it serves clients once it has started."""
    assert member.outside is not None
    if entry.peer_urls != member.outside.peer_urls:
        member = evolve(member, outside=evolve(member.outside, peer_urls=entry.peer_urls))
    if entry.name and member.step is Step.LAUNCHING:
        member = advance(member, "started")
    served = addresses(entry.client_urls)
    if member.client_url or not served:
        return member
    return with_client_url(member, from_elsewhere(min(served, key=is_local), member.peer_url))
