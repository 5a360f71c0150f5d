"""These queries decide whether a member uses TLS while the cluster moves to TLS or back.

etcd accepts peers either with TLS or without it, so the move takes two passes.  First every member
restarts with a certificate.  Clients can then connect either way, and the member can reach both
kinds of peers.  Then members that use only TLS replace the others one by one.
"""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.state.record import Member, Record, Step
from etcdmesos.cluster.state.settings import Settings

OPTIONAL, ONLY = "optional", "only"


def launch_tls_mode(record: Record, settings: Settings) -> str:
    """Return the TLS mode of a member that is launched now: OPTIONAL, ONLY, or "" for no TLS."""
    plain = any(
        member.scheme == "http" and not member.certified
        for member in record.members
        if member.step is not Step.REMOVING
    )
    configured = configured_tls_mode(settings)
    return OPTIONAL if plain and configured else configured


def configured_tls_mode(settings: Settings) -> str:
    """Return the TLS mode that the flags request, which applies in the last pass."""
    if settings.tls is None:
        return ""
    return OPTIONAL if settings.tls.optional else ONLY


def with_launch_tls(member: Member, record: Record, settings: Settings) -> Member:
    """Return the new `member` with a TLS mode in which all other members can reach it."""
    tls = launch_tls_mode(record, settings)
    return evolve(member, scheme="https" if tls == ONLY else "http", certified=tls == OPTIONAL)


def with_restart_tls(member: Member, settings: Settings) -> Member:
    """Return `member` with the TLS mode of its next task.

    The scheme cannot change, because etcd stores its peer URL with the data.
    """
    if member.scheme == "https":
        return member
    return evolve(member, certified=settings.tls is not None)


def with_usable_tls(record: Record, settings: Settings) -> Record:
    """Return `record` with optional TLS turned on only if this scheduler has certificates.

    A member with optional TLS also answers a scheduler without certificates.  It keeps its own
    certificate, so a later scheduler can use TLS again.
    """

    def reached(member: Member) -> Member:
        mode = member.launch_config.get("tls")
        certified = member.certified or (member.scheme == "http" and mode == OPTIONAL)
        return evolve(member, certified=certified and settings.tls is not None)

    return evolve(record, members=tuple(map(reached, record.members)))
