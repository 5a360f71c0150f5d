"""The cluster's CA, and the TLS identities that the scheduler gets from it.

`adapters.certificates.authority` is imported only where a CA is used, because that is slow.
"""

import socket
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, Self

from attrs import evolve, frozen

from etcdmesos.adapters.certificates.identity import (
    Identity,
    IdentityProvider,
    TrialIdentityIssuer,
    identity_from_files,
)
from etcdmesos.certificates.contents import (
    DAY,
    MAX_NAME_LENGTH,
    member_contents,
    members_name,
    scheduler_contents,
)
from etcdmesos.config.scheduler import SchedulerConfig, certificate_lifetime
from etcdmesos.config.tls import tls_files
from etcdmesos.errors import BadUsage
from etcdmesos.units import iso
lazy from etcdmesos.adapters.certificates import authority as ca
lazy from etcdmesos.adapters.certificates.authority import NotAccepted

if TYPE_CHECKING:  # attrs evaluates the types of fields, which would load a lazy import
    from etcdmesos.adapters.certificates.authority import Authority


@frozen(kw_only=True)
class Certificates:
    """The part of a SchedulerSetup that is about TLS for etcd.  What is not used is None."""

    authority: Authority | None = None
    tls_identity: IdentityProvider | None = None
    """For connections to the cluster's own members."""
    external_tls_identity: IdentityProvider | None = None
    """For connections to external members."""
    trial_member: TrialIdentityIssuer | None = None
    """Creates certificates like those of new members, to test them on external members."""

    @classmethod
    def read(cls, config: SchedulerConfig) -> Self:
        """Read the CA, and the TLS files for external members.  Raises BadUsage and Unavailable."""
        if not config.ca_cert_file:
            return cls(external_tls_identity=_external_identity(config, None))
        authority = ca.Authority.read(config.ca_cert_file, config.ca_key_file)
        _check_member_certificates(config, authority)
        tls_identity = ca.self_renewing_identity(
            authority,
            f"scheduler of {config.cluster_name}"[:MAX_NAME_LENGTH],
            members_name(config.framework),
            certificate_lifetime(config),
            _now,
        )
        return cls(
            authority=authority,
            tls_identity=tls_identity,
            external_tls_identity=_external_identity(config, tls_identity),
            trial_member=ca.trial_identity_issuer(authority, config.framework),
        )


def _now() -> float:
    return datetime.now(UTC).timestamp()


def _check_member_certificates(config: SchedulerConfig, authority: Authority) -> None:
    """Raise BadUsage if members would reject each other's certificates."""
    certificate = config.ca_cert_file
    if authority.until <= _now():
        raise BadUsage(
            f"-ca-cert-file={certificate}: has expired ({iso(authority.until)}): renew it "
            "with etcd-mesos-ctl ca renew"
        )
    # Test the CA with a certificate for a made-up member.
    trial = member_contents(
        framework=config.framework,
        member="trial",
        hosts=(),
        now=_now(),
        lifetime=DAY,
        domain=config.certificate_domain,
    )
    try:
        authority.check_accepted(trial)
    except NotAccepted as error:
        raise BadUsage(
            f"-ca-cert-file={certificate}: members would reject each other's certificates from "
            f"this CA: {error}; the CA must be allowed to sign for servers, for clients, and for "
            f"{trial.names[-1]}"
        ) from None


def _external_identity(
    config: SchedulerConfig, own_identity: IdentityProvider | None
) -> IdentityProvider | None:
    """Return the TLS identity for members outside Mesos, from the -adopt-… files.

    Without -adopt-cert-file, it uses the scheduler's own certificate.
    """
    files = tls_files("adopt", config.adopt_ca_file, config.adopt_cert_file, config.adopt_key_file)
    from_files = identity_from_files(*files, keep_valid=True) if files else None
    if own_identity is None or config.adopt_cert_file:
        return from_files

    def combined() -> Identity:
        # Certificates of external members name their hosts, not the cluster.
        identity = evolve(own_identity(), server_name="")
        return evolve(identity, authorities=from_files().authorities) if from_files else identity

    return combined


def admin_identity(authority: Authority, listen: str, advertised: str) -> Identity:
    """Issue the admin port's certificate, which is valid as long as the CA.  Raises BadUsage."""
    now = _now()
    # A scheduler that listens on all addresses also has local clients.
    local_names = (socket.gethostname(), socket.getfqdn(), "localhost", "127.0.0.1", "::1")
    contents = partial(scheduler_contents, now=now, lifetime=authority.until - now)
    try:
        authority.check_accepted(contents(hosts=(advertised,)))
    except NotAccepted as error:
        raise BadUsage(
            f"-admin-tls: the CA in -ca-cert-file is not allowed to sign for {advertised}: {error}"
        ) from None
    return authority.issue_identity(
        authority.without_forbidden_names(contents(hosts=(listen, advertised, *local_names)))
    )
