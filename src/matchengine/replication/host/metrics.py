"""What a service adds to the metrics of its node."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple, TypeAlias

#: Returns a number, or several by the value of the metric's label.
ReadMetric: TypeAlias = Callable[[], float | Mapping[str, float]]


class Metric(NamedTuple):
    """One metric; ``name`` comes without the prefix ``matchengine_``, and ends with ``_total`` if it only grows.

    ``read()`` is called for each page, on the node's thread and between two commands of the state machine.
    """

    name: str
    text: str
    read: ReadMetric
    label: str = ""
