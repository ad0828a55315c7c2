"""Fixtures of the tests about money."""

import pytest
from implementations import BUILDS
from money_tools import Venue


@pytest.fixture(params=BUILDS.values(), ids=BUILDS)
def venue(request):
    """A venue on each implementation; its last state has to survive a snapshot."""
    made = Venue(request.param)
    yield made
    made.restart()
