"""Inspects a running cluster before its adoption: its members, their health and their options.

This module changes nothing in the cluster, and makes no decisions.
"""

import socket
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from attrs import evolve, frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider, TrialIdentityIssuer
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.grpc_call import CONNECTION_LOST, NOT_GRPC
from etcdmesos.adapters.etcd.grpc_gateway import GrpcGateway
from etcdmesos.adapters.etcd.http import Deadline, GatewayError, Outcome
from etcdmesos.adapters.etcd.limits import LimitProber
from etcdmesos.adapters.etcd.without_login import (
    members_at_peer_url,
    read_command_line_options,
    read_v2_usage,
)
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.etcd.errors import NO_USER_ERROR
from etcdmesos.etcd.members import (
    FoundCluster,
    FoundMember,
    ListedMember,
    MemberHealth,
    MemberList,
    parse_etcd_url,
)

if TYPE_CHECKING:
    from etcdmesos.adapters.etcd.user import EtcdUser

_NO_METRICS = "/metrics lacks etcd_server_quota_backend_bytes"


@frozen
class Finder:
    """Inspects a cluster as `user` and with `tls_identity`.  `timeout` is in seconds per call."""

    timeout: float = 5.0
    user: EtcdUser | None = None
    tls_identity: IdentityProvider | None = None
    issue_trial_identity: TrialIdentityIssuer | None = None
    """Issues a certificate to test the peer URLs with.  None if new members get no certificates."""

    def find(self, client_urls: Sequence[str]) -> FoundCluster:
        """Inspect the cluster at `client_urls` and each of its members.

        Raises GatewayError unless exactly one cluster responds.
        """
        with ThreadPoolExecutor(max(8, len(client_urls))) as pool:
            statuses = list(pool.map(self._status_or_error, client_urls))
            listing, version = self._list_members(client_urls, statuses)
            url_by_id = {
                status.member_id: url
                for url, status in zip(client_urls, statuses, strict=True)
                if isinstance(status, MemberHealth)
            }
            members = tuple(pool.map(partial(self._inspect_member, url_by_id), listing.members))
        return FoundCluster(
            cluster_id=listing.cluster_id,
            version=version,
            refusal=listing.refusal,
            auth=bool(self.user and self.user.token),
            members=members,
        )

    def _gateway(self, url: str) -> Gateway:
        return GrpcGateway(url, self.timeout, self.user, self.tls_identity)

    def _status_or_error(self, url: str) -> MemberHealth | GatewayError:
        try:
            return self._gateway(url).status()
        except GatewayError as error:
            return GatewayError(error.outcome, f"{error}{_tls_hint(url, error)}", error.code)

    def _list_members(
        self, urls: Sequence[str], statuses: Iterable[MemberHealth | GatewayError]
    ) -> tuple[MemberList, str]:
        """Return the member list, confirmed by a quorum, and the cluster version.

        `statuses` has each URL's status or error.  Raises GatewayError if they name several
        clusters.
        """
        cluster_ids = set()
        failures = {}
        for url, status in zip(urls, statuses, strict=True):
            if isinstance(status, GatewayError):
                failures[url] = f"{url}: {status}"
            else:
                cluster_ids.add(status.cluster_id)
        if len(cluster_ids) > 1:
            raise GatewayError(
                Outcome.REFUSED,
                f"these are members of {len(cluster_ids)} clusters ({', '.join(cluster_ids)})",
            )
        for url in sorted(urls, key=lambda url: url in failures):
            gateway = self._gateway(url)
            try:
                listing = gateway.list_members()
                # `refusal` says why etcd denies the scheduler access, and is empty if it does not.
                refusal = listing.refusal or self._password_login_error(url)
                return evolve(listing, refusal=refusal), gateway.cluster_version_or_empty()
            except GatewayError as error:
                failures.setdefault(url, f"{url}: {error}")
        raise GatewayError(Outcome.UNREACHABLE, "; ".join(failures.values()))

    def _password_login_error(self, url: str) -> str:
        """Return why new members would deny the scheduler access, or "".  Raises GatewayError.

        The existing members may accept the common name in -adopt-cert-file as a user.  New members
        never see that certificate, so the name and password must work too.
        """
        anonymous = GrpcGateway(url, self.timeout, None, self.tls_identity)
        if not url.startswith("https:") or not _is_auth_enabled(anonymous):
            return ""

        def needs_token(token: str) -> None:
            """Reject an empty token as etcd would, which makes `call_with_token` log in."""
            if not token:
                raise GatewayError(Outcome.REFUSED, NO_USER_ERROR)

        if self.user is None:
            return NO_USER_ERROR
        try:
            self.user.call_with_token(needs_token, anonymous.authenticate, self.timeout)
        except GatewayError as error:
            return str(error)
        return ""

    def _inspect_member(self, url_by_id: Mapping[str, str], entry: ListedMember) -> FoundMember:
        """Find a client URL at which `entry` responds, read its settings, and test its peer URLs.

        `url_by_id` has the client URLs that the operator gave, by member ID.
        """
        member = FoundMember(
            id=entry.id, name=entry.name, peer_urls=entry.peer_urls, learner=entry.learner
        )
        failure = "it advertises no client URL"
        # Many members advertise http://localhost:2379, so prefer the operator's URL.
        urls = (url_by_id[entry.id],) if entry.id in url_by_id else entry.client_urls
        for url in urls:
            status = self._status_or_error(url)
            if isinstance(status, MemberHealth) and status.member_id == entry.id:
                member = self._with_settings(evolve(member, health=status, client_url=url))
                break
            wrong_member = "another member answers at this address"
            failure = f"{url}: {status if isinstance(status, GatewayError) else wrong_member}"
        else:
            member = evolve(member, failure=failure)
        return self._check_peer_urls(member)

    def _with_settings(self, member: FoundMember) -> FoundMember:
        """Return the reachable `member` with its quota, v2 usage, request limits and options."""
        assert member.health is not None
        url = member.client_url
        size = member.health.db_size
        try:
            quota = self._gateway(url).quota()
            v2 = read_v2_usage(url, Deadline.from_now(self.timeout), self.tls_identity)
        except GatewayError as error:
            # `unmeasured` says why the quota and the v2 usage are unknown.
            member = evolve(member, unmeasured=str(error))
        else:
            member = evolve(member, quota=quota, v2=v2, unmeasured="" if quota else _NO_METRICS)
        # Beyond the quota, even a rejected transaction makes etcd raise its alarm.
        full = 0 < member.quota <= size
        limits = {} if full else LimitProber(url, self.timeout, self.tls_identity).as_options()
        return evolve(member, options={**limits, **self._options(url)})

    def _options(self, url: str) -> Mapping[str, str]:
        """Return the member's command-line options, or {} if they cannot be read."""
        with suppress(GatewayError, BadUsage, ValueError, KeyError, TypeError):
            return read_command_line_options(
                url, Deadline.from_now(self.timeout), self.tls_identity
            )
        return {}

    def _check_peer_urls(self, member: FoundMember) -> FoundMember:
        """Test whether a new member on this host could reach `member` at any of its peer URLs.

        Returns `member`.  If no URL works, it carries the TLS error in `peer_refusal`, or else the
        connection error in `peer_failure`.
        """
        failure = "it has no peer URL"
        tls_error = ""
        for url in member.peer_urls:
            try:
                _, host, port = parse_etcd_url(url)
                with socket.create_connection((host, port), self.timeout) as connection:
                    own_address = connection.getsockname()[0]
            except (OSError, ValueError) as error:
                failure = f"{url}: {getattr(error, 'strerror', None) or error}"
                continue
            if not (tls_error := self._peer_tls_error(url, own_address)):
                return member
        return evolve(member, peer_failure="" if tls_error else failure, peer_refusal=tls_error)

    def _peer_tls_error(self, url: str, address: str) -> str:
        """Return why a new member at `address` could not talk to `url` over TLS, or "".

        This sends a request, because etcd checks a peer's address only after the handshake.
        """
        if self.issue_trial_identity is None or not url.startswith("https:"):
            return ""
        try:
            identity = self.issue_trial_identity(address)
            members_at_peer_url(url, Deadline.from_now(self.timeout), lambda: identity)
        except (EtcdMesosError, ValueError) as error:
            return f"{url}: {error}"
        return ""


def _is_auth_enabled(gateway: Gateway) -> bool:
    """Find out by a trial login, because etcd 3.4 has no AuthStatus call.  Raises GatewayError."""
    try:
        gateway.authenticate("", "")
    except GatewayError as error:
        if not error.lacks_access:
            raise
        return True
    return False


def _tls_hint(url: str, error: GatewayError) -> str:
    """Return a hint if a plain connection was accepted but did not speak gRPC, or else ""."""
    not_grpc = str(error) in (CONNECTION_LOST, NOT_GRPC) or "connection reset" in str(error)
    return " (if it uses TLS, use an https:// URL)" if not_grpc and url.startswith("http:") else ""
