"""etcd-mesos-ctl ca and client-cert: make an authority for clusters with TLS, and certificates for
applications.  They need the authority's files, but no scheduler."""

from __future__ import annotations

import os
from collections.abc import Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

from etcdmesos.certificates.contents import (
    CA_LIFETIME,
    CLIENT_LIFETIME,
    CLOCK_SKEW_SECONDS,
    DAY,
    client_contents,
    with_server_hosts,
)
from etcdmesos.cli import flags as f
from etcdmesos.client.admin import Client
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.units import YEAR_10000, iso

from .output import Line, Output

if TYPE_CHECKING:
    from etcdmesos.adapters.certificates.authority import Issued

Values = Mapping[str, Any]

AUTHORITY_FLAGS = f.group(
    "Files of the CA",
    f.Flag("ca-cert-file", f.text, "ca.crt", "the CA certificate"),
    f.Flag("ca-key-file", f.text, "ca.key", "the CA's private key"),
)
CA_FLAGS = (
    *AUTHORITY_FLAGS,
    f.Flag(
        "valid-for",
        f.duration,
        CA_LIFETIME,
        "how long the CA certificate is valid",
        usual_minimum=DAY,
    ),
)
CLIENT_FLAGS = (
    *AUTHORITY_FLAGS,
    f.Flag("into", f.text, ".", "directory for NAME.crt and NAME.key"),
    f.Flag("valid-for", f.duration, CLIENT_LIFETIME, "how long the certificate is valid",
           usual_minimum=DAY),
    f.Flag("serves", f.text, "", "comma-separated host names and addresses to include in a server "
           "certificate; move-out prints the value for an external member"),
    f.Flag("as-user", f.boolean, False, "also authenticate as etcd user NAME, without a password; "
           "not for use with etcd-mesos-proxy, grpc-proxy or the JSON gateway"),
)  # fmt: skip
INIT = "init"


def _valid_for(values: Values) -> float:
    """Seconds.  Raises BadUsage unless there are some, as 0 means for ever in other flags."""
    seconds: float = values["valid_for"]
    if seconds <= 0:
        raise BadUsage("-valid-for must be more than 0")
    return seconds


def ca(_client: Client, values: Values, output: Output) -> None:
    """Make a certificate authority."""
    if values["action"] != INIT:
        raise BadUsage(f"ca {values['action']}: must be {INIT}")
    from etcdmesos.adapters.certificates.authority import new_authority  # takes a while

    certificate, key = Path(values["ca_cert_file"]), Path(values["ca_key_file"])
    for path in (certificate, key):
        if path.exists():
            raise BadUsage(f"{path} exists: members that trust it would not trust a new CA")
    now = _now()
    if (until := now + _valid_for(values)) >= YEAR_10000:
        raise BadUsage("-valid-for must end before the year 10000")
    made = new_authority(now - CLOCK_SKEW_SECONDS, until)
    _write_both(certificate, key, made)
    told = {"ca_cert_file": str(certificate), "ca_key_file": str(key)}
    lines = [
        Line(f"created {certificate} and {key}"),
        Line("Copy both files to every scheduler's host, and start the schedulers with"),
        Line(f"  -ca-cert-file={certificate} -ca-key-file={key}", whole=True),
        Line(
            "Keep the key secret: anyone who has it can issue certificates for members and users."
        ),
    ]
    output.show(told, lines)


def client_cert(_client: Client, values: Values, output: Output) -> None:
    """Make a key and a certificate with which an application can connect to etcd."""
    from etcdmesos.adapters.certificates.authority import Authority  # takes a while

    name = values["name"]
    now = _now()
    contents = client_contents(name, now, _valid_for(values), as_user=values["as_user"])
    if values["serves"]:
        contents = with_server_hosts(contents, map(str.strip, values["serves"].split(",")))
    signing = Authority.read(values["ca_cert_file"], values["ca_key_file"])
    if signing.until <= now:
        raise EtcdMesosError(f"{values['ca_cert_file']} expired on {_day(signing.until)}")
    folder = Path(values["into"])
    certificate, key = folder / f"{name}.crt", folder / f"{name}.key"
    issued = signing.issue(contents)
    _write_both(certificate, key, issued)
    until = _day(min(contents.until, signing.until))
    told = {"cert_file": str(certificate), "key_file": str(key), "until": until}
    flags = f"--cacert={values['ca_cert_file']} --cert={certificate} --key={key}"
    output.show(told, [Line(f"valid until {until}; for etcdctl:"), Line(f"  {flags}", whole=True)])


def _now() -> float:
    return datetime.now(UTC).timestamp()


def _day(moment: float) -> str:
    return iso(moment).partition("T")[0]


def _write_both(certificate: Path, key: Path, issued: Issued) -> None:
    """Both, or none: the next try would refuse to touch the one that is there.  Raises BadUsage."""
    _write(key, issued.key, 0o600)
    try:
        _write(certificate, issued.certificate, 0o644)
    except BadUsage:
        key.unlink()
        raise


def _write(path: Path, content: bytes, mode: int) -> None:
    """A new file, with these permissions from the beginning.  Raises BadUsage."""
    try:
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    except FileExistsError:
        raise BadUsage(f"{path} exists: remove it, or choose another directory") from None
    except OSError as error:
        raise BadUsage(f"{path} cannot be written: {error.strerror}") from None
    with os.fdopen(descriptor, "wb") as file:
        file.write(content)
