"""Members' certificates are renewed while clients write, and after their CA has expired."""

import math
import ssl
import time

import pytest
from cryptography import x509

from etcdmesos.certificates.contents import DAY
from tests.end_to_end.clusters import running_cluster
from tests.end_to_end.credentials import Certificates
from tests.end_to_end.json_api import keys, put
from tests.end_to_end.stand import until
from tests.end_to_end.volumes import VOLUME_FLAGS
from tests.support.authorities import Ca
from tests.support.real_etcd import REQUEST_TIMEOUT
from tests.support.waiting import LIMIT

SHORTEST_LIFETIME = ("-certificate-lifetime=2m", "-failover-timeout-seconds=1")
"""Flags for certificates that last 140 s, including takeover time, and are renewed after 47 s."""


@pytest.mark.parametrize(
    "renewals",
    [1, pytest.param(13, marks=[pytest.mark.long, pytest.mark.timeout(900)])],
)
def test_certificates_are_renewed_under_a_writing_client(tmp_path, renewals) -> None:
    """All members renew their client and peer certificates without a restart or a failed write.

    SHORTEST_LIFETIME causes a renewal every 47 s.  A renewal does not reload the CA certificate,
    which expires in a day, so the next scheduler warns about that.
    """
    ca = Ca("root")
    tls = Certificates.issued_by(tmp_path / "tls", ca, ca.certificate(time.time() + DAY))
    with running_cluster(tmp_path, *SHORTEST_LIFETIME, tls=tls) as cluster:
        addresses = [
            (member["host"], member[port])
            for member in cluster.members().values()
            for port in ("clientPort", "rpcPort")
        ]
        original_pids = cluster.etcd_pids()
        with (
            cluster.writing(
                name="steady", timeout=REQUEST_TIMEOUT, writes_per_connection=math.inf
            ) as steady,
            cluster.writing(name="reconnecting", timeout=REQUEST_TIMEOUT, rate=1) as reconnecting,
        ):
            for _ in range(renewals):
                serials = {address: _serial(address) for address in addresses}
                until(
                    lambda serials=serials: all(
                        _serial(address) != serials[address] for address in addresses
                    ),
                    "every certificate is renewed",
                    pause=1.0,
                )
        assert steady.failures + reconnecting.failures == []
        # This client writes once a second, each time on a new connection.
        assert len(reconnecting.acknowledged) > 20 * renewals
        assert cluster.etcd_pids() == original_pids
        ca.install(tls.folder, ca.certificate(time.time() + 900 * DAY))
        cluster.start("-certificate-lifetime=30d")
        until(
            lambda: set(cluster.members_with_reason("loaded_ca_expires")) == set(original_pids),
            "the scheduler warns about the loaded CA",
        )


@pytest.mark.long
@pytest.mark.parametrize(
    ("remedy", "size", "flags"),
    [
        ("renewed", 3, VOLUME_FLAGS),
        ("replaced", 3, ()),
        ("renewed", 1, ()),
        ("intermediate", 3, ()),
    ],
)
def test_a_valid_ca_recovers_a_cluster_whose_certificates_have_expired(
    tmp_path, remedy, size, flags
) -> None:
    """The CA expires after 60 s, and the members' certificates expire with it.

    The CA then gets a new certificate ("renewed", "intermediate") or also a new key ("replaced").
    The same members serve every acknowledged write, and restart unless the CA is an intermediate.
    """
    root, far_future = Ca("root"), time.time() + 900 * DAY
    ca, parents = root, []
    if remedy == "intermediate":
        ca, parents = Ca("intermediate", root), [root.certificate(far_future)]
    tls = Certificates.issued_by(tmp_path / "tls", ca, ca.certificate(time.time() + 60), *parents)
    with running_cluster(tmp_path, *flags, size=size, tls=tls) as cluster:
        original_pids, generation = cluster.etcd_pids(), cluster.stats()["generation"]
        with cluster.writing(rate=5, writes_per_connection=math.inf) as writer:
            writer.wait_for(1)
            until(
                lambda: len(cluster.members_with_reason("member_expired")) == size,
                "the certificates have expired",
                pause=1.0,
            )
            assert cluster.members_with_reason("clients_locked_out")
            ca = Ca("root") if remedy == "replaced" else ca
            Certificates.issued_by(tls.folder, ca, ca.certificate(far_future), *parents)
            cluster.start()
        with cluster.client() as client:
            assert writer.missing(client) == []
        cluster.etcdctl("put", "after", "the expiry")
        assert (cluster.etcd_pids().keys(), cluster.stats()["generation"]) == (
            original_pids.keys(),
            generation,
        )
        assert (cluster.etcd_pids() == original_pids) is (remedy == "intermediate")


@pytest.mark.long
def test_certificate_expiry_does_not_interrupt_clients_that_use_no_tls(
    tmp_path,
) -> None:
    """The CA expires after 45 s, and the only member serves plain HTTP (-tls-optional).

    Loading the renewed CA needs a restart, so the scheduler waits until the operator requests it.
    """
    ca = Ca("root")
    tls = Certificates.issued_by(tmp_path / "tls", ca, ca.certificate(time.time() + 45))
    with running_cluster(tmp_path, "-tls-optional", *tls.scheduler_flags, size=1) as cluster:
        original_pids, [url] = cluster.etcd_pids(), cluster.endpoints()
        until(
            lambda: cluster.members_with_reason("member_expired"),
            "the certificates have expired",
            pause=1.0,
        )
        ca.install(tls.folder, ca.certificate(time.time() + 900 * DAY))
        cluster.restart_scheduler()
        until(
            lambda: cluster.members_with_reason("restart_interrupts_clients"), "the scheduler waits"
        )
        put(url, "key-1", "after the expiry")
        assert cluster.etcd_pids() == original_pids
        cluster.ctl("restart", "etcd-1")
        [member] = cluster.wait_until_healthy()["members"]
        assert keys(member["clientURL"], "key-") == {"key-1": "after the expiry"}
        assert (member["name"], cluster.etcd_pids() == original_pids) == ("etcd-1", False)


def _serial(address: tuple[str, int]) -> int:
    """Return the serial number of the certificate that is served at (host, port)."""
    pem = ssl.get_server_certificate(address, timeout=LIMIT)
    return x509.load_pem_x509_certificate(pem.encode()).serial_number
