"""The pytest plugin of matchengine, with the fixtures ``venue`` and ``venue_file``.

Rules of this file.  pytest loads it in every project of the environment.  So it is outside the package, and imports
nothing of the package until a test asks for a venue.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from matchengine.testing import Venue


@pytest.fixture
def venue_file() -> str | Path | None:
    """The text or the path of the venue file for ``venue``.  Override or parametrize it; None is the default market."""
    return None


@pytest.fixture
def venue(venue_file: str | Path | None) -> Iterator[Venue]:
    """A fresh exchange with Binance's API and FIX, whose prices and clock the test controls."""
    from matchengine.util.extras import MissingExtraError  # noqa: PLC0415 - see the rules of this file

    missing = ""
    try:
        from matchengine.testing import Venue  # noqa: PLC0415 - as above
    except MissingExtraError as error:
        missing = str(error)
    if missing:  # outside the handler, so that pytest prints no traceback
        pytest.fail(f"the fixture venue cannot open: {missing}", pytrace=False)
    with Venue() if venue_file is None else Venue(venue_file) as opened:
        yield opened
