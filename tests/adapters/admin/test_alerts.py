"""The Prometheus rules and Grafana dashboard in docs/ match the exported metrics."""

import json
import re
from pathlib import Path

import pytest

from etcdmesos.adapters.http.client import Limits, request
from tests.adapters.admin.alert_rules import ALERT_RULES, ALL_RULES, DOCS
from tests.adapters.admin.metric_samples import (
    MODEL_AFTER_RECOVERIES,
    scrape_metrics,
)
from tests.support.real_etcd import etcd_cluster

pytestmark = pytest.mark.real


def test_every_alert_has_a_severity_an_action_and_a_grouping_by_job() -> None:
    """ALERT_RULES are the alerts in docs/alerts.yaml.

    Those about one proxy also keep `instance`.
    """
    for rule in ALERT_RULES:
        assert rule["labels"]["severity"] in ("page", "ticket")
        assert rule["annotations"].keys() == {"summary", "action", "runbook_url"}
        about_one_proxy = re.search("etcd_mesos_proxy_|^min .*-proxies", rule["expr"])
        assert ("by (job, instance)" if about_one_proxy else "by (job)") in rule["expr"]


def test_the_rule_that_counts_active_schedulers_matches_only_the_scheduler_job() -> None:
    """In docs/guide/monitoring.md the other jobs have names similar to the scheduler's."""
    scheduler_job, *jobs = re.findall(
        r"job_name: (\S+)", (DOCS / "guide/monitoring.md").read_text()
    )
    [rule] = [rule for rule in ALL_RULES if rule.get("record") == "job:etcd_mesos_role:leaders"]
    [included, excluded] = re.findall(r'job[=!]~"([^"]+)"', rule["expr"])
    assert jobs
    assert all(re.fullmatch(included, job) and re.fullmatch(excluded, job) for job in jobs)
    assert re.fullmatch(included, scheduler_job)
    assert not re.fullmatch(excluded, scheduler_job)


def test_every_grafana_panel_queries_exported_metrics(tmp_path: Path) -> None:
    """A panel stays empty if neither the scheduler nor etcd exports its metric."""
    panels = json.loads((DOCS / "grafana.json").read_text())["panels"]
    queries = " ".join(target["expr"] for panel in panels for target in panel.get("targets", ()))
    scheduler_metrics = {
        sample.partition(",")[0] for sample in scrape_metrics(MODEL_AFTER_RECOVERIES)
    }
    with etcd_cluster("3.5.30", 1, tmp_path) as cluster:
        url = f"{cluster.members[0].client_url}/metrics"
        with request("GET", url, limits=Limits(total=60)) as response:
            etcd_metrics = set(re.findall(r"^(\w+)", response.body(1 << 24).decode(), re.M))
    names = set(re.findall(r"\betcd_\w+", queries))
    assert len(names) > 10
    # This metric exists only after a probe.
    assert names - scheduler_metrics - etcd_metrics == {"etcd_mesos_member_db_bytes"}
