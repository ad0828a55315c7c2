"""Turns values into metrics, and metrics into a page for Prometheus."""

from collections.abc import Iterable, Mapping
from itertools import accumulate
from typing import Final

from prometheus_client import generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric
from prometheus_client.registry import Collector

from matchengine.util.histogram import BOUNDS_S, Histogram

_PREFIX: Final = "matchengine_"
_TOTAL: Final = "_total"


def family(name: str, text: str, value: float | Mapping[str, float], label: str = "") -> Metric:
    """A counter if the name ends in ``_total``, and otherwise a gauge; with a ``label``, a value for each key."""
    kind = CounterMetricFamily if name.endswith(_TOTAL) else GaugeMetricFamily
    metric = kind(_PREFIX + name.removesuffix(_TOTAL), text, labels=[label] if label else [])
    for key, each in value.items() if isinstance(value, Mapping) else [("", value)]:
        metric.add_metric([key] if label else [], each)
    return metric


def counters(name: str, text: str, counts: Mapping[tuple[str, str], int], *labels: str) -> Metric:
    """A counter with two labels."""
    metric = CounterMetricFamily(_PREFIX + name, text, labels=labels)
    for key, count in counts.items():
        metric.add_metric(key, count)
    return metric


def durations(name: str, text: str, value: Histogram | Mapping[str, Histogram], label: str = "") -> Metric:
    """A histogram; with a ``label``, one for each key."""
    metric = HistogramMetricFamily(_PREFIX + name, text, labels=[label] if label else [])
    for key, histogram in value.items() if isinstance(value, Mapping) else [("", value)]:
        buckets = list(zip((*map(str, BOUNDS_S), "+Inf"), accumulate(tuple(histogram.counts)), strict=True))
        metric.add_metric([key] if label else [], buckets, histogram.total_ns / 1e9)
    return metric


def page_of(families: Iterable[Metric]) -> bytes:
    """The metrics in the text format of Prometheus."""
    return generate_latest(_Families(families))


class _Families(Collector):
    """A collector of finished metrics, as the Prometheus library takes it."""

    def __init__(self, families: Iterable[Metric]) -> None:
        self._families = families

    def collect(self) -> Iterable[Metric]:
        """All metrics."""
        return self._families
