"""Mistakes in a calendar are named before any node is asked."""

import pytest

from command_line import run_here


@pytest.mark.parametrize(
    ("text", "options", "words"),
    [
        ('phases = ["17:00 day-end"]\nholidays = [2027-01-01, 5]', (), "x.toml: holidays: '5' is not a date"),
        ('phases = ["17:00 day-end"]', ("--weekdays", "mon, tues"), "matchengine: weekdays: ' tues' is not one of"),
        ('phase = ["17:00 day-end"]', (), "x.toml: phase: a calendar has no such field"),
        ("phases = [", (), "x.toml: not TOML"),
    ],
)
def test_a_mistake_is_one_of_usage(tmp_path, text, options, words):
    (tmp_path / "x.toml").write_text(text)
    done = run_here("calendar", "set", "X", "--file", tmp_path / "x.toml", *options)
    assert (done.code, words in done.err) == (2, True), done.err
