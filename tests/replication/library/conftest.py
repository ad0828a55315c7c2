"""Clusters of the library's own nodes, none of which has started."""

import pytest
from library_nodes import Cluster


@pytest.fixture
async def cluster(tmp_path):
    async with Cluster(tmp_path, "abc") as cluster:
        yield cluster


@pytest.fixture
async def single(tmp_path):
    async with Cluster(tmp_path, "a") as cluster:
        yield cluster
