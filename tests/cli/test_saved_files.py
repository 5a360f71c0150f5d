"""Reading certificates, keys and secrets in the formats that tools save, and unusual CAs."""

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
from etcdmesos.cluster.state.commands import SignCertificate
from etcdmesos.cluster.state.events import CertificateSigned, CommandFailed, Event
from etcdmesos.config.certificates import admin_identity
from etcdmesos.config.proxy import ProxyConfig, read_tls_files
from etcdmesos.config.target import target_access
from etcdmesos.errors import BadUsage, Unavailable
from etcdmesos.flags import to_config
from etcdmesos.units import iso
from tests.cli.scheduler_setups import config_of, setup_of
from tests.cli.tls_files import CA, proxy_tls_flags, setup_with_ca

PARAMETERS = b"""-----BEGIN EC PARAMETERS-----
BggqhkjOPQMBBw==
-----END EC PARAMETERS-----
"""
NOTE = "Bag Attributes\n    friendlyName: Zürich\n"


def indented(saved: bytes) -> bytes:
    return b"".join(b"    " + line for line in saved.splitlines(keepends=True))


SAVED_FORMS = {
    "with a byte-order mark": lambda saved: b"\xef\xbb\xbf" + saved,
    "with CR LF": lambda saved: saved.replace(b"\n", b"\r\n"),
    "with a note above": lambda saved: NOTE.encode() + saved,
    "with a note of another code page": lambda saved: NOTE.encode("latin-1") + saved,
    "out of a YAML file": indented,
    "by openssl ecparam": lambda saved: PARAMETERS + saved,
    "beside each other": lambda _: CA.key + CA.certificate,
}


@pytest.mark.parametrize("form_name", SAVED_FORMS)
def test_ca_files_are_read_whatever_tool_or_editor_saved_them(tmp_path, form_name) -> None:
    """SAVED_FORMS changes a PEM file as a tool might: CR LF, added notes and so on.

    Members get only the CA's certificate, without the rest of the file.
    """
    authority = setup_with_ca(
        tmp_path, SAVED_FORMS[form_name](CA.certificate), SAVED_FORMS[form_name](CA.key)
    ).certificates.authority
    assert authority.certificates == CA.certificate
    assert authority.issue(contents_for_member()).certificate.count(b"BEGIN") == 1


@pytest.mark.parametrize("form_name", SAVED_FORMS)
def test_client_tls_files_are_read_whatever_tool_or_editor_saved_them(tmp_path, form_name) -> None:
    """SAVED_FORMS changes a PEM file as a tool might: CR LF, added notes and so on.

    The flags -mesos-ca-file, -zk-cert-file and similar ones name such files.
    """
    files = [str(tmp_path / name) for name in ("ca.crt", "own.crt", "own.key")]
    for path, content in zip(files, (CA.certificate, CA.certificate, CA.key), strict=True):
        Path(path).write_bytes(SAVED_FORMS[form_name](content))
    identity = identity_from_files(*files)()
    assert identity.authorities == identity.certificate == CA.certificate
    assert len(identity.context.get_ca_certs()) == 1


@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le"])
def test_a_certificate_in_utf_16_is_refused_with_the_cause(tmp_path, encoding) -> None:
    with pytest.raises(BadUsage, match=r"ca\.crt: .* UTF-16 .*: save it as UTF-8$"):
        setup_with_ca(tmp_path, CA.certificate.decode().encode(encoding), CA.key)


@pytest.mark.parametrize(
    ("days", "warnings"), [(40.0, []), (30.0, ["expires"]), (-1.0, ["has expired"])]
)
def test_an_expiring_certificate_is_logged_once_however_often_it_is_used(
    tmp_path, caplog, days, warnings
) -> None:
    """A one-year certificate has `days` left, and is loaded six times.

    The warning starts over a month before the expiry, and is repeated only daily.
    """
    authority = setup_with_ca(tmp_path, *two_year_old_ca()).certificates.authority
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
    assert [record.getMessage() for record in caplog.records] == [
        f"{path} {warning}: {iso(until)}" for warning in warnings
    ]


@pytest.mark.skipif(ssl.OPENSSL_VERSION_INFO >= (3, 3), reason="this OpenSSL cannot load it")
def test_a_certificate_whose_times_lack_seconds_is_accepted(tmp_path, caplog) -> None:
    """etcd accepts such a certificate too.  It gets no expiry warning."""
    whole = ssl.PEM_cert_to_DER_cert(CA.certificate.decode())
    # In DER, a time is the tag 0x17, a length and YYMMDDhhmmssZ.  Cut the seconds from both times,
    # and shorten each enclosing length by those 4 bytes.
    moment = rb"\x17\r(\d{10})\d\dZ"
    short = re.sub(moment, lambda match: b"\x17\x0b" + match[1] + b"Z", whole)
    short = short.replace(b"0\x1e\x17\x0b", b"0\x1a\x17\x0b")
    for start in (2, 6):  # the length fields of the certificate and its signed part
        length = int.from_bytes(short[start : start + 2]) - 4
        short = short[:start] + length.to_bytes(2) + short[start + 2 :]
    (tmp_path / "own.crt").write_text(ssl.DER_cert_to_PEM_cert(short))
    (tmp_path / "own.key").write_bytes(CA.key)
    identity_from_files(
        str(tmp_path / "own.crt"), str(tmp_path / "own.crt"), str(tmp_path / "own.key")
    )()
    assert not caplog.records


def two_year_old_ca() -> tuple[bytes, bytes]:
    ca = new_authority(time.time() - 2 * 365 * DAY, time.time() + 100 * DAY)
    return ca.certificate, ca.key


def test_a_ca_file_with_the_wrong_content_is_refused_with_the_reason(tmp_path) -> None:
    key = serialization.load_pem_private_key(CA.key, None)
    password = serialization.BestAvailableEncryption(b"password")
    certificate = x509.load_pem_x509_certificate(CA.certificate)
    encoding, form = serialization.Encoding.PEM, serialization.PrivateFormat
    for saved, error in (
        (ssl.PEM_cert_to_DER_cert(CA.certificate.decode()), "only binary data"),
        (pkcs12.serialize_key_and_certificates(b"x", key, certificate, None, password), "binary"),
        (public_pem(key), r"no PEM certificate \(found: public key\)"),
        (CA.certificate.replace(b"MII", b"M*I", 1), "is damaged"),
        (CA.certificate.replace(b"MII", b"MIIM", 1)[:-1], "is damaged"),
    ):
        with pytest.raises(BadUsage, match=f"^-ca-cert-file=.*{error}"):
            setup_with_ca(tmp_path, saved, CA.key)
    for style in (form.PKCS8, form.TraditionalOpenSSL):
        with pytest.raises(BadUsage, match=r"^-ca-key-file=.*is encrypted"):
            setup_with_ca(tmp_path, CA.certificate, key.private_bytes(encoding, style, password))


def test_the_error_for_a_missing_key_file_names_the_flag_and_the_path(tmp_path) -> None:
    (tmp_path / "ca.crt").write_bytes(CA.certificate)
    files = (f"-ca-cert-file={tmp_path}/ca.crt", f"-ca-key-file={tmp_path}/ca.key")
    with pytest.raises(BadUsage, match=r"^-ca-key-file=.*/ca\.key: No such file"):
        setup_of(["-master=127.0.0.1:5050", *files])


def contents_for_member(*hosts: str):
    return member_contents(framework="f", member="m", hosts=hosts, now=time.time(), lifetime=DAY)


def common_name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])


def make_ca(*extensions, days: tuple[int, int] = (-1, 30), parent=None, key=None):
    """Return the certificate and key of a new CA, self-signed or signed by the CA `parent`."""
    key = key or new_key()
    issuer, issuers_key = parent or (None, key)
    builder = (
        x509.CertificateBuilder()
        .subject_name(common_name("below" if parent else "top"))
        .issuer_name(issuer.subject if issuer else common_name("top"))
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


def key_usage(*, signs: bool) -> x509.KeyUsage:
    others = dict.fromkeys(
        ("content_commitment", "key_encipherment", "data_encipherment", "key_agreement",
         "crl_sign", "encipher_only", "decipher_only"), False,
    )  # fmt: skip
    return x509.KeyUsage(digital_signature=True, key_cert_sign=signs, **others)


def name_constraints(*names: x509.GeneralName) -> x509.NameConstraints:
    return x509.NameConstraints(permitted_subtrees=list(names), excluded_subtrees=None)


@pytest.mark.parametrize(
    ("extension", "error"),
    [
        (x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), "certificate purpose"),
        (x509.ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH]), "certificate purpose"),
        (key_usage(signs=False), "invalid CA certificate"),
        (name_constraints(x509.DNSName("example.com")), "permitted subtree violation"),
    ],
    ids=["servers alone", "clients alone", "no certificates", "names of a company"],
)
def test_a_ca_that_cannot_sign_for_members_is_refused(tmp_path, extension, error) -> None:
    """Otherwise members would reject each other forever, and only their logs would say why."""
    certificate, key = make_ca(extension)
    with pytest.raises(BadUsage, match=f"^-ca-cert-file=.*members would reject.*{error}"):
        setup_with_ca(tmp_path, pem(certificate), private_pem(key))


def test_a_ca_that_is_expired_or_not_yet_valid_is_refused(tmp_path) -> None:
    """Only "not yet valid" is retryable, because the clock may be wrong."""
    certificate, key = make_ca(days=(-3, -1))
    with pytest.raises(BadUsage, match="has expired"):
        setup_with_ca(tmp_path, pem(certificate), private_pem(key))
    certificate, key = make_ca(days=(1, 3))
    with pytest.raises(Unavailable, match="clock"):
        setup_with_ca(tmp_path, pem(certificate), private_pem(key))


def test_a_ca_with_ip_constraints_accepts_only_members_in_its_range(tmp_path) -> None:
    """The CA is accepted at startup, because no agent is known yet."""
    certificate, key = make_ca(name_constraints(x509.IPAddress(ip_network("10.0.0.0/8"))))
    authority: Authority = setup_with_ca(
        tmp_path, pem(certificate), private_pem(key)
    ).certificates.authority
    authority.check_accepted(contents_for_member("10.1.2.3"))
    with pytest.raises(NotAccepted, match="permitted subtree violation"):
        authority.check_accepted(contents_for_member("192.168.1.1"))


def test_names_that_the_ca_may_not_sign_are_omitted_from_certificates(tmp_path) -> None:
    """The CA may sign host names only below members.etcd-mesos.

    Every peer would reject a certificate with other names.  Members therefore serve without their
    agent's host name, and the admin interface only at its IP addresses.
    """
    certificate, key = make_ca(name_constraints(x509.DNSName("members.etcd-mesos")))
    setup = setup_with_ca(tmp_path, pem(certificate), private_pem(key))
    events: queue.SimpleQueue[Event] = queue.SimpleQueue()
    port, public = (
        CertificatePort(events.put, setup.certificates.authority),
        public_pem(new_key()).decode(),
    )
    contents = contents_for_member("10.1.2.3", "agent1.example.com")
    port.submit(SignCertificate(task_id="t", public_key=public, contents=contents))
    signed = events.get(timeout=60.0)
    port.close()
    assert isinstance(signed, CertificateSigned)
    # The first name is the one that all members share, below members.etcd-mesos.
    assert alternative_names(signed.certificate.encode()) == ["10.1.2.3", contents.names[0]]
    serving = admin_identity(setup.certificates.authority, "0.0.0.0", "10.1.2.3")
    assert alternative_names(serving.certificate) == ["0.0.0.0", "10.1.2.3", "127.0.0.1", "::1"]
    with pytest.raises(BadUsage, match=r"^-admin-tls: .* not allowed to sign for node1: permitted"):
        admin_identity(setup.certificates.authority, "0.0.0.0", "node1")


def alternative_names(certificate: bytes) -> list[str]:
    """Return the certificate's subject alternative names."""
    extensions = x509.load_pem_x509_certificate(certificate).extensions
    names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    return [str(name.value) for name in names]


def test_a_renewed_ca_certificate_is_preferred_to_the_expired_one(tmp_path) -> None:
    """Both certificates are in one file and have the same key.  `days` count from today."""
    certificate, key = make_ca(days=(-30, -1))
    renewed = make_ca(key=key)[0]
    authority = setup_with_ca(
        tmp_path, pem(certificate) + pem(renewed), private_pem(key)
    ).certificates.authority
    assert authority.until == renewed.not_valid_after_utc.timestamp()


@pytest.mark.parametrize("with_root", [True, False])
def test_an_intermediate_ca_is_included_in_the_members_chain(tmp_path, with_root) -> None:
    """Clients that trust only the root CA then accept the members too."""
    root = make_ca()
    certificate, key = make_ca(parent=root)
    saved = pem(certificate) + (pem(root[0]) if with_root else b"")
    authority: Authority = setup_with_ca(tmp_path, saved, private_pem(key)).certificates.authority
    chain = x509.load_pem_x509_certificates(authority.issue(contents_for_member()).certificate)
    assert chain[1:] == [certificate]
    assert isinstance(chain[0].public_key(), ec.EllipticCurvePublicKey)


def test_the_error_for_a_bad_tls_key_names_the_flag_of_the_key(tmp_path) -> None:
    for file, content in (("ca.crt", CA.certificate), ("other.key", private_pem(new_key()))):
        (tmp_path / file).write_bytes(content)
    flags = (f"-mesos-ca-file={tmp_path}/ca.crt", f"-mesos-cert-file={tmp_path}/ca.crt")
    for key, error in (("other.key", "does not match"), ("none", "No such file")):
        arguments = ["-master=127.0.0.1:5050", *flags, f"-mesos-key-file={tmp_path}/{key}"]
        with pytest.raises(BadUsage, match=f"^-mesos-key-file={tmp_path}/{key}: {error}"):
            setup_of(arguments)


def write_secret(folder: Path, content: str) -> Path:
    file = folder / "secret"
    file.write_text(content)
    return file


@pytest.mark.parametrize(
    "content",
    ["# of the cluster\nroot:p#w\n", "\n  # old:one\n\nroot:p#w\n# root:other\n"],
)
def test_comments_in_a_credentials_file_are_ignored(tmp_path, content) -> None:
    """Otherwise the user would be called `# of the cluster`."""
    file = write_secret(tmp_path, content)
    setup = setup_of(["-master=m:1", f"-etcd-credentials-file={file}"])
    assert setup.etcd_user._credentials() == ("root", "p#w")


@pytest.mark.parametrize("content", ["# root:pw", "# a\n# root:pw", "a:b\nc:d"])
def test_a_credentials_file_with_no_user_or_two_users_is_refused(tmp_path, content) -> None:
    with pytest.raises(BadUsage, match=r"must contain user:password|is a comment"):
        setup_of(["-master=m:1", f"-etcd-credentials-file={write_secret(tmp_path, content)}"])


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
def test_a_mesos_secret_is_read_plain_or_in_the_formats_of_mesos(tmp_path, content) -> None:
    file = f"-mesos-authentication-secret-file={write_secret(tmp_path, content)}"
    assert setup_of(["-master=m:1", PRINCIPAL, file]).master.credentials.secret == "#s3cret"


@pytest.mark.parametrize(
    "content", ['{"principal": "a", "secret": "s3"}', "s3\ns3", "{}", "# s3\n#"]
)
def test_a_file_without_exactly_one_secret_for_the_principal_is_refused(tmp_path, content) -> None:
    """Mesos would reject every login."""
    file = f"-mesos-authentication-secret-file={write_secret(tmp_path, content)}"
    with pytest.raises(BadUsage, match=r"^-mesos-authentication-secret-file=") as refused:
        setup_of(["-master=m:1", PRINCIPAL, file])
    assert "s3" not in str(refused.value)


def test_a_leading_authorization_header_name_is_stripped_from_a_secret(tmp_path) -> None:
    """Operators often copy the whole header."""
    file = write_secret(tmp_path, "# for the store\nAuthorization: Bearer x\nBearer y\n")
    flags = ["-master=m:1", "-backup-url=https://h/x", f"-backup-credentials-file={file}"]
    access = target_access(config_of(flags))
    assert access is not None
    assert access.secrets == ("Bearer x", "Bearer y")


def read_tls_files_as_proxy(arguments: list[str]) -> None:
    arguments = ["-master=m:1", "-front=grpc-proxy", *arguments]
    values = parse_flags(proxy.PROGRAM, "", proxy.FLAGS, arguments, {})
    read_tls_files(to_config(ProxyConfig, values))


def test_the_proxy_refuses_a_certificate_that_names_an_etcd_user(tmp_path) -> None:
    """Otherwise the etcd that serves as the proxy's front would exit at every start."""
    with pytest.raises(BadUsage, match=r"own\.crt: names the etcd user shop"):
        read_tls_files_as_proxy(proxy_tls_flags(tmp_path, as_user=True))


@pytest.mark.parametrize("form_name", SAVED_FORMS)
def test_the_proxy_accepts_only_tls_files_that_etcd_can_read(tmp_path, form_name) -> None:
    """The etcd that serves as the proxy's front opens the files itself.

    SAVED_FORMS changes a PEM file as a tool might, and etcd tolerates only notes and CR LF.
    """
    flags = proxy_tls_flags(tmp_path)
    read_tls_files_as_proxy(flags)
    (tmp_path / "ca.crt").write_bytes(SAVED_FORMS[form_name](CA.certificate))
    if form_name in ("with CR LF", "with a note above", "with a note of another code page"):
        read_tls_files_as_proxy(flags)
    else:
        with pytest.raises(BadUsage, match=r"^-ca-cert-file=.*ca\.crt: etcd cannot read it"):
            read_tls_files_as_proxy(flags)


PROFILE = "[default]\naws_access_key_id = AKIA\naws_secret_access_key = a/b+c=\n"


def test_an_aws_credentials_file_with_one_profile_is_accepted(tmp_path) -> None:
    """Several profiles are refused, and so is a session token, which would expire soon."""
    flags = ["-master=m:1", "-backup-url=s3://b", f"-backup-credentials-file={tmp_path}/secret"]
    write_secret(tmp_path, PROFILE)
    access = target_access(config_of(flags))
    assert access is not None
    assert access.key_and_secret() == ("AKIA", "a/b+c=")
    for content in (PROFILE + PROFILE.replace("default", "x"), PROFILE + "aws_session_token = t"):
        write_secret(tmp_path, content)
        with pytest.raises(BadUsage, match=r"^-backup-credentials-file="):
            setup_of(flags)


def test_ctl_refuses_an_admin_ca_file_without_a_certificate(tmp_path) -> None:
    (tmp_path / "ca.key").write_bytes(CA.key)
    with pytest.raises(BadUsage, match=r"^-admin-ca-file=.*ca\.key: holds no PEM certificate"):
        ctl.run(["status", f"-admin-ca-file={tmp_path}/ca.key"], {})


def test_the_ca_signs_certificates_only_for_addresses_in_its_permitted_range(tmp_path) -> None:
    """The second certificate is not valid for another 5 days, but is signed anyway.

    The executor checks the validity period.  Only the third address is outside the CA's range.
    """
    certificate, key = make_ca(name_constraints(x509.IPAddress(ip_network("10.0.0.0/8"))))
    events: queue.SimpleQueue[Event] = queue.SimpleQueue()
    authority = setup_with_ca(tmp_path, pem(certificate), private_pem(key)).certificates.authority
    port, public = CertificatePort(events.put, authority), public_pem(new_key()).decode()
    for host, days in (("10.1.2.3", 0), ("10.1.2.3", 5), ("192.168.1.1", 0)):
        contents = evolve(
            contents_for_member(host),
            since=time.time() + days * DAY,
            until=time.time() + 9 * DAY,
        )
        port.submit(SignCertificate(task_id="t", public_key=public, contents=contents))
    event_types = [type(events.get(timeout=60.0)) for _ in range(3)]
    port.close()
    assert event_types == [CertificateSigned, CertificateSigned, CommandFailed]
