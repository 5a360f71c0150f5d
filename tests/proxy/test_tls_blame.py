"""Which TLS file a proxy blames for a failed lookup."""

import time
from pathlib import Path

import pytest

from etcdmesos.adapters.certificates.client_files import ClientFiles
from etcdmesos.certificates.contents import DAY
from etcdmesos.daemons.proxy.monitor import Monitor
from etcdmesos.proxy.model import ClusterNotFound
from etcdmesos.statemachine.step import Step
from tests.proxy.driver import STATIC_FRONT, ProxyDriver
from tests.support.authorities import Ca


@pytest.mark.parametrize(
    ("errors", "blamed"),
    [
        ("unable to get local issuer certificate", True),
        ("self-signed certificate in certificate chain", True),
        ("certificate signature failure", True),
        ("certificate has expired", False),
        ("", False),
    ],
)
def test_only_the_errors_of_the_cluster_blame_the_ca_file(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, errors: str, blamed: bool
) -> None:
    """The lookup's text may also have the error of the master, which has another CA."""
    ca_file = tmp_path / "ca.crt"
    ca_file.write_bytes(Ca("ours").certificate(time.time() + DAY))
    model = ProxyDriver(STATIC_FRONT).model
    monitor = Monitor(model, ClientFiles(str(ca_file), "", ""))
    why = "the master: self-signed certificate"
    failure = ClusterNotFound(why=why, outdated=False, connection_errors=errors)
    monitor.on_step(failure, model, Step(model=model))
    assert ("ca.crt: is not the CA of this cluster" in caplog.text) is blamed
