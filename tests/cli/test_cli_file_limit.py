"""Every command that serves raises its limit of open files, and a venue in a user's process leaves it alone."""

import re
import resource
from pathlib import Path

import pytest

from matchengine import cli
from matchengine.cli.loop import run
from matchengine.testing import Venue
from matchengine.util import system


@pytest.fixture
def lowered():
    """A soft limit below the hard one; gives both."""
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    limits = (before[1] - 1, before[1])
    resource.setrlimit(resource.RLIMIT_NOFILE, limits)
    yield limits
    resource.setrlimit(resource.RLIMIT_NOFILE, before)


def test_the_loop_of_a_command_has_all_files_that_the_system_permits(lowered):
    async def limit():
        return system.max_open_files()

    assert run(limit()) == lowered[1]


def test_no_command_starts_a_loop_of_its_own():
    starts = re.compile(r"asyncio\.(run|Runner)\(|uvloop\.|run_until_complete|run_app\(")
    files = Path(cli.__file__).parent.glob("*.py")
    assert [path.name for path in files if starts.search(path.read_text())] == ["loop.py"]


def test_a_test_venue_leaves_the_limit_alone(lowered):
    with Venue():
        assert resource.getrlimit(resource.RLIMIT_NOFILE) == lowered
