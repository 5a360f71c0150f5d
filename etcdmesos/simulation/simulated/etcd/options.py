"""How a simulated etcd is started: the flags that matter, typed, also read from real arguments."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property

from attrs import field, frozen

from etcdmesos.simulation.invariants import ImpossibleWorld
from etcdmesos.simulation.simulated.etcd.surroundings import Timing

__all__ = ["OPTIONS_WITH_EFFECT", "EtcdOptions", "Version"]


OPTIONS_WITH_EFFECT = (
    "heartbeat-interval", "election-timeout", "pre-vote", "snapshot-count", "quota-backend-bytes",
)  # fmt: skip
"""The names in -etcd-option that change the simulated etcd."""
_WITHOUT_EFFECT = (
    "logger", "log-outputs", "log-level", "listen-peer-urls", "listen-client-urls",
    "auto-compaction-mode", "auto-compaction-retention", "max-wals", "listen-metrics-urls",
    "cert-file", "key-file", "trusted-ca-file", "client-cert-auth", "peer-cert-file",
    "peer-key-file", "peer-trusted-ca-file", "peer-cert-allowed-hostname",
    "experimental-peer-skip-client-san-verification", "peer-skip-client-san-verification",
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
    """None: as the version has it by default."""
    strict_reconfiguration: bool = True
    peers_have_certificates: bool = False
    """Whether nobody else is answered at the peer URL."""
    quota_bytes: int = 2 * 1024**3
    snapshot_count: int = 100_000
    timing: Timing = field(factory=Timing)

    @classmethod
    def from_arguments(cls, arguments: Sequence[str]) -> EtcdOptions:
        """The options in `--name=value` arguments.  Raises ImpossibleWorld for one not known."""
        given: dict[str, str] = {}
        for argument in arguments:
            name, separator, value = argument.lstrip("-").partition("=")
            given[name] = value if separator else "true"
        for ignored in _WITHOUT_EFFECT:
            given.pop(ignored, None)
        heartbeat = float(given.pop("heartbeat-interval", "100")) / 1000
        election = float(given.pop("election-timeout", "1000")) / 1000
        quota = int(given.pop("quota-backend-bytes", "0")) or 2 * 1024**3
        pre_vote = given.pop("pre-vote", None)
        options = cls(
            name=given.pop("name"),
            data_directory=given.pop("data-dir"),
            peer_url=given.pop("initial-advertise-peer-urls"),
            client_url=given.pop("advertise-client-urls"),
            initial_cluster=given.pop("initial-cluster", ""),
            token=given.pop("initial-cluster-token", "etcd-cluster"),
            initial_cluster_state=given.pop("initial-cluster-state", "new"),
            force_new_cluster=given.pop("force-new-cluster", "false") == "true",
            pre_vote=None if pre_vote is None else pre_vote == "true",
            strict_reconfiguration=given.pop("strict-reconfig-check", "true") == "true",
            peers_have_certificates=given.pop("peer-client-cert-auth", "false") == "true",
            quota_bytes=quota,
            snapshot_count=int(given.pop("snapshot-count", "100000")),
            timing=Timing(heartbeat, election),
        )
        if given:
            raise ImpossibleWorld(
                f"the simulated etcd does not support these flags: {sorted(given)}"
            )
        return options


# What differs between the versions of etcd, each as a question that a version answers.
#
# Every difference was seen on the real thing (the contract tests) or read in etcd's source and
# changelogs; the parts that need one ask here and never compare numbers themselves.


@frozen(slots=False)
class Version:
    """A release of etcd, 3.4 or later."""

    text: str

    @cached_property
    def numbers(self) -> tuple[int, int, int]:
        """Major, minor, patch."""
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
        """`--pre-vote` is on by default since 3.5."""
        return self.minor >= (3, 5)

    @property
    def lists_members_linearizably(self) -> bool:
        """MemberList knows `linearizable` since 3.5; before it always answers locally."""
        return self.minor >= (3, 5)

    @property
    def adds_with_a_quorum(self) -> bool:
        """Since 3.5.30 and 3.6.11 an add needs a quorum of the list to come, not every voter."""
        if self.minor == (3, 5):
            return self.numbers >= (3, 5, 30)
        return self.numbers >= (3, 6, 11)

    @property
    def removed_exit_status(self) -> int:
        """The exit status of a member that learns of its removal before it serves."""
        return 0 if self.minor == (3, 4) else 1

    @property
    def learner_gives_snapshots(self) -> bool:
        """3.4 refuses every stream on a learner."""
        return self.minor >= (3, 5)

    @property
    def guards_its_status(self) -> bool:
        """Where users are on, Status, the list and revocations need one since 3.4.44 and 3.5.28."""
        if self.minor == (3, 4):
            return self.numbers >= (3, 4, 44)
        return self.numbers >= (3, 5, 28)

    @property
    def bumps_revisions(self) -> bool:
        """`snapshot restore --bump-revision` came in 3.4.27 and 3.5.10."""
        if self.minor == (3, 4):
            return self.numbers >= (3, 4, 27)
        return self.numbers >= (3, 5, 10)
