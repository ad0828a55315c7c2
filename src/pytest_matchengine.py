"""The pytest plugin of matchengine, with the fixtures ``binance``, ``binance_futures``, ``venue`` and ``venue_file``.

Rules of this file.  pytest loads it in every project of the environment.  So it is outside the package, and imports
nothing of the package until a test asks for a venue.
"""

import os
import sys
from collections.abc import Generator, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

if TYPE_CHECKING:
    from matchengine.testing import Venue

#: For each run of pytest, a descriptor of the stderr that it was started with.
_UNCAPTURED: dict[pytest.Config, int] = {}


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker, and keep a way to the user, because pytest captures stderr from now on."""
    with suppress(OSError):
        _UNCAPTURED[config] = os.dup(2)
        config.add_cleanup(lambda: os.close(_UNCAPTURED.pop(config)))
    marker = "binance_with(*lines): lines of a venue file that change the fixture binance or binance_futures"
    config.addinivalue_line("markers", marker)


@pytest.fixture
def binance(request: pytest.FixtureRequest) -> Iterator[Venue]:
    """A fresh exchange with Binance's pairs, fees and limits.  The marker ``binance_with`` changes its venue file."""
    yield from _built_in_venue("binance", request)


@pytest.fixture
def binance_futures(request: pytest.FixtureRequest) -> Iterator[Venue]:
    """A fresh exchange with Binance's USD-M contracts BTCUSDT and ETHUSDT.  The marker ``binance_with`` changes it."""
    yield from _built_in_venue("binance_futures", request)


def _built_in_venue(name: str, request: pytest.FixtureRequest) -> Iterator[Venue]:
    # The marker that is closest to the test comes last, and so wins.
    markers = reversed([*request.node.iter_markers("binance_with")])
    changes = [change for marker in markers for change in _changes_of(marker)]
    with _venue_class(name)(f'extends = "{name}"', *changes) as opened:
        opened.on_progress = partial(_show_progress, request)
        yield opened


def _changes_of(marker: pytest.Mark) -> tuple[str, ...]:
    if marker.kwargs or not all(isinstance(each, str) for each in marker.args):
        example = """'accounts.alice.funds.USDT = "50"'"""
        given = marker.kwargs or marker.args
        pytest.fail(f"binance_with takes lines of a venue file, such as {example}, not {given}", pytrace=False)
    return marker.args


@pytest.fixture
def venue_file() -> str | Path | None:
    """The text or the path of the venue file for ``venue``.  Override or parametrize it; None is the default market."""
    return None


@pytest.fixture
def venue(venue_file: str | Path | None, request: pytest.FixtureRequest) -> Iterator[Venue]:
    """A fresh exchange with Binance's API and FIX, whose prices and clock the test controls."""
    kind = _venue_class("venue")
    with kind() if venue_file is None else kind(venue_file) as opened:
        opened.on_progress = partial(_show_progress, request)
        yield opened


def _show_progress(request: pytest.FixtureRequest, line: str) -> None:
    with suppress(KeyError, OSError):  # stderr is closed
        os.write(_UNCAPTURED[request.config], f"{request.node.name}: {line}\n".encode())


def _venue_class(fixture: str) -> type[Venue]:
    from matchengine.util.extras import MissingExtraError  # noqa: PLC0415 - see the rules of this file

    missing = ""
    try:
        from matchengine.testing import Venue  # noqa: PLC0415 - as above
    except MissingExtraError as error:
        missing = str(error)
    if missing:  # outside the handler, so that pytest prints no traceback
        pytest.fail(f"the fixture {fixture} cannot open: {missing}", pytrace=False)
    return Venue


# The older kind of wrapper, because a project's pluggy may not know the newer one.
@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any]:
    """Add the bot's requests to the report of a failed test, for each of its fixtures that is a venue."""
    report = (yield).get_result()
    module = sys.modules.get("matchengine.bot_testing.venue")
    if report.failed and module:
        fixtures = getattr(item, "funcargs", None) or {}
        venues = {value: name for name, value in fixtures.items() if isinstance(value, module.Venue)}
        for each, name in venues.items():
            if text := each.report():
                report.sections.append((f"Requests to {name}", text))
