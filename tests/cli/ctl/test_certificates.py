"""The commands `ca` and `client-cert` of etcd-mesos-ctl, and validation of the CA's files."""

import os
import re
import ssl
from pathlib import Path

import pytest

from etcdmesos.adapters.certificates.authority import Authority, BadPublicKey, new_key, public_pem
from etcdmesos.certificates.contents import DAY, CertificateContents, client_contents
from etcdmesos.cli import ctl
from etcdmesos.errors import BadUsage

NOW = 1_800_000_000.0
NOBODY = 65534


@pytest.fixture(scope="module")
def folder(tmp_path_factory) -> Path:
    """Return a folder with a CA and a client certificate for the application `shop`."""
    folder = tmp_path_factory.mktemp("authority")
    ctl.run(["ca", "init", *ca_flags(folder)], {})
    ctl.run(["client-cert", "shop", f"-into={folder}", *ca_flags(folder)], {})
    return folder


def ca_flags(folder):
    return [f"-ca-cert-file={folder}/ca.crt", f"-ca-key-file={folder}/ca.key"]


def peer_certificate(certificate: Path, authority: Path):
    """Return the client certificate as a TLS server sees it after a handshake."""
    server_context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server_context.verify_mode = ssl.CERT_REQUIRED
    server_context.verify_flags |= ssl.VERIFY_X509_STRICT
    server_context.load_verify_locations(authority)
    server_context.load_cert_chain(certificate, certificate.with_suffix(".key"))
    client_context = ssl.create_default_context(cafile=authority)
    client_context.check_hostname, client_context.verify_mode = False, ssl.CERT_NONE
    client_context.load_cert_chain(certificate, certificate.with_suffix(".key"))
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    server = server_context.wrap_bio(to_server, to_client, server_side=True)
    client = client_context.wrap_bio(to_client, to_server)
    for side in (client, server, client, server):
        try:
            side.do_handshake()
        except ssl.SSLWantReadError:
            continue
    return server.getpeercert()


def test_a_client_certificate_is_signed_by_the_ca_and_has_no_common_name(folder) -> None:
    """etcd would treat a common name as a user name.

    `folder` has the files of `ca init` and `client-cert shop`.  `peer_certificate` verifies the
    certificate in a TLS handshake.
    """
    subject = peer_certificate(folder / "shop.crt", folder / "ca.crt")["subject"]
    assert subject == ((("organizationalUnitName", "shop"),),)


def test_the_as_user_flag_sets_the_certificates_common_name(folder, tmp_path) -> None:
    ctl.run(["client-cert", "shop", "-as-user", f"-into={tmp_path}", *ca_flags(folder)], {})
    subject = peer_certificate(tmp_path / "shop.crt", folder / "ca.crt")["subject"]
    assert (("commonName", "shop"),) in subject


def test_the_serves_flag_sets_the_subject_alternative_names(folder, tmp_path) -> None:
    """The list may contain spaces and a trailing comma."""
    flags = [f"-into={tmp_path}", "-serves=10.0.0.1, node1 ,", *ca_flags(folder)]
    ctl.run(["client-cert", "outside", *flags], {})
    names = peer_certificate(tmp_path / "outside.crt", folder / "ca.crt")["subjectAltName"]
    assert names == (("IP Address", "10.0.0.1"), ("DNS", "node1"))


def test_private_keys_are_readable_only_by_their_owner(folder) -> None:
    for name in ("ca.key", "shop.key"):
        assert (folder / name).stat().st_mode & 0o777 == 0o600


def test_ca_init_does_not_overwrite_an_existing_ca(folder) -> None:
    """Running members would not trust a new CA."""
    before = (folder / "ca.key").read_bytes()
    with pytest.raises(BadUsage, match="exists"):
        ctl.run(["ca", "init", *ca_flags(folder)], {})
    assert (folder / "ca.key").read_bytes() == before


def test_ca_renew_extends_the_ca_and_keeps_its_certificates_valid(folder, tmp_path) -> None:
    """The file also trusts another CA, as during a rotation."""
    ctl.run(["ca", "init", "-valid-for=2d", *ca_flags(tmp_path)], {})
    ctl.run(["client-cert", "shop", f"-into={tmp_path}", *ca_flags(tmp_path)], {})
    certificate, other = tmp_path / "ca.crt", (folder / "ca.crt").read_text()
    certificate.write_text(certificate.read_text() + other)
    certificate.chmod(0o640)
    before = Authority.read(str(certificate), f"{tmp_path}/ca.key")

    ctl.run(["ca", "renew", "-valid-for=12d", *ca_flags(tmp_path)], {})

    after = Authority.read(str(certificate), f"{tmp_path}/ca.key")
    assert after.until - before.until == pytest.approx(10 * DAY, abs=600)
    assert after.fingerprints[1:] == before.fingerprints[1:]
    assert peer_certificate(tmp_path / "shop.crt", certificate)
    assert certificate.stat().st_mode & 0o777 == 0o640


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@pytest.mark.parametrize(("mode", "owner"), [(0o755, NOBODY), (0o1777, 0)])
def test_a_new_key_gets_the_owner_of_the_secrets_unless_anybody_could_plant_one(
    tmp_path, mode, owner
) -> None:
    (tmp_path / "scheduler.yaml").touch()
    (tmp_path / "token").touch(0o600)
    os.chown(tmp_path / "token", NOBODY, NOBODY)
    tmp_path.chmod(mode)
    ctl.run(["ca", "init", *ca_flags(tmp_path)], {})
    assert (tmp_path / "ca.key").stat().st_uid == owner


@pytest.mark.parametrize(
    ("certificate", "key", "error"),
    [
        ("nowhere", "ca.key", "-ca-cert-file=.*: No such file"),
        ("ca.key", "ca.key", "holds no PEM certificate"),
        ("ca.crt", "ca.crt", "holds no PEM private key"),
        ("ca.crt", "shop.key", "does not match"),
        ("shop.crt", "shop.key", "is not a CA certificate"),
    ],
)
def test_bad_ca_files_are_refused_without_showing_the_key(folder, certificate, key, error) -> None:
    with pytest.raises(BadUsage, match=error) as raised:
        Authority.read(str(folder / certificate), str(folder / key))
    assert "PRIVATE" not in str(raised.value)


def test_a_certificate_expires_no_later_than_its_ca(folder) -> None:
    """Members would reject it after that anyway."""
    authority = Authority.read(f"{folder}/ca.crt", f"{folder}/ca.key")
    outlasts_ca = CertificateContents(since=NOW, until=authority.until + 1000)
    pem = authority.sign(public_pem(new_key()), outlasts_ca).decode()
    assert ssl.cert_time_to_seconds(_expiry_of(pem)) == int(authority.until)


def _expiry_of(pem: str) -> str:
    from cryptography import x509

    until = x509.load_pem_x509_certificate(pem.encode()).not_valid_after_utc
    return until.strftime("%b %d %H:%M:%S %Y GMT")


def test_the_ca_refuses_to_sign_anything_but_a_public_key(folder) -> None:
    """An executor sends its public key for signing, but a faulty one could send any bytes."""
    authority = Authority.read(f"{folder}/ca.crt", f"{folder}/ca.key")
    for not_a_public_key in (
        b"",
        b"\0",
        (folder / "ca.crt").read_bytes(),
        (folder / "ca.key").read_bytes(),
    ):
        with pytest.raises(BadPublicKey):
            authority.sign(not_a_public_key, CertificateContents(since=NOW, until=NOW + 1))


@pytest.mark.parametrize("name", ["", " ", "a/b", "../x", "a\nb", "x" * 65])
def test_an_invalid_certificate_name_is_refused(name) -> None:
    """The name is also used as a file name."""
    with pytest.raises(BadUsage, match=re.escape("is not a valid certificate name")):
        client_contents(name, NOW, 1.0)


def test_a_failed_ca_init_can_be_retried(tmp_path) -> None:
    """A key file that was left behind would block the retry."""
    command = ["ca", "init", f"-ca-key-file={tmp_path}/ca.key"]
    with pytest.raises(BadUsage, match=r"cannot create .*xxx: File name too long"):
        ctl.run([*command, f"-ca-cert-file={tmp_path}/{'x' * 300}"], {})
    ctl.run([*command, f"-ca-cert-file={tmp_path}/ca.crt"], {})


@pytest.mark.parametrize("command", [["ca", "init"], ["client-cert", "shop"]])
def test_a_validity_of_zero_is_refused(command, tmp_path) -> None:
    """For other flags 0 means no limit, but here the certificate would expire at once."""
    with pytest.raises(BadUsage, match="-valid-for must be more than 0"):
        ctl.run([*command, "-valid-for=0", f"-ca-cert-file={tmp_path}/ca.crt"], {})
    assert not list(tmp_path.iterdir())
