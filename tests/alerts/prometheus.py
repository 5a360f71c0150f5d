"""Evaluates docs/alerts.yaml with `promtool`, on pages that /metrics has produced."""

import json
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from attrs import frozen
from prometheus_client.parser import text_string_to_metric_families

from etcdmesos.adapters.admin.event_log import EventLog
from etcdmesos.adapters.admin.metrics import Metrics
from etcdmesos.cluster.state.model import Model
from etcdmesos.cluster.status.proxies import SeenProxy
from tests.adapters.admin.metric_samples import PHASES
from tests.support.fetching import PROJECT, server_folder

RULE_FILE = PROJECT / "docs" / "alerts.yaml"


def metrics_page(model: Model, now: float, *proxies: SeenProxy) -> str:
    metrics = Metrics(lambda: (model, now), EventLog(), PHASES, lambda: proxies)
    return metrics.page("text/plain")[0].decode()


@frozen(kw_only=True)
class Job:
    """The scrapes of one cluster's schedulers, as one Prometheus job."""

    scrapes: Mapping[str, Sequence[str | None]]
    """Each instance has one page for each interval.

    The page is "" if the scrape failed, and None if service discovery did not list the instance.
    """
    start: float
    """The Unix time of the first scrape."""
    interval: int
    name: str = "etcd-shop"
    target_labels: Mapping[str, str] = {}

    @classmethod
    def unchanging(cls, page: str, start: float | None = None, minutes: int = 6) -> Job:
        """Return the job of one scheduler that keeps serving `page`."""
        start = time.time() if start is None else start
        return cls(scrapes={"scheduler": [page] * (minutes + 1)}, start=start, interval=60)

    @property
    def seconds(self) -> int:
        return (min(map(len, self.scrapes.values())) - 1) * self.interval

    def series(self) -> Iterator[dict[str, str]]:
        """Yield the series as Prometheus stores them.  One that a scrape lacks becomes stale."""
        for instance, pages in self.scrapes.items():
            values = defaultdict(dict)
            target = {"job": self.name, "instance": instance, **self.target_labels}
            for index, page in enumerate(pages):
                if page is None:
                    continue
                for name, labels, value in self._samples(page):
                    series = name + _labels(_with_target_labels(labels, target))
                    values[series][index] = f"{value:f}"
            for series, by_index in values.items():
                row = (by_index.get(index, "stale") for index in range(len(pages)))
                yield {"series": series, "values": " ".join(row)}

    def _samples(self, page: str) -> Iterator[tuple[str, Mapping[str, str], float]]:
        yield "up", {}, bool(page)
        for family in text_string_to_metric_families(page):
            # promtool's clock starts at 0.
            offset = self.start if family.name.endswith("_timestamp_seconds") else 0.0
            for sample in family.samples:
                yield sample.name, sample.labels, sample.value - offset


def _with_target_labels(labels: Mapping[str, str], target: Mapping[str, str]) -> dict[str, str]:
    """Merge the labels as Prometheus does by default: the target wins a conflict."""
    renamed = {f"exported_{name}": value for name, value in labels.items() if name in target}
    return {**labels, **renamed, **target}


def _labels(labels: Mapping[str, str]) -> str:
    return "{" + ",".join(f"{name}={json.dumps(value)}" for name, value in labels.items()) + "}"


def assert_alerts(job: Job, *quiet_jobs: Job, pages: str = "", tickets: str = "") -> None:
    """Assert that exactly these alerts fire at some time, all of them for `job`.

    Spaces separate the names.
    """
    expected = {"page": pages, "ticket": tickets}
    firing = 'ALERTS{alertstate="firing"}'
    samples = [
        {"labels": _labels({"job": job.name, "severity": severity, "alertname": name}), "value": 1}
        for severity, names in expected.items()
        for name in names.split()
    ]
    query = f"max by (job, severity, alertname) (max_over_time({firing}[1d]))"
    assert_result(query, samples, job, *quiet_jobs)


def assert_result(query: str, samples: Sequence[Mapping[str, object]], *jobs: Job) -> None:
    """Assert that `query` returns `samples` after the last scrape of the first job."""
    (interval,) = {f"{job.interval}s" for job in jobs}
    check = {"expr": query, "eval_time": f"{jobs[0].seconds}s", "exp_samples": samples}
    series = [series for job in jobs for series in job.series()]
    document = {
        "rule_files": [str(RULE_FILE)],
        "evaluation_interval": interval,
        "tests": [{"interval": interval, "input_series": series, "promql_expr_test": [check]}],
    }
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
        json.dump(document, file)
        file.flush()
        promtool("test", "rules", file.name)


def promtool(*arguments: str) -> None:
    command = [server_folder("promtool") / "promtool", *arguments]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
