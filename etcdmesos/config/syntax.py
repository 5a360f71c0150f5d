"""The syntax of the scheduler's text settings, for both its flags and its config.

Each function returns its argument in the standard form, or raises ValueError.
"""

import re

from etcdmesos.backups.manifest import is_backup_name, is_origin
from etcdmesos.cluster.migration.losses import ADOPT_ACCEPT_VALUES
from etcdmesos.etcd.members import parse_etcd_url
from etcdmesos.mesos.roles import role_error

_LABEL = "[A-Za-z0-9]([A-Za-z0-9-]{0,61}[A-Za-z0-9])?"
DOMAIN = re.compile(rf"(?=.{{1,240}}$){_LABEL}(\.{_LABEL})*")


def role(text: str) -> str:
    """Validate the name of a Mesos role, and return it unchanged."""
    if error := role_error(text):
        raise ValueError(error)
    return text


def domain(text: str) -> str:
    """Validate a DNS domain, and return it in lower case."""
    if not DOMAIN.fullmatch(text):
        raise ValueError(
            f"'{text:.80}' must be a domain name that contains only letters, digits, '-' and '.'"
        )
    return text.lower()


def earlier_cluster(text: str) -> str:
    """Validate the name of a cluster's backup, or its framework's origin, and return it."""
    if not (is_backup_name(text) or is_origin(text)):
        raise ValueError("must name backups or clusters: copy the value from etcd-mesos-ctl status")
    return text


def client_url(text: str) -> str:
    """Validate an etcd member's client URL, and return it without a trailing slash."""
    url = text.rstrip("/")
    parse_etcd_url(url)
    return url


def adoption_blocker(text: str) -> str:
    """Validate a value of -adopt-accept: a check to waive when taking over an external cluster."""
    if text not in ADOPT_ACCEPT_VALUES:
        raise ValueError(
            f"must be one or more of {', '.join(ADOPT_ACCEPT_VALUES)}, comma separated"
        )
    return text
