"""Scheduler models for tests of /metrics, and a parser of the samples that they export."""

from typing import Any

from attrs import evolve
from prometheus_client.parser import text_string_to_metric_families

from etcdmesos.adapters.admin.event_log import EventLog
from etcdmesos.adapters.admin.metrics import Metrics
from etcdmesos.backups.retention import Keep
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.state.reseed import CompletedReseed
from etcdmesos.cluster.state.restore import CompletedRestore
from etcdmesos.cluster.state.settings import BackupSettings
from tests.cluster import backed_up, make

INITIAL_MODEL = make.CONTROLLER.start(make.settings())
PHASES = tuple(make.CONTROLLER.chart.definition.states)


def scrape_metrics(model: Model, events: EventLog | None = None) -> dict[str, float]:
    """Return the value of each sample, by a key of the form `name,label=value`."""
    metrics = Metrics(lambda: (model, 5.0), events or EventLog(), PHASES)
    body, content_type = metrics.page("text/plain")
    assert content_type.startswith("text/plain")
    return {
        sample.name + "".join(f",{key}={value}" for key, value in sorted(sample.labels.items())): (
            sample.value
        )
        for family in text_string_to_metric_families(body.decode())
        for sample in family.samples
    }


RECOVERY_FIELDS: dict[str, Any] = {
    "at": 3.0,
    "why": "it was lost",
    "member": "etcd-1",
    "revision": 70,
    "bump": 0,
    "highest_revision": 71,
    "by_operator": False,
    "former_data_locations": (),
}


RESEEDED = CompletedReseed(generation=2, proven_stopped=False, **RECOVERY_FIELDS)
RESTORED = CompletedRestore(generation=3, source="latest", taken_at=2.0, **RECOVERY_FIELDS)
BACKUPS = BackupSettings(
    target="file:///b", tool="t", interval=60.0, keep=Keep.parse("48"), change_log_interval=10.0
)


MODEL_AFTER_RECOVERIES = evolve(
    INITIAL_MODEL,
    settings=evolve(INITIAL_MODEL.settings, backups=BACKUPS),
    backups=evolve(INITIAL_MODEL.backups, catalogue=backed_up.catalogue(ages=(0.0,))),
    record=evolve(
        INITIAL_MODEL.record,
        framework_id="fw-1",
        members=(make.member(1, "a"),),
        reseeds=(RESEEDED,),
        restores=(RESTORED,),
    ),
)
"""A model with backups, a reseed and a restore, so that their metrics are exported."""
