"""The series that the schedulers and proxies export to Prometheus."""

from functools import cache

from prometheus_client.parser import text_string_to_metric_families

from tests.adapters.admin.metric_samples import MODEL_AFTER_RECOVERIES, scrape_metrics
from tests.alerts.proxy_cases import HEALTHY
from tests.cluster.setups import model_and_time_after
from tests.cluster.story_files import opening_directives


@cache
def exported_series():
    """Return `name,label=value` of every series, from clusters that have all metrics together."""
    names = ("drill_fails", "corrupt_only_once", "reseed_log_needs_a_key")
    scripts = ("given healthy\ntick 90", *(opening_directives(name, 2) for name in names))
    models = (MODEL_AFTER_RECOVERIES, *(model_and_time_after(script)[0] for script in scripts))
    proxy_series = {
        ",".join([sample.name, *map("=".join, sorted(sample.labels.items()))])
        for family in text_string_to_metric_families(HEALTHY)
        for sample in family.samples
    }
    return {sample for model in models for sample in scrape_metrics(model)} | proxy_series
