"""Real nodes in the test's own process."""

import contextlib
from unittest import mock

import pytest
from anyio.from_thread import start_blocking_portal
from backend_nodes import Nodes

from matchengine.replication.client.nodes import version_window
from matchengine.replication.contracts import levels
from tiers import ci

#: A node on HashiCorp Raft starts a process.
on_each_backend = pytest.mark.parametrize("engine", ["matchengine", *ci(["hashicorp"])])


@pytest.fixture
def engine():
    """The backend of ``nodes``, unless the test has a parameter of this name."""
    return "matchengine"


@pytest.fixture
async def nodes(tmp_path, engine, request):
    if engine != "matchengine":
        request.getfixturevalue("go_programs")
    async with Nodes(tmp_path, engine) as nodes:
        yield nodes


@pytest.fixture
def portal():
    """An event loop on another thread, for nodes that a command calls: commands need the main thread."""
    with start_blocking_portal() as portal:
        yield portal


@pytest.fixture
def earlier_release():
    """``with earlier_release(5) as settings``: a node with these settings writes its data at that library level."""

    @contextlib.contextmanager
    def at(level):
        with (
            mock.patch.object(levels, "MIN_LIBRARY_LEVEL", level),
            mock.patch.object(version_window, "MIN_LIBRARY_LEVEL", level),
        ):
            yield {"feature_level": levels.Levels(level, 0)}

    return at
