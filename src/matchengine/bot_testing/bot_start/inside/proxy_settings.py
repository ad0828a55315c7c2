"""Makes the usual libraries ignore a bot's proxy, so that they reach the venue whether that proxy runs or not.

Safety does not rest on this list.  If another library asks a proxy for a connection, the guard refuses that request.
"""

from __future__ import annotations

import socket
from typing import Any

from .hooks import Original, after_import, wrap


def ignore_proxies() -> None:
    """Watch for the libraries, for the rest of the process."""
    after_import("urllib.request", lambda module: wrap(module.ProxyHandler, "proxy_open", lambda *_: None))
    after_import("urllib3", _change_urllib3)
    after_import("requests.adapters", lambda module: wrap(module.HTTPAdapter, "send", _send_in_requests))
    after_import("httpcore", _change_httpcore)
    after_import("aiohttp", lambda module: wrap(module.ClientRequest, "__init__", _call_without_proxy))
    after_import("websockets.asyncio.client", _change_websockets)
    after_import("websockets.sync.client", _change_websockets)
    # A file of the bot may have the name of one of these two modules.
    after_import("websocket", lambda module: wrap(getattr(module, "WebSocket", None), "connect", _call_without_proxy))
    after_import("socks", lambda module: wrap(getattr(module, "socksocket", None), "connect", _connect_in_pysocks))
    after_import("ccxt.binance", _change_ccxt)
    after_import("ccxt.async_support.binance", _change_ccxt)


def _call_without_proxy(original: Original, /, *arguments: Any, **options: Any) -> Any:
    return original(*arguments, **{name: None if "proxy" in name else value for name, value in options.items()})


def _change_urllib3(urllib3: Any) -> None:
    direct = urllib3.PoolManager()

    def urlopen(_original: Original, manager: Any, *arguments: Any, **options: Any) -> Any:
        return direct.urlopen(*arguments, **{"headers": manager.headers, **options})

    wrap(urllib3.ProxyManager, "urlopen", urlopen)


def _send_in_requests(send: Original, adapter: Any, request: Any, *arguments: Any, **options: Any) -> Any:
    # The proxies come after stream, timeout, verify and cert.
    return send(adapter, request, *arguments[:4], **{**options, "proxies": {}})


def _change_httpcore(httpcore: Any) -> None:
    """It makes the connections of httpx.  Each class for a proxy derives from the pool that has none."""

    def change(proxy_pool: Any, direct_pool: Any) -> None:
        wrap(proxy_pool, "create_connection", lambda _, pool, origin: direct_pool.create_connection(pool, origin))

    for name in ("HTTPProxy", "SOCKSProxy"):
        change(getattr(httpcore, name, None), getattr(httpcore, "ConnectionPool", None))
        change(getattr(httpcore, f"Async{name}", None), getattr(httpcore, "AsyncConnectionPool", None))


def _change_websockets(client: Any) -> None:
    if isinstance(client.connect, type):
        wrap(client.connect, "__init__", _call_without_proxy)
    else:
        wrap(client, "connect", _call_without_proxy)


def _connect_in_pysocks(connect: Original, connection: Any, *arguments: Any, **options: Any) -> Any:
    """Bots put its class in the place of ``socket.socket``, so that all their libraries use the proxy."""
    if connection.type == socket.SOCK_STREAM:
        connection.set_proxy()
    return connect(connection, *arguments, **options)


def _change_ccxt(module: Any) -> None:
    """Besides the proxies of its libraries, ccxt has a connector for SOCKS, and relays whose URL goes in front."""
    wrap(module.binance, "check_proxy_url_settings", lambda *_, **__: None)
    for name in ("check_proxy_settings", "check_ws_proxy_settings"):
        wrap(module.binance, name, lambda *_, **__: [None, None, None])
