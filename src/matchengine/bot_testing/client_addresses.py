"""Points the clients of ccxt, python-binance and Binance's SDK at a web gateway.

Rules of this file.  Bots import it, so importing it loads none of these libraries, and no package of an extra.
Addresses are found by their form and not by their names, so that a library's next version keeps none at Binance.
"""

import inspect
import re
from functools import partial
from importlib import import_module
from typing import Any, Final, cast
from urllib.parse import urlsplit

_GATEWAY_URL: Final = re.compile(r"https?://(?:[\w.-]+|\[[0-9A-Fa-f:.]+\])(?::(?P<port>[0-9]{1,5}))?/?")
_SCHEMES: Final = ("http://", "https://", "ws://", "wss://")
_MAX_PORT: Final = 65535
#: The keys of ``urls`` that a client uses now, or after its bot has switched the testnet or the demo on or off.
_NETWORKS: Final = frozenset({"api", "test", "demo", "apiBackup", "apiBackupDemoTrading"})
_SPOT_STREAMS: Final = ("wss://stream.", "wss://demo-stream.")


def redirect_ccxt[Exchange](exchange: Exchange, url: str) -> Exchange:
    """Point a ccxt client for Binance at the web gateway at ``url``, such as ``http://127.0.0.1:8080``, and return it.

    ``exchange`` is an instance of ``binance`` or ``binanceusdm``, from ``ccxt``, ``ccxt.async_support`` or
    ``ccxt.pro``.  All its REST and WebSocket addresses change, including those of Binance's testnet and demo.  Call
    this before the client's first request.

    Raises TypeError if ``exchange`` is no such client or ``url`` is not a string, and ValueError if ``url`` is not
    ``http://`` or ``https://`` with a host and an optional port.
    """
    _check_ccxt_client(exchange)
    _check_url(url)
    client = cast("Any", exchange)
    urls = client.urls
    for network in _NETWORKS & urls.keys():
        urls[network] = _redirected_for_ccxt(urls[network], url)
    # ccxt recognizes an error of futures by Binance's host, and would raise a plain ExchangeError for most of them.
    client.get_exceptions_by_url = partial(_futures_exceptions, client.exceptions)
    return exchange


def redirect_python_binance(url: str) -> None:
    """Point python-binance at the web gateway at ``url``, for the rest of the process or until the next call.

    All REST and WebSocket addresses change, including those of Binance's testnet and demo.  They change in the
    library's classes, because a client calls Binance in its constructor, and threaded managers make their own clients.
    So call this before you create a client or a manager: earlier ones keep their addresses.

    Raises TypeError and ValueError for ``url`` as :func:`redirect_ccxt` does.
    """
    _check_url(url)
    for base in (import_module("binance.client").BaseClient, import_module("binance").BinanceSocketManager):
        # A subclass may override an address.  Its other addresses, such as a webhook, are not the library's.
        for kind in _with_subclasses(base):
            for name in _addresses_of(base).keys() & _addresses_of(kind).keys():
                setattr(kind, name, at_gateway(getattr(kind, name), url))


def redirect_binance_sdk[Exchange](client: Exchange, url: str) -> Exchange:
    """Point a client of Binance's SDK at the web gateway at ``url``, and return it.

    ``client`` is a ``Spot`` or a ``DerivativesTradingUsdsFutures``.  The addresses of its REST API, WebSocket API and
    streams change, also of those for which it got no configuration.  Call this before the client's first request.

    Raises TypeError if ``client`` is no such client, and TypeError and ValueError for ``url`` as :func:`redirect_ccxt`
    does.
    """
    if not any(kind.__module__.startswith("binance_sdk_") for kind in type(client).__mro__):
        raise TypeError(f"client: {client!r} is not a client of Binance's SDK, such as Spot(ConfigurationRestAPI(...))")
    _check_url(url)
    # Each API is a property.  Reading it fills in Binance's address where the configuration has none.
    for api, _ in inspect.getmembers(type(client), lambda member: isinstance(member, property)):
        configuration = getattr(client, api).configuration
        for name, address in _addresses_of(configuration).items():
            setattr(configuration, name, at_gateway(address, url))
    return client


def _check_ccxt_client(exchange: object) -> None:
    if isinstance(exchange, type):
        raise TypeError(f"exchange: {exchange.__name__} is a class; pass a client, such as ccxt.binance({{...}})")
    # ccxt makes a method for each route of an exchange, and this route is Binance's.
    if not hasattr(exchange, "publicGetExchangeInfo"):
        raise TypeError(f"exchange: {exchange!r} is not a ccxt client for Binance, such as ccxt.binance({{...}})")


def _check_url(url: object) -> None:
    if not isinstance(url, str):
        raise TypeError(f"url: {url!r} is not a string, such as 'http://127.0.0.1:8080'")
    match = _GATEWAY_URL.fullmatch(url)
    if match is None:
        raise ValueError(f"url: {url!r} is not http://HOST:PORT or https://HOST:PORT, without a path")
    if match["port"] and not 1 <= int(match["port"]) <= _MAX_PORT:
        raise ValueError(f"url: {url!r} has a port that is not from 1 to {_MAX_PORT}")


def _futures_exceptions(exceptions: dict[str, Any], url: str, kind: str) -> dict[str, type[Exception]]:
    """The classes that ccxt has for the errors of a request to ``/fapi``; ``kind`` is "exact" or "broad"."""
    if not urlsplit(url).path.startswith("/fapi/"):
        return {}
    return dict(exceptions["linear"].get(kind, {}))


def _with_subclasses(kind: type[object]) -> list[type[object]]:
    return [kind, *(each for subclass in kind.__subclasses__() for each in _with_subclasses(subclass))]


def _addresses_of(owner: object) -> dict[str, str]:
    """The attributes that are URLs, without inherited ones."""
    return {name: value for name, value in vars(owner).items() if isinstance(value, str) and value.startswith(_SCHEMES)}


def _redirected_for_ccxt(address: str | dict[str, Any], url: str) -> str | dict[str, Any]:
    """The address at the gateway; ccxt also has nested tables of addresses."""
    if isinstance(address, dict):
        return {name: _redirected_for_ccxt(each, url) for name, each in address.items()}
    if address.startswith(_SPOT_STREAMS):
        # ccxt recognizes the spot market by "/stream" in the address, which at Binance is the start of the host.
        return at_gateway("/stream/ws", url)
    return at_gateway(address, url)


def at_gateway(address: str, url: str) -> str:
    """The same path at the gateway at ``url``; by WebSocket unless the address is one of HTTP."""
    redirected = url.removesuffix("/") + urlsplit(address).path
    return redirected if address.startswith("http") else "ws" + redirected.removeprefix("http")
