"""Certificates and keys as people and their tools save them, and authorities of all kinds."""

from __future__ import annotations

import queue
import re
import ssl
import time
from datetime import UTC, datetime
from ipaddress import ip_network
from pathlib import Path

import pytest
from attrs import evolve
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import pkcs12
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from etcdmesos.adapters.certificates.authority import (
    Authority,
    CertificatePort,
    NotAccepted,
    new_authority,
    new_key,
    private_pem,
    public_pem,
)
from etcdmesos.adapters.certificates.identity import identity_from_files
from etcdmesos.certificates.contents import DAY, client_contents, member_contents
from etcdmesos.cli import ctl, proxy
from etcdmesos.cli.flags import parse as parse_flags
from etcdmesos.cli.flags import to_config
from etcdmesos.cluster.state.commands import SignCertificate
from etcdmesos.cluster.state.events import CertificateSigned, CommandFailed, Event
from etcdmesos.config.certificates import admin_identity
from etcdmesos.config.proxy import ProxyConfig, read_tls_files
from etcdmesos.config.target import target_access
from etcdmesos.errors import BadUsage, Unavailable
from etcdmesos.units import iso
from tests.cli.scheduler_setups import config_of, setup_of

MADE = new_authority(time.time() - DAY, time.time() + 100 * DAY)
PARAMETERS = b"""-----BEGIN EC PARAMETERS-----
BggqhkjOPQMBBw==
-----END EC PARAMETERS-----
"""
NOTE = "Bag Attributes\n    friendlyName: Zürich\n"


def indented(saved: bytes) -> bytes:
    return b"".join(b"    " + line for line in saved.splitlines(keepends=True))


SAVED = {
    "with a byte-order mark": lambda saved: b"\xef\xbb\xbf" + saved,
    "by PowerShell's >": lambda saved: saved.decode().replace("\n", "\r\n").encode("utf-16"),
    "with CR LF": lambda saved: saved.replace(b"\n", b"\r\n"),
    "with a note above": lambda saved: NOTE.encode() + saved,
    "with a note of another code page": lambda saved: NOTE.encode("latin-1") + saved,
    "out of a YAML file": indented,
    "by openssl ecparam": lambda saved: PARAMETERS + saved,
    "beside each other": lambda _: MADE.key + MADE.certificate,
}


def parse(folder: Path, certificate: bytes, key: bytes):
    """The scheduler's flags with such an authority."""
    (folder / "ca.crt").write_bytes(certificate)
    (folder / "ca.key").write_bytes(key)
    files = (f"-ca-cert-file={folder}/ca.crt", f"-ca-key-file={folder}/ca.key")
    return setup_of(["-master=127.0.0.1:5050", *files])


@pytest.mark.parametrize("how", SAVED)
def test_an_authority_however_it_was_saved(tmp_path, how) -> None:
    """What members are sent of it is its certificate, and not a letter more."""
    authority = parse(
        tmp_path, SAVED[how](MADE.certificate), SAVED[how](MADE.key)
    ).certificates.authority
    assert authority.certificates == MADE.certificate
    assert authority.issue(member()).certificate.count(b"BEGIN") == 1


@pytest.mark.parametrize("how", SAVED)
def test_certificates_of_others_however_they_were_saved(tmp_path, how) -> None:
    """Those of -mesos-ca-file, -zk-cert-file and the like."""
    files = [str(tmp_path / name) for name in ("ca.crt", "own.crt", "own.key")]
    for path, content in zip(files, (MADE.certificate, MADE.certificate, MADE.key), strict=True):
        Path(path).write_bytes(SAVED[how](content))
    identity = identity_from_files(*files)()
    assert identity.authorities == identity.certificate == MADE.certificate
    assert len(identity.context.get_ca_certs()) == 1


@pytest.mark.parametrize(
    ("days", "said"), [(40.0, []), (30.0, ["expires"]), (-1.0, ["has expired"])]
)
def test_a_certificate_that_expires_is_told_in_time(tmp_path, caplog, days, said) -> None:
    """Once a day, however often it is used and read; one of a year more than a month ahead."""
    authority = parse(tmp_path, *still_good()).certificates.authority
    until = time.time() + days * DAY
    issued = authority.issue(client_contents("shop", until - 365 * DAY, 365 * DAY))
    path = tmp_path / "shop.crt"
    path.write_bytes(issued.certificate)
    (tmp_path / "shop.key").write_bytes(issued.key)
    files = (f"{tmp_path}/ca.crt", str(path), f"{tmp_path}/shop.key")
    tls_identity = identity_from_files(*files)
    assert not caplog.records
    for _ in range(3):
        tls_identity()
        identity_from_files(*files)()
    assert [one.getMessage() for one in caplog.records] == [
        f"{path} {w}: {iso(until)}" for w in said
    ]


def test_a_certificate_whose_times_lack_seconds(tmp_path, caplog) -> None:
    """Nobody is reminded of it, but it can be used: etcd takes it, too."""
    whole = ssl.PEM_cert_to_DER_cert(MADE.certificate.decode())
    moment = rb"\x17\r(\d{10})\d\dZ"
    short = re.sub(moment, lambda found: b"\x17\x0b" + found[1] + b"Z", whole)
    short = short.replace(b"0\x1e\x17\x0b", b"0\x1a\x17\x0b")
    for start in (2, 6):  # the lengths of the whole, and of what is signed
        length = int.from_bytes(short[start : start + 2]) - 4
        short = short[:start] + length.to_bytes(2) + short[start + 2 :]
    (tmp_path / "own.crt").write_text(ssl.DER_cert_to_PEM_cert(short))
    (tmp_path / "own.key").write_bytes(MADE.key)
    identity_from_files(
        str(tmp_path / "own.crt"), str(tmp_path / "own.crt"), str(tmp_path / "own.key")
    )()
    assert not caplog.records


def still_good() -> tuple[bytes, bytes]:
    made = new_authority(time.time() - 2 * 365 * DAY, time.time() + 100 * DAY)
    return made.certificate, made.key


def test_files_that_hold_something_else(tmp_path) -> None:
    """It is said what they hold, and nothing of it is shown."""
    key = serialization.load_pem_private_key(MADE.key, None)
    password = serialization.BestAvailableEncryption(b"password")
    certificate = x509.load_pem_x509_certificate(MADE.certificate)
    encoding, form = serialization.Encoding.PEM, serialization.PrivateFormat
    for saved, said in (
        (ssl.PEM_cert_to_DER_cert(MADE.certificate.decode()), "only binary data"),
        (pkcs12.serialize_key_and_certificates(b"x", key, certificate, None, password), "binary"),
        (public_pem(key), r"no PEM certificate \(found: public key\)"),
        (MADE.certificate.replace(b"MII", b"M*I", 1), "is damaged"),
        (MADE.certificate.replace(b"MII", b"MIIM", 1)[:-1], "is damaged"),
    ):
        with pytest.raises(BadUsage, match=f"^-ca-cert-file=.*{said}"):
            parse(tmp_path, saved, MADE.key)
    for style in (form.PKCS8, form.TraditionalOpenSSL):
        with pytest.raises(BadUsage, match=r"^-ca-key-file=.*is encrypted"):
            parse(tmp_path, MADE.certificate, key.private_bytes(encoding, style, password))


def test_files_that_are_not_there(tmp_path) -> None:
    """They are named, whichever it is."""
    (tmp_path / "ca.crt").write_bytes(MADE.certificate)
    files = (f"-ca-cert-file={tmp_path}/ca.crt", f"-ca-key-file={tmp_path}/ca.key")
    with pytest.raises(BadUsage, match=r"^-ca-key-file=.*/ca\.key: No such file"):
        setup_of(["-master=127.0.0.1:5050", *files])


def member(*places: str):
    return member_contents(framework="f", member="m", hosts=places, now=time.time(), lifetime=DAY)


def name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])


def authority(*extensions, days: tuple[int, int] = (-1, 30), above=None, key=None):
    """(certificate, key) of one with these extensions, signed by itself or by the one above."""
    key = key or new_key()
    issuer, issuers_key = above or (None, key)
    builder = (
        x509.CertificateBuilder()
        .subject_name(name("below" if above else "top"))
        .issuer_name(issuer.subject if issuer else name("top"))
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(datetime.fromtimestamp(time.time() + days[0] * DAY, UTC))
        .not_valid_after(datetime.fromtimestamp(time.time() + days[1] * DAY, UTC))
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    )
    for extension in extensions:
        builder = builder.add_extension(extension, critical=True)
    return builder.sign(issuers_key, hashes.SHA256()), key


def pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(serialization.Encoding.PEM)


def usage(*, signs: bool) -> x509.KeyUsage:
    others = dict.fromkeys(
        ("content_commitment", "key_encipherment", "data_encipherment", "key_agreement",
         "crl_sign", "encipher_only", "decipher_only"), False,
    )  # fmt: skip
    return x509.KeyUsage(digital_signature=True, key_cert_sign=signs, **others)


def constraints(*names: x509.GeneralName) -> x509.NameConstraints:
    return x509.NameConstraints(permitted_subtrees=list(names), excluded_subtrees=None)


@pytest.mark.parametrize(
    ("extension", "said"),
    [
        (x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), "certificate purpose"),
        (x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH]), "certificate purpose"),
        (usage(signs=False), "invalid CA certificate"),
        (constraints(x509.DNSName("example.com")), "permitted subtree violation"),
    ],
    ids=["servers alone", "clients alone", "no certificates", "names of a company"],
)
def test_an_authority_that_cannot_sign_for_members(tmp_path, extension, said) -> None:
    """Otherwise members refuse each other for ever, and only their logs say why."""
    certificate, key = authority(extension)
    with pytest.raises(BadUsage, match=f"^-ca-cert-file=.*members would reject.*{said}"):
        parse(tmp_path, pem(certificate), private_pem(key))


def test_an_authority_that_is_not_valid(tmp_path) -> None:
    """Once it has expired another one is needed; before it begins, the clock may be wrong, and a
    supervisor is to try again."""
    certificate, key = authority(days=(-3, -1))
    with pytest.raises(BadUsage, match="has expired"):
        parse(tmp_path, pem(certificate), private_pem(key))
    certificate, key = authority(days=(1, 3))
    with pytest.raises(Unavailable, match="clock"):
        parse(tmp_path, pem(certificate), private_pem(key))


def test_an_authority_for_some_addresses_alone(tmp_path) -> None:
    """No agent is known at the start; a member elsewhere is refused its certificate."""
    certificate, key = authority(constraints(x509.IPAddress(ip_network("10.0.0.0/8"))))
    signing: Authority = parse(tmp_path, pem(certificate), private_pem(key)).certificates.authority
    signing.check_accepted(member("10.1.2.3"))
    with pytest.raises(NotAccepted, match="permitted subtree violation"):
        signing.check_accepted(member("192.168.1.1"))


def test_an_authority_for_members_alone(tmp_path) -> None:
    """What it may not sign for is left out, as else nobody would accept the certificate: members
    serve without their agent's name, and the admin interface at its addresses."""
    certificate, key = authority(constraints(x509.DNSName("members.etcd-mesos")))
    signing = parse(tmp_path, pem(certificate), private_pem(key))
    said: queue.SimpleQueue[Event] = queue.SimpleQueue()
    port, public = (
        CertificatePort(said.put, signing.certificates.authority),
        public_pem(new_key()).decode(),
    )
    contents = member("10.1.2.3", "agent1.example.com")
    port.submit(SignCertificate(task_id="t", public_key=public, contents=contents))
    signed = said.get(timeout=60.0)
    port.close()
    assert isinstance(signed, CertificateSigned)
    assert places(signed.certificate.encode()) == ["10.1.2.3", contents.names[0]]
    serving = admin_identity(signing.certificates.authority, "0.0.0.0", "10.1.2.3")
    assert places(serving.certificate) == ["0.0.0.0", "10.1.2.3", "127.0.0.1", "::1"]
    with pytest.raises(BadUsage, match=r"^-admin-tls: .* not allowed to sign for node1: permitted"):
        admin_identity(signing.certificates.authority, "0.0.0.0", "node1")


def places(certificate: bytes) -> list[str]:
    """Where its owner may serve."""
    extensions = x509.load_pem_x509_certificate(certificate).extensions
    names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    return [str(name.value) for name in names]


def test_an_authority_that_was_renewed(tmp_path) -> None:
    """Beside its certificate of before, with the same key."""
    certificate, key = authority(days=(-30, -1))
    renewed = authority(key=key)[0]
    signing = parse(
        tmp_path, pem(certificate) + pem(renewed), private_pem(key)
    ).certificates.authority
    assert signing.until == renewed.not_valid_after_utc.timestamp()


@pytest.mark.parametrize("with_the_top", [True, False])
def test_an_authority_below_another_one(tmp_path, with_the_top) -> None:
    """Who trusts the top alone accepts members, too: they show what is between."""
    top = authority()
    certificate, key = authority(above=top)
    saved = pem(certificate) + (pem(top[0]) if with_the_top else b"")
    signing: Authority = parse(tmp_path, saved, private_pem(key)).certificates.authority
    shown = x509.load_pem_x509_certificates(signing.issue(member()).certificate)
    assert shown[1:] == [certificate]
    assert isinstance(shown[0].public_key(), ec.EllipticCurvePublicKey)


def test_the_flag_of_a_wrong_file_is_named(tmp_path) -> None:
    """Of the three that belong together."""
    for file, content in (("ca.crt", MADE.certificate), ("other.key", private_pem(new_key()))):
        (tmp_path / file).write_bytes(content)
    given = (f"-mesos-ca-file={tmp_path}/ca.crt", f"-mesos-cert-file={tmp_path}/ca.crt")
    for key, said in (("other.key", "does not match"), ("none", "No such file")):
        arguments = ["-master=127.0.0.1:5050", *given, f"-mesos-key-file={tmp_path}/{key}"]
        with pytest.raises(BadUsage, match=f"^-mesos-key-file={tmp_path}/{key}: {said}"):
            setup_of(arguments)


def secret_file(folder: Path, content: str) -> Path:
    file = folder / "secret"
    file.write_text(content)
    return file


@pytest.mark.parametrize(
    "content",
    ["# of the cluster\nroot:p#w\n", "\n  # old:one\n\nroot:p#w\n# root:other\n"],
)
def test_comments_are_no_part_of_a_user(tmp_path, content) -> None:
    """Otherwise the user would be called `# of the cluster`."""
    file = secret_file(tmp_path, content)
    setup = setup_of(["-master=m:1", f"-etcd-credentials-file={file}"])
    assert setup.etcd_user._credentials() == ("root", "p#w")


@pytest.mark.parametrize("content", ["# root:pw", "# a\n# root:pw", "a:b\nc:d"])
def test_a_user_that_is_none_or_two(tmp_path, content) -> None:
    """It is refused, not guessed."""
    with pytest.raises(BadUsage, match=r"must contain user:password|is a comment"):
        setup_of(["-master=m:1", f"-etcd-credentials-file={secret_file(tmp_path, content)}"])


PRINCIPAL = "-mesos-authentication-principal=etcd"


@pytest.mark.parametrize(
    "content",
    [
        "#s3cret",
        "etcd #s3cret",
        '{"principal": "etcd", "secret": "#s3cret"}',
        '{"credentials": [{"principal": "a"}, {"principal": "etcd", "secret": "#s3cret"}]}',
    ],
)
def test_a_secret_of_mesos_however_it_is_kept(tmp_path, content) -> None:
    """Alone, or as Mesos' own programs want it."""
    file = f"-mesos-authentication-secret-file={secret_file(tmp_path, content)}"
    assert setup_of(["-master=m:1", PRINCIPAL, file]).master.credentials.secret == "#s3cret"


@pytest.mark.parametrize(
    "content", ['{"principal": "a", "secret": "s3"}', "s3\ns3", "{}", "# s3\n#"]
)
def test_a_secret_that_is_somebody_elses(tmp_path, content) -> None:
    """Mesos would refuse it for ever."""
    file = f"-mesos-authentication-secret-file={secret_file(tmp_path, content)}"
    with pytest.raises(BadUsage, match=r"^-mesos-authentication-secret-file=") as refused:
        setup_of(["-master=m:1", PRINCIPAL, file])
    assert "s3" not in str(refused.value)


def test_a_header_with_its_name(tmp_path) -> None:
    """As it stands in what people copy."""
    file = secret_file(tmp_path, "# for the store\nAuthorization: Bearer x\nBearer y\n")
    given = ["-master=m:1", "-backup-url=https://h/x", f"-backup-credentials-file={file}"]
    access = target_access(config_of(given))
    assert access is not None
    assert access.secrets == ("Bearer x", "Bearer y")


def certified(folder: Path, *, as_user: bool = False) -> list[str]:
    """The flags of a proxy with a certificate of its own."""
    authority = parse(folder, MADE.certificate, MADE.key).certificates.authority
    issued = authority.issue(client_contents("shop", time.time(), DAY, as_user=as_user))
    (folder / "own.crt").write_bytes(issued.certificate)
    (folder / "own.key").write_bytes(issued.key)
    files = {"ca-cert-file": "ca.crt", "cert-file": "own.crt", "key-file": "own.key"}
    return [f"-{flag}={folder}/{file}" for flag, file in files.items()]


def read_by_proxy(arguments: list[str]) -> None:
    values = parse_flags(proxy.PROGRAM, "", proxy.FLAGS, ["-master=m:1", *arguments], {})
    read_tls_files(to_config(ProxyConfig, values))


def test_a_proxy_with_a_certificate_that_its_front_does_not_take(tmp_path) -> None:
    """etcd would end at once, again and again."""
    with pytest.raises(BadUsage, match=r"own\.crt: names the etcd user shop"):
        read_by_proxy(certified(tmp_path, as_user=True))


@pytest.mark.parametrize("how", SAVED)
def test_what_the_proxy_hands_to_etcd_is_what_etcd_can_read(tmp_path, how) -> None:
    """Its front opens the files itself: notes and CR LF are nothing to it, all else is."""
    given = certified(tmp_path)
    read_by_proxy(given)
    (tmp_path / "ca.crt").write_bytes(SAVED[how](MADE.certificate))
    if how in ("with CR LF", "with a note above", "with a note of another code page"):
        read_by_proxy(given)
    else:
        with pytest.raises(BadUsage, match=r"^-ca-cert-file=.*ca\.crt: etcd cannot read it"):
            read_by_proxy(given)


PROFILE = "[default]\naws_access_key_id = AKIA\naws_secret_access_key = a/b+c=\n"


def test_credentials_as_the_tools_of_aws_keep_them(tmp_path) -> None:
    """One profile is understood; of several, or with a token that ends soon, none is guessed."""
    given = ["-master=m:1", "-backup-url=s3://b", f"-backup-credentials-file={tmp_path}/secret"]
    secret_file(tmp_path, PROFILE)
    access = target_access(config_of(given))
    assert access is not None
    assert access.key_and_secret() == ("AKIA", "a/b+c=")
    for content in (PROFILE + PROFILE.replace("default", "x"), PROFILE + "aws_session_token = t"):
        secret_file(tmp_path, content)
        with pytest.raises(BadUsage, match=r"^-backup-credentials-file="):
            setup_of(given)


def test_a_wrong_file_for_the_admin_interface(tmp_path) -> None:
    """etcd-mesos-ctl names its flag."""
    (tmp_path / "ca.key").write_bytes(MADE.key)
    with pytest.raises(BadUsage, match=r"^-admin-ca-file=.*ca\.key: holds no PEM certificate"):
        ctl.run(["status", f"-admin-ca-file={tmp_path}/ca.key"], {})


def test_members_certificates_are_signed_by_a_clock_that_is_wrong(tmp_path) -> None:
    """Their executors judge when they are good; for whom they are is judged before."""
    certificate, key = authority(constraints(x509.IPAddress(ip_network("10.0.0.0/8"))))
    said: queue.SimpleQueue[Event] = queue.SimpleQueue()
    signing = parse(tmp_path, pem(certificate), private_pem(key)).certificates.authority
    port, public = CertificatePort(said.put, signing), public_pem(new_key()).decode()
    for place, days in (("10.1.2.3", 0), ("10.1.2.3", 5), ("192.168.1.1", 0)):
        contents = evolve(
            member(place), since=time.time() + days * DAY, until=time.time() + 9 * DAY
        )
        port.submit(SignCertificate(task_id="t", public_key=public, contents=contents))
    ended = [type(said.get(timeout=60.0)) for _ in range(3)]
    port.close()
    assert ended == [CertificateSigned, CertificateSigned, CommandFailed]
