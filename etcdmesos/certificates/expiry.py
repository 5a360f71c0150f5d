"""Describes when the certificates that a running member uses expire."""

from attrs import frozen


@frozen(kw_only=True)
class Expiry:
    """The expiry times of a member's certificates, as Unix times.

    etcd reads its own certificate for each connection, and the CA certificates only at its start.
    """

    own_until: float
    """The member's own certificate expires at this time."""
    chain_until: float
    """The first CA certificate in its chain expires at this time, which may lock out clients."""
    trusted_until: float
    """The last loaded CA certificate that verifies the member's own expires at this time."""
    authorities: tuple[str, ...] = ()
    """The fingerprints of all CA certificates that etcd has loaded."""

    @property
    def usable_until(self) -> float:
        """Return the time after which new TLS connections to the member fail.

        They fail once the member's certificate has expired, or all CAs that verify it have.
        """
        return min(self.own_until, self.trusted_until)
