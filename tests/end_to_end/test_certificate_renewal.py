"""Members' certificates are renewed while clients write, and after their CA has expired."""

from __future__ import annotations

import math
import ssl
import time

import pytest
from cryptography import x509

from etcdmesos.certificates.contents import DAY
from tests.end_to_end.clusters import cluster
from tests.end_to_end.credentials import Certificates
from tests.end_to_end.json_api import keys, put
from tests.end_to_end.stand import until
from tests.end_to_end.volumes import FLAGS
from tests.support.authorities import Ca
from tests.support.real_etcd import PATIENCE
from tests.support.waiting import LIMIT

SHORTEST = ("-certificate-lifetime=2m", "-failover-timeout-seconds=1")
"""Flags for certificates that last 140 s, including takeover time, and are renewed after 47 s."""


@pytest.mark.parametrize(
    "renewals",
    [1, pytest.param(13, marks=[pytest.mark.long, pytest.mark.timeout(900)])],
)
def test_certificates_are_renewed_under_a_writing_client(tmp_path, renewals) -> None:
    """All members renew their client and peer certificates without a restart or a failed write.

    That does not reload their CA certificate, so the next scheduler warns about its expiry.
    """
    ca = Ca("root")
    tls = Certificates.issued_by(tmp_path / "tls", ca, ca.certificate(time.time() + DAY))
    with cluster(tmp_path, *SHORTEST, tls=tls) as here:
        places = [
            (member["host"], member[port])
            for member in here.members().values()
            for port in ("clientPort", "rpcPort")
        ]
        began = here.etcds()
        with (
            here.writing(name="steady", timeout=PATIENCE, writes_per_connection=math.inf) as steady,
            here.writing(name="reconnecting", timeout=PATIENCE, rate=1) as reconnecting,
        ):
            for _ in range(renewals):
                had = {place: _serial(place) for place in places}
                until(
                    lambda had=had: all(_serial(place) != had[place] for place in places),
                    "every certificate is another one",
                    pause=1.0,
                )
        assert steady.failures + reconnecting.failures == []
        assert len(reconnecting.acknowledged) > 20 * renewals
        assert here.etcds() == began
        ca.install(tls.folder, ca.certificate(time.time() + 900 * DAY))
        here.start("-certificate-lifetime=30d")
        until(lambda: set(here.about("loaded_ca_expires")) == set(began), "the warning")


@pytest.mark.long
@pytest.mark.parametrize(
    ("remedy", "size", "flags"),
    [("renewed", 3, FLAGS), ("replaced", 3, ()), ("renewed", 1, ()), ("intermediate", 3, ())],
)
def test_a_valid_ca_recovers_a_cluster_whose_certificates_have_expired(
    tmp_path, remedy, size, flags
) -> None:
    """The same members serve every acknowledged write.  An intermediate needs no restart."""
    root, late = Ca("root"), time.time() + 900 * DAY
    ca, parents = root, []
    if remedy == "intermediate":
        ca, parents = Ca("intermediate", root), [root.certificate(late)]
    tls = Certificates.issued_by(tmp_path / "tls", ca, ca.certificate(time.time() + 60), *parents)
    with cluster(tmp_path, *flags, size=size, tls=tls) as here:
        began, generation = here.etcds(), here.stats()["generation"]
        with here.writing(rate=5, writes_per_connection=math.inf) as writer:
            writer.wait_for(1)
            until(lambda: len(here.about("member_expired")) == size, "the expiry", pause=1.0)
            assert here.about("clients_locked_out")
            ca = Ca("root") if remedy == "replaced" else ca
            Certificates.issued_by(tls.folder, ca, ca.certificate(late), *parents)
            here.start()
        with here.client() as client:
            assert writer.missing(client) == []
        here.etcdctl("put", "after", "the expiry")
        assert (here.etcds().keys(), here.stats()["generation"]) == (began.keys(), generation)
        assert (here.etcds() == began) is (remedy == "intermediate")


@pytest.mark.long
def test_certificate_expiry_does_not_interrupt_clients_that_use_no_tls(
    tmp_path,
) -> None:
    """With -tls-optional, the only member still serves the clients that use no TLS."""
    ca = Ca("root")
    tls = Certificates.issued_by(tmp_path / "tls", ca, ca.certificate(time.time() + 45))
    with cluster(tmp_path, "-tls-optional", *tls.scheduler_flags, size=1) as here:
        began, [url] = here.etcds(), here.endpoints()
        until(lambda: here.about("member_expired"), "the expiry", pause=1.0)
        ca.install(tls.folder, ca.certificate(time.time() + 900 * DAY))
        here.restart_scheduler()
        until(lambda: here.about("restart_interrupts_clients"), "the scheduler waits")
        put(url, "key-1", "after the expiry")
        assert here.etcds() == began
        here.ctl("restart", "etcd-1")
        [member] = here.healthy()["members"]
        assert keys(member["clientURL"], "key-") == {"key-1": "after the expiry"}
        assert (member["name"], here.etcds() == began) == ("etcd-1", False)


def _serial(place: tuple[str, int]) -> int:
    """Return the serial number of the certificate that is served at (host, port)."""
    pem = ssl.get_server_certificate(place, timeout=LIMIT)
    return x509.load_pem_x509_certificate(pem.encode()).serial_number
