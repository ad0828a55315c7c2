"""The ``redirect`` functions leave a client no address at Binance."""

import re
import subprocess
import sys
from importlib import import_module
from pathlib import Path

import pytest

from loopback_programs import run_on_loopback
from matchengine.testing import redirect_binance_sdk, redirect_ccxt, redirect_python_binance
from missing import require_packages

URL = "http://127.0.0.1:8080"
SWITCHES = ("set_sandbox_mode", "enable_demo_trading")


class Client:
    """Has what the function needs of a client for Binance."""

    publicGetExchangeInfo = None  # noqa: N815 - ccxt's name

    def __init__(self):
        streams = {"spot": "wss://stream.binance.com:9443/ws", "ws-api": {"spot": "wss://ws-api.binance.com/ws-api/v3"}}
        self.urls = {"api": {"public": "https://api.binance.com/api/v3", "ws": streams}}
        self.exceptions = {}


def hosts(exchange):
    return set(re.findall("//([^/']*)", str(exchange.urls["api"])))


@pytest.mark.parametrize(
    ("url", "rest", "streams"),
    [
        (URL, URL, "ws://127.0.0.1:8080"),
        ("https://venue.example/", "https://venue.example", "wss://venue.example"),
        ("http://[::1]:80", "http://[::1]:80", "ws://[::1]:80"),
    ],
)
def test_the_last_call_decides_the_scheme_and_the_host(url, rest, streams):
    exchange = redirect_ccxt(Client(), "https://localhost:1")
    assert redirect_ccxt(exchange, url) is exchange
    assert exchange.urls["api"] == {
        "public": f"{rest}/api/v3",
        "ws": {"spot": f"{streams}/stream/ws", "ws-api": {"spot": f"{streams}/ws-api/v3"}},
    }


@pytest.mark.parametrize(
    "url", ["", "127.0.0.1:8080", "ws://127.0.0.1:8080", f"{URL}/api", f"{URL}\n", "http://", "http://localhost:65536"]
)
def test_a_wrong_address_is_refused_and_changes_nothing(url):
    exchange = Client()
    with pytest.raises(ValueError, match=re.escape(f"url: {url!r}")):
        redirect_ccxt(exchange, url)
    assert exchange.urls == Client().urls


@pytest.mark.parametrize(
    ("exchange", "url", "named"),
    [(Client, URL, "exchange: Client"), (URL, Client(), f"exchange: '{URL}'"), (Client(), None, "url: None")],
)
def test_an_argument_of_another_type_is_refused(exchange, url, named):
    with pytest.raises(TypeError, match=named):
        redirect_ccxt(exchange, url)


def test_the_functions_for_other_libraries_refuse_a_ccxt_client():
    with pytest.raises(TypeError, match="is not a client of Binance's SDK"):
        redirect_binance_sdk(Client(), URL)
    with pytest.raises(TypeError, match=r"url: .* is not a string"):
        redirect_python_binance(Client())


@pytest.mark.ci
@pytest.mark.parametrize("module", ["ccxt", "ccxt.async_support", "ccxt.pro"])
@pytest.mark.parametrize("switch", SWITCHES)
@pytest.mark.parametrize("was_on", [False, True])
def test_no_switch_leads_back_to_binance(module, switch, was_on):
    require_packages("ccxt")
    exchange = import_module(module).binance()
    getattr(exchange, switch)(was_on)
    redirect_ccxt(exchange, URL)
    assert hosts(exchange) == {"127.0.0.1:8080"}
    getattr(exchange, switch)(not was_on)
    assert hosts(exchange) == {"127.0.0.1:8080"}


@pytest.mark.ci
def test_a_futures_error_has_the_class_that_it_has_at_binance():
    require_packages("ccxt")
    import ccxt

    def error_class(exchange, url):
        response = {"code": -2019, "msg": "Margin is insufficient."}
        with pytest.raises(ccxt.ExchangeError) as raised:
            exchange.handle_errors(400, "", url, "POST", {}, str(response), response, {}, None)
        return raised.type

    redirected = redirect_ccxt(ccxt.binance(), URL)
    for exchange in (ccxt.binance(), redirected):
        assert error_class(exchange, exchange.urls["api"]["fapiPrivate"] + "/order") is ccxt.InsufficientFunds
        assert error_class(exchange, exchange.urls["api"]["private"] + "/order") is ccxt.ExchangeError


@pytest.mark.ci
def test_other_clients_are_left_alone():
    require_packages("ccxt")
    import ccxt

    redirect_ccxt(ccxt.binance(), URL)
    assert "127.0.0.1:8080" not in hosts(ccxt.binance())
    with pytest.raises(TypeError, match=r"exchange: ccxt\.kraken"):
        redirect_ccxt(ccxt.kraken(), URL)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("package", "bot", "fills"),
    [("binance", "python_binance_bot.py", 3), ("binance_sdk_spot", "binance_sdk_bot.py", 2)],
)
def test_every_api_of_a_library_is_redirected(package, bot, fills):
    require_packages(package)
    done = run_on_loopback(Path(__file__).with_name(bot).read_text())
    assert done.stdout == f"{fills} fills\n", done.stderr


@pytest.mark.ci
def test_a_bot_imports_no_large_package_with_it():
    program = "import sys; from matchengine.testing import redirect_ccxt; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert {"aiohttp", "binance", "ccxt", "grpc", "pytest"} & set(loaded) == set()
