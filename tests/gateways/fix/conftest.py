"""The served nodes of the venue's tests, and their event loop."""

from tests.venue.server.conftest import *  # noqa: F403 - hooks and fixtures
