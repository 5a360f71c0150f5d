"""These pure functions build the record's external members, and update them from etcd's list."""

import re

from attrs import evolve

from etcdmesos.cluster.queries.members import external_members
from etcdmesos.cluster.reason import Reason, refusal
from etcdmesos.cluster.state.migration import ExternalUrls
from etcdmesos.cluster.state.record import Member, Record, Role, Step
from etcdmesos.cluster.steps.member_steps import advance_member
from etcdmesos.etcd.members import (
    ListedMember,
    is_loopback_url,
    network_urls,
    parse_etcd_url,
    remote_client_url,
)

OWN_MEMBER_NAME = re.compile(r"etcd-\d+")
"""The names of members on Mesos match this pattern."""


def uninstall_blocker(record: Record) -> Reason | None:
    """Return why an unfinished migration blocks an uninstall, or None if none does.

    While members run both on Mesos and outside, an uninstall would leave the external ones without
    a quorum.
    """
    # An external member that was declared dead has a placeholder task.  One that has not started
    # has no client URL.
    running = [
        member.name for member in external_members(record) if member.client_url and not member.tasks
    ]
    names = ", ".join(running)
    all_external = len(external_members(record)) == len(record.members)
    if not names or all_external:
        return None
    return refusal(
        f"{names} would be left without a quorum: first finish the migration with etcd-mesos-ctl "
        "move-out or move-in"
    )


def new_external_member(name: str, peer_urls: tuple[str, ...], generation: int) -> Member:
    """Return a new external member: a learner that has yet to be added to etcd."""
    scheme, host, peer_port = parse_etcd_url(network_urls(peer_urls)[0])
    return Member(
        name=name,
        generation=generation,
        role=Role.LEARNER,
        step=Step.ADDING,
        initial_state="existing",
        scheme=scheme,
        host=host,
        peer_port=peer_port,
        client_port=0,  # unknown until the member has started
        agent_id="",  # It runs on no Mesos agent.
        hostname=host,
        external_urls=ExternalUrls(peer_urls=peer_urls),
    )


def with_client_url(member: Member, client_url: str) -> Member:
    """Return the external `member` with the client URL at which it is probed from now on."""
    assert member.external_urls is not None
    urls = evolve(member.external_urls, client_url=client_url)
    _, _, client_port = parse_etcd_url(client_url)
    return evolve(member, client_port=client_port, external_urls=urls)


def updated_from_member_list(member: Member, entry: ListedMember) -> Member:
    """Return the external `member`, updated from its entry in etcd's member list.

    The operator may change its peer URLs.  Its name and client URLs appear once it has started.
    """
    assert member.external_urls is not None
    if entry.peer_urls != member.external_urls.peer_urls:
        member = evolve(
            member, external_urls=evolve(member.external_urls, peer_urls=entry.peer_urls)
        )
    if entry.name and member.step is Step.LAUNCHING:
        member = advance_member(member, "started")
    client_urls = network_urls(entry.client_urls)
    if member.client_url or not client_urls:
        return member
    preferred_url = min(client_urls, key=is_loopback_url)  # a loopback URL only as a last resort
    return with_client_url(member, remote_client_url(preferred_url, member.peer_url))
