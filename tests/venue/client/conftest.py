"""The clusters in memory of the library's clients."""

from tests.replication.client.conftest import *  # noqa: F403 - fixtures
