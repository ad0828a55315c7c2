"""A prepared bot reaches the venue at Binance's addresses, and nothing that its guard forbids."""

import hmac
import json
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from tests.bot_testing.bot_pythons import OLDEST, START_METHODS, VERSIONS, require_python

from matchengine.bot_testing.bot_start.inside.commands import guarded_python
from matchengine.bot_testing.bot_start.preparation import prepare_bot, require_guard
from missing import require_packages

HERE = Path(__file__).parent
SANDBOX = ("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc")
DRILL_VENUE = """
extends = "drill"
venue.nodes = 1
instruments = { BTCUSDT.flow.past = false, ETHUSDT.flow = false, ETHBTC.flow = false }
"""
DRILLED_BOT = """
import ccxt, requests, socket
exchange = ccxt.binance({"apiKey": "own", "secret": "own"})
print("has funds:", exchange.fetch_balance()["USDT"]["free"] > 0)
own = {"X-MBX-APIKEY": "own"}
address = f"https://api.binance.com/api/v3/account?timestamp={exchange.milliseconds()}&signature=0"
print("by hand:", requests.get(address, headers=own).status_code, flush=True)
socket.create_connection(("127.0.0.1", 8080))
"""
OLD_DRILLED_BOT = """
import requests, socket, sys, time
address = f"https://api.binance.com/api/v3/account?timestamp={time.time() * 1000:.0f}&signature=0"
print(sys.version_info[:2], "gets", requests.get(address, headers={"X-MBX-APIKEY": "own"}).status_code, flush=True)
socket.create_connection(("127.0.0.1", 8080))
"""


@pytest.fixture
def run_bot(tmp_path, namespaces):
    """Returns the bot's output, what the mocks have received, and what the guard has blocked."""

    notes = Path(tempfile.mkdtemp())  # a longer path would not fit a Unix socket

    def run(*arguments, python=sys.executable, **options):
        bot = prepare_bot(notes, url="http://127.0.0.1:8080", temporary=notes, **options)
        job = json.dumps([[python, *map(str, arguments)], bot.environment])
        command = [*SANDBOX, sys.executable, HERE / "at_mocks.py"]
        return *json.loads(subprocess.check_output(command, input=job, cwd=tmp_path, text=True)), bot.blocked()

    yield run
    shutil.rmtree(notes)


def open_ways(output):
    return [way for way, is_blocked in json.loads(output).items() if not is_blocked]


@pytest.mark.ci
@pytest.mark.parametrize("host", ["chat.test", "192.0.2.1"])
def test_nothing_leaves_the_computer(run_bot, host):
    output, received, blocked = run_bot(HERE / "connecting_bot.py", host)
    assert open_ways(output) == ["venue", "own server"]
    assert [each for each in received if each != ["127.0.0.1", ""]] == [["127.0.0.1", "hello"]]
    assert {f"{host}:80", f"{host} through a proxy", "localhost:6379", "the shell command exit"} <= set(blocked)


@pytest.mark.ci
def test_binances_hosts_lead_to_the_venue_or_nowhere(run_bot):
    output, received, blocked = run_bot(HERE / "connecting_bot.py", "api.binance.com")
    assert {"socket", "lookup", "asyncio", "child"} <= set(open_ways(output))
    assert {data for host, data in received if host == "127.0.0.1"} == {"", "hello"}
    assert [data for host, data in received if host != "127.0.0.1"] == []
    assert "api.binance.com through a proxy" in blocked


@pytest.mark.ci
@pytest.mark.parametrize("method", START_METHODS)
@pytest.mark.parametrize("version", VERSIONS)
def test_each_kind_of_worker_is_redirected_and_guarded(run_bot, version, method):
    python = require_python(version)
    output, received, blocked = run_bot(HERE / "bot_with_workers.py", method, python=python)
    assert output.splitlines() == ["{} blocked"] * 3
    assert [(host, data.split()[1]) for host, data in received if data] == [("127.0.0.1", "/api/v3/ping")] * 3
    assert blocked == ["api.binance.com through a proxy"]


@pytest.mark.ci
def test_a_second_interpreter_is_redirected_and_guarded_in_a_drill(run_bot):
    output, received, blocked = run_bot(HERE / "bot_with_workers.py", "interpreter")
    assert output == "{} blocked\n"
    assert [(host, data.split()[1]) for host, data in received if data] == [("127.0.0.1", "/api/v3/ping")]
    assert blocked == ["api.binance.com through a proxy"]


@pytest.mark.ci
def test_a_bot_that_knows_binances_address_sends_it_nothing(run_bot):
    program = """
import contextlib, socket
socks = b"\\5\\1\\0\\1" + socket.inet_aton(socket.gethostbyname("api.binance.com")) + b"\\1\\xbb"
for data in (socks, b"GET /api/v3/account HTTP/1.1\\r\\nX-MBX-APIKEY: own\\r\\nHost: api.binance.com\\r\\n\\r\\n"):
    with contextlib.suppress(PermissionError), socket.create_connection(("192.0.2.1", 80)) as connection:
        connection.sendall(data)
"""
    _, received, blocked = run_bot("-c", program, allowed=["192.0.2.1"])
    assert not any(data for _, data in received)
    assert blocked == ["binance.com through a proxy", "api.binance.com at an address of the bot's own"]


@pytest.mark.ci
def test_the_usual_clients_get_a_key_and_reach_the_venue_in_every_mode(run_bot):
    require_packages("ccxt", "binance", "binance_sdk_spot", "binance_sdk_derivatives_trading_usds_futures")
    _, received, blocked = run_bot(HERE / "bot_of_all_clients.py", kept_keys=["second"])
    keys = [re.search(r"(?i)x-mbx-apikey: (\w+)", request)[1] for _, request in received]
    assert sorted(keys) == [*["madeup"] * 13, "second"]
    for key, (_, request) in zip(keys, received, strict=True):
        query, signature = re.search(r"\?(\S+)&signature=(\w+)", request).groups()
        assert signature == hmac.new(key.encode(), query.encode(), "sha256").hexdigest()
    assert blocked == []


def progress_of_drill(directory: Path, python: str, program: str) -> str:
    (directory / "venue.toml").write_text(DRILL_VENUE)
    drill = [sys.executable, "-m", "matchengine.cli.main", "drill", "venue.toml"]
    job = json.dumps([[*drill, "--", python, "-c", program], None])
    command = [*SANDBOX, sys.executable, HERE / "at_mocks.py"]
    return subprocess.run(command, input=job, cwd=directory, text=True, capture_output=True, check=False).stderr


@pytest.mark.ci
def test_the_drill_starts_a_bot_in_the_oldest_python(tmp_path, namespaces):
    progress = progress_of_drill(tmp_path, require_python(OLDEST), OLD_DRILLED_BOT)
    assert "(3, 9) gets 200" in progress, progress
    assert "blocked a connection to localhost:8080; --allow localhost:8080" in progress


@pytest.mark.ci
def test_the_drill_starts_a_bot_that_reads_no_variable(tmp_path, namespaces):
    require_packages("ccxt")
    progress = progress_of_drill(tmp_path, sys.executable, DRILLED_BOT)
    assert "has funds: True" in progress, progress
    assert "by hand: 200" in progress
    assert "blocked a connection to localhost:8080; --allow localhost:8080" in progress


@pytest.mark.ci
def test_the_bots_own_sitecustomize_runs_too(run_bot, tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text("import sys; sys.is_customized = True")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    assert run_bot("-c", "import sys; print(sys.is_customized)")[0] == "True\n"


@pytest.mark.ci
def test_a_bot_whose_setup_fails_does_not_run(run_bot, tmp_path, capfd):
    with pytest.raises(subprocess.CalledProcessError):
        run_bot("-c", "open('ran', 'w')", writable=[tmp_path], module=tmp_path / "missing.py")
    assert "missing.py" in capfd.readouterr().err
    assert not (tmp_path / "ran").exists()


@pytest.mark.parametrize("line", ["python -I b.py", "python -uS b.py", "py -3 -X dev -Em b", "node b.js", "sh b.sh"])
def test_a_command_without_the_guard_is_refused(line):
    with pytest.raises(ValueError, match=r"keeps the guard from loading|cannot be guarded"):
        require_guard(line.split())


@pytest.mark.parametrize("line", ["python b.py -I", "python3.13 -um b -S", "Python.exe -Wignore::ImportWarning b.py"])
def test_other_options_do_not_count(line):
    assert guarded_python(line.split()) == line.split()[0]


@pytest.mark.parametrize(
    ("head", "python"),
    [
        (b"#!/usr/bin/env python3\n", "python3"),
        (b'#!/bin/sh\n\'\'\'exec\' "/my bot/python" "$0" "$@"\n', "/my bot/python"),
        (b'MZ\0\n#!"C:\\my bot\\python.exe"\r\nPK', "C:\\my bot\\python.exe"),
    ],
)
def test_a_script_names_its_python(tmp_path, head, python):
    (tmp_path / "bot").write_bytes(head)
    assert guarded_python([str(tmp_path / "bot")]) == python


@pytest.mark.ci
def test_a_wrapper_that_drops_the_guard_is_refused(tmp_path):
    require_guard([sys.executable])
    wrapper = tmp_path / "python"
    wrapper.write_text(f'#!/bin/sh\nexec "{sys.executable}" -E "$@"\n')
    wrapper.chmod(0o755)
    with pytest.raises(ValueError, match="does not load the guard"):
        require_guard([str(wrapper)])


@pytest.mark.ci
def test_a_drilled_bots_messages_are_not_sent_and_its_log_is_in_the_copy(tmp_path, namespaces):
    program = """
import time, urllib.request
assert b"message_id" in urllib.request.urlopen("https://api.telegram.org/bot1:token/sendMessage?text=up").read()
began = time.monotonic()
urllib.request.urlopen("https://api.telegram.org/bot1:token/getUpdates?timeout=1").read()
open("log", "w").write(str(time.monotonic() - began >= 1))
"""
    assert "the bot's messages for Telegram are not sent" in progress_of_drill(tmp_path, sys.executable, program)
    assert [str(each.relative_to(tmp_path)) for each in tmp_path.rglob("log")] == ["drill/bot-copies/1/log"]
    assert (tmp_path / "drill/bot-copies/1/log").read_text() == "True"
