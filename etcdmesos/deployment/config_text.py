"""Formats settings as a commented file for -config."""

import math
import textwrap
from collections.abc import Mapping

import yaml

FlagTexts = Mapping[str, str | tuple[str, ...]]
"""Unparsed values by flag name.  A repeatable flag has a tuple."""
Sections = Mapping[str, tuple[str, ...]]
"""Each comment has the prefixes of the keys that follow it."""

RESEED_POLICIES = {
    "timeout": (
        "If a majority of the members is unreachable for reseed-timeout, the scheduler starts a "
        "new cluster from a survivor.  That can lose writes, and a partition can end in two "
        "clusters."
    ),
    "proven": (
        "If a majority of the members is unreachable, the cluster stays down until they return or "
        "you run etcd-mesos-ctl reseed.  A partition cannot end in two clusters by itself."
    ),
}
"""What each value of -reseed-policy means for an operator."""
_COMMENT_WIDTH = 98
_RESEED_COMMENT = "\n".join(
    [
        "Availability or safety.  reseed-policy is one of these, and the default is timeout:",
        *(
            textwrap.fill(
                meaning, _COMMENT_WIDTH, initial_indent=f"  {name:9}", subsequent_indent=" " * 11
            )
            for name, meaning in RESEED_POLICIES.items()
        ),
    ]
)

SCHEDULER: Sections = {
    "The cluster.  Its members run as mesos-user, which must exist on every agent.": (
        ("cluster-", "framework-", "master", "mesos-", "etcd-")
    ),
    "Where the scheduler stores its state.  Standby schedulers need a zk:// URL.": ("zk-",),
    "Resources per member.  With a volume, the sandbox holds only programs and logs.": (
        ("volume-", "sandbox-")
    ),
    "TLS.  Members accept only clients that have a certificate from this CA.": (
        ("ca-", "certificate-", "tls-")
    ),
    "The admin interface and the dashboard.  Changes require the token.": ("admin-",),
    "Encrypted backups.  Restores and restore drills need the private key.": ("backup-",),
    _RESEED_COMMENT: ("reseed-", "auto-reseed"),
}
PROXY: Sections = {
    "The cluster.": ("cluster-", "framework-", "master", "mesos-", "zk-"),
    "Applications connect here, without TLS.": ("listen-client-",),
    "/metrics and /healthz.  Each proxy on a machine needs its own port.": ("listen-metrics-",),
    "TLS to the members.  Renew the certificate with etcd-mesos-ctl client-cert.": (
        ("ca-", "cert-", "key-")
    ),
}


def config_text(
    program: str, sections: Sections, settings: FlagTexts, defaults: FlagTexts | None = None
) -> str:
    """Return the YAML config file for `program`, with its settings grouped under comments.

    `sections` maps each comment to the prefixes of the keys that belong under it.  The `defaults`
    that `settings` lacks are commented out.  As settings, they would replace the scheduler's flags
    when the file is applied.
    """
    text = f"# Keys are the flags of {program}.  Paths are relative to this file.\n"
    remaining = {**(defaults or {}), **settings}
    for comment, prefixes in {**sections, "Other settings.": ("",)}.items():
        keys = [key for prefix in prefixes for key in remaining if key.startswith(prefix)]
        if keys:
            text += f"\n{textwrap.indent(comment, '# ')}\n"
        for key in keys:
            text += textwrap.indent(
                _entry(key, remaining.pop(key)), "" if key in settings else "# "
            )
    return text


class _Dumper(yaml.SafeDumper):
    """Leaves numbers and booleans unquoted, because -config reads every value as text."""

    yaml_implicit_resolvers = {  # noqa: RUF012
        first: [(tag, pattern) for tag, pattern in resolvers if tag.endswith(":null")]
        for first, resolvers in yaml.SafeDumper.yaml_implicit_resolvers.items()
    }


def _entry(key: str, value: str | tuple[str, ...]) -> str:
    """Format one setting as YAML, with the items of a list indented."""
    text = yaml.dump({key: value}, Dumper=_Dumper, width=math.inf)
    return textwrap.indent(text, "  ", lambda line: line.startswith("- "))
