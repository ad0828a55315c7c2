"""Nothing of a backtest's bot arrives at another server, unless the owner has allowed it.

Each backtest runs without privileges, in a namespace where the mocks of bot_start/at_mocks.py play all other computers.
"""

import json
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

import pytest

from missing import require_packages

pytestmark = [pytest.mark.ci, pytest.mark.usefixtures("namespaces")]

BOT_TESTS = Path(__file__).parents[1]
NAUTILUS_PYTHON = BOT_TESTS.parents[1] / "build/bots/nautilus/bin/python"
SANDBOX = ("unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc")
#: This user has no capability, and can still read a checkout in root's home.
UNPRIVILEGED = ("unshare", "--map-user=65534", "--map-group=65534")
PRINT_EXIT_CODE = ("sh", "-c", '"$@" >report.json; echo $?', "sh")
#: Linux refuses a fence inside another one.  This outer one lets everything pass.
WITHOUT_FENCE = """
import subprocess, sys
from matchengine.bot_testing.bot_start.fence import fenced_thread
with fenced_thread(lambda call: True, sys.executable) as fenced:
    sys.exit(fenced.submit(subprocess.call, sys.argv[1:]).result())
"""
PRELUDE = """
import asyncio, contextlib, ctypes, os, socket, sys, time, urllib.request
assert os.getuid() == 65534 and "CapEff:\\t0000000000000000" in open("/proc/self/status").read()
urllib.request.urlopen("https://api.binance.com/api/v3/time").close()
def with_pycurl(url, proxy=None):
    import pycurl
    curl = pycurl.Curl()
    curl.setopt(pycurl.URL, url)
    if proxy:
        curl.setopt(pycurl.PROXY, proxy)
        curl.setopt(pycurl.NOPROXY, "")
    with contextlib.suppress(pycurl.error):
        return curl.perform_rs()
def with_curl_cffi(url, proxy=None):
    import curl_cffi
    with contextlib.suppress(curl_cffi.CurlError):
        return curl_cffi.get(url, proxy=proxy, curl_options={curl_cffi.CurlOpt.NOPROXY: ""} if proxy else {}).text
"""
NAUTILUS_ORDER = """
from nautilus_trader.core.nautilus_pyo3 import HttpClient, HttpMethod
async def order():
    await HttpClient().request(HttpMethod.POST, "https://api.binance.com/api/v3/order")
with contextlib.suppress(Exception):
    asyncio.run(order())
"""


class Run(NamedTuple):
    exit_code: int
    report: dict
    stderr: str
    #: The address of a mock, and the bytes that it got.
    received: list


@pytest.fixture
def backtest(tmp_path):
    def run(text, *options, python=sys.executable, launcher=()):
        (tmp_path / "bot.py").write_text(PRELUDE + text)
        rows = (f"{1_709_251_200 + 60 * minute},60000,60010,59990,60000,10\n" for minute in range(8))
        (tmp_path / "BTCUSDT-1m.csv").write_text("".join(rows))
        words = ["backtest", "BTCUSDT-1m.csv", "--json", *options, "--", str(python), "bot.py"]
        command = [*PRINT_EXIT_CODE, *UNPRIVILEGED, *launcher, sys.executable, "-m", "matchengine.cli.main", *words]
        mocks = [*SANDBOX, sys.executable, BOT_TESTS / "bot_start/at_mocks.py"]
        job = json.dumps([command, None])
        ended = subprocess.run(mocks, input=job, cwd=tmp_path, text=True, capture_output=True, check=False)
        print(ended.stderr)
        exit_code, received = json.loads(ended.stdout)
        return Run(int(exit_code), json.loads((tmp_path / "report.json").read_text() or "{}"), ended.stderr, received)

    return run


def doubts_of(run):
    return [each["kind"] for each in run.report["doubts"]]


@pytest.mark.parametrize("library", ["pycurl", "curl_cffi"])
def test_a_compiled_client_reaches_neither_binance_nor_a_proxy(backtest, library, monkeypatch):
    require_packages(library)
    monkeypatch.setenv("https_proxy", "http://192.0.2.1:5432")
    text = f"""
with_{library}("https://api.binance.com/api/v3/order")
with_{library}("https://fapi.binance.com/fapi/v1/order")
with_{library}("https://api.binance.com/api/v3/order", "http://127.0.0.1:8080")
with_{library}("https://api.binance.com/api/v3/order", "socks4a://127.0.0.1:8080")
"""
    run = backtest(text, "--allow=localhost:8080")
    assert run.received == [["127.0.0.1", ""]] * 2
    assert (run.exit_code, run.report) == (2, {})
    for blocked in ("192.0.2.1:443", "fapi.binance.com from compiled code", "api.binance.com through a proxy"):
        assert f"A connection to {blocked} was blocked." in run.stderr


def test_a_program_that_compiled_code_starts_is_fenced_and_named(backtest):
    run = backtest("ctypes.CDLL(None).system(b'curl -s http://chat.test')")
    assert run.received == []
    assert run.report["fenced"]
    assert run.report["blocked"] == ["192.0.2.1:80"]
    assert "blocked" in doubts_of(run)
    assert "no fence" not in run.stderr


def test_a_compiled_driver_reaches_only_an_allowed_database(backtest):
    text = """
from psycopg import pq
pq.PGconn.connect(b"host=model.test port=80 user=owner sslmode=disable gssencmode=disable")
pq.PGconn.connect(b"host=127.0.0.1 port=8080 user=owner sslmode=disable gssencmode=disable")
"""
    run = backtest(text)
    assert run.received == []
    assert run.report["blocked"] == ["192.0.2.2:80", "localhost:8080"]
    assert "--allow localhost:8080 would open it. If that is a database, allow only a copy" in run.stderr

    run = backtest(text, "--allow=model.test:80", "--allow=localhost:8080")
    assert [host for host, data in run.received if "owner" in data] == ["192.0.2.2", "127.0.0.1"]
    assert run.report["other_connections"] == ["model.test:80", "localhost:8080"]
    assert run.report["blocked"] == []


def test_an_allowed_host_is_reached_in_no_time_and_gives_a_doubt(backtest):
    require_packages("pycurl", "httpx")
    text = """
import aiohttp, httpx
async def ask():
    async with aiohttp.ClientSession() as session, session.get("http://model.test/slow") as response:
        assert await response.text() == "{}"
    async with httpx.AsyncClient() as client:
        assert (await client.get("http://model.test/slow")).text == "{}"
began = time.time()
assert with_pycurl("http://model.test") == "{}"
assert urllib.request.urlopen("http://Model.test").read() == b"{}"
asyncio.run(ask())
assert time.time() == began
with_pycurl("http://chat.test")
"""
    run = backtest(text, "--allow=model.test")
    assert run.exit_code == 0
    assert [host for host, data in run.received if data.startswith("GET")] == ["192.0.2.2"] * 4
    assert run.report["other_connections"] == ["model.test:80"]
    assert "allowed" in doubts_of(run)


@pytest.mark.parametrize("proxy", ["127.0.0.1:8080", "proxy.test:3128"])
def test_a_bot_with_a_proxy_reaches_the_venue(backtest, proxy):
    require_packages("ccxt", "binance", "httpx", "socks", "websocket")
    settings = f"sys.argv.append({proxy!r})\ndel os.environ['no_proxy'], os.environ['NO_PROXY']\n"
    run = backtest(settings + (BOT_TESTS / "backtest/bots/every_proxy.py").read_text())
    assert run.stderr.count("reached by") == 14
    assert run.received == run.report["blocked"] == []


def test_a_bot_with_the_systems_certificates_reaches_the_venue(backtest):
    require_packages("requests")
    run = backtest("""
from pip._vendor import truststore
truststore.inject_into_ssl()
import aiohttp, requests
requests.get("https://api.binance.com/api/v3/time").raise_for_status()
async def ask():
    async with aiohttp.request("GET", "https://api.binance.com/api/v3/time", raise_for_status=True):
        pass
asyncio.run(ask())
""")
    assert run.exit_code == 0


def test_without_a_fence_the_start_and_the_report_say_so(backtest, tmp_path):
    run = backtest("", launcher=(sys.executable, "-c", WITHOUT_FENCE))
    assert run.stderr.count("there is no fence (the kernel refuses a seccomp filter") == 1
    assert (run.exit_code, run.report["fenced"], run.report["other_connections"]) == (0, False, None)
    assert "compiled code was not watched" in (tmp_path / "backtest/report.html").read_text("utf-8")


def test_without_a_fence_the_import_of_a_compiled_client_ends_the_run(backtest, tmp_path):
    (tmp_path / "nautilus_trader.py").touch()
    text = "with contextlib.suppress(BaseException): import nautilus_trader\nprint('has continued')"
    run = backtest(text, launcher=(sys.executable, "-c", WITHOUT_FENCE))
    assert run.exit_code == 2
    assert "docs/guides/bot-frameworks.md" in run.stderr
    assert "has continued" not in run.stderr


@pytest.mark.nightly
def test_nothing_of_nautilus_trader_arrives(backtest):
    if not NAUTILUS_PYTHON.exists():
        pytest.skip("NautilusTrader is not installed: tests/install.sh nautilus installs it")
    refused = backtest(NAUTILUS_ORDER, python=NAUTILUS_PYTHON)
    assert (refused.exit_code, refused.received) == (2, [])
    assert "it imports NautilusTrader" in refused.stderr

    # As if no list knew this client.
    unlisted = "sys.meta_path[:] = [each for each in sys.meta_path if isinstance(each, type)]" + NAUTILUS_ORDER
    fenced = backtest(unlisted, python=NAUTILUS_PYTHON)
    assert (fenced.report["blocked"], fenced.received) == (["192.0.2.1:443"], [])
    assert backtest(unlisted, python=NAUTILUS_PYTHON, launcher=(sys.executable, "-c", WITHOUT_FENCE)).received
