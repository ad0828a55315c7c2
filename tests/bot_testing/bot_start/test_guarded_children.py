"""Every Python child of a bot has the guard or does not start, and every kind of Python socket is guarded."""

import subprocess
import sys

import pytest

from matchengine.bot_testing.bot_start.inside.destinations import proxied_host
from matchengine.bot_testing.bot_start.preparation import prepare_bot

PRELUDE = """
import multiprocessing.util, os, subprocess, sys
CHILD = [sys.executable, "-c", "import sys; print('matchengine_inside.guard' in sys.modules)"]
def spawn(words):
    os.waitpid(multiprocessing.util.spawnv_passfds(os.fsencode(words[0]), words, []), 0)
"""


@pytest.fixture(params=[False, True], ids=["backtest", "drill"])
def bot(request, tmp_path):
    return prepare_bot(tmp_path, url="http://127.0.0.1:8080", may_run_other_code=request.param)


def run(bot, text, directory=None):
    command = [sys.executable, "-c", PRELUDE + text]
    return subprocess.run(command, env=bot.environment, cwd=directory, capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    "start",
    [
        "os.environ['PYTHONPATH'] = '.'; spawn(CHILD)",
        "os.environ.clear(); spawn(CHILD)",
        "subprocess.run(CHILD, env={})",
        "os.waitpid(os.posix_spawn(CHILD[0], CHILD, {b'PYTHONPATH': b'.'}), 0)",
        "os.execve(CHILD[0], CHILD, {})",
    ],
)
def test_a_child_has_the_guard_in_any_environment(bot, start):
    ended = run(bot, start)
    assert ended.stdout == "True\n", ended.stderr


def test_a_child_keeps_the_path_that_the_bot_gives_it(bot, tmp_path):
    (tmp_path / "own.py").write_text("print('found')")
    text = f"os.environ['PYTHONPATH'] = {str(tmp_path)!r}; spawn([sys.executable, '-m', 'own'])"
    assert run(bot, text).stdout == "found\n"


@pytest.mark.parametrize("start", ["spawn", "subprocess.run"])
def test_a_child_that_would_ignore_the_guard_does_not_start(bot, start):
    ended = run(bot, f"CHILD.insert(1, '-E'); {start}(CHILD)")
    assert not ended.stdout
    assert "matchengine blocked the unguarded program python" in ended.stderr


@pytest.mark.parametrize(
    ("start", "outcome"),
    [
        ("os.waitstatus_to_exitcode(os.system('touch ran'))", "127"),
        ("os.waitstatus_to_exitcode(os.popen('touch ran').close())", "127"),
        ("subprocess.call(args=['touch ran'], shell=True, executable='bash')", "127"),
        ("subprocess.call('exit 127; touch ran', shell=True)", "127"),
        ("subprocess.call(['touch', 'ran'])", "missing"),
        ("os.execvp('touch', ['touch', 'ran'])", "missing"),
    ],
)
def test_a_refused_program_fails_like_a_missing_one(tmp_path, start, outcome):
    bot = prepare_bot(tmp_path, url="http://127.0.0.1:8080")
    ended = run(bot, f"try: print({start})\nexcept FileNotFoundError: print('missing')", tmp_path)
    assert ended.stdout.strip() == outcome, ended.stderr
    assert not (tmp_path / "ran").exists()
    assert bot.blocked()[0].endswith((" touch", " exit"))


def test_the_program_of_a_library_is_told_from_the_bots_own(tmp_path):
    (tmp_path / "site-packages").mkdir()
    (tmp_path / "site-packages" / "library.py").write_text("import os; os.popen('lscpu').close()")
    bot = prepare_bot(tmp_path, url="http://127.0.0.1:8080")
    run(bot, "sys.path.append('site-packages'); import library; os.popen('lscpu').close()", tmp_path)
    assert bot.blocked() == ["the shell command lscpu (for a library)", "the shell command lscpu"]


@pytest.mark.parametrize(
    ("data", "host"),
    [
        (b"GET http://user@binance.com/path HTTP/1.1\r\n", "binance.com"),
        (b"GET http://binance.com/" + b"long" * 2000 + b" HTTP/1.1\r\n", "binance.com"),
        (b"CONNECT [::1]:443 HTTP/1.0\r\n", "[::1]"),
        (b"BOUGHT https://binance.com/trade", ""),
        (b"SOLD https://binance.com/trade at 7\r\n", ""),
        (b"CONNECT failed", ""),
    ],
    ids=range(6),
)
def test_only_a_request_line_asks_a_proxy(data, host):
    assert proxied_host(data) == host


def test_a_librarys_annotations_are_not_evaluated(bot, tmp_path):
    (tmp_path / "binance").mkdir()
    (tmp_path / "binance" / "__init__.py").write_text("from . import client\nBinanceSocketManager = None")
    (tmp_path / "binance" / "client.py").write_text(
        "class BaseClient:\n"
        "    def __init__(self, api_key: OnlyForTypeCheckers = None, api_secret=None): print(api_key)\n"
    )
    ended = run(bot, "import binance; binance.client.BaseClient('own')", tmp_path)
    assert ended.stdout == "madeup\n", ended.stderr


def test_a_socket_of_gevent_sends_nothing_to_a_proxy(bot):
    run(bot, r"import gevent.socket as g; ends = g.socketpair(); ends[0].send(b'CONNECT binance.com:443 HTTP/1.1\r\n')")
    assert bot.blocked() == ["binance.com through a proxy"]


@pytest.mark.parametrize("is_confined", [False, True])
def test_other_code_runs_only_where_it_is_confined(tmp_path, is_confined):
    (tmp_path / "nautilus_trader.py").touch()
    bot = prepare_bot(tmp_path, url="http://127.0.0.1:8080", may_run_other_code=is_confined)
    ended = run(bot, "os.system('echo shell'); import nautilus_trader; print('client')", tmp_path)
    assert ended.stdout.split() == (["shell", "client"] if is_confined else [])
    assert ("Take its real keys away" in bot.refusal()) is not is_confined
