"""The file that defines FIX sessions, and the periods of their schedules."""

import re
from datetime import datetime, time
from zoneinfo import ZoneInfo

import pytest
from tests.docs.page_blocks import run_by

from matchengine.exchange.types import SelfTrade
from matchengine.gateways.fix.fix_session import SECOND
from matchengine.gateways.fix.settings import SessionSchedule, SessionSettings
from matchengine.gateways.fix.settings_file import read_sessions

ALICE = "[sessions.ALICE]\naccount = 1\n"


@pytest.fixture
def read(tmp_path):
    def read(text, encoding="utf-8"):
        (tmp_path / "s.toml").write_text(text, encoding)
        return read_sessions(str(tmp_path / "s.toml"))

    return read


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_file_of_the_manual(read, encoding):
    (shown,) = run_by(__file__, "docs/guides/fix.md")
    schedule = SessionSchedule(time(17), time(17), ZoneInfo("America/New_York"))
    sessions = read(shown.text, encoding)
    assert sessions == {
        "ALICE": SessionSettings(
            1, "ACC1", "alice", "correct horse", SelfTrade.CANCEL_OLDEST, schedule=schedule, recv_window_s=2.5
        ),
        "AUDIT": SessionSettings(1, is_read_only=True),
    }
    assert "horse" not in repr(sessions)


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("", "there is no session; each client has a table such as [sessions.ALICE]"),
        ("[session.ALICE]", "session is not a known key"),
        ("[sessions]\nALICE = 1", "sessions.ALICE is not a table"),
        ("[sessions.ALICE]", "sessions.ALICE.account is missing"),
        ("[sessions.ALICE]\naccount = '1'", "sessions.ALICE.account = '1' is not a number from 0 to 4294967295"),
        ("[sessions.ALICE]\naccount = -1", "sessions.ALICE.account = -1 is not a number"),
        (ALICE + "pasword = 'secret'", "sessions.ALICE.pasword is not one of account, "),
        (ALICE + "password = 'secret\xe4'", "sessions.ALICE.password is not a text in quotes"),
        (ALICE + "password = ''", "sessions.ALICE.password is not a text in quotes"),
        (ALICE + "read_only = 'no'", "sessions.ALICE.read_only = 'no' is not true or false"),
        (ALICE + "recv_window = -1", "sessions.ALICE.recv_window = -1 is not a number of seconds up to 86400, or 0"),
        (ALICE + "recv_window = nan", "sessions.ALICE.recv_window = nan is not a number of seconds"),
        (ALICE + "recv_window = true", "sessions.ALICE.recv_window = True is not a number of seconds"),
        (ALICE + "recv_window = '5s'", "sessions.ALICE.recv_window = '5s' is not a number of seconds"),
        (ALICE + "self_trade = 'no'", "sessions.ALICE.self_trade = 'no' is not one of allowed, cancel-newest"),
        (ALICE + "end_time = '24:00'", "sessions.ALICE.end_time = '24:00' is not a time of day"),
        (ALICE + "end_day = 5", "sessions.ALICE.end_day = 5 is not one of Monday"),
        (ALICE + "time_zone = 'America'", "sessions.ALICE.time_zone = 'America' is not a time zone"),
        (ALICE + "time_zone = 'UTC'", "sessions.ALICE.start_time is missing; time_zone needs it"),
        (ALICE + "start_time = 08:00:00", "sessions.ALICE.end_time is missing; start_time needs it"),
    ],
)
def test_a_mistake_is_named(read, text, error):
    with pytest.raises(ValueError, match=re.escape(f"s.toml: {error}")) as raised:
        read(text)
    assert "secret" not in str(raised.value)


def ns(text):
    return text and int(datetime.fromisoformat(f"2027-{text}Z").timestamp()) * SECOND


# New York changes its clocks on March 14 and November 7, which are Sundays.
@pytest.mark.parametrize(
    ("hours", "days", "now", "start"),
    [
        ("08:00 17:00", "", "01-05 12:59:59", None),
        ("08:00 17:00", "", "01-05 13:00", "01-05 13:00"),
        ("08:00 17:00", "", "01-05 21:59:59", "01-05 13:00"),
        ("08:00 17:00", "", "01-05 22:00", None),
        ("08:00 17:00", "", "07-05 12:00", "07-05 12:00"),
        ("18:00 17:00", "", "01-05 06:00", "01-04 23:00"),
        ("18:00 17:00", "", "01-05 22:30", None),
        ("17:00 17:00", "", "03-14 20:59:59", "03-13 22:00"),
        ("17:00 17:00", "", "03-14 21:00", "03-14 21:00"),
        ("17:00 17:00", "", "11-07 21:59:59", "11-06 21:00"),
        ("02:30 02:30", "", "03-14 07:29:59", "03-13 07:30"),
        ("02:30 02:30", "", "03-14 07:30", "03-14 07:30"),
        ("01:30 01:30", "", "11-07 06:29:59", "11-06 05:30"),
        ("01:30 01:30", "", "11-07 06:30", "11-07 06:30"),
        ("17:00 17:00", "Sunday fri", "03-12 21:59:59", "03-07 22:00"),
        ("17:00 17:00", "Sunday fri", "03-12 22:00", None),
        ("17:00 17:00", "Sunday fri", "03-14 20:59:59", None),
        ("17:00 17:00", "Sunday fri", "03-14 21:00", "03-14 21:00"),
        ("17:00 17:00", "su su", "03-14 20:59:59", "03-07 22:00"),
        ("08:00 17:00", "su su", "03-08 14:00", None),
    ],
)
def test_periods_follow_the_clocks_of_their_zone(read, hours, days, now, start):
    keys = dict(zip(("start_time", "end_time", "start_day", "end_day"), f"{hours} {days}".split(), strict=False))
    text = "".join(f"{key} = '{value}'\n" for key, value in {**keys, "time_zone": "America/New_York"}.items())
    assert read(ALICE + text)["ALICE"].schedule.period_at(ns(now)) == ns(start)
