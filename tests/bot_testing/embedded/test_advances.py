"""A long advance shows its progress, and ends early when its caller gives up."""

import asyncio
import hmac
import re
import signal
import subprocess
import sys
import time
from contextlib import closing
from datetime import UTC, datetime, timedelta
from http.client import HTTPConnection
from pathlib import Path

import pytest
from running_gateway import ENVIRONMENT

from command_line import run_here
from matchengine.bot_testing.embedded import advances
from matchengine.bot_testing.embedded.venue import embed_venue
from matchengine.cli import controls
from matchengine.cluster.processes import PROGRAM
from matchengine.testing import Venue
from matchengine.up.flows.clock import VenueClock
from matchengine.up.venue_file.reading import read_venue
from waiting import until

SECOND = 10**9
START = datetime(2024, 3, 1, tzinfo=UTC)
#: Simulated traders would need hours for this advance.
DAYS = 3650
LINE = r"advancing to 2034-02-27 00:00: \d+%, at 20\d\d-\d\d-\d\d \d\d:\d\d"
FILE = """
venue = { test = true, clock_start = 2024-03-01 }
instruments.ACME.flow = { price = "100" }
operators.admin.key = true
"""


class EveryMinute:
    """A timer that has a turn at the end of an advance too, as a flow has, and waits until it ``may_act``."""

    def __init__(self, clock):
        self.clock = clock
        self.turns = [0]
        self.is_acting = asyncio.Event()
        self.may_act = asyncio.Event()
        clock.add(self)

    def due_ns(self):
        next_ns = self.turns[-1] + 60 * SECOND
        return min(next_ns, self.clock.goal_ns) if self.clock.goal_ns > self.turns[-1] else next_ns

    async def run_due(self):
        self.is_acting.set()
        await self.may_act.wait()
        self.turns.append(self.clock.now_ns())


async def test_a_cancelled_advance_finishes_its_turn_and_ends_like_any_other():
    clock = VenueClock(0)
    timer = EveryMinute(clock)
    seen = []

    async def note():
        seen.append(clock.now_ns())

    venue = advances.Advances(clock, note, note)
    advancing = asyncio.create_task(venue.run(240 * SECOND))
    await timer.is_acting.wait()
    assert await venue.progress() == "advancing to 1970-01-01 00:04: 25%, at 1970-01-01 00:01"
    advancing.cancel()
    asyncio.get_running_loop().call_soon(timer.may_act.set)
    await venue.until_ended()
    assert advancing.cancelled()
    assert timer.turns == [0, 60 * SECOND, 61 * SECOND]
    assert seen == [0, 61 * SECOND]
    assert await venue.progress() == ""


@pytest.fixture
def venue(tmp_path, monkeypatch):
    """Where the commands look for the venue of `venue.toml`."""
    monkeypatch.chdir(tmp_path)
    Path("venue.toml").write_text(FILE)
    with Venue(FILE, directory="venue-data") as venue:
        yield venue


def check_usable(venue):
    """The long advance has ended, so that another control can act."""
    venue.halt("ACME")
    reached = venue.now()
    assert START <= reached < START + timedelta(days=DAYS)
    assert venue.advance(seconds=1) == reached + timedelta(seconds=1)


@pytest.mark.ci
def test_ctrl_c_ends_an_advance_that_shows_its_progress(venue, monkeypatch, capsys):
    monkeypatch.setattr(advances, "PROGRESS_S", 1000)
    venue.advance(minutes=0)
    assert capsys.readouterr().err == ""
    monkeypatch.setattr(advances, "PROGRESS_S", 0)
    show = venue.on_progress

    def interrupt(line):
        show(line)
        raise KeyboardInterrupt

    venue.on_progress = interrupt
    with pytest.raises(KeyboardInterrupt):
        venue.advance(days=DAYS)
    reached = venue.now()
    venue.on_progress = show
    assert re.fullmatch(f"matchengine: {LINE}\n", capsys.readouterr().err)
    check_usable(venue)
    assert venue.now() == reached + timedelta(seconds=1)


@pytest.mark.ci
def test_the_command_shows_the_progress_of_an_advance_that_ends_when_its_client_has_gone(venue, monkeypatch):
    key = venue.keys["admin"]
    query = f"days={DAYS}&recvWindow=60000&timestamp={time.time_ns() // 10**6}"
    query += "&signature=" + hmac.new(key.secret.encode(), query.encode(), "sha256").hexdigest()
    with closing(HTTPConnection(venue.url.removeprefix("http://"))) as connection:
        headers = {"X-MBX-APIKEY": key.key, "X-Matchengine-End-On-Close": "true"}
        connection.request("POST", f"/operator/test/advance?{query}", headers=headers)
        until(lambda: venue.now() > START, "the advance has begun")
        lines = []

        def disconnect(line):
            lines.append(line)
            connection.close()

        monkeypatch.setattr(advances, "PROGRESS_S", 0)
        monkeypatch.setattr(controls, "complain", disconnect)
        # It waits for the long advance.
        assert run_here("test", "advance", "--seconds", "0").code == 0
    assert re.fullmatch(LINE, lines[0])
    check_usable(venue)


@pytest.mark.ci
def test_an_advance_outlives_a_client_that_has_not_asked_for_its_end(venue):
    key = venue.keys["admin"]
    query = f"hours=3&recvWindow=60000&timestamp={time.time_ns() // 10**6}"
    query += "&signature=" + hmac.new(key.secret.encode(), query.encode(), "sha256").hexdigest()
    with closing(HTTPConnection(venue.url.removeprefix("http://"))) as connection:
        connection.request("POST", f"/operator/test/advance?{query}", headers={"X-MBX-APIKEY": key.key})
        until(lambda: venue.now() > START, "the advance has begun")
    assert (venue.advance(seconds=0) - START).total_seconds() == 3 * 3600


@pytest.mark.nightly
def test_ctrl_c_at_the_command_ends_the_advance(venue):
    command = [*PROGRAM, "test", "advance", "--days", str(DAYS)]
    with subprocess.Popen(command, env=ENVIRONMENT, stderr=subprocess.PIPE, text=True) as process:
        line = process.stderr.readline()
        process.send_signal(signal.SIGINT)
    assert re.fullmatch(f"matchengine: {LINE}\n", line)
    assert process.returncode == 130
    check_usable(venue)


@pytest.mark.ci
async def test_requests_start_no_feed_that_an_advance_would_have_to_supply(tmp_path):
    async with embed_venue(read_venue("venue.toml", FILE), tmp_path, lambda _event: None) as venue:
        market_data = venue.gateway.market_data
        books = await asyncio.gather(market_data.depth("ACME"), market_data.depth("ACME"))
        assert all(book.bids for book in books)
        assert not [*market_data.books]


@pytest.mark.nightly
def test_the_fixtures_show_progress_although_pytest_captures_the_output(tmp_path):
    tests = "".join(f"def test_{name}({name}):\n    {name}.on_progress('half')\n" for name in ("venue", "binance"))
    (tmp_path / "test_it.py").write_text(tests)
    command = [sys.executable, "-m", "pytest", "-p", "pytest_matchengine"]
    environment = {**ENVIRONMENT, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=True)
    assert done.stderr.splitlines() == ["test_venue: half", "test_binance: half"]


@pytest.mark.ci
def test_a_history_that_is_interrupted_has_its_book_and_its_time_after_a_crash(tmp_path, monkeypatch):
    first_ms = int(START.timestamp()) * 1000
    candles = tmp_path / "candles.csv"
    candles.write_text("".join(f"{first_ms + minute * 60_000},100,102,99,101,40\n" for minute in range(2000)))
    file = FILE.replace('price = "100"', f'candles = "{candles.as_posix()}", past = "0s"')
    advance_to = VenueClock.advance_to
    with Venue(file, directory=tmp_path / "data") as venue:
        monkeypatch.setattr(VenueClock, "advance_to", lambda clock, to_ns, _: advance_to(clock, to_ns, lambda: True))
        reached = venue.advance(minutes=2000)
        monkeypatch.undo()
        assert START < reached < START + timedelta(minutes=2000)
        book = venue.reader(1).depth("ACME")
        assert book.bids and book.asks
        assert book.exchange_time == int(reached.timestamp()) * SECOND
    (tmp_path / "data" / "clock").unlink()  # only the venue's end has written it
    with Venue(file, directory=tmp_path / "data") as venue:
        assert venue.now() == reached
