"""Tests of which member certificates an executor accepts, and which it refuses."""

import os
import queue
import ssl
import time

import pytest

from etcdmesos.adapters.certificates.authority import (
    Authority,
    CertificatePort,
    new_authority,
    self_renewing_identity,
)
from etcdmesos.adapters.certificates.identity import check_handshake
from etcdmesos.adapters.sandbox.member_identity import MemberIdentity, NoIdentity
from etcdmesos.certificates.contents import DAY, member_contents, members_name
from etcdmesos.cluster.state.commands import SignCertificate
from etcdmesos.executor.commands import InstallCertificate, MakeKey, ReadExpiry
from etcdmesos.executor.events import CommandDone, CommandFailed, KeyMade
from tests.support.authorities import Ca

HOUR = 3600.0
TIMEOUT = 60.0


def create_ca(folder, name):
    ca = new_authority(time.time() - DAY, time.time() + DAY)
    (folder / f"{name}.crt").write_bytes(ca.certificate)
    (folder / f"{name}.key").write_bytes(ca.key)
    return Authority.read(f"{folder}/{name}.crt", f"{folder}/{name}.key")


class MemberDriver:
    """An executor's port, and the scheduler that signs for it."""

    def __init__(self, folder):
        self.events = queue.Queue()
        self.folder = folder
        self.port = MemberIdentity(self.events.put, sandbox=folder / "sandbox")
        self.port.submit(MakeKey())
        event = self.events.get(timeout=TIMEOUT)
        assert isinstance(event, KeyMade)
        self.public_key = event.public_key

    def install(self, issuer, *, clock_offset=0.0, lifetime=HOUR, key=""):
        """Install a certificate that `issuer` signs with a clock `clock_offset` seconds ahead."""
        contents = member_contents(
            framework="f",
            member="m",
            hosts=["h"],
            now=time.time() + clock_offset,
            lifetime=lifetime,
        )
        return self.install_signed(
            issuer.sign((key or self.public_key).encode(), contents).decode(), issuer
        )

    def expiry(self):
        self.port.submit(ReadExpiry())
        return self.events.get(timeout=TIMEOUT).expiry

    def install_signed(self, certificate, issuer):
        """Install a signed certificate, and return the resulting event."""
        command = InstallCertificate(
            certificate=certificate,
            certificate_file="tls/member.crt",
            authorities=issuer.certificates.decode(),
            authorities_file="tls/ca.crt",
            server_name=members_name("f"),
        )
        self.port.submit(command)
        return self.events.get(timeout=TIMEOUT)


@pytest.fixture
def member(tmp_path):
    (tmp_path / "sandbox").mkdir()
    member = MemberDriver(tmp_path)
    yield member
    member.port.close()


def test_a_certificate_is_installed_without_memfd_create(tmp_path, monkeypatch) -> None:
    """The Python builds of uv and conda use an old C library that lacks it."""
    monkeypatch.delattr(os, "memfd_create", raising=False)
    (tmp_path / "sandbox").mkdir()
    member = MemberDriver(tmp_path)
    try:
        assert isinstance(member.install(create_ca(tmp_path, "a")), CommandDone)
        assert member.port.tls_identity().context.get_ca_certs()
    finally:
        member.port.close()


@pytest.mark.parametrize("clock_offset", [-HOUR, 0.0, HOUR])
def test_a_new_certificate_is_accepted_despite_an_hour_of_clock_skew(member, clock_offset) -> None:
    """A certificate's validity starts before the time of signing."""
    event = member.install(
        create_ca(member.folder, "a"), clock_offset=clock_offset, lifetime=2 * HOUR
    )
    assert isinstance(event, CommandDone)


def test_signing_uses_the_current_time_after_a_clock_correction(member) -> None:
    """The scheduler read the clock at startup, when it may have been wrong by hours.

    The request's time is 10 h ahead, but the certificate must be valid now.
    """
    issuer, signed = create_ca(member.folder, "a"), queue.Queue()
    port = CertificatePort(signed.put, issuer)
    contents = member_contents(
        framework="f", member="m", hosts=["h"], now=time.time() + 10 * HOUR, lifetime=HOUR
    )
    port.submit(SignCertificate(task_id="t", public_key=member.public_key, contents=contents))
    response = signed.get(timeout=TIMEOUT)
    port.close()
    assert isinstance(member.install_signed(response.certificate, issuer), CommandDone)
    assert response.until == pytest.approx(contents.until)  # by the requester's clock


def test_a_scheduler_gets_another_certificate_when_its_clock_is_put_back(tmp_path) -> None:
    """The first certificate is issued while the clock is 10 h ahead, so it is not yet valid."""
    issuer, now = create_ca(tmp_path, "a"), time.time()
    clock = iter([now + 10 * HOUR, now])
    tls_identity = self_renewing_identity(
        issuer, "scheduler", members_name("f"), HOUR, lambda: next(clock)
    )
    first = tls_identity()
    with pytest.raises(ssl.SSLError, match="not yet valid"):
        check_handshake(first, issuer.certificates)
    check_handshake(tls_identity(), issuer.certificates)


def test_a_certificate_from_an_untrusted_ca_is_refused(member) -> None:
    """The first installation makes CA "a" the trusted one.  etcd keeps that certificate."""
    assert isinstance(member.install(create_ca(member.folder, "a")), CommandDone)
    file = member.folder / "sandbox" / "tls" / "member.crt"
    before = file.read_bytes()
    refused = member.install(create_ca(member.folder, "b"))
    assert isinstance(refused, CommandFailed)
    assert "not trusted" in refused.reason
    assert file.read_bytes() == before


def test_the_trusted_cas_are_fixed_for_the_lifetime_of_the_task(member) -> None:
    """etcd does not reload its CA file.

    The member started with CA "a".  Later certificates come with both CAs, but only one that "a"
    has signed is accepted.
    """
    old, new = create_ca(member.folder, "a"), create_ca(member.folder, "b")
    assert isinstance(member.install(old), CommandDone)
    (member.folder / "both.crt").write_bytes(old.certificates + new.certificates)
    for key, expected_event in (("a", CommandDone), ("b", CommandFailed)):
        both = Authority.read(f"{member.folder}/both.crt", f"{member.folder}/{key}.key")
        assert isinstance(member.install(both), expected_event)
        assert member.port.tls_identity().authorities == old.certificates


def test_a_member_that_trusts_two_cas_accepts_certificates_from_both(member) -> None:
    """This makes a CA rotation possible."""
    certificates = [create_ca(member.folder, name).certificates for name in ("a", "b")]
    (member.folder / "both.crt").write_bytes(b"".join(certificates))
    for key in ("a", "b"):
        both = Authority.read(f"{member.folder}/both.crt", f"{member.folder}/{key}.key")
        assert isinstance(member.install(both), CommandDone)


def test_an_expired_certificate_is_refused(member) -> None:
    refused = member.install(create_ca(member.folder, "a"), lifetime=-HOUR)
    assert isinstance(refused, CommandFailed)
    assert "expired" in refused.reason
    with pytest.raises(NoIdentity):
        member.port.tls_identity()


def test_a_certificate_for_another_key_is_refused(member) -> None:
    """etcd could not use it."""
    other = MemberDriver(member.folder)
    refused = member.install(create_ca(member.folder, "a"), key=other.public_key)
    other.port.close()
    assert isinstance(refused, CommandFailed)
    assert "key" in refused.reason


SOON, LATE = (int(time.time() + days * DAY) for days in (2, 900))


def test_a_running_member_reports_the_old_expiry_after_the_ca_is_renewed(
    member,
) -> None:
    """etcd loads its CA only at startup, so the old CA's expiry, SOON (2 days), still applies.

    Only the member's own certificate lasts longer.
    """
    ca = Ca("root")
    old, renewed = (ca.install(member.folder, ca.certificate(until)) for until in (SOON, LATE))
    member.install(old)
    member.install(renewed, lifetime=30 * DAY)
    expiry = member.expiry()
    assert expiry.own_until > expiry.usable_until == expiry.chain_until == SOON
    assert expiry.authorities == old.fingerprints != renewed.fingerprints


@pytest.mark.parametrize(
    ("root_expiry", "intermediate_expiry"),
    [(SOON, LATE), (LATE, SOON)],
    ids=["root", "intermediate"],
)
def test_the_chain_expires_with_its_earliest_ca_certificate(
    member, root_expiry, intermediate_expiry
) -> None:
    """Clients may depend on either certificate, but etcd needs only one of them.

    So `chain_until` is the earlier expiry, SOON, and `trusted_until` is the later one, LATE.
    """
    root = Ca("root")
    ca = Ca("intermediate", root)
    signer = ca.install(
        member.folder, ca.certificate(intermediate_expiry), root.certificate(root_expiry)
    )
    member.install(signer)
    assert signer.chain_until == member.expiry().chain_until == SOON
    assert member.expiry().trusted_until == LATE


def test_the_chains_expiry_date_ignores_superseded_and_unrelated_ca_certificates(member) -> None:
    """The CA file also has older certificates of both CAs, another CA, and another CA named "root".

    The chain in use expires with its root, at LATE.  SOON is earlier than that.
    """
    root = Ca("root")
    ca = Ca("intermediate", root)
    unused = [other.certificate(SOON) for other in (root, ca, Ca("other"))]
    unused.append(Ca("root").certificate(LATE + 2 * DAY))
    signer = ca.install(member.folder, *unused, ca.certificate(LATE + DAY), root.certificate(LATE))
    member.install(signer)
    assert signer.chain_until == member.expiry().chain_until == LATE


def test_an_expired_intermediate_is_replaced_without_a_restart(member) -> None:
    """The loaded root verifies the renewed one, for etcd and for the executor's own requests."""
    root = Ca("root")
    ca, top = Ca("intermediate", root), root.certificate(LATE)
    loaded = root.install(member.folder, ca.certificate(time.time() - DAY), top)
    member.install(loaded)
    renewed = ca.install(member.folder, ca.certificate(LATE), top)
    assert isinstance(member.install(renewed), CommandDone)
    identity = member.port.tls_identity()
    check_handshake(identity, identity.authorities)
