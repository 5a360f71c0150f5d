"""Runs every contract test against the simulated and the real etcd of each version."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.simulation.simulated.etcd.contract import Cluster
from tests.simulation.simulated.etcd.contract_real import RealEtcdCluster
from tests.simulation.simulated.etcd.contract_simulated import SimulatedEtcdCluster
from tests.support.real_etcd import VERSIONS


@pytest.fixture(
    params=[
        pytest.param((kind, version), id=f"{kind}-{version}", marks=marks)
        for kind, marks in (("simulated", []), ("real", [pytest.mark.real]))
        for version in VERSIONS
    ]
)
def cluster(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Cluster]:
    kind, version = request.param
    cluster = (
        SimulatedEtcdCluster(version) if kind == "simulated" else RealEtcdCluster(version, tmp_path)
    )
    yield cluster
    cluster.close()
