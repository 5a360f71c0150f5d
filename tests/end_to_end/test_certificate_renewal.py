"""Members' certificates are renewed while clients write."""

from __future__ import annotations

import ssl
import threading
import time

import pytest
from cryptography import x509

from etcdmesos.adapters.etcd.client import client_of
from tests.end_to_end.schedulers import stand
from tests.end_to_end.stand import until
from tests.end_to_end.test_to_tls import Operator
from tests.real_etcd import PATIENCE
from tests.waiting import LIMIT

SHORTEST = ("-certificate-lifetime=2m", "-failover-timeout-seconds=1")
"""What a takeover may take comes on top: they are good for 140 s, and renewed after 47."""


class Writer:
    """Puts keys, over one connection and over a new one each second; no error is forgiven."""

    def __init__(self, urls, who) -> None:
        self.written, self.connections, self.failures = 0, 0, []
        self._urls, self._who, self._over = urls, who, threading.Event()
        self._thread = threading.Thread(target=self._write, daemon=True)
        self._thread.start()

    def _write(self) -> None:
        with client_of(self._urls, PATIENCE, who=self._who) as steady:
            while not self._over.is_set():
                try:
                    with client_of(self._urls, PATIENCE, who=self._who) as another:
                        another.put(f"another/{self.connections}", "x")
                    self.connections += 1
                    second = time.monotonic() + 1.0
                    while time.monotonic() < second:
                        steady.put(f"steady/{self.written}", "x")
                        self.written += 1
                        time.sleep(0.05)
                except Exception as error:
                    self.failures.append(f"{time.ctime()}: {error!r}")

    def stop(self) -> None:
        self._over.set()
        self._thread.join(60.0)


@pytest.mark.parametrize(
    "renewals",
    [1, pytest.param(13, marks=[pytest.mark.long, pytest.mark.timeout(900)])],
)
def test_certificates_are_renewed_under_a_writing_client(tmp_path, renewals) -> None:
    """Of all members, for clients and for peers, without a restart and without an error."""
    with stand(tmp_path) as here:
        operator = Operator(here)
        stats = operator.scheduler(*operator.files, *SHORTEST).stats()
        members = [member["name"] for member in stats["members"]]
        places = [
            (member["host"], member[port])
            for member in stats["members"]
            for port in ("clientPort", "rpcPort")
        ]
        began = here.etcds(*members)
        writer = Writer([member["clientURL"] for member in stats["members"]], operator.shop)
        try:
            for _ in range(renewals):
                had = {place: _serial(place) for place in places}
                until(
                    lambda had=had: all(_serial(place) != had[place] for place in places),
                    "every certificate is another one",
                    pause=1.0,
                )
        finally:
            writer.stop()
        assert writer.failures == []
        assert writer.connections > 20 * renewals
        assert here.etcds(*members) == began


def _serial(place: tuple[str, int]) -> int:
    """Of the certificate that is shown there."""
    pem = ssl.get_server_certificate(place, timeout=LIMIT)
    return x509.load_pem_x509_certificate(pem.encode()).serial_number
