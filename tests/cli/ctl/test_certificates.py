"""etcd-mesos-ctl ca and client-cert, and what the authority's files may be."""

from __future__ import annotations

import re
import ssl
from pathlib import Path

import pytest

from etcdmesos.adapters.certificates.authority import Authority, BadPublicKey, new_key, public_pem
from etcdmesos.certificates.contents import CertificateContents, client_contents
from etcdmesos.cli import ctl
from etcdmesos.errors import BadUsage

NOW = 1_800_000_000.0


@pytest.fixture(scope="module")
def folder(tmp_path_factory) -> Path:
    """With an authority, and a certificate of it for the application `shop`."""
    folder = tmp_path_factory.mktemp("authority")
    ctl.run(["ca", "init", *files(folder)], {})
    ctl.run(["client-cert", "shop", f"-into={folder}", *files(folder)], {})
    return folder


def files(folder):
    return [f"-ca-cert-file={folder}/ca.crt", f"-ca-key-file={folder}/ca.key"]


def said_of(certificate: Path, authority: Path):
    """What a TLS server sees of a client with this certificate."""
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    serving.verify_mode = ssl.CERT_REQUIRED
    serving.verify_flags |= ssl.VERIFY_X509_STRICT
    serving.load_verify_locations(authority)
    serving.load_cert_chain(certificate, certificate.with_suffix(".key"))
    asking = ssl.create_default_context(cafile=authority)
    asking.check_hostname, asking.verify_mode = False, ssl.CERT_NONE
    asking.load_cert_chain(certificate, certificate.with_suffix(".key"))
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    server = serving.wrap_bio(to_server, to_client, server_side=True)
    client = asking.wrap_bio(to_client, to_server)
    for side in (client, server, client, server):
        try:
            side.do_handshake()
        except ssl.SSLWantReadError:
            continue
    return server.getpeercert()


def test_an_application_has_a_certificate_that_the_authority_vouches_for(folder) -> None:
    """Without a common name, which etcd would take for a user of its own."""
    subject = said_of(folder / "shop.crt", folder / "ca.crt")["subject"]
    assert subject == ((("organizationalUnitName", "shop"),),)


def test_a_certificate_can_stand_for_a_user_of_etcd(folder, tmp_path) -> None:
    """Then the name is the common one."""
    ctl.run(["client-cert", "shop", "-as-user", f"-into={tmp_path}", *files(folder)], {})
    subject = said_of(tmp_path / "shop.crt", folder / "ca.crt")["subject"]
    assert (("commonName", "shop"),) in subject


def test_a_member_outside_serves_where_it_is_said(folder, tmp_path) -> None:
    """With spaces, as people write lists."""
    given = [f"-into={tmp_path}", "-serves=10.0.0.1, node1 ,", *files(folder)]
    ctl.run(["client-cert", "outside", *given], {})
    names = said_of(tmp_path / "outside.crt", folder / "ca.crt")["subjectAltName"]
    assert names == (("IP Address", "10.0.0.1"), ("DNS", "node1"))


def test_keys_are_for_their_owner_alone(folder) -> None:
    """From the moment that there is such a file."""
    for name in ("ca.key", "shop.key"):
        assert (folder / name).stat().st_mode & 0o777 == 0o600


def test_an_authority_is_not_overwritten(folder) -> None:
    """Members that trust it would trust no other one."""
    before = (folder / "ca.key").read_bytes()
    with pytest.raises(BadUsage, match="exists"):
        ctl.run(["ca", "init", *files(folder)], {})
    assert (folder / "ca.key").read_bytes() == before


@pytest.mark.parametrize(
    ("certificate", "key", "said"),
    [
        ("nowhere", "ca.key", "-ca-cert-file=.*: No such file"),
        ("ca.key", "ca.key", "holds no PEM certificate"),
        ("ca.crt", "ca.crt", "holds no PEM private key"),
        ("ca.crt", "shop.key", "does not match"),
        ("shop.crt", "shop.key", "is not a CA certificate"),
    ],
)
def test_a_wrong_file_is_named(folder, certificate, key, said) -> None:
    """In one line, which has nothing of a key in it."""
    with pytest.raises(BadUsage, match=said) as refused:
        Authority.read(str(folder / certificate), str(folder / key))
    assert "PRIVATE" not in str(refused.value)


def test_nothing_outlives_its_authority(folder) -> None:
    """Members would refuse it all the same."""
    authority = Authority.read(f"{folder}/ca.crt", f"{folder}/ca.key")
    for_ever = CertificateContents(since=NOW, until=authority.until + 1000)
    pem = authority.sign(public_pem(new_key()), for_ever).decode()
    assert ssl.cert_time_to_seconds(_until(pem)) == int(authority.until)


def _until(pem: str) -> str:
    from cryptography import x509

    until = x509.load_pem_x509_certificate(pem.encode()).not_valid_after_utc
    return until.strftime("%b %d %H:%M:%S %Y GMT")


def test_only_public_keys_are_signed(folder) -> None:
    """Whatever an executor may send."""
    authority = Authority.read(f"{folder}/ca.crt", f"{folder}/ca.key")
    for sent in (b"", b"\0", (folder / "ca.crt").read_bytes(), (folder / "ca.key").read_bytes()):
        with pytest.raises(BadPublicKey):
            authority.sign(sent, CertificateContents(since=NOW, until=NOW + 1))


@pytest.mark.parametrize("name", ["", " ", "a/b", "../x", "a\nb", "x" * 65])
def test_a_name_that_cannot_be_one_is_refused(name) -> None:
    """It is a file's name, too."""
    with pytest.raises(BadUsage, match=re.escape("is not a valid certificate name")):
        client_contents(name, NOW, 1.0)


def test_a_place_that_is_not_there_leaves_nothing_behind(tmp_path) -> None:
    """The key alone would stand in the way of the next try."""
    given = ["ca", "init", f"-ca-key-file={tmp_path}/ca.key"]
    with pytest.raises(BadUsage, match=r"none/ca\.crt cannot be written: No such file"):
        ctl.run([*given, f"-ca-cert-file={tmp_path}/none/ca.crt"], {})
    ctl.run([*given, f"-ca-cert-file={tmp_path}/ca.crt"], {})


@pytest.mark.parametrize("command", [["ca", "init"], ["client-cert", "shop"]])
def test_no_certificate_has_expired_when_it_is_made(command, tmp_path) -> None:
    """Elsewhere 0 stands for ever."""
    with pytest.raises(BadUsage, match="-valid-for must be more than 0"):
        ctl.run([*command, "-valid-for=0", f"-ca-cert-file={tmp_path}/ca.crt"], {})
    assert not list(tmp_path.iterdir())
