"""Runs every contract test against the simulated and the real etcd of each version."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.simulation.simulated.etcd.contract import Cluster
from tests.simulation.simulated.etcd.contract_real import Real
from tests.simulation.simulated.etcd.contract_simulated import Simulated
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
    cluster = Simulated(version) if kind == "simulated" else Real(version, tmp_path)
    yield cluster
    cluster.close()
