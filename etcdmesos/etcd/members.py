"""etcd's members: what each says of itself, whom a quorum lists, and their options for TLS."""

from __future__ import annotations

import enum
from collections.abc import Iterable, Mapping
from itertools import islice

from attrs import field, frozen

from etcdmesos.etcd.versions import option
from etcdmesos.untrusted_text import cut, cut_name

MOST_ERRORS = 20


def _some(errors: Iterable[str]) -> tuple[str, ...]:
    return tuple(cut(error) for error in islice(errors, MOST_ERRORS))


UNKNOWN = "0" * 16
"""In place of a member's id."""


@frozen(order=True)
class Alarm:
    """One raised alarm.  Every member's Status names all of the cluster's."""

    member_id: str
    """Who raised it; UNKNOWN when etcd cannot tell which member is corrupt, or does not tell us."""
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
    version: str = field(converter=cut_name)
    leader: str
    term: int
    commit_index: int
    applied_index: int
    revision: int
    db_size: int
    """Bytes on disk."""
    db_size_in_use: int
    learner: bool
    alarms: tuple[Alarm, ...] = ()
    """Of the whole cluster, sorted."""
    errors: tuple[str, ...] = field(default=(), converter=_some)
    defragmenting: bool = False
    """It answers no client until it is through with that."""

    @property
    def serving_voter(self) -> bool:
        """A voter that knows a leader.  `/health` is not the test: it is true on a learner."""
        return not self.learner and self.leader != ""


@frozen(kw_only=True)
class Fsyncs:
    """A number of fsyncs of a member's write-ahead log, and the time that they took together."""

    count: int
    seconds: float

    @property
    def mean(self) -> float:
        """Seconds per fsync.  There must be at least one."""
        return self.seconds / self.count


@frozen(kw_only=True)
class ListedMember:
    """One entry of etcd's member list.  The id is 16 hex digits; an unstarted one has no name."""

    id: str
    name: str = field(converter=cut_name)
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    learner: bool


@frozen(kw_only=True)
class MemberList:
    """etcd's member list, in the order of ids."""

    cluster_id: str
    members: tuple[ListedMember, ...]
    refusal: str = ""
    """With what etcd refuses whoever asked, and told this all the same; "" where it grants all."""
    whole: bool = True
    """Whether others than the member that told this are in it, too."""
    cluster_version: str = ""
    """The oldest that a member may have; "" when it was not asked for, or is not decided yet."""

    def at(self, peer_url: str) -> ListedMember | None:
        """The entry with this peer URL."""
        return next((entry for entry in self.members if peer_url in entry.peer_urls), None)

    def entry(self, member_id: str) -> ListedMember | None:
        """The entry with this id."""
        return next((entry for entry in self.members if entry.id == member_id), None)

    @property
    def voters(self) -> int:
        """How many voters it lists."""
        return sum(not entry.learner for entry in self.members)


# A living cluster as it was found at the addresses that the operator gave.


ETCD_DEFAULT_QUOTA = 2 * 1024**3
"""In bytes (etcd.io, System limits)."""
MOST_TXN_OPS_MEASURED = 8000
"""A larger --max-txn-ops is measured as this: the trial request must fit into one HTTP/2 frame."""


class V2Api(enum.Enum):
    """Whether a member serves the API of etcd 2."""

    OFF = "off"
    EMPTY = "empty"
    IN_USE = "in use"


@frozen(kw_only=True)
class FoundMember:
    """One entry of its member list, and what that member says of itself."""

    id: str
    """16 hex digits."""
    name: str = field(converter=cut_name)
    """"" if it never started."""
    peer_urls: tuple[str, ...]
    client_url: str = ""
    """Where it answered: an address that the operator gave, or that it advertises."""
    learner: bool = False
    health: MemberHealth | None = None
    """None if it did not answer."""
    failure: str = field(default="", converter=cut)
    """Why it did not."""
    peer_failure: str = field(default="", converter=cut)
    """Why nobody answered at its peer URLs; "" if somebody did."""
    peer_refusal: str = field(default="", converter=cut)
    """Why a handshake there failed, with a certificate such as new members get."""
    options: Mapping[str, str] = {}
    """Those that it was started with, by name, as far as it tells them or they can be measured."""
    quota: int = 0
    """Its effective quota in bytes; negative if it has none, 0 if that is unknown."""
    v2: V2Api = V2Api.OFF
    unmeasured: str = field(default="", converter=cut)
    """Why `quota` and `v2` could not be read; "" if they could."""


@frozen(kw_only=True)
class FoundCluster:
    """All of it, as a quorum of its members had it."""

    cluster_id: str
    version: str = ""
    """etcd's cluster version; "" if it was not told."""
    refusal: str = ""
    """With what etcd refuses us, as it has users; "" if it does not."""
    auth: bool = False
    """Whether we had to log in, as authentication is enabled."""
    members: tuple[FoundMember, ...]
    """In the order of their ids."""

    @property
    def leader(self) -> str:
        """The id of the member that most of them call their leader; "" for none."""
        said = [one.health.leader for one in self.members if one.health is not None]
        return max(sorted(set(said)), key=said.count, default="")

    def option(self, name: str) -> str:
        """What its members were started with; "" if they do not tell it, or have the default."""
        return next((one.options[name] for one in self.members if name in one.options), "")

    @property
    def quota(self) -> int:
        """The smallest quota, which limits all members; negative for none, 0 if it is unknown."""
        quotas = [one.quota for one in self.members]
        return min((quota for quota in quotas if quota > 0), default=min(quotas, default=0))

    @property
    def tells_options(self) -> bool:
        """Whether they have them from their command line, which alone is told.  Members have peer
        URLs; where it names none, they come from the environment or a file, and others may, too."""
        names = ("initial-advertise-peer-urls", "listen-peer-urls")
        return any(self.option(name) for name in names)

    @property
    def compaction(self) -> str:
        """How long they keep history, as a duration; "0" for ever, or where revisions count."""
        kept = self.option("auto-compaction-retention") or "0"
        if kept == "0" or self.option("auto-compaction-mode") not in ("", "periodic"):
            return "0"
        return f"{kept}h" if kept.isdigit() else kept


def place_of(url: str) -> tuple[str, str, int]:
    """The scheme, host and port of one of etcd's URLs.  Raises ValueError if it has none."""
    scheme, separator, rest = url.partition("://")
    host, _, port = rest.rstrip("/").rpartition(":")
    if scheme not in ("http", "https") or not (separator and host) or "/" in rest.rstrip("/"):
        raise ValueError(f"'{url:.200}' must be http://HOST:PORT or https://HOST:PORT")
    if not (port.isascii() and port.isdigit() and 0 < int(port) <= 65535):
        raise ValueError(f"'{url:.200}' must end in a port")
    return scheme, host.strip("[]"), int(port)


def bracketed(host: str) -> str:
    """`host` as it stands before a port."""
    return f"[{host}]" if ":" in host else host


def addresses(urls: Iterable[str]) -> tuple[str, ...]:
    """Those of etcd's `urls` that have a place; it also takes those of Unix sockets."""
    return tuple(url for url in urls if _has_place(url))


def _has_place(url: str) -> bool:
    try:
        return bool(place_of(url))
    except ValueError:
        return False


def is_local(url: str) -> bool:
    """Whether only its own machine can reach that address."""
    host = url.partition("://")[2].partition("/")[0].rpartition(":")[0].strip("[]")
    return host in ("localhost", "::1") or host.startswith("127.")


def from_elsewhere(url: str, peer_url: str) -> str:
    """`url` for other machines than the member's own: etcd's default, http://localhost:2379, is of
    no use there, but they reach that machine by `peer_url`."""
    if not is_local(url) or is_local(peer_url):
        return url
    scheme, _, port = place_of(url)
    return f"{scheme}://{bracketed(place_of(peer_url)[1])}:{port}"


def secure_options(
    *, certificate: str, key: str, authorities: str, members_name: str, version: str
) -> tuple[str, ...]:
    """etcd's options for TLS, for members here and for those that are started outside.

    A member with these options answers only who shows a certificate of `authorities`; and as a
    peer only whose certificate is for `members_name`, or any of them if that is "".

    The first three are files, `version` is etcd's.
    """
    # A peer's certificate says that it is a member.  etcd would also have it say from where its
    # connections come, which is another address where a machine has several.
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
        *option("peer-skip-client-san-verification", "true", version),
    )
