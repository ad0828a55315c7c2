"""A node says when the cluster's level keeps it on the reference book."""

import pytest

from matchengine.errors import NotLeaderError
from matchengine.venue.server import level_warning


class LateNode:
    """It is at level 0 until it finds a leader, at the second attempt, and catches up."""

    applied = 1

    def __init__(self, level):
        self.level, self.reads, self._current = 0, 0, level

    async def read_index(self):
        self.reads += 1
        if self.reads == 1:
            raise NotLeaderError
        self.level = self._current


@pytest.mark.parametrize(("level", "is_compiled", "warnings"), [(5, True, 1), (6, True, 0), (5, False, 0)])
async def test_only_a_level_that_is_in_force_and_keeps_the_kernel_away_is_warned_of(
    monkeypatch, caplog, level, is_compiled, warnings
):
    monkeypatch.setattr(level_warning, "_POLL_S", 0)
    monkeypatch.setattr(level_warning, "IS_COMPILED", is_compiled)
    monkeypatch.setattr(level_warning, "level_of", lambda node: node.level)
    await level_warning.warn_of_reference_book(LateNode(level))
    assert caplog.text.count("the cluster is at 5; run matchengine cluster upgrade") == len(caplog.records) == warnings
