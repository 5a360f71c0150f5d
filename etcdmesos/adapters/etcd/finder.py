"""Looks at a living cluster that is to be taken in: its members, and how each of them is.

Changes nothing, decides nothing.
"""

from __future__ import annotations

import socket
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

from attrs import evolve, frozen

from etcdmesos.adapters.certificates.identity import IdentityProvider, TrialMember
from etcdmesos.adapters.etcd.gateway import Gateway
from etcdmesos.adapters.etcd.grpc_call import CUT, NOT_GRPC
from etcdmesos.adapters.etcd.grpc_gateway import GrpcGateway
from etcdmesos.adapters.etcd.http import Deadline, GatewayError, Outcome
from etcdmesos.adapters.etcd.limits import Limits
from etcdmesos.adapters.etcd.without_login import members_at, options_told_to_all, v2_told_to_all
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
    """Asks as `user` and `tls_identity`; `timeout` in seconds is for each question."""

    timeout: float = 5.0
    user: EtcdUser | None = None
    tls_identity: IdentityProvider | None = None
    trial: TrialMember | None = None
    """For handshakes at peer URLs; None if new members get no certificates."""

    def find(self, client_urls: Sequence[str]) -> FoundCluster:
        """The cluster that serves at these URLs.  Raises GatewayError when there is none, or more
        than one."""
        with ThreadPoolExecutor(max(8, len(client_urls))) as pool:
            answers = list(pool.map(self._status, client_urls))
            listing, version = self._list(client_urls, answers)
            if any(isinstance(one, GatewayError) and one.lacks_access for one in answers):
                answers = list(pool.map(self._status, client_urls))  # the user has logged in now
            known = {one.member_id: url for url, one in zip(client_urls, answers, strict=True)
                     if isinstance(one, MemberHealth)}  # fmt: skip
            members = tuple(pool.map(partial(self._member, known), listing.members))
        return FoundCluster(
            cluster_id=listing.cluster_id,
            version=version,
            refusal=listing.refusal,
            auth=bool(self.user and self.user.token),
            members=members,
        )

    def _gateway(self, url: str) -> Gateway:
        return GrpcGateway(url, self.timeout, self.user, self.tls_identity)

    def _status(self, url: str) -> MemberHealth | GatewayError:
        try:
            return self._gateway(url).status()
        except GatewayError as error:
            return GatewayError(error.outcome, f"{error}{_remedy(url, error)}", error.code)

    def _list(
        self, urls: Sequence[str], answers: Iterable[MemberHealth | GatewayError]
    ) -> tuple[MemberList, str]:
        """The list, as a quorum has it, and the cluster's version."""
        ids, failures = set(), {}
        for url, answer in zip(urls, answers, strict=True):
            if isinstance(answer, GatewayError):
                failures[url] = f"{url}: {answer}"
            else:
                ids.add(answer.cluster_id)
        if len(ids) > 1:
            raise GatewayError(
                Outcome.REFUSED, f"these are members of {len(ids)} clusters ({', '.join(ids)})"
            )
        for url in urls:
            gateway = self._gateway(url)
            try:
                listing = gateway.list_members()
                refusal = listing.refusal or self._refusal_without_certificate(url)
                return evolve(listing, refusal=refusal), version_at(gateway)
            except GatewayError as error:
                failures.setdefault(url, f"{url}: {error}")
        raise GatewayError(Outcome.UNREACHABLE, "; ".join(failures.values()))

    def _refusal_without_certificate(self, url: str) -> str:
        """Why new members would refuse the scheduler; "" if they would not.  Raises GatewayError.

        Old members may take the common name in -adopt-cert-file for a user.  New members are not
        shown that certificate, so name and password must work, too.
        """
        anonymous = GrpcGateway(url, self.timeout, None, self.tls_identity)
        if not url.startswith("https:") or not _has_users(anonymous):
            return ""

        def needs_token(token: str) -> None:
            if not token:
                raise GatewayError(Outcome.REFUSED, NO_USER_ERROR)

        if self.user is None:
            return NO_USER_ERROR
        try:
            self.user.speaking(needs_token, anonymous.authenticate, self.timeout)
        except GatewayError as error:
            return str(error)
        return ""

    def _member(self, known: Mapping[str, str], entry: ListedMember) -> FoundMember:
        member = FoundMember(
            id=entry.id, name=entry.name, peer_urls=entry.peer_urls, learner=entry.learner
        )
        failure = "it advertises no client URL"
        # Many members advertise http://localhost:2379: an address that was given is better.
        for url in [known[entry.id]] if entry.id in known else entry.client_urls:
            answer = self._status(url)
            if isinstance(answer, MemberHealth) and answer.member_id == entry.id:
                member = self._measured(evolve(member, health=answer, client_url=url))
                break
            another = "another member answers at this address"
            failure = f"{url}: {answer if isinstance(answer, GatewayError) else another}"
        else:
            member = evolve(member, failure=failure)
        return self._as_a_peer(member)

    def _measured(self, member: FoundMember) -> FoundMember:
        """`member`, which has answered, with the values that are in effect there."""
        assert member.health is not None
        url, size = member.client_url, member.health.db_size
        try:
            quota = self._gateway(url).quota()
            v2 = v2_told_to_all(url, Deadline.of(self.timeout), self.tls_identity)
        except GatewayError as error:
            member = evolve(member, unmeasured=str(error))
        else:
            member = evolve(member, quota=quota, v2=v2, unmeasured="" if quota else _NO_METRICS)
        # Beyond the quota, even a rejected transaction makes etcd raise its alarm.
        full = 0 < member.quota <= size
        limits = {} if full else Limits(url, self.timeout, self.tls_identity).as_options()
        return evolve(member, options={**limits, **self._options(url)})

    def _options(self, url: str) -> Mapping[str, str]:
        """It tells them to whoever may ask at all."""
        with suppress(GatewayError, BadUsage, ValueError, KeyError, TypeError):
            return options_told_to_all(url, Deadline.of(self.timeout), self.tls_identity)
        return {}

    def _as_a_peer(self, member: FoundMember) -> FoundMember:
        """`member`, with what a new member on this machine would meet at its peer URLs."""
        failure, refusal = "it has no peer URL", ""
        for url in member.peer_urls:
            try:
                _, host, port = parse_etcd_url(url)
                with socket.create_connection((host, port), self.timeout) as connection:
                    address = connection.getsockname()[0]
            except (OSError, ValueError) as error:
                failure = f"{url}: {getattr(error, 'strerror', None) or error}"
                continue
            if not (refusal := self._handshake(url, address)):
                return member
        return evolve(member, peer_failure="" if refusal else failure, peer_refusal=refusal)

    def _handshake(self, url: str, address: str) -> str:
        """Why a new member at `address` could not talk to `url` over TLS; "" if it could.

        A request is needed: etcd checks a peer's address only after the handshake.
        """
        if self.trial is None or not url.startswith("https:"):
            return ""
        try:
            identity = self.trial(address)
            members_at(url, Deadline.of(self.timeout), lambda: identity)
        except (EtcdMesosError, ValueError) as error:
            return f"{url}: {error}"
        return ""


def version_at(gateway: Gateway) -> str:
    """The cluster's version; "" when it is not told: the list is of use without it."""
    try:
        return gateway.cluster_version()
    except GatewayError:
        return ""


def _has_users(gateway: Gateway) -> bool:
    """Whether authentication is enabled; 3.4 has no call that tells.  Raises GatewayError."""
    try:
        gateway.authenticate("", "")
    except GatewayError as error:
        if not error.lacks_access:
            raise
        return True
    return False


def _remedy(url: str, error: GatewayError) -> str:
    """A hint for a port that accepts a plain connection, but does not speak gRPC on it."""
    unspoken = str(error) in (CUT, NOT_GRPC) or "connection reset" in str(error)
    return " (if it uses TLS, use an https:// URL)" if unspoken and url.startswith("http:") else ""
