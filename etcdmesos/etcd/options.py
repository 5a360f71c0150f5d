"""The options that an operator passes on to etcd."""

import contextlib
import re
from collections.abc import Sequence

from attrs import frozen

from etcdmesos import units
from etcdmesos.errors import BadUsage
from etcdmesos.etcd import member_disk

RESERVED = re.compile(
    r"name|data-dir|wal-dir|initial-.*|listen-.*|advertise-.*|discovery.*|force-new-cluster|proxy.*"
    r"|config-file|cert-file|key-file|client-cert-auth|trusted-ca-file|auto-tls|peer-.*"
    r"|experimental-peer-.*|strict-reconfig-check|enable-v2|log-outputs?|logger"
)
"""etcd options that the framework sets or relies on: identity, URLs, data directory, cluster."""
NO_USERS_BY_CERTIFICATE = "client-cert-auth=false"
"""Members with TLS still require a certificate, but do not treat its common name as a user."""
_ETCD_RETENTION_SYNTAX = re.compile(r"[0-9]+|([0-9]+(\.[0-9]+)?(ms|h|m|s))+")
PING_SECONDS = 10
"""The interval of the scheduler's gRPC pings during a long call."""
_MAX_GO_DURATION_SECONDS = 2**63 / 1e9
"""Seconds; more does not fit into a duration of Go."""


@frozen(kw_only=True)
class EtcdOptions:
    """What the operator has chosen for each member's etcd."""

    arguments: tuple[str, ...]
    """As --NAME=VALUE, without the quota."""
    quota: member_disk.Quota
    auto_compaction: str
    """The retention that the framework sets: "" for its default, "0" for none."""


def parse_options(
    options: Sequence[str], retention: str, sandbox: float, volume: float
) -> EtcdOptions:
    """Check NAME=VALUE `options`, for a sandbox and a volume with these sizes in MiB.

    `retention` is the auto-compaction setting.  Raises BadUsage.
    """
    quota = None
    arguments: list[str] = []
    for option in options:
        name, value = _split_option(option)
        if name == "quota-backend-bytes":
            quota = value
        else:
            arguments.append(f"--{name}={value}")
    return EtcdOptions(
        arguments=tuple(arguments),
        quota=member_disk.quota(sandbox, volume, quota, arguments),
        auto_compaction=_auto_compaction(compaction_retention(retention), arguments),
    )


def option_name(option: str) -> str:
    """Return the name of an option, which may be written with dashes in front."""
    return option.lstrip("-").partition("=")[0]


def compaction_option(options: Sequence[str]) -> str:
    """Return the first of `options` that configures the auto-compaction, or ""."""
    return next((text for text in options if option_name(text).startswith("auto-compaction-")), "")


def _split_option(option: str) -> tuple[str, str]:
    """Return the name and value of an -etcd-option.  Raises BadUsage if malformed or reserved."""
    name, equals, value = option.lstrip("-").partition("=")
    if not equals or not name:
        raise BadUsage(f"-etcd-option={option}: must be NAME=VALUE")
    if name == "listen-metrics-urls":
        raise BadUsage(
            f"-etcd-option={option}: use -plain-metrics instead, because Mesos assigns the port"
        )
    if RESERVED.fullmatch(name) and f"{name}={value}" != NO_USERS_BY_CERTIFICATE:
        raise BadUsage(f"-etcd-option={option}: {name} is set by the framework")
    return name, value


def _auto_compaction(retention: str, arguments: Sequence[str]) -> str:
    """Return `retention`, or "0" if `arguments` configure the compaction themselves."""
    option = compaction_option(arguments)
    if option and retention:
        raise BadUsage(
            f"-auto-compaction-retention={retention} and -etcd-option={option[2:]}: set only one"
        )
    return "0" if option else retention


def compaction_retention(text: str) -> str:
    """Convert how long etcd keeps history to its syntax: hours, a Go duration, or "0" (forever)."""
    if not text:
        return ""
    try:
        seconds = units.seconds(text, default_unit="h")
    except ValueError:
        # The range check below rejects this.
        seconds = -1.0
    if seconds == 0:
        return "0"
    if not 1 <= seconds < _MAX_GO_DURATION_SECONDS:
        raise ValueError(f"'{text:.40}' is neither 0 nor a time such as 30m, 12h, 1h30m or 7d")
    return text if _ETCD_RETENTION_SYNTAX.fullmatch(text) else f"{seconds:.0f}s"


def int_option(options: Sequence[str], name: str) -> int:
    """Return the last value of the option `name`, or 0 if it is missing or not an integer."""
    assigned = [option.removeprefix(f"--{name}=") for option in options if f"--{name}=" in option]
    for base in (0, 8):  # Go reads a number that begins with 0 as octal
        with contextlib.suppress(ValueError, IndexError):
            return int(assigned[-1], base)
    return 0
