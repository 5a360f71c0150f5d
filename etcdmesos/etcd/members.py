"""Data types for a member's status and etcd's member list, and helpers for URLs and TLS options."""

import enum
from collections.abc import Iterable, Mapping
from itertools import islice

from attrs import field, frozen

from etcdmesos.etcd.versions import option_arguments
from etcdmesos.untrusted_text import truncate_name, truncate_text

MAX_STATUS_ERRORS = 20


def _limit_errors(errors: Iterable[str]) -> tuple[str, ...]:
    return tuple(truncate_text(error) for error in islice(errors, MAX_STATUS_ERRORS))


UNKNOWN_MEMBER_ID = "0" * 16
"""The placeholder for an unknown member ID."""


@frozen(order=True)
class Alarm:
    """One raised alarm.  Every member's Status lists all alarms of the cluster."""

    member_id: str
    """The member that raised it.  This is UNKNOWN_MEMBER_ID if etcd cannot tell which member is
    corrupt, or does not report the member."""
    kind: str
    """NOSPACE or CORRUPT."""


@frozen(kw_only=True)
class MemberHealth:
    """A member's own Status (etcd's Maintenance.Status), read without quorum.

    `term` is the term of the last *applied* entry; it can stand still while elections fail.
    Ids are 16 hex digits; `leader` is "" when the member knows none.
    """

    cluster_id: str
    member_id: str
    version: str = field(converter=truncate_name)
    leader: str
    term: int
    commit_index: int
    applied_index: int
    revision: int
    db_size: int
    """The size of the database file, in bytes."""
    db_size_in_use: int
    learner: bool
    alarms: tuple[Alarm, ...] = ()
    """The alarms of the whole cluster, sorted."""
    errors: tuple[str, ...] = field(default=(), converter=_limit_errors)
    defragmenting: bool = False
    """Whether the member is being defragmented.  It answers no client until that is finished."""
    database_blocked: bool = field(default=False, repr=False)
    """Whether etcd runs, but its database did not respond in time, as during a slow fsync.

    The alarms are then unknown.
    """

    @property
    def is_serving_voter(self) -> bool:
        """Return whether the member is a voter that knows a leader.

        `/health` cannot replace this test, because it also succeeds on a learner.
        """
        return not self.learner and self.leader != ""


@frozen(kw_only=True)
class Fsyncs:
    """A number of fsyncs of a member's write-ahead log, and the time that they took together."""

    count: int
    seconds: float
    cpu_seconds: float = 0.0
    """The CPU time that etcd used meanwhile, or 0 if it is unknown."""

    @property
    def mean(self) -> float:
        """Return the mean number of seconds per fsync.  `count` must not be 0."""
        return self.seconds / self.count


RESERVED_FILES = 150
"""etcd keeps this many file descriptors for its own use (reservedInternalFDNum)."""


@frozen(kw_only=True)
class OpenFiles:
    """How many files and connections a member's etcd has open, and its limit."""

    count: int
    limit: int

    @property
    def max_connections(self) -> int:
        """Return how many connections etcd accepts from clients."""
        return self.limit - RESERVED_FILES

    @property
    def exhausted(self) -> bool:
        """Return whether etcd accepts no more connections, or only a few dozen."""
        return self.count >= self.max_connections


@frozen(kw_only=True)
class FollowerProgress:
    """The leader's view of its replication to one member."""

    match_index: int
    """The member has stored the log up to this index."""
    commit_index: int
    """The leader's commit index at the same moment."""
    receives_snapshot: bool = False

    @property
    def lag(self) -> int:
        """Return how many committed entries the member lacks."""
        return self.commit_index - self.match_index


@frozen(kw_only=True)
class ListedMember:
    """One entry of etcd's member list.

    The ID is 16 hex digits.  A member that has never started has no name.
    """

    id: str
    name: str = field(converter=truncate_name)
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    learner: bool


@frozen(kw_only=True)
class MemberList:
    """etcd's member list, sorted by ID."""

    cluster_id: str
    members: tuple[ListedMember, ...]
    refusal: str = ""
    """The error with which etcd's authentication denies this client's requests, although the list
    could be read.  It is "" if the client has full access."""
    whole: bool = True
    """Whether the list is complete.  If not, it has only the member that responded."""
    cluster_version: str = ""
    """The oldest etcd version that a member may run; "" if it was not requested or is not decided
    yet."""

    def by_peer_url(self, peer_url: str) -> ListedMember | None:
        """Return the member with this peer URL, or None."""
        return next((entry for entry in self.members if peer_url in entry.peer_urls), None)

    def by_id(self, member_id: str) -> ListedMember | None:
        """Return the member with this ID, or None."""
        return next((entry for entry in self.members if entry.id == member_id), None)


# A running external cluster, as found at the addresses that the operator gave


ETCD_DEFAULT_QUOTA = 2 * 1024**3
"""etcd's default quota, in bytes (etcd.io, System limits)."""
MAX_MEASURED_TXN_OPS = 8000
"""A larger --max-txn-ops is measured as this: the trial request must fit into one HTTP/2 frame."""


class V2Api(enum.Enum):
    """Whether a member serves the API of etcd 2."""

    OFF = "off"
    EMPTY = "empty"
    IN_USE = "in use"


@frozen(kw_only=True)
class FoundMember:
    """One entry of an external cluster's member list, and what that member reports about itself."""

    id: str
    """The member ID, as 16 hex digits."""
    name: str = field(converter=truncate_name)
    """The name is "" if the member has never started."""
    peer_urls: tuple[str, ...]
    client_url: str = ""
    """The URL at which it responded: one that the operator gave, or one that it advertises."""
    learner: bool = False
    health: MemberHealth | None = None
    """The member's status, or None if it did not respond."""
    failure: str = field(default="", converter=truncate_text)
    """Why it did not respond."""
    peer_failure: str = field(default="", converter=truncate_text)
    """Why none of its peer URLs responded; "" if one did."""
    peer_refusal: str = field(default="", converter=truncate_text)
    """Why a TLS handshake at its peer URL failed, with a certificate like that of a new member."""
    options: Mapping[str, str] = {}
    """The options that it was started with, by name, as far as they are reported or measured."""
    quota: int = 0
    """The member's effective quota in bytes; negative if it has none, 0 if that is unknown."""
    v2: V2Api = V2Api.OFF
    unmeasured: str = field(default="", converter=truncate_text)
    """Why `quota` and `v2` could not be read; "" if they could."""


@frozen(kw_only=True)
class FoundCluster:
    """An external cluster, according to a quorum of its members."""

    cluster_id: str
    version: str = ""
    """etcd's cluster version; "" if it was not reported."""
    refusal: str = ""
    """The error with which etcd's authentication denies us access; "" if it does not."""
    auth: bool = False
    """Whether we had to log in, as authentication is enabled."""
    members: tuple[FoundMember, ...]
    """The members, sorted by ID."""

    @property
    def leader(self) -> str:
        """Return the ID of the leader that most members report, or "" if most report none."""
        leaders = [member.health.leader for member in self.members if member.health is not None]
        return max(sorted(set(leaders)), key=leaders.count, default="")

    def option(self, name: str) -> str:
        """Return the first value that a member reports for this option, or "" if none does."""
        return next((member.options[name] for member in self.members if name in member.options), "")

    @property
    def quota(self) -> int:
        """Return the smallest quota, which limits all members.

        The result is negative if there is no quota, and 0 if it is unknown.
        """
        quotas = [member.quota for member in self.members]
        limits = [quota for quota in quotas if quota > 0]
        if limits:
            return min(limits)
        return min(quotas, default=0)

    @property
    def reports_options(self) -> bool:
        """Return whether the options that the members report are likely to be complete.

        etcd reports only its command line.  Every member needs peer URLs.  If the command line has
        none, the member also reads options from the environment or a file, which we cannot see.
        """
        names = ("initial-advertise-peer-urls", "listen-peer-urls")
        return any(self.option(name) for name in names)

    @property
    def compaction_retention(self) -> str:
        """Return how long the members keep their history, as a duration.

        The result is "0" if they keep it forever, or compact by a number of revisions.
        """
        retention = self.option("auto-compaction-retention") or "0"
        is_periodic = self.option("auto-compaction-mode") in ("", "periodic")  # the default mode
        if retention == "0" or not is_periodic:
            return "0"
        # etcd reads a number without a unit as hours.
        return f"{retention}h" if retention.isdigit() else retention


def parse_etcd_url(url: str) -> tuple[str, str, int]:
    """Split an etcd URL into scheme, host and port.  Raises ValueError if one is missing."""
    scheme, separator, rest = url.partition("://")
    host, _, port = rest.rstrip("/").rpartition(":")
    has_path = "/" in rest.rstrip("/")
    if scheme not in ("http", "https") or not separator or not host or has_path:
        raise ValueError(f"'{url:.200}' must be http://HOST:PORT or https://HOST:PORT")
    if not (port.isascii() and port.isdigit() and 0 < int(port) <= 65535):
        raise ValueError(f"'{url:.200}' must end in a port")
    return scheme, host.strip("[]"), int(port)


def bracket_ipv6(host: str) -> str:
    """Return `host` for use in HOST:PORT, with brackets if it is an IPv6 address."""
    return f"[{host}]" if ":" in host else host


def network_urls(urls: Iterable[str]) -> tuple[str, ...]:
    """Return the `urls` that have a host and a port.  etcd also allows URLs of Unix sockets."""
    return tuple(url for url in urls if _has_host_and_port(url))


def _has_host_and_port(url: str) -> bool:
    try:
        return bool(parse_etcd_url(url))
    except ValueError:
        return False


def is_loopback_url(url: str) -> bool:
    """Return whether `url` has a loopback host, which other machines cannot reach."""
    host_and_port = url.partition("://")[2].partition("/")[0]
    host = host_and_port.rpartition(":")[0].strip("[]")
    return host in ("localhost", "::1") or host.startswith("127.")


def remote_client_url(url: str, peer_url: str) -> str:
    """Return a member's client `url` in a form that other machines can use.

    etcd's default, http://localhost:2379, works only on the member's own machine.  Such a host is
    replaced by the host of `peer_url`, unless that is a loopback host, too.
    """
    if not is_loopback_url(url) or is_loopback_url(peer_url):
        return url
    scheme, _, port = parse_etcd_url(url)
    _, peer_host, _ = parse_etcd_url(peer_url)
    return f"{scheme}://{bracket_ipv6(peer_host)}:{port}"


def etcd_tls_options(
    *, certificate: str, key: str, authorities: str, members_name: str, version: str
) -> tuple[str, ...]:
    """Return etcd's TLS options, both for our members and for external members.

    With these options, a member requires a client certificate from a CA in `authorities`.  A peer's
    certificate must also be valid for `members_name`, unless that is "".

    `certificate`, `key` and `authorities` are file paths, and `version` is etcd's version.
    """
    # A peer's certificate already proves that it is a member.  By default etcd also checks it
    # against the connection's source address, which can differ on a machine with several addresses.
    # The last option turns that check off.
    return (
        f"--cert-file={certificate}",
        f"--key-file={key}",
        f"--trusted-ca-file={authorities}",
        "--client-cert-auth=true",
        f"--peer-cert-file={certificate}",
        f"--peer-key-file={key}",
        f"--peer-trusted-ca-file={authorities}",
        "--peer-client-cert-auth=true",
        *([f"--peer-cert-allowed-hostname={members_name}"] if members_name else []),
        *option_arguments("peer-skip-client-san-verification", "true", version),
    )
