"""Members' certificates are renewed while clients write."""

from __future__ import annotations

import math
import ssl

import pytest
from cryptography import x509

from tests.end_to_end.clusters import cluster
from tests.end_to_end.credentials import Certificates
from tests.end_to_end.stand import until
from tests.real_etcd import PATIENCE
from tests.waiting import LIMIT

SHORTEST = ("-certificate-lifetime=2m", "-failover-timeout-seconds=1")
"""What a takeover may take comes on top: they are good for 140 s, and renewed after 47."""


@pytest.mark.parametrize(
    "renewals",
    [1, pytest.param(13, marks=[pytest.mark.long, pytest.mark.timeout(900)])],
)
def test_certificates_are_renewed_under_a_writing_client(tmp_path, renewals) -> None:
    """Of all members, for clients and for peers, without a restart and without an error."""
    with cluster(tmp_path, *SHORTEST, tls=Certificates.create(tmp_path / "tls")) as here:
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


def _serial(place: tuple[str, int]) -> int:
    """Of the certificate that is shown there."""
    pem = ssl.get_server_certificate(place, timeout=LIMIT)
    return x509.load_pem_x509_certificate(pem.encode()).serial_number
