"""Formats settings as a commented file for -config."""

import math
import textwrap
from collections.abc import Mapping

import yaml

FlagTexts = Mapping[str, str | tuple[str, ...]]
"""Unparsed values by flag name.  A repeatable flag has a tuple."""
Sections = Mapping[str, tuple[str, ...]]
"""Each comment has the prefixes of the keys that follow it."""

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
}
PROXY: Sections = {
    "The cluster.": ("cluster-", "framework-", "master", "mesos-", "zk-"),
    "Applications connect here, without TLS.": ("listen-client-",),
    "/metrics and /healthz.  Each proxy on a machine needs its own port.": ("listen-metrics-",),
    "TLS to the members.  Renew the certificate with etcd-mesos-ctl client-cert.": (
        ("ca-", "cert-", "key-")
    ),
}


def config_text(program: str, sections: Sections, settings: FlagTexts) -> str:
    """Return the YAML config file for `program`, with its settings grouped under comments.

    `sections` maps each comment to the prefixes of the keys that belong under it.
    """
    text = f"# Keys are the flags of {program}.  Paths are relative to this file.\n"
    remaining = dict(settings)
    for comment, prefixes in {**sections, "Other settings.": ("",)}.items():
        keys = [key for prefix in prefixes for key in remaining if key.startswith(prefix)]
        if keys:
            text += f"\n{textwrap.indent(comment, '# ')}\n"
        for key in keys:
            text += _entry(key, remaining.pop(key))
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
