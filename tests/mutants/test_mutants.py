"""Mistakes are found in a source, and the tests of a part notice one."""

from __future__ import annotations

import ast
from pathlib import Path

import pytest
from mistakes import mistakes
from run_mutants import PARTS, Campaign, Part, mutants_of, ranked
from without_effect import WITHOUT_EFFECT

SOURCE = b'''
LIMIT = 1 if ast else 2

class Queue:
    def take(self, count: int = 1 + 1) -> None:
        """Take ``count``."""
        assert count > 0
        if count <= self.size and self.is_open:
            self.size -= count
            _log.info("took %d", count - 1)
            self.told(count + 1)
'''


def test_each_mistake_is_one_changed_place() -> None:
    found = [str(mistake).partition(": ")[2] for mistake in mistakes(SOURCE)]
    assert found == [
        "count <= self.size and self.is_open  ->  False",
        "count <= self.size and self.is_open  ->  (self.is_open)",
        "count <= self.size and self.is_open  ->  (count <= self.size)",
        "count <= self.size  ->  (count < self.size)",
        "self.size -= count  ->  pass",
        "self.told(count + 1)  ->  pass",
        "count + 1  ->  (count)",
    ]
    for mistake in mistakes(SOURCE):
        ast.parse(mistake.made_in(SOURCE))


def test_the_choice_is_large_and_does_not_change_when_a_file_moves() -> None:
    assert sum(part.count for part in PARTS.values()) >= 200
    assert all(len(mutants_of(part)) == part.count for part in PARTS.values())
    moved = b"import os\n\n\n" + SOURCE
    assert [mistake.rank for mistake in mistakes(SOURCE)] == [mistake.rank for mistake in mistakes(moved)]


def test_each_mistake_is_made_once() -> None:
    chosen = [mutant for part in PARTS.values() for mutant in mutants_of(part)]
    assert len(set(chosen)) == len(chosen)


def test_mistakes_without_effect_could_still_be_made_and_are_passed_over(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(WITHOUT_EFFECT, mutants_of(PARTS["raft"])[0].mistake.what, "for this test")
    found = {mutant.mistake.what for part in PARTS.values() for mutant in ranked(part)}
    assert found >= WITHOUT_EFFECT.keys()
    chosen = {mutant.mistake.what for part in PARTS.values() for mutant in mutants_of(part)}
    assert not chosen & WITHOUT_EFFECT.keys()


@pytest.mark.ci
def test_a_mistake_survives_where_no_test_looks_at_it(tmp_path: Path) -> None:
    part = Part("src/matchengine/replication/raft", ("tests/replication/raft/test_configuration_codec.py",), 10_000)
    by_file = {Path(mutant.file).stem: mutant for mutant in mutants_of(part)}
    tried = [by_file["configuration"], by_file["transfer"]]
    assert [*Campaign(tmp_path, 1).survivors(part, tried)] == [(tried[0], False), (tried[1], True)]
