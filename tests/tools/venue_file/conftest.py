"""Async tests with a node in this process."""

from tests.venue.server.conftest import *  # noqa: F403 - hooks and fixtures
