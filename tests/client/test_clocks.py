"""A time means the same to the operator and to the change log, even if their clocks differ."""

import time

import pytest

from etcdmesos.adapters import moments
from etcdmesos.client import connection
from etcdmesos.client.clock import moment_to_restore
from etcdmesos.client.errors import Refused
from etcdmesos.cluster.state.events import MaintenanceRead
from tests.cli.ctl.operating import BACKED_UP
from tests.client.test_admin import cluster_and_client


class SlowClock:
    """The module `time` of a machine whose clock is ten minutes behind."""

    def time(self):
        return time.time() - 600

    def __getattr__(self, name):
        return getattr(time, name)


def test_a_relative_time_counts_from_the_schedulers_present(monkeypatch):
    for module in (moments, connection):
        monkeypatch.setattr(module, "time", SlowClock())
    with cluster_and_client(BACKED_UP) as (_, client):
        at = moment_to_restore(client.connection, moments.parse_moment("-5s"))
        assert at.moment.time == pytest.approx(time.time() - 5, abs=100)
        assert moment_to_restore(client.connection, at) is at
        absolute = moments.parse_moment("@1790000000")
        assert moment_to_restore(client.connection, absolute) == absolute


@pytest.mark.parametrize(("lead", "words"), [(600, "600 s ahead of"), (-15, "15 s behind")])
def test_a_time_of_day_is_refused_while_the_schedulers_clock_differs_from_the_masters(lead, words):
    with cluster_and_client(BACKED_UP) as (stage, client):
        stage.feed(MaintenanceRead(machines=(), clock_lead=lead))
        assert "clock" in [finding["name"] for finding in client.get("status")["findings"]]
        with pytest.raises(Refused, match=f"is ambiguous, because .* {words} the Mesos master's"):
            client.restore(at="14:02:30", over_living=True)
        for text in ("-10m", "4711"):
            assert moment_to_restore(client.connection, moments.parse_moment(text))
        stage.feed(MaintenanceRead(machines=(), clock_lead=2))
        assert moment_to_restore(client.connection, moments.parse_moment("14:02:30"))
