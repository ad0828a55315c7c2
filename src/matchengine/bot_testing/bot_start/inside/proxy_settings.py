"""Makes the usual libraries ignore a bot's proxy, so that they reach the venue whether that proxy runs or not.

Safety does not rest on this list.  If another library asks a proxy for a connection, the guard refuses that request.
"""

from __future__ import annotations

import socket
from typing import Any
from urllib.parse import urlsplit

from .destinations import VENUE_MARK, is_binance
from .hooks import Original, after_import, wrap


class ProxySettings:
    """With ``only_binance``, requests for other hosts keep their proxy."""

    def __init__(self, *, only_binance: bool) -> None:
        self._only_binance = only_binance

    def install(self) -> None:
        """Watch for the libraries, for the rest of the process."""
        after_import("urllib.request", lambda module: wrap(module.ProxyHandler, "proxy_open", self._open_in_urllib))
        after_import("urllib3", self._change_urllib3)
        after_import("requests.adapters", lambda module: wrap(module.HTTPAdapter, "send", self._send_in_requests))
        after_import("httpcore", self._change_httpcore)
        after_import("aiohttp", lambda module: wrap(module.ClientRequest, "__init__", self._request_in_aiohttp))
        after_import("websockets.asyncio.client", self._change_websockets)
        after_import("websockets.sync.client", self._change_websockets)
        after_import("websocket", self._change_websocket_client)
        after_import("socks", self._change_pysocks)
        after_import("ccxt.binance", _change_ccxt)
        after_import("ccxt.async_support.binance", _change_ccxt)

    def _is_direct(self, host: str) -> bool:
        return not self._only_binance or is_binance(host) or host == VENUE_MARK

    def _is_direct_url(self, url: object) -> bool:
        return self._is_direct(urlsplit(str(url)).hostname or "")

    def _open_in_urllib(self, proxy_open: Original, handler: Any, request: Any, *arguments: Any) -> Any:
        return None if self._is_direct_url(request.full_url) else proxy_open(handler, request, *arguments)

    def _change_urllib3(self, urllib3: Any) -> None:
        direct = urllib3.PoolManager()

        def urlopen(original: Original, manager: Any, method: str, url: str, *arguments: Any, **options: Any) -> Any:
            if self._is_direct_url(url):
                return direct.urlopen(method, url, *arguments, **{"headers": manager.headers, **options})
            return original(manager, method, url, *arguments, **options)

        wrap(urllib3.ProxyManager, "urlopen", urlopen)

    def _send_in_requests(self, send: Original, adapter: Any, request: Any, *arguments: Any, **options: Any) -> Any:
        if self._is_direct_url(request.url):
            # The proxies come after stream, timeout, verify and cert.
            return send(adapter, request, *arguments[:4], **{**options, "proxies": {}})
        return send(adapter, request, *arguments, **options)

    def _change_httpcore(self, httpcore: Any) -> None:
        """It makes the connections of httpx.  Each class for a proxy derives from the pool that has none."""

        def change(proxy_pool: Any, direct_pool: Any) -> None:
            def create(original: Original, pool: Any, origin: Any) -> Any:
                is_direct = self._is_direct(origin.host.decode())
                return direct_pool.create_connection(pool, origin) if is_direct else original(pool, origin)

            wrap(proxy_pool, "create_connection", create)

        for name in ("HTTPProxy", "SOCKSProxy"):
            change(getattr(httpcore, name, None), getattr(httpcore, "ConnectionPool", None))
            change(getattr(httpcore, f"Async{name}", None), getattr(httpcore, "AsyncConnectionPool", None))

    def _request_in_aiohttp(self, create: Original, request: Any, method: str, url: Any, **options: Any) -> None:
        create(request, method, url, **self._without_proxy(url, options))

    def _change_websockets(self, client: Any) -> None:
        def connect(original: Original, uri: str, *arguments: Any, **options: Any) -> Any:
            return original(uri, *arguments, **self._without_proxy(uri, options))

        def create(original: Original, connector: Any, uri: str, *arguments: Any, **options: Any) -> None:
            original(connector, uri, *arguments, **self._without_proxy(uri, options))

        if isinstance(client.connect, type):
            wrap(client.connect, "__init__", create)
        else:
            wrap(client, "connect", connect)

    def _change_websocket_client(self, websocket: Any) -> None:
        def connect(original: Original, connection: Any, url: str, **options: Any) -> Any:
            return original(connection, url, **self._without_proxy(url, options))

        # A file of the bot may have this module's name.
        wrap(getattr(websocket, "WebSocket", None), "connect", connect)

    def _without_proxy(self, url: object, options: dict[str, Any]) -> dict[str, Any]:
        if not self._is_direct_url(url):
            return options
        return {name: None if "proxy" in name else value for name, value in options.items()}

    def _change_pysocks(self, socks: Any) -> None:
        """Bots put its class in the place of ``socket.socket``, so that all their libraries use the proxy."""

        def connect(original: Original, connection: Any, address: Any, *arguments: Any, **options: Any) -> Any:
            if connection.type == socket.SOCK_STREAM and self._is_direct(address[0]):
                connection.set_proxy()
            return original(connection, address, *arguments, **options)

        wrap(getattr(socks, "socksocket", None), "connect", connect)


def _change_ccxt(module: Any) -> None:
    """Besides the proxies of its libraries, ccxt has a connector for SOCKS, and relays whose URL goes in front."""
    wrap(module.binance, "check_proxy_url_settings", lambda *_, **__: None)
    for name in ("check_proxy_settings", "check_ws_proxy_settings"):
        wrap(module.binance, name, lambda *_, **__: [None, None, None])
