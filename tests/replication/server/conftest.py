"""The served nodes of the venue's tests."""

from tests.venue.server.conftest import *  # noqa: F403 - fixtures
