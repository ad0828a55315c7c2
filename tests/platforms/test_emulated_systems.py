"""The built wheel on a Python for Windows under Wine, and on a Python for ARM under qemu."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest
from released_histories import HISTORIES

from matchengine.exchange.levels import KERNEL_LEVEL

pytestmark = [pytest.mark.nightly, pytest.mark.timeout(3600)]

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
WINDOWS_PYTHON = ROOT / "build/wine/python"
ARM_PYTHON = ROOT / "build/qemu/python"
PYTHON = "python" + (ROOT / ".python-version").read_text().strip()
WINE = HERE / "wine.sh"
#: Where Debian's package has the C library for ARM.
ARM_SYSTEM = "/usr/aarch64-linux-gnu"

KERNEL_HISTORIES = [(first, last, seed) for first, last, seed in HISTORIES if last >= KERNEL_LEVEL]
#: Prints lines of released_histories.txt.
DIGESTS = """
import matchengine.venue.journal.fast_loops
from matchengine.exchange.matching_engine import IS_COMPILED, MatchingEngine
from released_histories import digest

assert IS_COMPILED
for history in {histories}:
    print(*history, digest(MatchingEngine, *history))
"""
#: Runs a Python program under the guard.
GUARDED = """
import pathlib, subprocess, sys, tempfile
from matchengine.bot_testing.bot_start.preparation import prepare_bot

bot = prepare_bot(pathlib.Path(), url="http://127.0.0.1:8080", writable=[pathlib.Path(tempfile.gettempdir())])
sys.exit(subprocess.call([sys.executable, *sys.argv[1:]], env=bot.environment))
"""
#: It waits in an event loop, and then without one.
BOT = """
import asyncio, importlib.util, time
import ccxt.async_support

assert importlib.util.find_spec("matchengine") is None

async def buy():
    async with ccxt.async_support.binance({"apiKey": "own", "secret": "own"}) as exchange:
        for _ in range(3):
            await exchange.create_market_buy_order("BTC/USDT", 0.001)
            await asyncio.sleep(600)

asyncio.run(buy())
time.sleep(86_400)
"""


def run(*command, cwd=None, **variables):
    """The output of a command, which finds nothing of this process's Python."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "PYTEST"))}
    ended = subprocess.run(
        command, cwd=cwd, env=inherited | variables, stdin=subprocess.DEVNULL, capture_output=True, check=False
    )
    assert ended.returncode == 0, (ended.stdout + ended.stderr).decode(errors="replace")
    return ended.stdout.decode(errors="replace")


def require(name, python, *programs):
    if not python.exists() or not all(map(shutil.which, programs)):
        pytest.skip(f"{name} is not installed: tests/install.sh {name} installs it")


def build_wheel(directory):
    """The wheel without compiled modules.  It is built in a copy, because a build writes into its source."""
    source = directory / "source"
    left_out = shutil.ignore_patterns(".*", "build", "dist", "tests", "*.so", "*.egg-info", "__pycache__")
    shutil.copytree(ROOT, source, ignore=left_out)
    options = ["--quiet", "--no-build-isolation", "--no-deps", "--wheel-dir", directory]
    run(sys.executable, "-m", "pip", "wheel", *options, source, MATCHENGINE_COMPILE="0")
    [wheel] = directory.glob("*.whl")
    return wheel


def cross_compile(directory, packages, *, compiler, headers, flags=(), link_with=(), suffix):
    """Have setup.py compile the modules with another compiler, and put them into the installed package."""
    built = directory / "modules"
    run(
        *(sys.executable, "setup.py", "--quiet", "build_ext", "--build-lib", built),
        cwd=directory / "source",
        MATCHENGINE_COMPILE="1",
        CC=compiler,
        CFLAGS=shlex.join([f"-I{headers}", *flags]),
        LDSHARED=shlex.join([compiler, "-shared", *map(str, link_with)]),
    )
    for module in built.rglob("*.so"):
        # The file's name has the suffix of this Python.
        name = module.name.partition(".")[0]
        shutil.copy(module, packages / module.parent.relative_to(built) / f"{name}{suffix}")


def check_digests(python, histories):
    printed = run(*python, "-c", DIGESTS.format(histories=histories), cwd=ROOT / "tests/exchange").splitlines()
    released = (ROOT / "tests/exchange/released_histories.txt").read_text("utf-8").splitlines()
    wanted = [line for line in released if tuple(map(int, line.split()[:3])) in histories]
    assert len(wanted) == len(histories)
    assert printed == wanted


@pytest.fixture(scope="module")
def windows_python(tmp_path_factory):
    """The command of a virtual environment in which pip for Windows has installed the wheel."""
    require("wine", WINDOWS_PYTHON, "wine", "x86_64-w64-mingw32-gcc")
    directory = tmp_path_factory.mktemp("windows")
    wheel = build_wheel(directory)
    run(WINE, "python", "-m", "venv", "--system-site-packages", "--without-pip", "venv", cwd=directory)
    python = [WINE, directory / "venv/Scripts/python.exe"]
    run(*python, "-m", "pip", "install", "--no-index", f"{wheel.name}[web,data]", cwd=directory)
    cross_compile(
        directory,
        directory / "venv/Lib/site-packages",
        compiler="x86_64-w64-mingw32-gcc",
        headers=WINDOWS_PYTHON / "include",
        # What setup.py adds when it runs on Windows.
        flags=["-mno-ms-bitfields"],
        link_with=["-static", WINDOWS_PYTHON / (PYTHON.replace(".", "") + ".dll")],
        suffix=".pyd",
    )
    return python


def test_the_kernel_tells_on_windows_what_was_released(windows_python):
    check_digests(windows_python, KERNEL_HISTORIES)


def test_the_package_works_on_windows(windows_python, tmp_path):
    options = ["-c", "laptop.ini", "-p", "no:cacheprovider", "--basetemp", f"Z:{tmp_path}"]
    report = run(*windows_python, "-m", "pytest", *options, "test_laptop.py", cwd=HERE)
    assert "platform win32" in report
    assert "SKIPPED" not in report, report


@pytest.fixture(scope="module")
def pure_wheel(tmp_path_factory):
    return build_wheel(tmp_path_factory.mktemp("pure"))


def install(wheel, packages):
    run(sys.executable, "-m", "pip", "install", "--no-deps", "--no-compile", "--target", packages, wheel)


@pytest.fixture(scope="module")
def pure_windows_python(pure_wheel):
    require("wine", WINDOWS_PYTHON, "wine")
    directory = pure_wheel.parent
    run(WINE, "python", "-m", "venv", "--system-site-packages", "--without-pip", "venv", cwd=directory)
    install(pure_wheel, directory / "venv/Lib/site-packages")
    return [WINE, directory / "venv/Scripts/python.exe"]


def own_wine_server(directory):
    """Variables for a new prefix.  Wine's server creates the sockets, so it has to start inside the namespace."""
    shared = WINDOWS_PYTHON.with_name("prefix")
    prefix = directory / "prefix"
    shutil.copytree(shared, prefix, symlinks=True, ignore=shutil.ignore_patterns("drive_c", "wineserver"))
    (prefix / "drive_c").symlink_to(shared / "drive_c")
    return {"MATCHENGINE_WINE_PREFIX": str(prefix)}


def run_at_mocks(directory, *command, **variables):
    """The output of a command in a namespace that has only loopback, and what the mocks there have received."""
    sandbox = ("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc")
    job = json.dumps([list(map(str, command)), {"PATH": os.environ["PATH"], "HOME": str(directory), **variables}])
    mocks = [*sandbox, sys.executable, ROOT / "tests/bot_testing/bot_start/at_mocks.py"]
    ended = subprocess.run(mocks, input=job.encode(), cwd=directory, capture_output=True, check=False)
    assert ended.returncode == 0, ended.stderr.decode(errors="replace")
    return json.loads(ended.stdout)


def backtest(directory, python, bot_python, *bot, **variables):
    """The report for a bot in an hour of March."""
    march_ms = 1_709_251_200_000
    rows = (f"{march_ms + minute * 60_000},60000,60010,59990,60000,10\n" for minute in range(60))
    (directory / "BTCUSDT-1m-2024-03.csv").write_text("open_time,open,high,low,close,volume\n" + "".join(rows))
    command = ["-m", "matchengine.cli.main", "backtest", "BTCUSDT-1m-2024-03.csv", "--timeout", "200", "--json"]
    output, _ = run_at_mocks(directory, *python, *command, "--", bot_python, *bot, **variables)
    return json.loads(output)


def check_backtest(directory, python, bot_python, **variables):
    (directory / "bot.py").write_text(BOT)
    assert backtest(directory, python, bot_python, "bot.py", **variables)["blocked"] == []
    fills = (directory / "backtest/fills.csv").read_text()
    assert set(re.findall(r"2024-03-01.(\d\d:\d\d)", fills)) == {"00:15", "00:25", "00:35"}
    assert "new uPlot(" in (directory / "backtest/report.html").read_text("utf-8")


def test_the_pure_wheel_backtests_a_bot_of_another_environment(pure_wheel, tmp_path, namespaces):
    packages = {}
    for name in ("ours", "bots"):
        run(sys.executable, "-m", "venv", "--without-pip", tmp_path / name)
        [packages[name]] = (tmp_path / name).glob("lib/*/site-packages")
        # This gives the libraries, but not the editable matchengine, which is a .pth file itself.
        (packages[name] / "libraries.pth").write_text(sysconfig.get_path("purelib"))
    install(pure_wheel, packages["ours"])
    check_backtest(tmp_path, [tmp_path / "ours/bin/python"], tmp_path / "bots/bin/python")


def test_a_backtest_runs_on_windows(pure_windows_python, tmp_path, namespaces):
    check_backtest(tmp_path, pure_windows_python, f"Z:{WINDOWS_PYTHON}/python.exe", **own_wine_server(tmp_path))


def test_threads_take_turns_on_windows(pure_windows_python, tmp_path, namespaces):
    variables = own_wine_server(tmp_path)

    def run_bot(name, *arguments):
        bot = f"Z:{ROOT}/tests/bot_testing/backtest/bots/{name}"
        return backtest(tmp_path, pure_windows_python, f"Z:{WINDOWS_PYTHON}/python.exe", bot, *arguments, **variables)

    # Wine reports our own CPU time as that of any other process, so it cannot tell whether a child is at work.
    left_out = ("child_that_is_polled", "pools_of_processes_that_stay")
    # Windows has no alarm signal, and cannot poll a plain pipe.
    left_out += ("alarms", "thread_that_reads_a_pipe")
    assert run_bot("every_wait.py", *left_out)["ending"] == "the bot has ended by itself"
    results = []
    for _ in range(2):
        # In 45 minutes: a buy every 2 minutes, another every 3, and a sale for each closed candle of the stream.
        assert run_bot("four_threads.py")["fills"] == 23 + 15 + 44
        results.append((tmp_path / "backtest/fills.csv").read_text())
    assert results[0] == results[1]


def test_the_guard_holds_on_windows(pure_windows_python, tmp_path, namespaces):
    bot = [f"Z:{ROOT}/tests/bot_testing/bot_start/connecting_bot.py", "192.0.2.1"]
    output, received = run_at_mocks(tmp_path, *pure_windows_python, "-c", GUARDED, *bot, **own_wine_server(tmp_path))
    assert [way for way, is_blocked in json.loads(output).items() if not is_blocked] == ["venue", "own server"]
    assert [each for each in received if each != ["127.0.0.1", ""]] == [["127.0.0.1", "hello"]]


def test_the_kernel_tells_on_arm_what_was_released(tmp_path):
    require("qemu", ARM_PYTHON, "qemu-aarch64", "aarch64-linux-gnu-gcc")
    packages = tmp_path / "packages"
    install(build_wheel(tmp_path), packages)
    headers = ARM_PYTHON / "include" / PYTHON
    cross_compile(tmp_path, packages, compiler="aarch64-linux-gnu-gcc", headers=headers, suffix=".so")
    python = ["qemu-aarch64", "-L", ARM_SYSTEM, "-E", f"PYTHONPATH={packages}", ARM_PYTHON / "bin" / PYTHON]
    # Only some, because emulation is slow.
    check_digests(python, KERNEL_HISTORIES[::4])
