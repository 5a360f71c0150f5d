"""These queries decide whether a member uses TLS while the cluster moves to TLS or back.

etcd accepts peers either with TLS or without it, so the move takes two passes.  First every member
restarts with a certificate.  Clients can then connect either way, and the member can reach both
kinds of peers.  Then members that use only TLS replace the others one by one.
"""

from collections.abc import Iterable

from attrs import evolve

from etcdmesos.cluster.state.record import Member, Record, Step
from etcdmesos.cluster.state.settings import Settings

TLS_OPTIONAL, TLS_ONLY = "optional", "only"


def launch_tls_mode(record: Record, settings: Settings) -> str:
    """Return the TLS mode of a member that is launched now: OPTIONAL, ONLY, or "" for no TLS.

    TLS stays optional while any member has no certificate, because that member could not connect to
    a peer that accepts only TLS.
    """
    return _tls_mode_beside(record.members, settings)


def _tls_mode_beside(members: Iterable[Member], settings: Settings) -> str:
    """Return the TLS mode of a member to which all of `members` must be able to connect."""
    some_lack_certificate = any(
        member.scheme == "http" and not member.has_optional_tls
        for member in members
        if member.step is not Step.REMOVING
    )
    configured = configured_tls_mode(settings)
    return TLS_OPTIONAL if some_lack_certificate and configured else configured


def final_tls_mode(record: Record, settings: Settings) -> str:
    """Return the TLS mode in which a rollout ends.  It changes all members except external ones."""
    return _tls_mode_beside((member for member in record.members if member.is_external), settings)


def configured_tls_mode(settings: Settings) -> str:
    """Return the TLS mode that the flags request: OPTIONAL, ONLY, or "" for no TLS."""
    if settings.tls is None:
        return ""
    return TLS_OPTIONAL if settings.tls.optional else TLS_ONLY


def with_launch_tls(member: Member, record: Record, settings: Settings) -> Member:
    """Return the new `member` with a TLS mode in which all other members can reach it."""
    tls = launch_tls_mode(record, settings)
    return evolve(
        member, scheme="https" if tls == TLS_ONLY else "http", has_optional_tls=tls == TLS_OPTIONAL
    )


def with_restart_tls(member: Member, settings: Settings) -> Member:
    """Return `member` with the TLS mode of its next task.

    The scheme cannot change, because etcd stores its peer URL with the data.  If TLS is on, an http
    member gets a certificate anyway, and accepts both TLS and plain connections.
    """
    if member.scheme == "https":
        return member
    return evolve(member, has_optional_tls=settings.tls is not None)


def with_usable_tls(record: Record, settings: Settings) -> Record:
    """Return `record` with `has_optional_tls` cleared or set to suit this scheduler's flags.

    That field makes the scheduler use TLS with a member that also accepts plain connections.  A
    scheduler without certificates clears it.  A later scheduler with certificates sets it again.
    """

    def adjusted(member: Member) -> Member:
        """Return `member`, with optional TLS only if both it and this scheduler can use TLS."""
        mode = member.launch_config.get("tls")
        # If the field was cleared, the launch config still shows that the member accepts TLS.
        accepts_tls = member.has_optional_tls or (member.scheme == "http" and mode == TLS_OPTIONAL)
        return evolve(member, has_optional_tls=accepts_tls and settings.tls is not None)

    return evolve(record, members=tuple(map(adjusted, record.members)))
