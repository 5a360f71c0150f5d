"""These queries decide whether a member uses TLS."""

from __future__ import annotations

from attrs import evolve

from etcdmesos.cluster.state.record import Member, Record, Step
from etcdmesos.cluster.state.settings import Settings

# Moving a cluster from plain connections to TLS, and back, while it serves.
#
# etcd accepts peers either with TLS or without, never both.  So this takes two passes.  First
# every member is restarted with a certificate: clients can then connect either way, and the member
# can reach peers of both kinds.  Then members that use only TLS replace the others one by one.


OPTIONAL, ONLY = "optional", "only"


def launch_tls_mode(record: Record, settings: Settings) -> str:
    """Whether members launched now use TLS: OPTIONAL, ONLY, or "" for not at all."""
    plain = any(
        member.scheme == "http" and not member.certified
        for member in record.members
        if member.step is not Step.REMOVING
    )
    asked = configured_tls_mode(settings)
    return OPTIONAL if plain and asked else asked


def configured_tls_mode(settings: Settings) -> str:
    """The same for the last pass: what the flags say."""
    if settings.tls is None:
        return ""
    return OPTIONAL if settings.tls.optional else ONLY


def with_launch_tls(member: Member, record: Record, settings: Settings) -> Member:
    """`member`, a new one, with TLS or without, so that all others can reach it."""
    tls = launch_tls_mode(record, settings)
    return evolve(member, scheme="https" if tls == ONLY else "http", certified=tls == OPTIONAL)


def with_restart_tls(member: Member, settings: Settings) -> Member:
    """`member` in its next task.  etcd keeps its URL for peers with the data."""
    if member.scheme == "https":
        return member
    return evolve(member, certified=settings.tls is not None)


def with_usable_tls(record: Record, settings: Settings) -> Record:
    """`record` as this scheduler reaches the members: those with optional TLS answer one without
    certificates, too, and have theirs still when one with certificates is back."""

    def reached(member: Member) -> Member:
        had = member.given.get("tls")
        certified = member.certified or (member.scheme == "http" and had == OPTIONAL)
        return evolve(member, certified=certified and settings.tls is not None)

    return evolve(record, members=tuple(map(reached, record.members)))
