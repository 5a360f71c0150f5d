"""The flags of a simulated etcd, and the differences between etcd versions."""

from collections.abc import Sequence
from functools import cached_property

from attrs import field, frozen

from etcdmesos.simulation.invariants import ImpossibleWorld
from etcdmesos.simulation.simulated.etcd.runtime import Timing

OPTIONS_WITH_EFFECT = (
    "heartbeat-interval", "election-timeout", "pre-vote", "snapshot-count", "quota-backend-bytes",
)  # fmt: skip
"""The names in -etcd-option that change the simulated etcd."""
_IGNORED_FLAGS = (
    "logger", "log-outputs", "log-level", "listen-peer-urls", "listen-client-urls",
    "auto-compaction-mode", "auto-compaction-retention", "max-wals", "listen-metrics-urls",
    "auth-token-ttl", "client-crl-file",
    "cert-file", "key-file", "trusted-ca-file", "client-cert-auth", "peer-cert-file",
    "peer-key-file", "peer-trusted-ca-file", "peer-cert-allowed-hostname",
    "experimental-peer-skip-client-san-verification", "peer-skip-client-san-verification",
    "experimental-snapshot-catchup-entries", "snapshot-catchup-entries",
)  # fmt: skip


@frozen(kw_only=True)
class EtcdOptions:
    """etcd's flags, with etcd's defaults.  One peer URL and one client URL per member."""

    name: str
    data_directory: str
    peer_url: str
    client_url: str
    initial_cluster: str = ""
    """`name=url,name=url`; ignored where there is a write-ahead log already."""
    token: str = "etcd-cluster"  # noqa: S105
    initial_cluster_state: str = "new"
    force_new_cluster: bool = False
    pre_vote: bool | None = None
    """The value of `--pre-vote`, or None for the version's default."""
    strict_reconfiguration: bool = True
    peers_have_certificates: bool = False
    """Whether the peer URL requires a client certificate."""
    quota_bytes: int = 2 * 1024**3
    snapshot_count: int = 100_000
    timing: Timing = field(factory=Timing)

    @classmethod
    def from_arguments(cls, arguments: Sequence[str]) -> EtcdOptions:
        """Parse `--name=value` arguments.  Raises ImpossibleWorld for an unknown flag."""
        flags: dict[str, str] = {}
        for argument in arguments:
            name, separator, value = argument.lstrip("-").partition("=")
            flags[name] = value if separator else "true"
        for ignored in _IGNORED_FLAGS:
            flags.pop(ignored, None)
        heartbeat = float(flags.pop("heartbeat-interval", "100")) / 1000
        election = float(flags.pop("election-timeout", "1000")) / 1000
        quota = int(flags.pop("quota-backend-bytes", "0")) or 2 * 1024**3
        pre_vote = flags.pop("pre-vote", None)
        options = cls(
            name=flags.pop("name"),
            data_directory=flags.pop("data-dir"),
            peer_url=flags.pop("initial-advertise-peer-urls"),
            client_url=flags.pop("advertise-client-urls"),
            initial_cluster=flags.pop("initial-cluster", ""),
            token=flags.pop("initial-cluster-token", "etcd-cluster"),
            initial_cluster_state=flags.pop("initial-cluster-state", "new"),
            force_new_cluster=flags.pop("force-new-cluster", "false") == "true",
            pre_vote=None if pre_vote is None else pre_vote == "true",
            strict_reconfiguration=flags.pop("strict-reconfig-check", "true") == "true",
            peers_have_certificates=flags.pop("peer-client-cert-auth", "false") == "true",
            quota_bytes=quota,
            snapshot_count=int(flags.pop("snapshot-count", "100000")),
            timing=Timing(heartbeat, election),
        )
        if flags:
            raise ImpossibleWorld(
                f"the simulated etcd does not support these flags: {sorted(flags)}"
            )
        return options


# Each difference between etcd versions is a property of `Version`, so other modules never compare
# version numbers.  Every difference was observed in the contract tests, or read in etcd's source
# and changelogs.


@frozen(slots=False)
class Version:
    """A release of etcd, 3.4 or later."""

    text: str

    @cached_property
    def numbers(self) -> tuple[int, int, int]:
        """Return the major, minor and patch numbers."""
        parts = self.text.split(".")
        if len(parts) != 3 or not all(part.isdecimal() for part in parts):
            raise ImpossibleWorld(f"not an etcd version: {self.text!r}")
        major, minor, patch = (int(part) for part in parts)
        if (major, minor) < (3, 4):
            raise ImpossibleWorld(f"etcd {self.text} is too old for the simulation")
        return major, minor, patch

    @property
    def minor(self) -> tuple[int, int]:
        return self.numbers[:2]

    @property
    def pre_vote_by_default(self) -> bool:
        """Return whether `--pre-vote` is on by default."""
        return self.minor >= (3, 5)

    @property
    def lists_members_linearizably(self) -> bool:
        """Return whether MemberList supports `linearizable`.  In 3.4 it is always local."""
        return self.minor >= (3, 5)

    @property
    def adds_with_a_quorum(self) -> bool:
        """Return whether MemberAdd needs only a quorum of the enlarged cluster, not every voter."""
        if self.minor == (3, 5):
            return self.numbers >= (3, 5, 30)
        return self.numbers >= (3, 6, 11)

    @property
    def removed_exit_status(self) -> int:
        """Return the exit status of a member that learns of its removal before it serves."""
        return 0 if self.minor == (3, 4) else 1

    @property
    def learner_gives_snapshots(self) -> bool:
        """Return whether a learner serves Snapshot.  3.4 rejects every stream on a learner."""
        return self.minor >= (3, 5)

    @property
    def status_needs_login(self) -> bool:
        """Return whether Status, MemberList and LeaseRevoke need a login when auth is enabled."""
        if self.minor == (3, 4):
            return self.numbers >= (3, 4, 44)
        return self.numbers >= (3, 5, 28)
