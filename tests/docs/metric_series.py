"""The series that the schedulers and proxies export to Prometheus."""

from functools import cache

from prometheus_client.parser import text_string_to_metric_families

from tests.adapters.admin.test_alerts import WENT_THROUGH_EVERYTHING
from tests.adapters.admin.test_metrics import scraped
from tests.alerts.proxy_cases import HEALTHY
from tests.cluster.test_findings import staged
from tests.cluster.test_scripts import opening


@cache
def exported_series():
    """Return `name,label=value` of every series, from clusters that have all metrics together."""
    names = ("drill_fails", "corrupt_only_once", "reseed_log_needs_a_key")
    scripts = ("given healthy\ntick 90", *(opening(name, 2) for name in names))
    models = (WENT_THROUGH_EVERYTHING, *(staged(script)[0] for script in scripts))
    proxy_series = {
        ",".join([sample.name, *map("=".join, sorted(sample.labels.items()))])
        for family in text_string_to_metric_families(HEALTHY)
        for sample in family.samples
    }
    return {sample for model in models for sample in scraped(model)} | proxy_series
