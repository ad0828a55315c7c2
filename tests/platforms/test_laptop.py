"""The installed package, used as on a laptop, on whatever system runs this file.

It needs the package with its extras ``web`` and ``data``, pytest and ccxt, and ``tests/support/fix_client.py``:

    python -m pytest -c tests/platforms/laptop.ini tests/platforms/test_laptop.py
"""

import ctypes
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import sysconfig
import time
import urllib.request
from contextlib import contextmanager, suppress
from importlib.util import find_spec
from pathlib import Path

import psutil
import pytest

from fix_client import FixClient
from matchengine.cluster.processes import free_addresses

pytestmark = pytest.mark.nightly
needs_ccxt = pytest.mark.skipif(find_spec("ccxt") is None, reason="the package ccxt is not installed")

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
IS_WINDOWS = sys.platform == "win32"
MATCHENGINE = Path(sysconfig.get_path("scripts"), "matchengine.exe" if IS_WINDOWS else "matchengine")
#: It only ends what hangs.
PATIENCE_S = 600
#: Python prints this if Wine refuses one of two simultaneous sends to the event loop.  Ctrl-C still works.
WAKE_UP_WARNING = "Exception ignored while trying to send to the signal wakeup fd:\nTraceback"

#: Prints the help of every command, and of every command below it.
ALL_HELP = """
from matchengine.cli.main import app, main

def show(command, words):
    assert main([*words, "--help"]) in (0, None), words
    for name in command:
        if not name.startswith("-"):
            show(command[name], [*words, name])

show(app, [])
"""
#: Buys and sells until Ctrl-C, and then says so.
DRILLED_BOT = """
import os, signal, threading, time
import ccxt
from matchengine.testing import redirect_ccxt
from retries import retry

stop = threading.Event()
signal.signal(signal.SIGINT, lambda *_: stop.set())
exchange = ccxt.binance({"apiKey": os.environ["MATCHENGINE_API_KEY"], "secret": os.environ["MATCHENGINE_SECRET"]})
redirect_ccxt(exchange, os.environ["MATCHENGINE_URL"])
while not stop.is_set():
    try:
        exchange.create_order("BTC/USDT", "limit", "buy", 0.001, 30000, {"timeInForce": "IOC"})
    except ccxt.OperationFailed:
        time.sleep(exchange.options["recvWindow"] / 1000)
        retry(exchange.fetch_balance)
    time.sleep(0.5)
print("the bot has cleaned up")
"""


def until(condition, explain):
    """The first true result of ``condition``."""
    deadline = time.monotonic() + PATIENCE_S
    while not (result := condition()):
        assert time.monotonic() < deadline, explain()
        time.sleep(0.1)
    return result


def is_alive(process):
    with suppress(psutil.NoSuchProcess):
        return process.is_running() and process.status() != psutil.STATUS_ZOMBIE
    return False


class Program:
    """A program in a terminal of its own.  Its output goes to files, which no child can keep a reader waiting for."""

    def __init__(self, command, directory, name, variables):
        self._stdout = directory / f"{name}.out"
        self._stderr = directory / f"{name}.err"
        terminal = {"creationflags": subprocess.CREATE_NO_WINDOW} if IS_WINDOWS else {"start_new_session": True}
        with self._stdout.open("wb") as stdout, self._stderr.open("wb") as stderr:
            self.process = subprocess.Popen(
                command,
                cwd=directory,
                env=os.environ | variables,
                stdin=subprocess.DEVNULL,
                stdout=stdout,
                stderr=stderr,
                **terminal,
            )

    @property
    def output(self):
        return self._stdout.read_text("utf-8", "replace")

    @property
    def errors(self):
        return self._stderr.read_text("utf-8", "replace")

    def report(self):
        return f"{self.process.args}: exit code {self.process.poll()}\n{self.output}\n{self.errors}"

    def event(self, name):
        """Wait for a line of JSON with this event."""

        def find():
            assert self.process.poll() is None, self.report()
            *lines, _unfinished = self.output.split("\n")
            return next((event for event in map(json.loads, lines) if event["event"] == name), None)

        return until(find, self.report)

    def descendants(self):
        return psutil.Process(self.process.pid).children(recursive=True)

    def finish(self, exit_code=0):
        until(lambda: self.process.poll() is not None, self.report)
        assert self.process.returncode == exit_code, self.report()
        assert "Traceback" not in self.errors.replace(WAKE_UP_WARNING, ""), self.report()
        return self

    def press_ctrl_c(self):
        if IS_WINDOWS:
            subprocess.run([sys.executable, HERE / "press_ctrl_c.py", str(self.process.pid)], check=True)
        else:
            os.killpg(self.process.pid, signal.SIGINT)

    def stop(self):
        self.press_ctrl_c()
        return self.finish()

    def kill(self):
        if self.process.poll() is None:
            for process in [psutil.Process(self.process.pid), *self.descendants()]:
                with suppress(psutil.NoSuchProcess):
                    process.kill()
        self.process.wait()


class Laptop:
    """Starts programs in one directory."""

    def __init__(self, directory):
        self.directory = directory
        self.programs = []

    def start(self, *command, **variables):
        program = Program(command, self.directory, f"program-{len(self.programs)}", variables)
        self.programs.append(program)
        return program

    def python(self, *arguments, **variables):
        return self.start(sys.executable, *arguments, **variables).finish().output

    def start_command(self, line, *more, **variables):
        return self.start(MATCHENGINE, *line.split(), *more, **variables)

    def command(self, line, *more, **variables):
        return self.start_command(line, *more, **variables).finish().output

    def write(self, name, text):
        (self.directory / name).write_text(text, "utf-8")
        return name

    def write_venue(self, name, *, nodes, past):
        """The default market, on free ports."""
        self.command("init crypto", name)
        text = (self.directory / name).read_text("utf-8")
        text = re.sub(r"(?m)^nodes = .*", f"nodes = {nodes}\nport = 0", text)
        text = text.replace('"127.0.0.1"', '"127.0.0.1:0"')
        text = re.sub(r"(?m)^past = .*", f'past = "{past}"' if past else "", text)
        return self.write(name, text)


@contextmanager
def laptop_in(directory):
    if IS_WINDOWS:
        # Otherwise the programs would ignore Ctrl-C if whatever has started pytest does.
        ctypes.windll.kernel32.SetConsoleCtrlHandler(None, False)
    laptop = Laptop(directory)
    try:
        yield laptop
    finally:
        for program in laptop.programs:
            program.kill()


@pytest.fixture
def laptop(tmp_path):
    with laptop_in(tmp_path) as laptop:
        yield laptop


class OpenVenue:
    """``matchengine up``, once it is ready."""

    def __init__(self, laptop, file):
        self.laptop = laptop
        self.up = laptop.start_command("up --json", file)
        self.ready = self.up.event("ready")

    def command(self, line, **variables):
        return self.laptop.command(line, MATCHENGINE_ADDRESSES=",".join(self.ready["nodes"]), **variables)

    def node(self):
        return psutil.Process(self.ready["pids"]["node1"])


@pytest.fixture(scope="module")
def market(tmp_path_factory):
    """Three nodes that several tests share, in a directory whose name is as awkward as a user's."""
    with laptop_in(tmp_path_factory.mktemp("Zoë's market ")) as laptop:
        yield OpenVenue(laptop, laptop.write_venue("crypto.toml", nodes=3, past="10m"))


def block(page, language, containing):
    """The first block of code on a page that has these words."""
    blocks = re.findall(rf"(?ms)^```{language}\n(.*?)^```", (ROOT / page).read_text("utf-8"))
    return next(text for text in blocks if containing in text)


def moved(text, addresses):
    """A program of the manual with other addresses, because its own may be in use."""
    for old, new in addresses.items():
        assert old in text
        text = text.replace(old, new)
    return text


def wait_for_the_end_of(processes):
    until(lambda: not any(map(is_alive, processes)), lambda: list(filter(is_alive, processes)))


def wait_for_all_nodes(laptop, addresses, explain):
    """On a busy computer a node can start more slowly than a client gives up, and Ctrl-C would interrupt its start."""
    nodes = ",".join(addresses)
    until(lambda: laptop.start_command("cluster status --addresses", nodes).process.wait() == 0, explain)


@contextmanager
def fix_session(address):
    bob = FixClient(address, "BOB", timeout_s=PATIENCE_S)
    try:
        yield bob.log_on((108, 300))
    finally:
        bob.disconnect()


# --- commands --------------------------------------------------------------------------------


def test_every_command_has_its_help(laptop):
    shown = laptop.python("-c", ALL_HELP, PYTHONIOENCODING="cp1252")
    for command in ("up", "chaos", "simulate", "export postgres", "cert ca"):
        assert f"Usage: matchengine {command} " in shown


def test_the_demo_loses_no_order(laptop):
    assert "lost 0, doubled 0, state hashes agree: yes" in laptop.command("demo --seconds 4 --rate 200")


def test_replay_goes_on_when_its_leader_is_killed(laptop):
    rows = [f"new,{number},{('buy', 'sell')[number % 2]},10.25,5" for number in range(1, 201)]
    laptop.write("orders.csv", "\n".join(["action,cl_ord_id,side,price,quantity", *rows]))
    laptop.command("replay orders.csv --format csv --nodes 3 --batch 10 --kill-leader-at 0.5 --reports fills.csv")
    _head, *fills = (laptop.directory / "fills.csv").read_text("utf-8").splitlines()
    assert len(fills) == 100


def test_the_simulator_runs(laptop):
    laptop.command("simulate --seed 7 --steps 2000")


@pytest.mark.skipif(sys.platform == "linux", reason="Linux has all that chaos needs")
def test_chaos_says_that_it_needs_linux(laptop):
    [sentence] = laptop.start_command("chaos").finish(exit_code=3).errors.splitlines()
    assert "Linux" in sentence


@pytest.mark.skipif(not IS_WINDOWS, reason="only Windows lacks what the backend needs")
def test_the_hashicorp_backend_says_that_it_needs_another_system(laptop):
    [address] = free_addresses(1)
    node = laptop.start_command(f"node --id a --address {address} --data-dir a --bootstrap --engine hashicorp")
    *_log, sentence = node.finish(exit_code=1).errors.splitlines()
    assert "Linux" in sentence


def test_a_node_serves_tls_and_metrics_until_ctrl_c(laptop):
    address, metrics = free_addresses(2)
    laptop.command("cert ca")
    laptop.command("cert node a")
    laptop.command("cert client root --role admin")
    node = laptop.start_command(
        f"node --id a --address {address} --data-dir a --bootstrap --tls certs/a --metrics {metrics}"
    )

    def scrape():
        assert node.process.poll() is None, node.report()
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with suppress(OSError):
            direct.open(f"http://{metrics}/readyz", timeout=PATIENCE_S).close()
            with direct.open(f"http://{metrics}/metrics", timeout=PATIENCE_S) as response:
                return response.read().decode()

    assert re.search(r"(?m)^matchengine_\w*free_bytes\S* [1-9]", until(scrape, node.report))
    assert "leader" in laptop.command(f"cluster status --addresses {address} --tls certs/root")
    node.stop()


# --- bots ------------------------------------------------------------------------------------


@needs_ccxt
def test_the_tests_of_the_example_bot_pass(laptop):
    for name in ("retries.py", "stop_bot.py", "test_stop_bot.py"):
        shutil.copy(ROOT / "examples" / name, laptop.directory)
    assert re.search(r"\d+ passed", laptop.python("-m", "pytest", "-q", "test_stop_bot.py"))


@needs_ccxt
def test_a_drill_kills_the_leader_and_stops_the_bot_with_ctrl_c(laptop):
    file = laptop.write_venue("crypto.toml", nodes=1, past=None)
    bot = laptop.write("bot.py", DRILLED_BOT)
    shutil.copy(ROOT / "examples" / "retries.py", laptop.directory)
    drill = laptop.start_command(f"drill {file} --faults killed-leader --json --", sys.executable, bot).finish()
    assert json.loads(drill.output)["verdict"] == "passed"
    assert "the bot has cleaned up" in drill.errors


# --- the library -----------------------------------------------------------------------------


def test_an_order_book_matches_single_orders_and_columns(laptop):
    program = block("README.md", "python", "OrderBook(")
    program += "print(book.replay(BUY, [1, 7], 100.05).trades['lots'].tolist())"
    trade, lots = laptop.python(laptop.write("first_book.py", program)).splitlines()
    assert trade == "<Trade 1: 4 at 100.05, order 2 buys from order 1>"
    assert lots == "[1, 5]"


def test_the_counter_of_the_readme_continues_after_a_restart(laptop):
    [address] = free_addresses(1)
    laptop.write("counter.py", moved(block("README.md", "python", "class Counter"), {"127.0.0.1:7001": address}))
    assert laptop.python("counter.py") == "1 3 6\n"
    assert laptop.python("counter.py") == "7 9 12\n"


def test_the_store_runs_as_its_page_shows(laptop):
    addresses = dict(zip(("127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"), free_addresses(3), strict=True))
    for name in ("node.py", "keys.py"):
        laptop.write(name, moved(block("docs/guides/store.md", "python", f"# {name}"), addresses))
    nodes = [laptop.start(sys.executable, "node.py", name) for name in "abc"]
    wait_for_all_nodes(laptop, addresses.values(), lambda: [node.report() for node in nodes])
    assert laptop.python("keys.py") == block("docs/guides/store.md", "text", "theme/colour")
    for node in nodes:
        node.stop()


def test_a_late_member_gets_a_snapshot_after_segments_were_dropped(laptop):
    laptop.python(HERE / "late_member.py", *free_addresses(2))
    assert 1 <= len(list(laptop.directory.glob("first/snapshots/*"))) <= 3
    assert list(laptop.directory.glob("late/snapshots/*.snap"))


# --- the end of a venue ----------------------------------------------------------------------


def test_a_killed_up_leaves_no_child_and_the_next_one_stops_in_order(laptop):
    file = laptop.write_venue("crypto.toml", nodes=1, past=None)
    killed = OpenVenue(laptop, file)
    killed.command("deposit 7 USDT 1234")
    children = killed.up.descendants()
    # On Windows the process that we started is only a launcher.
    killed.node().parent().kill()
    wait_for_the_end_of(children)

    again = OpenVenue(laptop, file)
    assert "1234" in again.command("balances --account 7").replace(",", "")
    second = laptop.start_command("up", file).finish(exit_code=1)
    assert "another `matchengine up` runs there" in second.errors
    children = again.up.descendants()
    with fix_session(again.ready["fix"]) as bob:
        again.up.press_ctrl_c()
        assert "5" in (message.type for message in iter(bob.next, None))  # a gateway that is killed logs nobody out
    again.up.finish()
    wait_for_the_end_of(children)


def test_the_welcome_survives_cp1252(laptop):
    up = laptop.start_command("up", laptop.write_venue("Łódź.toml", nodes=1, past=None), PYTHONIOENCODING="cp1252")
    until(lambda: "In another shell" in up.output or up.process.poll() is not None, up.report)
    assert "The venue is open" in up.output, up.report()
    up.stop()


# --- a running venue -------------------------------------------------------------------------


@needs_ccxt
def test_the_first_order_of_a_bot_buys(market):
    bot = market.laptop.write("bot.py", (ROOT / "examples/first_order.py").read_text("utf-8"))
    assert market.laptop.python(bot, f"http://{market.ready['web']}").startswith("bought 0.01 BTC at ")


def test_client_commands_print_their_tables_in_cp1252(market):
    assert "30000" in market.command("submit BTCUSDT buy 0.001 --price 30000 --id 77", PYTHONIOENCODING="cp1252")
    assert "bid" in market.command("book BTCUSDT", PYTHONIOENCODING="cp1252")
    assert "USDT" in market.command("balances", PYTHONIOENCODING="cp1252")


def test_a_command_that_follows_a_feed_ends_at_ctrl_c(market):
    trades = market.laptop.start_command("trades BTCUSDT --after 0 --addresses", market.ready["nodes"][0])
    until(lambda: "BTCUSDT" in trades.output, trades.report)
    trades.press_ctrl_c()
    trades.finish(exit_code=130)


def test_a_fix_client_gets_a_fill(market):
    with fix_session(market.ready["fix"]) as bob:
        bob.order("first", 1, "0.001", "", (59, 0), symbol="BTCUSDT")
        assert "F" in (message.get(150) for message in iter(bob.next, None))


def test_the_archive_continues_its_parquet_files(market):
    parquet = pytest.importorskip("pyarrow.parquet")

    def archived_trades():
        market.command("archive --dir archive --once")
        return parquet.read_table(market.laptop.directory / "archive/all/trades").num_rows

    before = archived_trades()
    market.command("submit BTCUSDT buy 0.001 --id 78")
    assert 0 < before < archived_trades()


def test_a_backup_passes_the_audit_and_is_restored(market):
    laptop = market.laptop
    [address] = free_addresses(1)
    market.command("deposit 8 USDT 4321")
    market.command("backup --journal venue.backup")
    laptop.command("audit venue.backup")
    laptop.command(f"restore venue.backup --id copy --address {address} --data-dir copy")
    node = laptop.start_command(f"node --id copy --address {address} --data-dir copy")
    wait_for_all_nodes(laptop, [address], node.report)
    assert "4321" in laptop.command(f"balances --account 8 --addresses {address}").replace(",", "")
    node.stop()


def test_up_restarts_a_killed_node(market):
    market.node().kill()
    restarted = market.up.event("restarted")
    assert is_alive(psutil.Process(restarted["pid"]))
    wait_for_all_nodes(market.laptop, market.ready["nodes"], market.up.report)
