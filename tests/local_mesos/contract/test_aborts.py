"""The same operations abort the real Mesos and the embedded one, whose rules the simulation has."""

import subprocess
import sys

import pytest

from etcdmesos.local_mesos.embedded import EmbeddedMesos
from etcdmesos.local_mesos.event_loop import event_loop
from tests.chaos.apart import namespaces_blocker, unshare
from tests.local_mesos.contract import aborts
from tests.local_mesos.contract.reserving import Reserver
from tests.support.fetching import PROJECT
from tests.support.real_mesos import needed

pytestmark = pytest.mark.parametrize("name", aborts.SEQUENCES)


@pytest.mark.real
@needed
def test_on_apache_mesos(name, tmp_path):
    if blocker := namespaces_blocker():
        pytest.skip(blocker)
    command = [*unshare(), sys.executable, "-m", aborts.__name__, name, tmp_path]
    subprocess.run(command, cwd=PROJECT, check=True)


@pytest.mark.ci
def test_on_the_embedded_mesos(name, tmp_path):
    async def call(function):
        function()

    embedded = EmbeddedMesos(
        tmp_path, master_port=0, agent_port=0, agents=1, allocation_interval=0.05
    )
    with event_loop() as wait_for:
        wait_for(embedded.start())
        try:
            site = aborts.EmbeddedSite(embedded, lambda function: wait_for(call(function)))
            with Reserver(embedded.master) as scheduler:
                aborts.SEQUENCES[name](site, scheduler)
        finally:
            wait_for(embedded.stop())
