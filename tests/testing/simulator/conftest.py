"""Fixtures of the simulator's tests."""

import pytest
from planted import plain
from planting import with_habits

from tiers import nightly


@pytest.fixture(params=["plain", *nightly(["as the seed says"])])
def clusters(request, monkeypatch):
    """Plain clusters, which cost a fraction of the others; at night also those with money, journals and gateways."""
    if request.param == "plain":
        with_habits(plain)(monkeypatch)
