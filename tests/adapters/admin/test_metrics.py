"""Prometheus' own parser accepts /metrics, and the metric names are stable."""

from attrs import evolve

from etcdmesos.adapters.admin.event_log import KEPT, EventLog
from etcdmesos.cluster.state.model import Leadership
from etcdmesos.cluster.status.entry import HistoryEntry, HistoryKind
from etcdmesos.version import VERSION
from tests.adapters.admin.metric_samples import INITIAL_MODEL, PHASES, scrape_metrics
from tests.cluster import make


def test_metric_names_that_alerts_rely_on_are_exported() -> None:
    values = scrape_metrics(
        evolve(INITIAL_MODEL, record=evolve(INITIAL_MODEL.record, members=(make.member(1, "a"),)))
    )
    for name in (
        "healthy",
        "complete",
        "running_servers",
        "serving_voters",
        "voters",
        "cluster_size",
        "phase_seconds",
        "generation",
        "epoch",
        "highest_revision",
        "launched_servers_total",
        "failed_servers_total",
        "cluster_livelocks_total",
        "cluster_reseeds_total",
        "findings,name=nospace",
        f"member_serving,hostname={make.member(1, 'a').hostname},member=etcd-1",
        "events_total,kind=phase",
        f"build_info,version={VERSION}",
    ):
        assert f"etcd_mesos_{name}" in values
    assert values["etcd_mesos_cluster_size"] == 3


def test_a_standby_scheduler_exports_no_metrics_about_member_problems() -> None:
    """A standby gets no updates about members, so alerts would report all of them as down.

    Mesos has reported nothing about this member, so the active scheduler counts it as starting.
    """
    record = evolve(INITIAL_MODEL.record, members=(make.member(1, "a"),))
    active = evolve(INITIAL_MODEL, record=record)
    standby = evolve(active, leadership=Leadership(held=False, holder="x"))
    assert scrape_metrics(active)["etcd_mesos_findings,name=starting"] == 1
    assert scrape_metrics(standby)["etcd_mesos_findings,name=starting"] == 0


def test_only_the_gauges_of_the_schedulers_current_phase_and_role_are_1() -> None:
    """The others are exported as 0 from the start, so that alerts can see them."""
    standby = evolve(INITIAL_MODEL, phase="lost", leadership=Leadership(held=False, holder="x"))
    values = scrape_metrics(standby)
    phases = {k: v for k, v in values.items() if k.startswith("etcd_mesos_phase,")}
    assert len(phases) == len(PHASES)
    assert [k for k, v in phases.items() if v == 1] == ["etcd_mesos_phase,phase=lost"]
    roles = {k: v for k, v in values.items() if k.startswith("etcd_mesos_role,")}
    assert [k for k, v in roles.items() if v == 1] == ["etcd_mesos_role,role=standby"]


def test_the_event_counter_includes_events_dropped_from_the_full_event_log() -> None:
    """The log holds KEPT entries, so it drops those with the IDs 1 to 5."""
    events = EventLog()
    for number in range(KEPT + 5):
        events.add(HistoryEntry(kind=HistoryKind.TASK, text=str(number)), 5.0)
    assert scrape_metrics(INITIAL_MODEL, events)["etcd_mesos_events_total,kind=task"] == KEPT + 5
    kept = events.after(0)
    assert (len(kept), kept[0].id, kept[-1].event.text) == (KEPT, 6, str(KEPT + 4))
    assert [entry.id for entry in events.after(KEPT + 4)] == [KEPT + 5]
