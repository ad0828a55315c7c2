"""A pytest plugin: the first run in a directory notes how long each test takes, later ones begin with the quickest."""

from __future__ import annotations

import pytest

KEY = "mutants/durations"


class _Watch:
    def __init__(self) -> None:
        self.durations: dict[str, float] = {}

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self.durations[report.nodeid] = self.durations.get(report.nodeid, 0.0) + report.duration

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        session.config.cache.set(KEY, self.durations)


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """A mistake that any test notices is then noticed soon."""
    durations = config.cache.get(KEY, None)
    if durations is None:
        config.pluginmanager.register(_Watch())
    else:
        items.sort(key=lambda item: durations.get(item.nodeid, 0.0))
