"""The syntax of the scheduler's text settings, for both its flags and its config.

Each function returns its argument in the standard form, or raises ValueError.
"""

from __future__ import annotations

import re

from etcdmesos import units
from etcdmesos.backups.manifest import is_backup_name
from etcdmesos.backups.retention import Keep
from etcdmesos.cluster.migration.losses import ADOPT_ACCEPT_VALUES
from etcdmesos.cluster.state.constraints import parse as parse_constraints
from etcdmesos.etcd.members import parse_etcd_url
from etcdmesos.mesos.roles import role_error

_LABEL = "[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?"
DOMAIN = re.compile(rf"(?=.{{1,240}}$){_LABEL}(\.{_LABEL})*")
_AS_ETCD_READS_IT = re.compile(r"[0-9]+|([0-9]+(\.[0-9]+)?(ms|h|m|s))+")
_LONGEST = 2**63 / 1e9
"""Seconds; more does not fit into a duration of Go."""


def auto_compaction(text: str) -> str:
    """How long etcd keeps history, as etcd reads it: hours, a Go duration, or "0" for ever."""
    if not text:
        return ""
    try:
        seconds = units.seconds(text, bare="h")
    except ValueError:
        seconds = -1.0
    if not (seconds == 0 or 1 <= seconds < _LONGEST):
        raise ValueError(f"'{text:.40}' is neither 0 nor a time such as 30m, 12h, 1h30m or 7d")
    if _AS_ETCD_READS_IT.fullmatch(text) and seconds:
        return text
    return f"{seconds:.0f}s" if seconds else "0"


def constraints(text: str) -> str:
    """Placement constraints, in Marathon's syntax."""
    parse_constraints(text)
    return text


def role(text: str) -> str:
    """A Mesos role."""
    if error := role_error(text):
        raise ValueError(error)
    return text


def domain(text: str) -> str:
    """A DNS domain."""
    if not DOMAIN.fullmatch(text):
        raise ValueError(
            f"'{text:.80}' must be a domain name that contains only letters, digits, '-' and '.'"
        )
    return text.lower()


def retention(text: str) -> str:
    """Which backups are kept."""
    Keep.parse(text)
    return text


def backup_name(text: str) -> str:
    """The name of a backup."""
    if not is_backup_name(text):
        raise ValueError("must name backups: copy the value from etcd-mesos-ctl status")
    return text


def client_url(text: str) -> str:
    """The client URL of an etcd member."""
    url = text.rstrip("/")
    parse_etcd_url(url)
    return url


def adoption_blocker(text: str) -> str:
    """A blocker of an adoption that the operator may accept."""
    if text not in ADOPT_ACCEPT_VALUES:
        raise ValueError(
            f"must be one or more of {', '.join(ADOPT_ACCEPT_VALUES)}, comma separated"
        )
    return text
