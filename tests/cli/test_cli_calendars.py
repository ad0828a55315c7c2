"""Mistakes in a calendar are named before any node is asked."""

import pytest

from command_line import run_here


@pytest.mark.parametrize(
    ("text", "options", "words"),
    [
        ('phases = ["17:00 day-end"]\nholidays = [2027-01-01, 5]', (), "x.toml: holidays: '5' is not a date"),
        ('phases = ["17:00 day-end"]', ("--weekdays", "mon, tues"), "matchengine: weekdays: ' tues' is not one of"),
        ('phase = ["17:00 day-end"]', (), "x.toml: phase: a calendar has no such field"),
        ('phases = ["17:00 day-end"]\ntime_zone = ""', (), "time_zone: '' is not a time zone"),
        ("", ("--phases", "17:00 day-end; fri, sat: 9:00 pre-open, 8 day-end"), "on fri: '8 day-end' is not a time"),
        ('time_zone =\xa0"UTC"', (), "column 12); that is NO-BREAK SPACE"),
        ("phases = [", (), "x.toml: not TOML"),
    ],
)
def test_a_mistake_is_one_of_usage(tmp_path, text, options, words):
    (tmp_path / "x.toml").write_text(text, encoding="utf-8")
    done = run_here("calendar", "set", "X", "--file", tmp_path / "x.toml", *options)
    assert (done.code, words in done.err) == (2, True), done.err
