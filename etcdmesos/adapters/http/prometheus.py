"""Turns the definitions and current values of metrics into a page for Prometheus."""

from abc import abstractmethod
from collections.abc import Iterable, Iterator

from attrs import frozen
from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.core import Metric as Family
from prometheus_client.exposition import choose_encoder
from prometheus_client.registry import Collector

PREFIX = "etcd_mesos_"

Sample = tuple[str, float | None, *tuple[str, ...]]
"""A sample has a metric's name, a value (None if it is unknown), and the values of the labels."""


@frozen
class Metric:
    name: str
    """The name of its series, without PREFIX."""
    help: str
    labels: tuple[str, ...] = ()

    @property
    def type(self) -> str:
        """The type follows from the name's suffix, by Prometheus' convention."""
        return {"total": "counter", "info": "info"}.get(self.name.rpartition("_")[2], "gauge")


@frozen(kw_only=True)
class Group:
    """A group is one section of docs/reference/metrics.md."""

    title: str
    note: str = ""
    metrics: tuple[Metric, ...]


class Exporter(Collector):
    """The metrics of one daemon."""

    def __init__(self, groups: Iterable[Group]) -> None:
        self._metrics = {metric.name: metric for group in groups for metric in group.metrics}
        self._registry = CollectorRegistry()
        self._registry.register(self)
        # process_open_fds, process_resident_memory_bytes, process_start_time_seconds, …
        ProcessCollector(registry=self._registry)

    def page(self, accept: str) -> tuple[bytes, str]:
        """Return the body and the content type for a scraper with the Accept header `accept`."""
        encode, content_type = choose_encoder(accept)
        return encode(self._registry), content_type

    def describe(self) -> Iterator[Family]:
        """Describe no metrics, so that registration does not collect them all."""
        return iter(())

    def collect(self) -> Iterator[Family]:
        """Yield the current values for one scrape, without the metrics that have none."""
        families = {name: _family(metric) for name, metric in self._metrics.items()}
        for name, value, *label_values in self._samples():
            if value is not None:
                labels = dict(zip(self._metrics[name].labels, label_values, strict=True))
                families[name].add_sample(PREFIX + name, labels, float(value))
        yield from (family for family in families.values() if family.samples)

    @abstractmethod
    def _samples(self) -> Iterator[Sample]:
        """Yield the current values."""


def _family(metric: Metric) -> Family:
    """Return an empty Prometheus metric family, whose name lacks the type's suffix."""
    stem = metric.name.removesuffix("_total").removesuffix("_info")
    return Family(PREFIX + stem, metric.help, metric.type)
