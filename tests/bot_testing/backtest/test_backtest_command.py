"""Unedited bots run through candles, or are told why they cannot."""

import json
import os
import re
import sys
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal
from pathlib import Path

import pytest
from tests.bot_testing.backtest.running import (
    BOTS,
    CANDLES,
    FIRST_S,
    FOR_AN_HOUR,
    MINUTES,
    START_S,
    backtest,
    price_at,
    read_fills,
    write_candles,
)
from tests.bot_testing.bot_pythons import ENVIRONMENTS, OURS, VERSIONS, require_python

from missing import require_packages

pytestmark = [pytest.mark.ci, pytest.mark.usefixtures("namespaces")]

FREQTRADES_PYTHON = ENVIRONMENTS / "freqtrade" / "bin" / "python"
#: What the bots of ``run_text`` begin with.
PRELUDE = """import asyncio, json, os, queue, socket, threading, time, urllib.request
def send(url, method="GET", **fields):
    body = json.dumps(fields).encode() if fields else None
    headers = {"X-MBX-APIKEY": "own", "Content-Type": "application/json"}
    return urllib.request.urlopen(urllib.request.Request(url, body, headers, method=method)).read().decode()
def signed(path, method="GET", host="api"):
    return json.loads(send(f"https://{host}.binance.com/{path}&timestamp={time.time() * 1000:.0f}&signature=0", method))
def buy(quantity="0.001"):
    return signed(f"api/v3/order?symbol=BTCUSDT&side=BUY&type=MARKET&quantity={quantity}", "POST")
"""


@pytest.fixture(autouse=True)
def in_own_directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_candles(MINUTES)


@pytest.fixture(params=VERSIONS)
def bots_python(request):
    if request.param == OURS:
        require_packages("httpx", "requests", "websocket", "websockets")
    return require_python(request.param)


def run_bot(name, library, **settings):
    pytest.importorskip(library)
    return backtest(sys.executable, BOTS / name, **settings)


def run_text(text, **settings):
    Path("bot.py").write_text(f"{PRELUDE}{text}\n")
    return backtest(sys.executable, "bot.py", **settings)


def all_output(run):
    return "".join([run.stdout, run.stderr, *(each.read_text("utf-8") for each in Path("backtest").glob("*.*"))])


def check_result(run, minutes=MINUTES, payments=0):
    """The final equity is what the fills give at the last price."""
    last = price_at(minutes)
    equity = 10_000 + payments
    for fill in read_fills():
        sign = 1 if fill["side"].lower() == "buy" else -1
        equity += sign * Decimal(fill["quantity"]) * (last - Decimal(fill["price"]))
        equity -= Decimal(fill["fee"]) * (last if fill["fee_asset"] == "BTC" else 1)
    assert Decimal(json.loads(run.stdout)["final_equity"]) == equity != 10_000


def test_ccxt_with_sleep_and_the_date():
    run = run_bot("hourly_ccxt.py", "ccxt", options=(CANDLES, "--past=1h"))
    check_result(run)
    assert [fill["time"][11:16] for fill in read_fills() if fill["side"].lower() == "sell"] == [
        "07:00",
        "09:00",
        "11:00",
    ]
    assert "bot-copies/1, a copy of this directory" in run.stderr
    assert "Traceback" not in run.stderr
    assert "the candles have ended" not in run.stderr


def test_python_binance():
    check_result(run_bot("average_python_binance.py", "binance"))


def test_ccxt_pro_gets_each_closed_candle_at_its_end_and_the_same_fills_again():
    options = (CANDLES, "--until=2024-03-01T09:00")
    run = run_bot("streams_ccxt_pro.py", "ccxt", options=options)
    check_result(run, 240)
    ends = {FIRST_S + 60 * minute: price_at(minute) for minute in range(121, 240)}
    expected = [f"{(end_s - 60) * 1000} {close:.1f} {end_s}" for end_s, close in ends.items()]
    assert re.findall("(?m)^closed (.*)", run.stderr)[: len(expected)] == expected
    fills = read_fills()
    assert run.stderr.count("filled ") == len(fills) == 6
    run_bot("streams_ccxt_pro.py", "ccxt", options=options)
    assert read_fills() == fills


def test_streams_follow_the_markets_seconds_and_neither_real_time_nor_requests():
    run = run_bot("ticks_ccxt_pro.py", "ccxt", options=(CANDLES, "--until=2024-03-01T07:00:35"))
    tickers, trades, books = (
        re.findall(rf"(?m)^{kind} (\S+) (\S+)", run.stderr) for kind in ("ticker", "trade", "book")
    )
    seconds = [f"{START_S + second}.0" for second in range(6, 35)]
    assert [second for second, _ in tickers][: len(seconds)] == seconds
    for second in seconds:
        assert dict(tickers)[second] == dict(trades)[second]
        assert dict(trades)[second] in dict(books)[second].split("/")


@pytest.mark.parametrize(
    ("address", "option"),
    [
        ("fstream.binance.com/market/ws/btcusdt@kline_1m", "--futures"),
        ("stream.binance.com/ws/btcusdt@ticker", "--quick"),
    ],
)
def test_a_thinned_stream_shows_a_dip_and_little_of_a_calm_minute(address, option):
    require_packages("websocket")
    lows = [59_999, 59_999, 59_999, 57_000, 59_999]
    rows = [f"{FIRST_S + 60 * minute},60000,60001,{low},60000,10\n" for minute, low in enumerate(lows)]
    Path(CANDLES).write_text("".join(rows))
    text = f"""
import websocket
stream = websocket.create_connection("wss://{address}")
while True:
    event = json.loads(stream.recv())
    print("update", int(time.time()) - {FIRST_S}, event.get("k", event)["c"])
"""
    run = run_text(text, options=(CANDLES, "--past=1m", option))
    prices = {int(second): float(price) for second, price in re.findall(r"(?m)^update (\S+) (\S+)", run.stderr)}
    assert [second for second in prices if 120 <= second < 180] == [120, 135, 150, 165]
    assert min(prices.values()) < 58_000
    assert json.loads(run.stdout)["inputs"]["quick"] == (option == "--quick")


def test_a_futures_bot_pays_funding_and_is_liquidated():
    write_candles(MINUTES, "BTCUSDT-mark.csv")
    Path("BTCUSDT-fundingRate.csv").write_text(f"time,funding_rate\n{START_S + 3600},0.0003\n")
    options = (CANDLES, "--marks=BTCUSDT-mark.csv", "--funding=BTCUSDT-fundingRate.csv")
    run = run_bot("leveraged_futures.py", "ccxt", options=options)
    report = json.loads(run.stdout)
    assert report["liquidations"] == 1
    check_result(run, payments=-price_at(180) * Decimal("0.0003") - Decimal(report["liquidation_fees"]))


# --- threads and waits -------------------------------------------------------------------


def test_each_kind_of_wait_takes_its_time(bots_python):
    assert "22 waits took their time" in backtest(bots_python, BOTS / "every_wait.py").stderr


def test_the_clock_keeps_what_a_real_one_guarantees():
    run_text("""
import math, multiprocessing
def now_ms():
    return time.time_ns() // 10**6
threading.Thread(target=input, daemon=True).start()
for _ in range(3):
    assert float(json.loads(send("https://api.binance.com/api/v3/klines?symbol=BTCUSDT&interval=1m"))[-1][5]) > 0.1
    assert now_ms() == json.loads(send("https://api.binance.com/api/v3/time"))["serverTime"] == now_ms() - 1
    assert now_ms() == buy()["transactTime"] == now_ms() - 1
    time.sleep(60)
with multiprocessing.get_context("fork").Pool(1) as pool:
    pool.map(buy, ["0.001", "0.002"])
for _ in range(2):
    time.sleep(math.ceil(time.time() / 600) * 600 - time.time())
    assert now_ms() % 600_000 == 1
    buy()
""")
    assert [int(fill["time"][14:16]) for fill in read_fills()] == [0, 1, 2, 3, 3, 10, 20]


def test_an_orders_response_comes_before_its_events():
    require_packages("websocket")
    text = """
import websocket
key = json.loads(send("https://fapi.binance.com/fapi/v1/listenKey", "POST"))["listenKey"]
stream = websocket.create_connection(f"wss://fstream.binance.com/private/ws/{key}", timeout=5)
responses = []
order = "fapi/v1/order?symbol=BTCUSDT&side=BUY&type=MARKET&quantity=0.01"
threading.Timer(1, lambda: responses.append(signed(order, "POST", "fapi"))).start()
assert json.loads(stream.recv())["o"]["i"] == responses[0]["orderId"]
"""
    run_text(text, options=(CANDLES, "--futures", "--past=5m"))


def test_sqlite_and_files_follow_the_market_across_runs(bots_python):
    Path("settings").touch()
    os.utime("settings", (1_750_000_000, 1_750_000_000))
    run = backtest(bots_python, BOTS / "every_date.py", options=(*FOR_AN_HOUR, "--every=20m"))
    assert re.findall("dates are right in run (.)", run.stderr) == ["0", "1", "2"]


@pytest.mark.parametrize(("ending", "exit_code"), [("", 0), ("os.kill(os.getpid(), 9)", 1)])
def test_the_markets_dates_never_reach_the_disk(ending, exit_code):
    dates = {"older": 1_750_000_000, "newer": 1_750_000_001, "ahead": 4_000_000_000}
    for name, date in {**dates, "ledger": 1_750_000_000}.items():
        Path(name).touch()
        os.utime(name, (date, date))
    began_s = Path(CANDLES).stat().st_mtime
    text = f"""
import shutil
open("ledger", "a").write("trade")
open("stamp", "w").close()
os.utime("stamp", (time.time(), time.time() - 60))
open("older", "r+").close()
os.rename("newer", "moved")
time.sleep(600)
os.rename("moved", "newer")
shutil.copy2("ledger", "copy of ledger")
shutil.copy2("older", "copy of older")
time.sleep(600)
seen = {{each.name: each.stat().st_mtime for each in os.scandir()}}
assert all(os.path.getmtime(name) == date for name, date in seen.items())
assert all(seen[name] == date for name, date in {dates}.items())
assert [round(time.time() - seen[name]) for name in ("ledger", "copy of ledger", "stamp")] == [1200, 1200, 1260]
print("all dates are", "right")
{ending}
"""
    assert "all dates are right" in run_text(text, options=FOR_AN_HOUR, exit_code=exit_code).stderr
    copy = Path("backtest/bot-copies/1")
    assert {name: (copy / name).stat().st_mtime for name in dates} == dates
    assert (copy / "copy of older").stat().st_mtime == dates["older"]
    assert all((copy / name).stat().st_mtime >= began_s for name in ("ledger", "copy of ledger", "stamp"))


def test_the_report_names_the_files_that_the_bot_has_read_and_changed():
    Path("old").mkdir()
    for name in ("settings", "state", "log", "removed", "old/backup"):
        Path(name).write_text("1")
    text = """
import shutil, sqlite3, tempfile
open("settings", "r+").read()
open("state").read()
open("log", "a").write("line")
os.remove("removed")
open("old/new", "w").close()
shutil.rmtree("old")
tempfile.NamedTemporaryFile(delete=False).close()
database = sqlite3.connect("file:database?mode=rwc", uri=True, isolation_level=None)
database.execute("pragma journal_mode = wal")
database.execute("create table if not exists runs (at)")
database.execute("insert into runs values (1)")
try:
    time.sleep(86_400)
finally:
    open("next state", "w").write("2")
    os.replace("next state", "state")
    os._exit(0)
"""
    first = json.loads(run_text(text, options=FOR_AN_HOUR).stdout)
    assert first["changed_files"] == ["database", "log", "old/backup", "removed", "state"]
    assert first["read_files"] == ["settings", "state"]
    assert [(each["kind"], each["count"]) for each in first["doubts"]] == [("state", 1)]
    assert "removed, state; the bot ran in" in Path("backtest/report.html").read_text("utf-8")

    second = json.loads(run_text(text, options=FOR_AN_HOUR).stdout)
    assert second["changed_files"] == first["changed_files"]
    assert [Path(each["bot_directory"], "log").read_text() for each in (first, second)] == ["1line"] * 2
    assert {Path(name).read_text() for name in ("state", "log", "removed", "old/backup")} == {"1"}


def test_a_write_outside_the_copy_is_blocked_and_named(bots_python):
    state = Path("state").absolute()
    state.write_text("real")
    Path("bot.py").write_text(f"{PRELUDE}send('https://api.binance.com/api/v3/time'); open({str(state)!r}, 'w')")
    run = backtest(bots_python, "bot.py", options=FOR_AN_HOUR, exit_code=1)
    assert state.read_text() == "real"
    assert f"--allow-write with {state}" in run.stderr
    assert json.loads(run.stdout)["blocked_writes"] == [str(state)]
    backtest(bots_python, "bot.py", options=(*FOR_AN_HOUR, "--allow-write=state"))
    assert not state.read_text()


def test_python_binances_manager_of_threads_gets_every_candle():
    check_result(run_bot("threaded_python_binance.py", "binance", options=FOR_AN_HOUR), 180)
    assert [fill["time"][11:16] for fill in read_fills()] == ["07:10", "07:20", "07:30", "07:40", "07:50"]


@pytest.mark.parametrize("runs", [2, pytest.param(10, marks=pytest.mark.nightly)])
def test_four_threads_get_the_same_fills_in_runs_that_compete_for_the_cpu(runs):
    require_packages("websocket")

    def fills_of(run):
        backtest(sys.executable, BOTS / "four_threads.py", options=(*FOR_AN_HOUR, f"--output={run}"))
        return Path(f"{run}/fills.csv").read_text()

    with ThreadPoolExecutor(5) as pool:
        first, *others = pool.map(fills_of, range(runs))
    assert first.count("\n") > 60
    assert others == [first] * (runs - 1)


def test_a_bot_that_only_polls_the_venue_sees_time_pass():
    text = """
began = time.time()
while json.loads(send("https://api.binance.com/api/v3/time"))["serverTime"] < (began + 90) * 1000:
    pass
buy()
"""
    run_text(text)
    # The response that tells of 07:01:35 takes a step too.
    assert [fill["time"][11:19] for fill in read_fills()] == ["07:01:36"]


def test_time_stands_while_a_local_database_works():
    database = """
import socket, subprocess, sys, time
with socket.create_server(("127.0.0.1", 5432)) as server, subprocess.Popen(sys.argv[1:]) as backtest:
    for _ in range(2):
        with server.accept()[0] as connection:
            connection.recv(1)
            time.sleep(0.5)
            connection.send(b"r")
sys.exit(backtest.returncode)
"""
    text = """
async def query():
    reader, writer = await asyncio.open_connection("127.0.0.1", 5432)
    writer.write(b"q")
    return await asyncio.wait_for(reader.read(1), 5)
began = time.time()
threading.Thread(target=time.sleep, args=[60], daemon=True).start()
connection = socket.create_connection(("127.0.0.1", 5432))
connection.send(b"q")
assert connection.recv(1) == asyncio.run(query()) == b"r"
assert time.time() == began
"""
    run_text(text, options=(CANDLES, "--allow=localhost:5432"), launcher=(sys.executable, "-c", database))


def test_a_bot_that_computes_is_shown_and_may_finish():
    run = run_text("while time.process_time() < 8: pass\nbuy()")
    assert "while time.process_time() < 8" in run.stderr
    assert len(read_fills()) == 1


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("while True: pass", "bot.py:10: while True"),
        ("input('Sure?')", "standard input"),
        ("os.timerfd_create(time.CLOCK_MONOTONIC)", "keep the computer's time"),
        ("from concurrent import interpreters; interpreters.create()", "a second interpreter"),
        ("threading.Event().wait()", "all of the bot's threads wait"),
        ("buy(); time.sleep(1); buy(); os.wait() if os.fork() else time.sleep(1e6)", "several processes"),
    ],
)
def test_what_cannot_be_followed_has_no_result(text, cause):
    run = run_text(text, timeout_s=2, exit_code=2)
    assert cause in run.stderr
    assert not run.stdout


LAUNCHER = """
import multiprocessing
def trade(rest_s):
    time.sleep(60)
    buy()
    time.sleep(rest_s)
def start(rest_s=1e6):
    child = multiprocessing.get_context("fork").Process(target=trade, args=[rest_s])
    child.start()
    return child
"""


@pytest.mark.parametrize(
    "text",
    [
        "start(); time.sleep(5); start().join()",
        "start(); [time.sleep(1) for _ in range(3000)]; start().join()",
        "start(); threading.Timer(600, start).start(); time.sleep(1e6)",
        "for _ in range(2): threading.Thread(target=lambda: start().join()).start()",
        "start(); time.sleep(600); buy(); time.sleep(1e6)",
    ],
)
def test_a_second_trader_is_refused_whenever_it_starts(text):
    assert "several processes" in run_text(LAUNCHER + text, options=FOR_AN_HOUR, exit_code=2).stderr


@pytest.mark.parametrize(
    "text",
    [
        "start().join()",
        "start(); time.sleep(1e6)",
        "child = start()\nwhile child.is_alive(): time.sleep(1)",
        "child = start(rest_s=600)\nwhile child.is_alive(): time.sleep(1)",
        "multiprocessing.get_context('fork').Pool(1).apply(trade, [1e6])",
    ],
)
def test_a_launcher_may_watch_one_trader(text):
    run_text(LAUNCHER + text, options=FOR_AN_HOUR)
    assert [fill["time"][11:16] for fill in read_fills()] == ["07:01"]


def test_a_refused_run_leaves_no_report_that_looks_like_its_own():
    run_text("buy()")
    run_text("buy()", options=(CANDLES, "--past=9d"), exit_code=2)
    assert {each.suffix for each in Path("backtest").glob("*.*")} == {".old"}


def test_numpy_and_the_dates_of_files_follow_the_seed_and_the_market():
    require_packages("numpy")
    text = """
import numpy, pathlib, shutil
print("drawn", numpy.random.rand(), numpy.random.default_rng().random())
assert str(numpy.datetime64("now")) == "2024-03-01T07:00:05"
assert str(numpy.datetime64("Now", "m")) == "2024-03-01T07:00"
assert str(numpy.datetime64("today")) == time.strftime("%Y-%m-%d")
assert type(numpy.datetime64(5, "s")) is numpy.dtype("M8").type is numpy.datetime64
pathlib.Path("cache").write_text("old")
assert time.time() == os.path.getmtime("cache")
time.sleep(600)
assert round(time.time() - pathlib.Path("cache").stat().st_mtime, 3) == 600.001
shutil.copy2("cache", "copy", follow_symlinks=False)
"""
    first, second = (re.findall("drawn .*", run_text(text).stderr) for _ in range(2))
    assert first == second != []


def test_numpy_loads_in_a_python_without_ctypes():
    require_packages("numpy")
    run = run_text("import sys; sys.modules['ctypes'] = None; import numpy")
    assert "datetime64 keeps the computer's time" in run.stderr


def test_a_crash_has_its_date():
    text = """
time.sleep(4280)
assert time.ctime() == time.asctime() == time.ctime(time.time())
queue.Queue().get(timeout=3)
"""
    run = run_text(text, exit_code=1)
    assert re.search("Empty\n(.*%.*\n)?.*crashed.* 2024-03-01 08:11:28 UTC", run.stderr)
    report = json.loads(run.stdout)
    [death] = report["dead_threads"]
    assert death["traceback"][0] == f"{death['place']} in <module>"
    assert "has died of Empty" in report["advice"][0]
    assert "--every" not in run.stdout


def test_a_refused_program_is_no_address():
    report = json.loads(run_text("assert os.system('echo traded')\nbuy()\ntime.sleep(1e6)", options=FOR_AN_HOUR).stdout)
    assert (report["blocked"], report["refused_programs"]) == ([], ["the shell command echo"])
    assert {"blocked", "programs"} & {each["kind"] for each in report["doubts"]} == {"programs"}


def test_a_thread_that_died_is_in_the_report():
    text = "threading.excepthook = id\nthreading.Timer(60, lambda: 1 / 0).start()\nbuy()\ntime.sleep(1e6)"
    [death] = json.loads(run_text(text).stdout)["dead_threads"]
    assert (death["error"], death["time"][11:16]) == ("ZeroDivisionError", "07:01")
    assert "ZeroDivisionError" in Path("backtest/report.html").read_text("utf-8")


# --- hosts, keys and messages ------------------------------------------------------------


def test_each_client_reaches_the_venue_with_its_own_key(bots_python):
    run = backtest(bots_python, BOTS / "every_client.py")
    buyers = ["requests", "httpx", "urllib", "httpx-async", "aiohttp", "websocket-api", "session"]
    assert [fill["cl_ord_id"] for fill in read_fills()] == buyers
    readers = ["aiohttp", "websockets", "websockets.sync", "websocket-client", "WebSocketApp"]
    assert re.findall("candle by (.*)", run.stderr) == readers
    assert "Zx81kQ" not in all_output(run)


@pytest.mark.parametrize(
    ("proxy", "blocked"), [("127.0.0.1", "api.binance.com through a proxy"), ("192.0.2.1", "192.0.2.1:3129")]
)
def test_a_bot_that_cannot_reach_binance_has_no_result(proxy, blocked):
    text = f"""
import http.client
proxy = http.client.HTTPSConnection("{proxy}", 3129)
proxy.set_tunnel("api.binance.com")
with socket.create_server(("127.0.0.1", 3129)):
    try:
        proxy.request("GET", "/api/v3/time")
    except OSError:
        time.sleep(1e6)
"""
    run = run_text(text, exit_code=2)
    assert blocked in run.stderr
    assert not run.stdout


def test_messages_are_listed_without_their_tokens_and_other_hosts_stay_blocked():
    token = "AAHdqTcvCH1vGWJxfSeofSAs0K5PALDsaw"
    text = f"""
assert json.loads(send("https://api.telegram.org/bot12345:{token}/sendMessage?chat_id=7&text=<b>up"))["ok"]
send("https://discord.com/api/webhooks/1/{token}", "POST", embeds=[{{"title": "my key is {token}"}}])
time.sleep(60)
assert send("https://hooks.slack.com/services/T0/B0/{token}", "POST", text="down") == "ok"
assert json.loads(send("https://api.telegram.org/bot12345:{token}/getUpdates?timeout=30"))["result"] == []
assert json.loads(send("https://qyapi.weixin.qq.com/cgi-bin/gettoken?corpsecret={token}"))["access_token"]
try:
    send("https://api.coingecko.com/api/v3/ping")
except OSError:
    buy()
"""
    run = run_text(text)
    report = json.loads(run.stdout)
    messages = [(each["time"][11:16], each["service"], each["text"][:5]) for each in report["messages"]]
    assert messages == [("07:00", "Telegram", "<b>up"), ("07:00", "Discord", "my ke"), ("07:01", "Slack", "down")]
    assert report["blocked"] == ["api.coingecko.com:443"]
    assert [fill["time"][11:19] for fill in read_fills()] == ["07:01:35"]
    assert "&lt;b&gt;up" in all_output(run)
    assert token not in all_output(run)


def test_a_bot_that_mails_and_then_waits_for_webhooks_is_told_so():
    text = """
import http.server, logging.handlers, smtplib
send("https://api.binance.com/api/v3/ticker/price?symbol=BTCUSDT")
with smtplib.SMTP_SSL("mail.test") as server:
    server.login("bot", "its-password")
    server.sendmail("bot@mail.test", "owner@mail.test", "Subject: up\\n\\n.5 BTC")
handler = logging.handlers.SMTPHandler("localhost", "bot", "owner", "log", ("bot", "its-password"), secure=())
handler.emit(logging.makeLogRecord({"msg": "waiting"}))
http.server.HTTPServer(("127.0.0.1", 8099), None).serve_forever()
"""
    run = run_text(text, options=FOR_AN_HOUR)
    report = json.loads(run.stdout)
    assert [each["text"] for each in report["messages"]] == ["up\n.5 BTC", "log\nwaiting"]
    assert report["blocked"] == []
    assert "its-password" not in all_output(run)
    (advice,) = report["advice"]
    assert "port 8099; if it waits for webhooks" in advice


# --- options and advice ------------------------------------------------------------------


def test_a_script_for_cron_starts_at_each_period_in_one_account():
    check_result(run_text("buy()\ntime.sleep(7500)", options=(CANDLES, "--every=2h")))
    assert [fill["time"][11:16] for fill in read_fills()] == ["07:00", "11:00"]
    assert "--every 1d" in run_text("buy()").stderr


def test_futures_begin_with_their_owners_settings():
    text = """
assert signed("fapi/v1/positionSide/dual?recvWindow=5000", host="fapi")["dualSidePosition"]
[settings] = signed("fapi/v1/symbolConfig?symbol=BTCUSDT", host="fapi")
assert (settings["leverage"], settings["marginType"]) == (7, "ISOLATED"), settings
"""
    run_text(text, options=(CANDLES, "--hedge-mode", "--leverage=7", "--margin-type=isolated"))


@pytest.mark.parametrize(
    ("request_text", "advice"),
    [
        ("send('https://api.binance.com/api/v3/ticker/price?symbol=SOLUSDT')", "it asks for SOLUSDT"),
        ("send('https://api.binance.com/api/v3/klines?symbol=BTCUSDT&interval=1d&limit=31')", "--past 30d"),
        ("send('https://fapi.binance.com/fapi/v1/ticker/price?symbol=BTCUSDT')", "add --futures"),
        ("buy('0.00001')", "NOTIONAL"),
        ("send('https://data.binance.vision/data/spot/daily.zip')", "/data/spot/daily.zip"),
    ],
)
def test_the_advice_for_a_bot_without_fills_follows_from_its_requests(request_text, advice):
    run = run_text(f"try: {request_text}\nexcept OSError: pass\ntime.sleep(1e6)")
    assert advice in json.loads(run.stdout)["advice"][0]


def test_the_advice_comes_long_before_the_end():
    text = """
try: buy("0.00001")
except OSError: pass
while time.process_time() < 7: pass
print("computed")
"""
    assert re.search("(?s)has not traded so far.*NOTIONAL.*computed", run_text(text).stderr)


def test_ctrl_c_gives_a_report_so_far_at_a_venue_file():
    flow = f'instruments.BTCUSDT.flow = {{ candles = "{CANDLES}", past = "1h" }}'
    Path("venue.toml").write_text(f'extends = "binance"\n{flow}')
    text = "time.sleep(3600); os.kill(os.getppid(), 2); threading.Event().wait()"
    run = run_text(text, options=("venue.toml", "--seed=3"), exit_code=130)
    assert json.loads(run.stdout)["ended"].startswith("2024-03-01T07:00")


def run_freqtrade(minutes, *options, has_servers):
    if not FREQTRADES_PYTHON.exists():
        pytest.skip("freqtrade is not installed: tests/install.sh freqtrade installs it")
    write_candles(minutes)
    pricing = {"price_side": "other", "use_order_book": True, "order_book_top": 1}
    keys = {"key": "made-up", "secret": "made-up"}
    configuration = {
        "dry_run": False,
        "initial_state": "running",
        "max_open_trades": 1,
        "stake_currency": "USDT",
        "stake_amount": 1000,
        "entry_pricing": pricing,
        "exit_pricing": pricing,
        "exchange": {"name": "binance", "pair_whitelist": ["BTC/USDT"], "enable_ws": has_servers, **keys},
        "pairlists": [{"method": "StaticPairList"}],
        "api_server": {
            "enabled": has_servers,
            "listen_ip_address": "127.0.0.1",
            "listen_port": 8080,
            "username": "owner",
            "password": "made-up",
            "jwt_secret_key": "made-up" * 5,
        },
        "internals": {"process_throttle_secs": 3600},
    }
    Path("config.json").write_text(json.dumps(configuration))
    Path("user_data/strategies").mkdir(parents=True)
    Path("user_data/strategies/daily.py").write_text((BOTS / "freqtrade_strategy.py").read_text())
    run = backtest(FREQTRADES_PYTHON, "-m", "freqtrade", "trade", "--strategy=Daily", options=(CANDLES, *options))
    check_result(run, minutes)
    assert json.loads(run.stdout)["dead_threads"] == []
    return run.stderr, [fill["time"][11:13] for fill in read_fills()]


@pytest.mark.nightly
def test_freqtrade_runs_through_a_week():
    _, hours = run_freqtrade(9 * 1440, has_servers=False)
    assert hours == ["04", "16"] * 6 + ["04"]


@pytest.mark.nightly
def test_freqtrade_runs_with_its_streams_and_its_api_server():
    """Only for 14 hours, because that server wakes ten times a second."""
    output, hours = run_freqtrade(60 * 60, "--past=46h", has_servers=True)
    assert "Uvicorn running" in output
    assert hours == ["04", "16"]
