"""A backtest has the same outcome whether the bot's processes come from a fork, a fork server or a new Python."""

import json
import re
import sys
from pathlib import Path

import pytest
from tests.bot_testing.backtest.running import BOTS, FOR_AN_HOUR, MINUTES, backtest, read_fills, write_candles
from tests.bot_testing.bot_pythons import START_METHODS, VERSIONS, require_python

pytestmark = [pytest.mark.ci, pytest.mark.usefixtures("namespaces")]

each_method = pytest.mark.parametrize("method", START_METHODS)
each_kind = pytest.mark.parametrize("kind", ["processes", "pool", "executor"])
SEVERAL = "several processes"


@pytest.fixture(autouse=True)
def in_own_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_candles(MINUTES)


def run(*arguments, python=sys.executable, **settings):
    return backtest(python, BOTS / "every_start.py", *arguments, options=FOR_AN_HOUR, **settings)


def minutes_of_fills():
    return [int(fill["time"][14:16]) for fill in read_fills()]


@each_method
@pytest.mark.parametrize("version", VERSIONS)
def test_workers_read_and_trade_at_the_bots_time(version, method, monkeypatch):
    monkeypatch.setenv("PINGS_AT_IMPORT", "1")
    times = re.findall(r"times (\d+) (\d+)", run("workers", method, python=require_python(version)).stderr)
    assert [int(venue_ms) // 60_000 % 60 for venue_ms, _ in times] == [3, 9, 15]
    assert [venue_ms for venue_ms, _ in times] == [own_ms for _, own_ms in times]
    assert minutes_of_fills() == [0, 6, 12, 18]


@each_method
def test_workers_draw_the_same_numbers_in_each_run(method):
    first, second = (re.findall("drawn .*", run("drawing_worker", method, "processes").stderr) for _ in range(2))
    assert first == second != []


@each_method
def test_a_worker_cannot_sleep_while_the_bot_trades(method):
    assert SEVERAL in run("sleeping_worker", method, "processes", exit_code=2).stderr


@each_method
@each_kind
def test_the_market_follows_one_child_to_its_end(method, kind):
    report = json.loads(run("one_trader", method, kind).stdout)
    assert minutes_of_fills() == [1]
    assert report["ended"][11:16] == "07:11"


@each_method
def test_the_market_follows_a_child_that_is_killed_to_its_end(method):
    report = json.loads(run("killed_trader", method, "processes").stdout)
    assert report["ended"][11:16] == "07:11"


def test_the_market_follows_a_bot_that_skips_its_cleanup_to_its_end():
    report = json.loads(run("abrupt_trader", "fork").stdout)
    assert report["ended"][11:16] == "07:11"


@each_method
def test_a_child_that_hangs_is_shown(method):
    stderr = run("hanging_trader", method, "processes", timeout_s=2, exit_code=2).stderr
    assert re.search(r"every_start.py:\d+: (while True|pass)", stderr)


@each_method
@each_kind
def test_a_second_trader_is_refused(method, kind):
    assert SEVERAL in run("second_trader", method, kind, exit_code=2).stderr


def test_a_fork_server_with_a_thread_starts_the_second_trader_too(monkeypatch):
    monkeypatch.setenv("HAS_THREAD_FROM_IMPORT", "1")
    assert SEVERAL in run("second_trader", "forkserver", "processes", exit_code=2).stderr


@each_method
def test_a_launchers_time_stands_while_its_helper_works(method):
    assert SEVERAL in run("second_trader_after_a_helper", method, "processes", exit_code=2).stderr


def test_a_launcher_that_never_gets_to_its_timers_has_no_result():
    stderr = run("trader_beside_a_busy_helper", "fork", "processes", timeout_s=4, exit_code=2).stderr
    assert "still at work" in stderr


@each_method
def test_each_kind_of_wait_takes_its_time_in_a_child(method):
    Path("bot.py").write_text(f"""
import multiprocessing, sys
sys.path.append({str(BOTS)!r})
import every_wait
if __name__ == "__main__":
    multiprocessing.get_context({method!r}).Process(target=every_wait.main).start()
""")
    assert "waits took their time" in backtest(sys.executable, "bot.py").stderr
