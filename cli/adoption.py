"""Flags for adopting a running cluster, and what -adopt-dry-run prints."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from attrs import evolve

from etcdmesos.adapters.certificates.identity import (
    Identity,
    IdentityProvider,
    TrialMember,
    of_files,
)
from etcdmesos.adapters.etcd.finder import Finder
from etcdmesos.adapters.etcd.http import GatewayError
from etcdmesos.cluster.controller import Controller
from etcdmesos.cluster.migration.adoption import objections, remarks, steps
from etcdmesos.cluster.migration.losses import ACCEPTABLE
from etcdmesos.cluster.state.settings import Settings
from etcdmesos.cluster.status.ignored_flags import deferred_by_adoption
from etcdmesos.errors import BadUsage
from etcdmesos.etcd.members import place_of

from . import flags as f
from .logs import say
from .master_flags import files_for

if TYPE_CHECKING:
    from etcdmesos.adapters.etcd.user import EtcdUser


def _client_urls(text: str) -> str:
    """`text`, if it holds client URLs.  Raises ValueError."""
    urls = [f.address(url).rstrip("/") for url in text.split(",")]
    for url in urls:
        place_of(url)
    return ",".join(urls)


def _acceptable(text: str) -> str:
    """`text`, if it names blockers that can be accepted.  Raises ValueError."""
    if text and not set(text.split(",")) <= set(ACCEPTABLE):
        raise ValueError(f"must be one or more of {', '.join(ACCEPTABLE)}, comma separated")
    return text


FLAGS = (
    f.Flag("adopt", _client_urls, "", "on the first start, adopt the running cluster at these "
           "comma-separated client URLs"),
    f.Flag("adopt-dry-run", f.boolean, False, "print what -adopt would do without changing "
           "anything; if there are blockers, list them and exit with status 1"),
    f.Flag("adopt-accept", _acceptable, "", "comma-separated blockers to ignore: quota (new "
           "members get a smaller quota), v2 (keys of the v2 API are lost), peers (the test "
           "handshake with an external member fails)"),
    f.Flag("adopt-ca-file", f.text, "", "CA certificate for verifying the client URLs of external "
           "members", unset="same as -ca-cert-file"),
    f.Flag("adopt-cert-file", f.text, "", "client certificate for connecting to external members",
           unset="a certificate signed with -ca-key-file"),
    f.Flag("adopt-key-file", f.text, "", "private key for -adopt-cert-file"),
)  # fmt: skip


def client_urls(values: Mapping[str, Any]) -> tuple[str, ...]:
    """The client URLs of the cluster to adopt.  Raises BadUsage."""
    urls = tuple(filter(None, values["adopt"].split(",")))
    if values["adopt_dry_run"] and not urls:
        raise BadUsage("-adopt-dry-run needs -adopt with the cluster's client URLs")
    if values["adopt_accept"] and not urls:
        raise BadUsage("-adopt-accept needs -adopt with the cluster's client URLs")
    if urls and values["restore_from"]:
        raise BadUsage("-adopt and -restore-from cannot be used together")
    secure = any(url.startswith("https:") for url in urls)
    if secure and not (values["adopt_ca_file"] or values["ca_cert_file"]):
        raise BadUsage("-adopt has https:// URLs, which need -adopt-ca-file or -ca-cert-file")
    files_for(values, "adopt")
    return urls


def accepted(values: Mapping[str, Any]) -> tuple[str, ...]:
    """The blockers that -adopt-accept names."""
    return tuple(filter(None, values["adopt_accept"].split(",")))


def external_tls_identity(
    values: Mapping[str, Any], tls_identity: IdentityProvider | None
) -> IdentityProvider | None:
    """The scheduler's TLS identity for external members; `tls_identity` is the one for its own
    members.

    Certificates of external members name their hosts, not the cluster.
    """
    files = files_for(values, "adopt")
    given = of_files(*files) if files is not None else None
    if tls_identity is None or (files is not None and files[1]):
        return given

    def outside() -> Identity:
        ours = evolve(tls_identity(), server_name="")
        return ours if given is None else evolve(ours, authorities=given().authorities)

    return outside


def trial(values: Mapping[str, Any]) -> TrialMember | None:
    """Makes certificates such as new members get; None without a CA."""
    if values["authority"] is None:
        return None
    from etcdmesos.adapters.certificates.authority import trial_member

    return trial_member(values["authority"], values["framework_name"])


def dry_run(
    settings: Settings,
    user: EtcdUser | None,
    tls_identity: IdentityProvider | None,
    trial: TrialMember | None = None,
) -> int:
    """Print what adopting the cluster would do; returns the exit status."""
    try:
        found = Finder(user=user, tls_identity=tls_identity, trial=trial).find(settings.adopt)
    except GatewayError as error:
        say(f"nothing would be done: the cluster does not answer: {error}")
        return 1
    for line in remarks(found, settings):
        say(f"note: {line}")
    model = Controller().start(settings)
    objected = list(objections(model, found, 0.0))
    for reason in objected:
        say(f"blocker: {reason}")
    if objected:
        return 1
    for reason in deferred_by_adoption(model, found):
        say(f"note: {reason}")
    for line in steps(found):
        say(line)
    return 0
