"""etcd-mesos-ctl ca, client-cert and revoke: manage a CA and the clients' certificates.

The first two need the CA's files, but no scheduler.
"""

import os
import shutil
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path

from etcdmesos import flags as f
from etcdmesos.adapters.os_errors import require_writable
from etcdmesos.certificates.contents import (
    CA_LIFETIME,
    CLIENT_LIFETIME,
    CLOCK_SKEW_SECONDS,
    DAY,
    client_contents,
    with_server_hosts,
)
from etcdmesos.certificates.serials import parse_serial
from etcdmesos.client.admin import Client
from etcdmesos.deployment.account import Account
from etcdmesos.deployment.new_files import all_or_nothing
from etcdmesos.errors import BadUsage, EtcdMesosError
from etcdmesos.statemachine.file_sync import replacing, sync_if_possible
from etcdmesos.units import YEAR_10000, iso
lazy from etcdmesos.adapters.certificates.authority import (
    Authority,
    IssuedCertificate,
    new_authority,
    read_client_serial,
    serial_and_expiry,
)

from .output import Line, Output, Values
from .running import Run

CA_FILE_FLAGS = f.group(
    "Files of the CA",
    f.Flag("ca-cert-file", f.text, "ca.crt", "the CA certificate"),
    f.Flag("ca-key-file", f.text, "ca.key", "the CA's private key"),
)
CA_FLAGS = (
    *CA_FILE_FLAGS,
    f.Flag(
        "valid-for",
        f.duration,
        CA_LIFETIME,
        "how long the CA certificate is valid",
        usual_minimum=DAY,
    ),
)
CLIENT_FLAGS = (
    *CA_FILE_FLAGS,
    f.Flag("into", f.text, ".", "directory for NAME.crt and NAME.key"),
    f.Flag("valid-for", f.duration, CLIENT_LIFETIME, "how long the certificate is valid",
           usual_minimum=DAY),
    f.Flag("serves", f.text, "", "comma-separated host names and addresses to include in a server "
           "certificate; move-out prints the value for an external member"),
    f.Flag("as-user", f.boolean, False, "also authenticate as etcd user NAME, without a password; "
           "not for use with etcd-mesos-proxy, grpc-proxy or the JSON gateway"),
)  # fmt: skip


def _validity_seconds(values: Values) -> float:
    """Return -valid-for.  Raises BadUsage unless it is positive: 0 does not mean "forever" here."""
    seconds: float = values["valid_for"]
    if seconds <= 0:
        raise BadUsage("-valid-for must be more than 0")
    return seconds


def ca(_client: Client, values: Values, output: Output) -> None:
    """Create a certificate authority, or renew its certificate."""
    if values["action"] not in ACTIONS:
        raise BadUsage(f"ca {values['action']}: must be {' or '.join(ACTIONS)}")
    if (expires_at := _now() + _validity_seconds(values)) >= YEAR_10000:
        raise BadUsage("-valid-for must end before the year 10000")
    cert_path, key_path = Path(values["ca_cert_file"]), Path(values["ca_key_file"])
    lines = ACTIONS[values["action"]](cert_path, key_path, expires_at, dry_run=values["dry_run"])
    files = {"ca_cert_file": str(cert_path), "ca_key_file": str(key_path)}
    if values["dry_run"]:
        lines = [Line(f"{cert_path} would be written, and be valid until {_iso_date(expires_at)}")]
    output.show({"changed": True, **files, "until": _iso_date(expires_at)}, lines)


def _create_ca(cert_path: Path, key_path: Path, expires_at: float, *, dry_run: bool) -> list[Line]:
    for path in (cert_path, key_path):
        if path.exists():
            raise BadUsage(f"{path} exists: members that trust it would not trust a new CA")
    issued = new_authority(_now() - CLOCK_SKEW_SECONDS, expires_at)
    _write_key_and_certificate(cert_path, key_path, issued, dry_run=dry_run)
    return [
        Line(f"created {cert_path} and {key_path}"),
        Line("To replace a cluster's CA: etcd-mesos-ctl explain guide/security.md#rotate-the-ca"),
        Line("For a new cluster, copy both files to every scheduler's host, and set"),
        Line(f"  -ca-cert-file={cert_path} -ca-key-file={key_path}", no_wrap=True),
        Line("Keep the key secret: anyone who has it can issue certificates."),
    ]


def _renew_ca(cert_path: Path, key_path: Path, expires_at: float, *, dry_run: bool) -> list[Line]:
    certificates = Authority.read(str(cert_path), str(key_path)).renewed(expires_at)
    try:
        if dry_run:
            require_writable(cert_path.resolve().parent)
            return []
        with replacing(cert_path.resolve()) as new:
            new.write_bytes(certificates)
            shutil.copymode(cert_path, new)
            _copy_owner(cert_path, new)
        sync_if_possible(cert_path.parent)
    except OSError as error:
        raise BadUsage(f"{cert_path} cannot be written: {error.strerror}") from None
    steps = "etcd-mesos-ctl explain guide/security.md#put-a-changed-ca-into-effect"
    return [Line(f"{cert_path} is valid until {_iso_date(expires_at)}.  Next: {steps}")]


ACTIONS = {"init": _create_ca, "renew": _renew_ca}


def client_cert(_client: Client, values: Values, output: Output) -> None:
    """Create a key and a certificate with which an application can connect to etcd."""
    name = values["name"]
    now = _now()
    contents = client_contents(name, now, _validity_seconds(values), as_user=values["as_user"])
    if values["serves"]:
        contents = with_server_hosts(contents, map(str.strip, values["serves"].split(",")))
    issuer = Authority.read(values["ca_cert_file"], values["ca_key_file"])
    if issuer.until <= now:
        raise EtcdMesosError(f"{values['ca_cert_file']} expired on {_iso_date(issuer.until)}")
    folder = Path(values["into"])
    cert_path, key_path = folder / f"{name}.crt", folder / f"{name}.key"
    is_new = not (cert_path.exists() and key_path.exists())
    if is_new:
        issued = issuer.issue(contents)
        _write_key_and_certificate(cert_path, key_path, issued, dry_run=values["dry_run"])
    pem = issued.certificate if is_new else issuer.require_issued(cert_path, key_path, contents)
    serial, expires_at = serial_and_expiry(pem)
    until = _iso_date(expires_at)
    flags = f"--cacert={values['ca_cert_file']} --cert={cert_path} --key={key_path}"
    lines = [Line(f"valid until {until}; for etcdctl:"), Line(f"  {flags}", no_wrap=True)]
    lines.append(Line(f"to revoke it, you need the file or its serial number: {serial}"))
    if not is_new:
        lines.insert(0, Line(f"nothing to do: {cert_path} exists, and is kept"))
    elif values["dry_run"]:
        serial, lines = "", [Line(f"{cert_path} would be written, and be valid until {until}")]
    files = {"cert_file": str(cert_path), "key_file": str(key_path)}
    output.show({"changed": is_new, **files, "until": until, "serial": serial}, lines)


def revoke(client: Client, values: Values, output: Output) -> None:
    """Have the members reject the certificate that a file or a serial number names."""
    text = values["certificate"]
    if os.path.exists(text):
        serial = read_client_serial(text, values["admin_ca_file"])
    elif not (serial := parse_serial(text)):
        raise BadUsage(f"{text!r:.80} is neither a file nor a serial number in hex")
    Run(client, values, output).request(client.dry_run.revoke, client.revoke, serial)


def _now() -> float:
    return datetime.now(UTC).timestamp()


def _iso_date(timestamp: float) -> str:
    return iso(timestamp).partition("T")[0]


def _write_key_and_certificate(
    certificate: Path, key: Path, issued: IssuedCertificate, *, dry_run: bool
) -> None:
    """Write both files or neither, because a leftover file would block a retry.

    Raises BadUsage.
    """
    with all_or_nothing(Account("", os.geteuid(), os.getegid()), dry_run=dry_run) as new_files:
        for folder in (key.parent, certificate.parent):
            new_files.create_folder(folder)
        new_files.create_file(key, issued.key, private=True)
        new_files.create_file(certificate, issued.certificate)
        if not dry_run and (secret := _secret_of_the_daemons(key.parent)):
            _copy_owner(secret, key)


def _secret_of_the_daemons(folder: Path) -> Path | None:
    """Return a secret that the daemons' account owns, if `folder` is root's folder from `init`."""
    status = folder.stat()
    # In a folder that others can write to, anybody could plant such a file to get the new key.
    if status.st_uid != 0 or status.st_mode & 0o022 or not (folder / "scheduler.yaml").exists():
        return None
    files = {path: path.lstat() for path in sorted(folder.iterdir())}
    return next((path for path, s in files.items() if s.st_uid and not s.st_mode & 0o077), None)


def _copy_owner(source: Path, target: Path) -> None:
    """Give `target` the owner and group of `source`, if this user may do that."""
    with suppress(OSError):
        owner = source.stat()
        os.lchown(target, owner.st_uid, owner.st_gid)
