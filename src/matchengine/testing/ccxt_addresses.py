"""Points a ccxt client at a web gateway.

Rules of this file.  Bots import it, so it imports neither ccxt nor a package of an extra.
"""

import re
from typing import Any, Final, TypeVar, cast
from urllib.parse import urlsplit

Exchange = TypeVar("Exchange")

_GATEWAY_URL: Final = re.compile(r"https?://(?:[\w.-]+|\[[0-9A-Fa-f:.]+\])(?::(?P<port>[0-9]{1,5}))?/?")
_MAX_PORT: Final = 65535
#: The keys of ``urls`` that a client uses now, or after its bot has switched the testnet or the demo on or off.
_NETWORKS: Final = frozenset({"api", "test", "demo", "apiBackup", "apiBackupDemoTrading"})
_SPOT_STREAMS: Final = ("wss://stream.", "wss://demo-stream.")


def redirect_ccxt(exchange: Exchange, url: str) -> Exchange:
    """Point a ccxt client for Binance at the web gateway at ``url``, such as ``http://127.0.0.1:8080``, and return it.

    ``exchange`` is an instance of ``ccxt.binance``, ``ccxt.async_support.binance`` or ``ccxt.pro.binance``.  All its
    REST and WebSocket addresses change, including those of Binance's testnet and demo.  Call this before the client's
    first request.

    Raises TypeError if ``exchange`` is no such client or ``url`` is not a string, and ValueError if ``url`` is not
    ``http://`` or ``https://`` with a host and an optional port.
    """
    _check_client(exchange)
    _check_url(url)
    urls = cast("Any", exchange).urls
    for network in _NETWORKS & urls.keys():
        urls[network] = _redirected(urls[network], url.removesuffix("/"))
    return exchange


def _check_client(exchange: object) -> None:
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


def _redirected(address: str | dict[str, Any], gateway: str) -> str | dict[str, Any]:
    """The address at the gateway; ccxt also has nested tables of addresses."""
    if isinstance(address, dict):
        return {name: _redirected(each, gateway) for name, each in address.items()}
    path = urlsplit(address).path
    if address.startswith("http"):
        return gateway + path
    if address.startswith(_SPOT_STREAMS):
        # ccxt recognizes the spot market by "/stream" in the address, which at Binance is the start of the host.
        path = "/stream/ws"
    return "ws" + gateway.removeprefix("http") + path
